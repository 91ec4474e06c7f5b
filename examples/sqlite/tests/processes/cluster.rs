//! Three processes with a limit on their memory.

use std::fs;
use std::path::PathBuf;

use std::time::Duration;

use synod::ClientBuilder;
use synod_testkit::net::free_address;
use synod_testkit::process::{Process, log_file, was_killed, with_memory_cap};
use synod_testkit::trials::until;
use tempfile::TempDir;

/// The limit of each process on its heap and its stacks, whether it touches them or not.
pub(crate) const MEMORY_BYTES: usize = 100 << 20;

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_synod-sqlite");

const NAMES: [&str; 3] = ["a", "b", "c"];

pub(crate) struct Cluster {
    nodes: [Option<Process>; 3],
    root: TempDir,
    peers: String,
    clients: [String; 3],
    /// The options of all nodes. A node without options is the program of the example.
    options: &'static [&'static str],
    /// The most resident memory of a process that was killed.
    pub(crate) peak_kib: u64,
    pub(crate) kills: u32,
}

impl Cluster {
    pub(crate) fn start(options: &'static [&'static str]) -> Self {
        Self::import("", options)
    }

    /// Starts all nodes on files that these statements have filled.
    pub(crate) fn import(sql: &str, options: &'static [&'static str]) -> Self {
        let peers = NAMES.map(|name| format!("{name}={}", free_address()));
        let mut cluster = Self {
            nodes: Default::default(),
            root: TempDir::new().unwrap(),
            peers: peers.join(","),
            clients: NAMES.map(|_| free_address()),
            options,
            peak_kib: 0,
            kills: 0,
        };
        for node in 0..3 {
            let file = rusqlite::Connection::open(cluster.database(node)).unwrap();
            file.execute_batch(sql).unwrap();
            cluster.restart(node);
        }
        cluster
    }

    pub(crate) fn servers(&self) -> String {
        self.clients.join(",")
    }

    pub(crate) fn database(&self, node: usize) -> PathBuf {
        self.file(node, ".sqlite")
    }

    pub(crate) fn restart(&mut self, node: usize) {
        self.nodes[node] = Some(self.spawn(node, self.options));
    }

    /// Sends SIGKILL to a node, which must have run until now.
    pub(crate) fn kill(&mut self, node: usize) {
        self.assert_running();
        let process = self.nodes[node].take().unwrap();
        let status = fs::read_to_string(format!("/proc/{}/status", process.0.id()));
        let peak = status.ok().and_then(|status| {
            let (_, rest) = status.split_once("VmHWM:")?;
            rest.split_whitespace().next()?.parse().ok()
        });
        self.peak_kib = self.peak_kib.max(peak.unwrap_or(0));
        self.kills += 1;
    }

    /// Runs a stopped node until it has killed itself at `cue`.
    pub(crate) async fn run_until(&mut self, node: usize, cue: &str) {
        let mut process = self.spawn(node, &[self.options, &[cue]].concat());
        until(async || {
            self.assert_running();
            process.0.try_wait().unwrap().is_some()
        })
        .await;
        assert!(was_killed(process.0.wait().unwrap()), "{cue}");
        self.kills += 1;
    }

    /// Deletes the database of a stopped node.
    pub(crate) fn delete_database(&self, node: usize) {
        fs::remove_file(self.database(node)).unwrap();
        for suffix in [".sqlite-wal", ".sqlite-shm"] {
            _ = fs::remove_file(self.file(node, suffix));
        }
    }

    /// Deletes all data of a stopped node, so that it returns as a new one.
    pub(crate) fn wipe(&self, node: usize) {
        self.delete_database(node);
        fs::remove_dir_all(self.file(node, "")).unwrap();
    }

    /// Waits until all nodes vote and have caught up.
    pub(crate) async fn ready(&mut self) {
        let admin = ClientBuilder::new("stock", self.servers()).build_admin();
        let admin = admin.unwrap().with_timeout(Duration::from_secs(2));
        for name in NAMES {
            until(async || {
                self.assert_running();
                match admin.find(name).await {
                    Ok(id) => admin.ready(id).await.is_ok(),
                    Err(_) => false,
                }
            })
            .await;
        }
    }

    pub(crate) fn assert_running(&mut self) {
        for process in self.nodes.iter_mut().flatten() {
            assert_eq!(process.0.try_wait().unwrap(), None, "a node has ended");
        }
    }

    fn file(&self, node: usize, suffix: &str) -> PathBuf {
        self.root.path().join(format!("{}{suffix}", NAMES[node]))
    }

    fn spawn(&self, node: usize, options: &[&str]) -> Process {
        let program = match options {
            [] => PROGRAM.into(),
            _ => std::env::current_exe().unwrap(),
        };
        let child = with_memory_cap(program, MEMORY_BYTES >> 20)
            .args(["serve", NAMES[node], &self.peers, &self.clients[node]])
            .args(options)
            // Each thread has a stack, and by default their number depends on the machine.
            .env("TOKIO_WORKER_THREADS", "2")
            .current_dir(self.root.path())
            .stderr(log_file(self.file(node, ".events")))
            .spawn();
        Process(child.unwrap())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in (0..3).filter(|_| std::thread::panicking()) {
            let events = fs::read_to_string(self.file(node, ".events")).unwrap_or_default();
            let lines = Vec::from_iter(events.lines());
            let last = lines[lines.len().saturating_sub(20)..].join("\n");
            eprintln!("--- {}\n{last}", NAMES[node]);
        }
    }
}
