//! The command line.

use std::collections::BTreeSet;

use clap::builder::PossibleValuesParser;
use clap::value_parser;
use synod_bench_consensus::work::Done;
use synod_bench_consensus::{Entrant, driver, subjects};

/// Compares consensus crates: their machines in one thread, and their drivers on tokio.
#[derive(clap::Args)]
pub struct Options {
    /// Commands in one run; a tenth for drivers with one client [default: 10240, drivers 40960]
    #[arg(long, value_parser = value_parser!(u64).range(1..=100_000_000))]
    pub entries: Option<u64>,
    /// Only these subjects, by name or family
    #[arg(long, value_delimiter = ',', value_parser = known())]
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
    /// Lists the subjects
    #[arg(long)]
    pub list: bool,
}

impl Options {
    /// Returns the entrants that `--subjects` names.
    pub fn select<R: Copy>(&self, roster: &[Entrant<R>]) -> Vec<Entrant<R>> {
        let is_named = |name| self.subjects.is_empty() || self.subjects.iter().any(|it| it == name);
        let is_wanted = |it: &Entrant<R>| is_named(it.name) || is_named(it.family);
        roster.iter().copied().filter(is_wanted).collect()
    }
}

fn known() -> PossibleValuesParser {
    let machines = subjects::ROSTER.iter().flat_map(|it| [it.name, it.family]);
    let drivers = driver::ROSTER.iter().flat_map(|it| [it.name, it.family]);
    PossibleValuesParser::new(BTreeSet::from_iter(machines.chain(drivers)))
}
