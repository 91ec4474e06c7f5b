//! The command line.

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use synod_bench::{Bench, Result, Subject};
use synod_bench_servers::System;

/// Compares the servers of synod with etcd, ZooKeeper and Redis.
///
/// ZK_CP replaces the class path of Debian's ZooKeeper, and ZK_JVM adds options of the JVM.
#[derive(clap::Args)]
pub struct Options {
    /// What to measure [default: all; with --quick: writes, keeper, failover]
    sections: Vec<Section>,
    /// The subjects [default: all that are installed]
    #[arg(long, alias = "only", value_delimiter = ',', ignore_case = true)]
    pub systems: Vec<System>,
    /// Numbers of concurrent requests [default: 1,64,1000; variants: 1,64; freezes: 8; failover: 64]
    #[arg(long, value_delimiter = ',', value_parser = count)]
    in_flight: Option<Vec<usize>>,
    /// In `keeper`, the most sessions that share the requests
    #[arg(long, value_delimiter = ',', value_parser = count, default_value = "1,1000")]
    pub sessions: Vec<usize>,
    /// The length of a pass [default: 0.3 to 2; freezes: 75]
    #[arg(long, value_parser = seconds)]
    seconds: Option<Duration>,
    /// Seconds of load in which the JVM compiles ZooKeeper [default: 60; with --quick: 30]
    #[arg(long, value_parser = seconds)]
    pub warm_up: Option<Duration>,
    /// The number of keys [default: 4000; memory: 1000000; freezes: 128000]
    #[arg(long, value_parser = count)]
    pub keys: Option<usize>,
    /// An existing directory on the disk to measure
    #[arg(long, value_parser = existing, default_value_os_t = synod_bench::directory())]
    pub data: PathBuf,
    /// Another build of this program, whose nodes run as the peers `old synod-kv` and so on
    #[arg(long, value_name = "FILE", value_parser = existing)]
    pub before: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Section {
    /// Typed commands beside bytes
    Typed,
    /// The memory of synod-kv; a pass writes each key once
    Memory,
    /// Writes while a large typed state is saved and compared
    Freezes,
    /// Writes with five nodes, large values, TLS, serde types or slow syncs
    Variants,
    /// Writes of Raft and N/W/R on five nodes that are 20 ms apart
    Distant,
    /// The ways to submit many typed commands, remote and in the leader's process
    Many,
    /// Durable writes
    Writes,
    /// Consistent reads
    Reads,
    /// Writes beside many watches, and the delay of a watch
    Watches,
    /// Requests of ZooKeeper's clients
    #[value(alias = "rates")]
    Keeper,
    /// Idle sessions of ZooKeeper's clients
    Idle,
    // This comes last, because a restarted JVM has lost its compiled code.
    /// Writes while a node is killed or hangs
    Failover,
}

impl Options {
    pub const KEYS: usize = 4000;

    pub fn wants(&self, bench: &Bench, section: Section) -> bool {
        let is_quick = [Section::Writes, Section::Keeper, Section::Failover].contains(&section);
        self.sections.contains(&section) || self.sections.is_empty() && bench.pick(true, is_quick)
    }

    pub fn includes(&self, system: System) -> bool {
        self.systems.is_empty() || self.systems.contains(&system)
    }

    /// Returns the programs that run a system: `None` for the usual one, and that of `--before`.
    pub fn builds(&self, system: System) -> impl Iterator<Item = Option<PathBuf>> {
        let is_ours = Subject::from(system.name()).is_ours;
        let before = self.before.clone().filter(|_| is_ours);
        [None].into_iter().chain(before.map(Some))
    }

    pub fn in_flight(&self, default: &[usize]) -> Result<Vec<usize>> {
        let counts = self.in_flight.as_deref().unwrap_or(default);
        let keys = self.keys.unwrap_or(Self::KEYS);
        if let Some(count) = counts.iter().find(|count| **count > keys) {
            return Err(format!("--in-flight ({count}) must not exceed --keys ({keys})").into());
        }
        Ok(counts.into())
    }

    pub fn duration(&self, default_ms: u64) -> Duration {
        self.seconds
            .unwrap_or_else(|| Duration::from_millis(default_ms))
    }
}

fn count(text: &str) -> Result<usize> {
    match text.parse() {
        Ok(count @ 1..=100_000_000) => Ok(count),
        _ => Err("expected a number from 1 to 100000000".into()),
    }
}

fn seconds(text: &str) -> Result<Duration> {
    match text.parse() {
        Ok(seconds @ 0.1..=86_400.0) => Ok(Duration::from_secs_f64(seconds)),
        _ => Err("expected seconds from 0.1 to 86400".into()),
    }
}

fn existing(path: &str) -> io::Result<PathBuf> {
    fs::canonicalize(path)
}
