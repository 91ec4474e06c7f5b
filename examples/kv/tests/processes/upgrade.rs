//! Upgrades to the current code: of running clusters of the newest release, and of the directories
//! of the first release.

pub(crate) mod program;
mod recorded;
mod services;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use libtest_mimic::Trial;
use synod_testkit::net::free_address;
use synod_testkit::process::{Outcome, Process, log_file};
use synod_testkit::trials::{needing, plain};
use synod_testkit::wait::retry;
use tempfile::TempDir;

use crate::operator::MACHINES;
use crate::{PROTOCOLS, machine, trial};

/// The indexes of the nodes of a [`Site`].
const NODES: [usize; 3] = [0, 1, 2];

pub(crate) fn trials() -> impl Iterator<Item = Trial> {
    let recorded = MACHINES.map(|it| plain(on(recorded::NAME, it), || recorded::run(it)));
    PROTOCOLS.map(under_load).into_iter().chain(recorded)
}

fn under_load(protocol: &'static str) -> Trial {
    let find = || {
        let programs = std::env::var_os("SYNOD_RELEASED");
        programs.ok_or("needs SYNOD_RELEASED, which `bash .ci/released.sh build` prints")
    };
    needing(on(services::NAME, protocol), find, move |programs| {
        services::run(Site::new(protocol), programs.as_ref());
    })
}

fn on(name: &str, protocol: &str) -> String {
    format!("{name}_on_{}", protocol.replace('-', "_"))
}

/// Returns the name of a node, which is also that of its directory.
fn name(node: usize) -> String {
    format!("node-{}", node + 1)
}

/// Formats addresses as a list in which each has the label of its node.
fn list(addresses: &[String; 3], label: fn(usize) -> String) -> String {
    let entries = NODES.map(|node| format!("{}={}", label(node), addresses[node]));
    entries.join(",")
}

/// Three nodes on the loopback interface, each of which may run another program. A trial that fails
/// keeps their directory, with the logs.
struct Site {
    running: [Option<Process>; 3],
    dir: TempDir,
    protocol: &'static str,
    peers: [String; 3],
    clients: [String; 3],
}

impl Site {
    fn new(protocol: &'static str) -> Self {
        Self {
            running: Default::default(),
            dir: trial::directory("upgrade"),
            protocol,
            peers: NODES.map(|_| free_address()),
            clients: NODES.map(|_| free_address()),
        }
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    /// Returns a command that runs in the directory of the site. Blanks separate its arguments.
    fn command(&self, program: &Path, arguments: &str) -> Command {
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace());
        command.current_dir(&self.dir);
        command
    }

    /// Repeats a command until it succeeds, and returns its output.
    #[track_caller]
    fn until_ok(&self, program: &Path, arguments: &str) -> String {
        let attempt = || Outcome::of(&mut self.command(program, arguments));
        retry(attempt, Outcome::is_ok).out
    }

    /// Starts a node that runs until its standard input ends.
    fn start(&mut self, node: usize, program: &Path, arguments: &str) {
        let mut command = self.command(program, arguments);
        let log = log_file(self.path(&format!("{}.log", name(node))));
        self.running[node] = Some(Process::spawn(command.stdin(Stdio::piped()).stderr(log)));
    }

    /// Starts a node of `synod-kv` with these further options.
    fn serve(&mut self, node: usize, program: &Path, options: &str) {
        let arguments = format!(
            "serve --exit-with-stdin --protocol={} --data={} --client-addr={} {options}",
            self.protocol,
            name(node),
            self.clients[node]
        );
        self.start(node, program, &arguments);
    }

    /// Returns the options of `synod-kv` for a named node.
    fn named(&self, node: usize) -> String {
        format!("--name={} --peers={}", name(node), list(&self.peers, name))
    }

    /// Stops a node in order, and asserts that it has not ended before.
    fn stop(&mut self, node: usize) {
        let mut process = self.take(node);
        drop(process.0.stdin.take());
        assert!(process.wait().success(), "{}", self.log(node));
    }

    /// Kills a node, and asserts that it has not ended before.
    fn kill(&mut self, node: usize) {
        drop(self.take(node));
    }

    fn take(&mut self, node: usize) -> Process {
        let mut process = self.running[node].take().unwrap();
        assert_eq!(process.0.try_wait().unwrap(), None, "{}", self.log(node));
        process
    }

    fn log(&self, node: usize) -> String {
        fs::read_to_string(self.path(&format!("{}.log", name(node)))).unwrap()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.dir.disable_cleanup(true);
            machine::complain(&format!("kept: {}", self.dir.path().display()));
        }
    }
}
