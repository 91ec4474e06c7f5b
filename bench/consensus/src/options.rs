//! The command line.

use std::collections::BTreeSet;

use clap::value_parser;
use synod_bench::Subject;
use synod_bench_consensus::work::Done;
use synod_bench_consensus::{Entrant, driver, subjects};

/// Compares consensus crates: their machines in one thread, and their drivers on tokio.
#[derive(clap::Args)]
pub struct Options {
    /// Commands in one run; a tenth for drivers with one client [default: 10240, drivers 40960]
    #[arg(long, value_parser = value_parser!(u64).range(1..=100_000_000))]
    pub entries: Option<u64>,
    /// Only these crates
    #[arg(long, value_delimiter = ',', value_parser = known)]
    subjects: Vec<String>,
    /// Bytes in one command of the machines
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u32).range(8..=1 << 20))]
    #[arg(default_value = "16,256,4096", default_value_if("quick", "true", "16"))]
    pub sizes: Vec<u32>,
    /// Proposals in flight at the machines
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u64).range(1..=65536))]
    #[arg(default_value = "1,64,1024")]
    pub windows: Vec<u64>,
    /// Client tasks of the drivers
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u64).range(1..=65536))]
    #[arg(default_value = "1,64,1024", default_value_if("quick", "true", "64"))]
    pub clients: Vec<u64>,
    /// Voters in the cluster
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u8).range(2..=15))]
    #[arg(default_value = "3")]
    pub nodes: Vec<u8>,
    /// When an entry counts as done
    #[arg(long, value_delimiter = ',', default_value = "leader,all")]
    #[arg(default_value_if("quick", "true", "leader"))]
    pub done: Vec<Done>,
    /// Only the machines
    #[arg(long, conflicts_with = "driver")]
    pub machines: bool,
    /// Only the drivers
    #[arg(long)]
    pub driver: bool,
}

impl Options {
    /// Returns the entrants that `--subjects` names, if their section is wanted.
    pub fn select(&self, roster: &[Entrant], is_wanted: bool) -> Vec<Entrant> {
        let is_named = |it| self.subjects.is_empty() || self.subjects.contains(&family(it));
        let chosen = roster.iter().filter(|&it| is_wanted && is_named(it));
        chosen.copied().collect()
    }
}

fn family((name, _): &Entrant) -> String {
    Subject::from(name).family().into()
}

fn known(name: &str) -> Result<String, String> {
    let mut all = BTreeSet::from_iter(subjects::ROSTER.iter().map(family));
    all.extend(driver::ROSTER.iter().map(family));
    all.take(name).ok_or_else(|| format!("not among {all:?}"))
}
