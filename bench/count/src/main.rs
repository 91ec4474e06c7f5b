//! Counts the costs of a write and of a read. bench/README.md has the method.

mod build;
mod processes;
mod valgrind;

use std::net::TcpListener;
use std::process::{Command, ExitCode};

use clap::ValueEnum;
use synod_bench::{Bench, Result, directory};
use tempfile::TempDir;

use build::Build;

const ROLES: [&str; 3] = ["client", "leader", "follower"];

/// Counts instructions, allocations, copied bytes, system calls and wake-ups for one request.
#[derive(clap::Args)]
struct Options {
    /// What to count [default: all; with --quick: instructions]
    sections: Vec<Section>,
    /// Also counts this commit, 92fbec9e or a later one, and fails if it needs 2 % fewer instructions
    #[arg(long, value_name = "COMMIT")]
    beside: Option<String>,
    /// Only the cases that contain this text, such as "raw write, batches of 64"
    #[arg(long, value_name = "TEXT", default_value = "")]
    only: String,
    /// Keeps the profiles of callgrind beside this program, for callgrind_annotate
    #[arg(long)]
    keep: bool,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Section {
    /// With the allocations
    Instructions,
    Copies,
    Processes,
}

/// One kind of request, in batches of one size.
struct Case {
    form: &'static str,
    work: &'static str,
    batch: usize,
    batches: usize,
}

impl Case {
    fn all() -> impl Iterator<Item = Self> {
        let kinds = [
            ("raw", "write"),
            ("typed", "write"),
            ("raw", "read"),
            ("typed", "read"),
        ];
        kinds.into_iter().flat_map(|(form, work)| {
            // Single requests take a virtual second, so the phase of periodic work does not matter.
            [(1, 500), (64, 100), (1000, 6)].map(|(batch, batches)| Self {
                form,
                work,
                batch,
                batches,
            })
        })
    }

    fn name(&self) -> String {
        format!("{} {}, batches of {}", self.form, self.work, self.batch)
    }

    /// Returns the words that tell the subject to run this load.
    fn load(&self) -> [String; 3] {
        [
            self.work.into(),
            self.batch.to_string(),
            self.batches.to_string(),
        ]
    }

    fn each(&self, count: u64) -> f64 {
        count as f64 / (self.batch * self.batches) as f64
    }
}

/// The directory and the free loopback ports of one cluster.
struct Site {
    directory: TempDir,
    peers: String,
    clients: String,
}

impl Site {
    fn new() -> Result<Self> {
        // The ports stay bound until all are chosen, so that they differ.
        let mut bound = Vec::new();
        let mut free = || {
            bound.push(TcpListener::bind("127.0.0.1:0")?);
            bound[bound.len() - 1].local_addr()
        };
        let mut peers = Vec::new();
        let mut clients = Vec::new();
        for number in 1..=3 {
            peers.push(format!("node-{number}={}", free()?));
            clients.push(free()?.to_string());
        }
        Ok(Self {
            directory: TempDir::with_prefix_in("synod-bench-", directory())?,
            peers: peers.join(","),
            clients: clients.join(","),
        })
    }

    /// Adds the arguments that each node needs.
    fn describe<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        let command = command.arg(self.directory.path());
        command.args([&self.peers, &self.clients])
    }
}

fn main() -> ExitCode {
    synod_bench::main("count", run)
}

fn run(bench: &Bench, mut options: Options) -> Result {
    if options.sections.is_empty() {
        let all = Section::value_variants();
        options.sections.extend(bench.pick(all, &all[..1]));
    }
    let cases = Vec::from_iter(Case::all().filter(|it| it.name().contains(&options.only)));
    let all = Vec::from_iter(Case::all().map(|it| it.name())).join(" | ");
    synod_bench::ensure!(
        !cases.is_empty(),
        "--only ({:?}) must be part of a case: {all}",
        options.only
    );
    let mut builds = vec![Build::of_checkout()?];
    builds.extend(options.beside.as_deref().map(Build::of).transpose()?);

    for section in options.sections {
        let tool = if section == Section::Processes {
            "strace"
        } else {
            "valgrind"
        };
        if Command::new(tool).arg("--version").output().is_err() {
            bench.leave_out(
                format!("the counts of {tool}"),
                format!("install {tool}, on Linux"),
            );
            continue;
        }
        match section {
            Section::Instructions => valgrind::instructions(bench, &builds, &cases, options.keep)?,
            Section::Copies => valgrind::copies(bench, &builds, &cases)?,
            Section::Processes => processes::count(bench, &builds, &cases)?,
        }
    }
    Ok(())
}
