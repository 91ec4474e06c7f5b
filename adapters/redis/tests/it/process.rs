//! A `redis-server` that ends with its value.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use redis::FromRedisValue;
use rustix::process::{Pid, Signal, kill_process};
use synod_testkit::process::Process;
use tempfile::TempDir;

pub(crate) struct Redis {
    child: Process,
    dir: TempDir,
    pub(crate) port: u16,
}

impl Redis {
    pub(crate) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        // Another process may take the port first.
        for _ in 0..10 {
            let port = TcpListener::bind("127.0.0.1:0")
                .unwrap()
                .local_addr()
                .unwrap()
                .port();
            if let Some(child) = spawn(dir.path(), port).await {
                return Self { child, dir, port };
            }
        }
        panic!(
            "redis-server does not start: {:?}",
            fs::read_to_string(dir.path().join("log"))
        );
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    pub(crate) fn socket_url(&self) -> String {
        format!("redis+unix://{}/socket", self.dir.path().display())
    }

    pub(crate) fn query<T: FromRedisValue>(&self, command: &str) -> T {
        let mut client = redis::Client::open(self.socket_url()).unwrap();
        redis::Cmd::new()
            .arg(Vec::from_iter(command.split_whitespace()))
            .query(&mut client)
            .unwrap()
    }

    pub(crate) fn run(&self, command: &str) {
        self.query(command)
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child.0), signal).unwrap();
    }

    /// Kills the server, and starts it with the data of its last `SAVE`, if any.
    pub(crate) async fn restart(&mut self) {
        self.child.0.kill().unwrap();
        self.child.0.wait().unwrap();
        self.child = loop {
            if let Some(child) = spawn(self.dir.path(), self.port).await {
                break child;
            }
        };
    }
}

/// Returns `None` if the server has exited.
async fn spawn(dir: &Path, port: u16) -> Option<Process> {
    let log = dir.join("log");
    let mut child = Command::new("redis-server")
        .args([
            "--bind",
            "127.0.0.1",
            "--port",
            &port.to_string(),
            "--unixsocket",
            "socket",
            "--save",
            "",
        ])
        .current_dir(dir)
        .stdout(File::create(&log).unwrap())
        .spawn()
        .map(Process)
        .unwrap();
    while child.0.try_wait().unwrap().is_none() {
        if fs::read_to_string(&log)
            .unwrap()
            .contains("eady to accept connections")
        {
            return Some(child);
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    None
}
