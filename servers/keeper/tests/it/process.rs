//! Real processes of the program.
#![allow(dead_code, reason = "each test program uses a part of it")]

use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};

use synod_testkit::process::{Process, Signal, log_file};
use synod_testkit::wait::until_true;
use tempfile::TempDir;

use crate::client::Client;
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
        let log = log_file(self.file(server, "log"));
        command.arg(self.file(server, "zoo.cfg")).stderr(log);
        let process = Process::spawn(&mut command);
        self.processes[server].insert(process).0.id()
    }

    pub(crate) fn signal(&self, server: usize, signal: Signal) {
        self.processes[server].as_ref().unwrap().signal(signal);
    }

    /// Waits for the end of a process.
    pub(crate) fn wait(&mut self, server: usize) -> ExitStatus {
        self.processes[server].take().unwrap().wait()
    }

    pub(crate) fn kill(&mut self, server: usize) {
        self.signal(server, Signal::KILL);
        self.wait(server);
    }

    /// Terminates a server, which must exit with 0. On Windows a test can only kill it.
    #[track_caller]
    pub(crate) fn stop(&mut self, server: usize) {
        if cfg!(windows) {
            return self.kill(server);
        }
        self.signal(server, Signal::TERM);
        assert_eq!(self.wait(server).code(), Some(0));
    }

    pub(crate) fn log(&self, server: usize) -> String {
        fs::read_to_string(self.file(server, "log")).unwrap_or_default()
    }

    pub(crate) fn wait_until_serving(&self, server: usize) {
        until_true(|| ask(self.addresses[server], "isro") == "rw");
    }

    #[track_caller]
    pub(crate) fn wait_for_log(&self, server: usize, text: &str) {
        until_true(|| self.log(server).contains(text));
    }

    /// Waits until a server serves, and opens a session.
    pub(crate) fn client(&self, server: usize) -> Client {
        self.wait_until_serving(server);
        Client::connect(self.addresses[server]).unwrap()
    }

    /// Adds lines to the `zoo.cfg` of a server.
    pub(crate) fn configure(&self, server: usize, lines: &str) {
        writeln!(log_file(self.file(server, "zoo.cfg")), "\n{lines}").unwrap();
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
                let log = self.log(server);
                drop(writeln!(std::io::stderr(), "server {server}:\n{log}"));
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
