//! Helpers that run the program and clusters of nodes.

use std::fmt::Debug;
use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// Makes a command for the program with these arguments and empty standard input.
pub(crate) fn program(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod-kv"));
    command
        .args(args)
        .stdin(Stdio::null())
        .env_remove("SYNOD_KV_CLUSTER");
    command
}

/// Runs the program until it ends.
pub(crate) fn run(args: &[&str]) -> Output {
    program(args).output().unwrap()
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the error message for an invalid command line.
pub(crate) fn refusal(args: &[&str]) -> String {
    let output = run(args);
    assert_eq!(output.status.code(), Some(2), "{args:?}: {output:?}");
    assert!(output.stdout.is_empty(), "{output:?}");
    text(&output.stderr)
}

/// Repeats `attempt` until its result is good, and returns that.
#[track_caller]
pub(crate) fn eventually<T: Debug>(attempt: impl Fn() -> T, is_good: impl Fn(&T) -> bool) -> T {
    let until = Instant::now() + Duration::from_secs(30);
    loop {
        let result = attempt();
        if is_good(&result) {
            return result;
        }
        assert!(Instant::now() < until, "still {result:#?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A process that is killed at the end of its test.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _gone = self.0.wait();
    }
}

impl Process {
    /// Waits for the end of the process, with a time-out.
    pub(crate) fn end(&mut self, within: Duration) -> std::process::ExitStatus {
        let until = Instant::now() + within;
        loop {
            if let Some(status) = self.0.try_wait().unwrap() {
                return status;
            }
            assert!(Instant::now() < until, "it did not end within {within:?}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

/// A cluster in a directory of its own.
pub(crate) struct Cluster {
    pub(crate) dir: tempfile::TempDir,
    pub(crate) peers: String,
    pub(crate) clients: String,
    pub(crate) client_addresses: Vec<String>,
}

impl Cluster {
    pub(crate) fn new(nodes: usize) -> Self {
        let ports = synod_kv::free_ports(2 * nodes as u64).unwrap();
        let addresses = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}")));
        let list = |part: &[String]| {
            let named = part.iter().zip(1..).map(|(at, id)| format!("{id}={at}"));
            named.collect::<Vec<_>>().join(",")
        };
        Self {
            dir: tempfile::tempdir().unwrap(),
            peers: list(&addresses[..nodes]),
            clients: list(&addresses[nodes..]),
            client_addresses: addresses[nodes..].to_vec(),
        }
    }

    pub(crate) fn data(&self, id: usize) -> String {
        self.dir
            .path()
            .join(format!("node-{id}"))
            .display()
            .to_string()
    }

    pub(crate) fn start(&self, id: usize) -> Process {
        self.serve(id, &["--id", &id.to_string(), "--peers", &self.peers])
    }

    /// Starts the `n`-th node with its directory, its address for clients and further options.
    pub(crate) fn serve(&self, n: usize, options: &[&str]) -> Process {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.data(n) + ".log");
        let child = program(&["serve", "--exit-with-stdin", "--data", &self.data(n)])
            .args(["--client-addr", &self.client_addresses[n - 1]])
            .args(options)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log.unwrap())
            .spawn();
        Process(child.unwrap())
    }

    /// Waits until the log of the `n`-th node contains `words`, and returns the log.
    pub(crate) fn logged(&self, n: usize, words: &str) -> String {
        let log = || std::fs::read_to_string(self.data(n) + ".log").unwrap();
        eventually(log, |log| log.contains(words))
    }

    /// Runs a client command.
    pub(crate) fn ask(&self, args: &[&str]) -> Output {
        program(args)
            .env("SYNOD_KV_CLUSTER", &self.clients)
            .output()
            .unwrap()
    }

    /// Runs a client command that must succeed, and returns its output.
    pub(crate) fn told(&self, args: &[&str]) -> String {
        let output = self.ask(args);
        assert!(output.status.success(), "{args:?}: {output:?}");
        text(&output.stdout)
    }
}

/// Returns the ids of running processes whose command line contains `what`.
pub(crate) fn processes_about(what: &Path) -> Vec<String> {
    let what = what.display().to_string();
    let all = std::fs::read_dir("/proc").unwrap().flatten();
    let about = all.filter(|entry| {
        let line = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&line).contains(&what)
    });
    about
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect()
}
