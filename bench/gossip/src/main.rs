//! Runs one script over simulated clusters of `synod-gossip` and of `foca`, and prints their
//! behaviour and the cost of their steps. `bench/README.md` has the method.

mod cluster;
mod node;
mod replay;
mod script;
mod with_foca;
mod with_synod;

use std::process::ExitCode;

use node::Create;
use script::Tables;
use synod_bench::{Bench, Result};

const LIBRARIES: [(&str, Create); 2] = [
    ("synod-gossip", with_synod::create),
    ("foca", with_foca::create),
];

/// Compares gossip in simulated clusters.
#[derive(clap::Args)]
struct Options {
    /// The sizes of the clusters [default: 10,300; with --quick: 10]
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u16).range(3..=10_000))]
    nodes: Option<Vec<u16>>,
}

fn main() -> ExitCode {
    synod_bench::main("gossip", compare)
}

fn compare(bench: &Bench, options: Options) -> Result {
    let tables = Tables::new(bench);
    let steps = bench.table("steps", "The processor time of one node");
    let default = bench.pick(vec![10, 300], vec![10]);
    for size in options.nodes.unwrap_or(default) {
        let names = LIBRARIES.map(|(name, _)| name);
        // One turn covers all scenarios, so it records their rows in place of its own.
        let turns = |passes| steps.turns(format!("{size} nodes"), names, passes);
        let recordings = Vec::from_iter(turns(1).map(|turn| {
            let (name, create) = LIBRARIES[turn.index];
            script::run(&tables, name, create, size.into())
        }));
        for turn in turns(bench.passes(21, 9)) {
            recordings[turn.index].replay(&steps, names[turn.index]);
        }
    }
    Ok(())
}
