//! Real processes of the program.
#![allow(dead_code, reason = "each test program uses a part of it")]

use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use synod_testkit::process::Process;
use tempfile::TempDir;

use crate::support::{ask, free_port, until};

/// Servers on loopback, each with a directory of its own. They are killed at the drop.
pub(crate) struct Ensemble {
    processes: Vec<Option<Process>>,
    pub(crate) addresses: Vec<SocketAddr>,
    root: TempDir,
}

impl Ensemble {
    /// Starts servers with further `lines` in their `zoo.cfg`, and waits until all of them serve.
    pub(crate) fn start(size: usize, lines: &str) -> Self {
        let mut ensemble = Self::prepare(&vec!["participant"; size], lines);
        (0..size).for_each(|server| ensemble.spawn(server));
        (0..size).for_each(|server| ensemble.wait_until_serving(server));
        ensemble
    }

    /// Writes the files of servers with these roles. A single server is standalone.
    pub(crate) fn prepare(roles: &[&str], lines: &str) -> Self {
        let ensemble = Self {
            processes: roles.iter().map(|_| None).collect(),
            addresses: roles.iter().map(|_| free_address()).collect(),
            root: TempDir::new().unwrap(),
        };
        let line = |(id, role)| format!("server.{id}={}:1:{role}\n", free_address());
        let members = String::from_iter(roles.iter().enumerate().map(line));
        // A server stops answering words and commands while a write takes two thirds of a tick.
        // Only ensembles need a short tick, for their elections.
        let tick_ms = if roles.len() == 1 { 6000 } else { 1000 };
        for (server, address) in ensemble.addresses.iter().enumerate() {
            let directory = ensemble.file(server, "");
            fs::create_dir(&directory).unwrap();
            let text = format!(
                "dataDir={}\nclientPortAddress=127.0.0.1\nclientPort={}\ntickTime={tick_ms}\n\
                admin.enableServer=false\n4lw.commands.whitelist=*\n{members}{lines}",
                directory.display(),
                address.port(),
            );
            fs::write(directory.join("zoo.cfg"), text).unwrap();
            fs::write(directory.join("myid"), server.to_string()).unwrap();
        }
        ensemble
    }

    pub(crate) fn file(&self, server: usize, name: &str) -> PathBuf {
        self.root.path().join(server.to_string()).join(name)
    }

    pub(crate) fn connect_string(&self) -> String {
        Vec::from_iter(self.addresses.iter().map(SocketAddr::to_string)).join(",")
    }

    pub(crate) fn spawn(&mut self, server: usize) {
        self.spawn_by(server, program());
    }

    /// Starts a server by a command that takes its `zoo.cfg`, and returns the id of the process.
    pub(crate) fn spawn_by(&mut self, server: usize, mut command: Command) -> u32 {
        let mut options = File::options();
        let log = options
            .create(true)
            .append(true)
            .open(self.file(server, "log"));
        command
            .arg(self.file(server, "zoo.cfg"))
            .stderr(log.unwrap());
        let process = Process(command.spawn().unwrap());
        self.processes[server].insert(process).0.id()
    }

    pub(crate) fn signal(&self, server: usize, signal: Signal) {
        let process = self.processes[server].as_ref().unwrap();
        kill_process(Pid::from_child(&process.0), signal).unwrap();
    }

    /// Waits for the end of a process.
    pub(crate) fn wait(&mut self, server: usize) -> ExitStatus {
        let mut process = self.processes[server].take().unwrap();
        until(|| process.0.try_wait().unwrap())
    }

    pub(crate) fn log(&self, server: usize) -> String {
        fs::read_to_string(self.file(server, "log")).unwrap_or_default()
    }

    pub(crate) fn wait_until_serving(&self, server: usize) {
        let is_serving = || ask(self.addresses[server], "isro") == "rw";
        until(|| is_serving().then_some(()));
    }

    /// Waits until one of these servers leads.
    pub(crate) fn leader_among(&self, servers: &[usize]) -> usize {
        let leads = |server: &usize| ask(self.addresses[*server], "srvr").contains("Mode: leader");
        until(|| servers.iter().copied().find(leads))
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for server in 0..self.addresses.len() {
                drop(writeln!(
                    std::io::stderr(),
                    "server {server}:\n{}",
                    self.log(server)
                ));
            }
        }
    }
}

/// Returns the program, without the options of the JVM that the user of the tests may have set.
pub(crate) fn program() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod-keeper"));
    command.stdin(Stdio::null());
    command.env_clear();
    command
}

fn free_address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], free_port()))
}
