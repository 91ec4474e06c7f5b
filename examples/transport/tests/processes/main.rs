//! The programs of the page on own I/O, as real processes that are killed.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};

use synod_testkit::net::reserve_ports;
use synod_testkit::process::{Process, log_file};
use synod_testkit::wait::retry;
use tempfile::TempDir;

/// The commands while a node is down. They are more than the loop has between two snapshots.
const COMMANDS: u64 = 12;

#[test]
fn servers_on_udp_and_sqlite_apply_each_command_once_through_kills() {
    let mut cluster = Cluster::start(env!("CARGO_BIN_EXE_sum-server"), |node, addresses| {
        let peers = addresses.iter().enumerate();
        let peers = Vec::from_iter(peers.map(|(at, address)| format!("n{at}={address}")));
        vec![format!("n{node}"), addresses[node].clone(), peers.join(",")]
    });
    // The file counts only once the node waits for it.
    let directory = cluster.directory.path();
    let errors = || fs::read_to_string(directory.join("0.err")).unwrap();
    retry(errors, |text| text.contains("init"));
    fs::write(directory.join("data/n0/init"), "").unwrap();
    cluster.kill_each_node_and_then_all();
}

#[test]
fn nodes_without_a_runtime_apply_each_command_once_through_kills() {
    Cluster::start(env!("CARGO_BIN_EXE_sum-on-thread"), numbered).kill_each_node_and_then_all();
}

#[test]
fn a_node_without_a_runtime_says_that_it_waits_for_a_founder() {
    let mut cluster = Cluster::new(env!("CARGO_BIN_EXE_sum-on-thread"), numbered);
    (0..2).for_each(|node| cluster.start_node(node));
    let errors = || fs::read_to_string(cluster.directory.path().join("0.err")).unwrap();
    retry(errors, |text| text.contains("AwaitsFounders"));
}

#[test]
fn own_loops_apply_each_command_once_through_kills_and_snapshots() {
    let mut cluster = Cluster::start(env!("CARGO_BIN_EXE_sum-own-loop"), numbered);
    cluster.kill_each_node_and_then_all();

    for node in ["data/n1", "data/n2", "data/n3"] {
        let files = fs::read_dir(cluster.directory.path().join(node)).unwrap();
        let mut names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        assert!(names.any(|name| name.starts_with("snapshot-")), "{node}");
    }
}

#[test]
fn the_users_lines_are_few() {
    let folder = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../base/node/examples/own_io"
    );
    for (file, most) in [("udp.rs", 20), ("sqlite.rs", 45), ("on_thread.rs", 45)] {
        let text = fs::read_to_string(format!("{folder}/{file}")).unwrap();
        let lines = text.lines().map(str::trim);
        let code = lines.filter(|line| !line.is_empty() && !line.starts_with("//"));
        let count = code.count();
        assert!(count <= most, "{file} has {count} lines of code");
    }
}

fn numbered(node: usize, addresses: &[String]) -> Vec<String> {
    [&[(node + 1).to_string()], addresses].concat()
}

/// Returns the arguments of a node, from its position and the addresses of all nodes.
type Arguments = fn(usize, &[String]) -> Vec<String>;

struct Cluster {
    nodes: [Option<Process>; 3],
    program: &'static str,
    arguments: Arguments,
    addresses: Vec<String>,
    directory: TempDir,
    sum: u64,
}

impl Cluster {
    fn start(program: &'static str, arguments: Arguments) -> Self {
        let mut cluster = Self::new(program, arguments);
        (0..3).for_each(|node| cluster.start_node(node));
        cluster
    }

    fn new(program: &'static str, arguments: Arguments) -> Self {
        let ports = reserve_ports().take(3);
        Self {
            nodes: [None, None, None],
            program,
            arguments,
            addresses: Vec::from_iter(ports.map(|port| format!("127.0.0.1:{port}"))),
            directory: tempfile::tempdir().unwrap(),
            sum: 0,
        }
    }

    /// The first leader is among the killed nodes, and its successor gets commands at once.
    fn kill_each_node_and_then_all(&mut self) {
        (0..3).for_each(|node| self.add(node, 1));
        for node in 0..3 {
            self.nodes[node] = None;
            self.add((node + 1) % 3, COMMANDS);
            self.start_node(node);
            self.add(node, 1);
        }

        self.nodes = [None, None, None];
        (0..3).for_each(|node| self.start_node(node));
        for node in 0..3 {
            assert_eq!(self.type_lines(node, "\n", 1), [self.sum]);
        }
    }

    fn start_node(&mut self, node: usize) {
        let file = |suffix| log_file(self.directory.path().join(format!("{node}.{suffix}")));
        let mut command = Command::new(self.program);
        command.args((self.arguments)(node, &self.addresses));
        command.current_dir(&self.directory).stdin(Stdio::piped());
        command.stdout(file("out")).stderr(file("err"));
        self.nodes[node] = Some(Process::spawn(&mut command));
    }

    /// Adds 1 so many times. A lost or repeated command would change the responses.
    fn add(&mut self, node: usize, count: u64) {
        let mut sums = self.type_lines(node, "1\n", count as usize);
        sums.sort_unstable();
        assert_eq!(sums, Vec::from_iter(self.sum + 1..=self.sum + count));
        self.sum += count;
    }

    /// Types a line so many times, and returns the numbers that the node prints for them.
    fn type_lines(&mut self, node: usize, line: &str, count: usize) -> Vec<u64> {
        let path = |suffix| self.directory.path().join(format!("{node}.{suffix}"));
        // A failure shows the errors, too.
        let read = || ["out", "err"].map(|suffix| fs::read_to_string(path(suffix)).unwrap());
        let earlier = read()[0].len();

        let input = self.nodes[node].as_mut().unwrap().0.stdin.as_mut().unwrap();
        let typed = input.write_all(line.repeat(count).as_bytes());
        assert!(typed.is_ok(), "the node has ended: {:#?}", read());
        let [out, _] = retry(read, |[out, _]| {
            out[earlier..].matches('\n').count() >= count
        });
        Vec::from_iter(out[earlier..].lines().map(|it| it.parse().unwrap()))
    }
}
