//! Measures `synod-hashring` beside other crates. bench/README.md has the method.

mod cases;
mod instructions;

use std::process::ExitCode;
use std::time::Duration;

use cases::Case;
use synod_bench::{Metric, Recorder};

/// The least time of a pass, beside which the reading of the clock does not count.
const PASS: Duration = Duration::from_millis(5);

/// Compares placements by time, memory and instructions.
#[derive(clap::Args)]
struct Options {
    /// Set when the program starts itself under callgrind
    #[arg(long, hide = true)]
    under_callgrind: bool,
}

fn main() -> ExitCode {
    synod_bench::main("placement", |bench, options: Options| {
        let look_ups = cases::look_ups()?;
        if options.under_callgrind {
            instructions::run_each(&look_ups);
            return Ok(());
        }

        let passes = bench.passes(21, 5);
        let table = bench.table("look-ups", "Finding the node of a key, among 100");
        time(table, &look_ups, passes);
        let table = bench.table("changes", "Changing a placement of 1,000 nodes");
        time(table, &cases::changes()?, passes);
        let title = "The heap that a placement keeps for each node";
        bench
            .table("memory", title)
            .count("placement-memory", &[])?;
        if bench.pick(true, false) {
            instructions::count(bench, &look_ups)?;
        }
        Ok(())
    })
}

fn time(table: Recorder<'_>, cases: &[Case], passes: usize) {
    for sides in cases.chunk_by(|one, other| one.name == other.name) {
        let subjects = sides.iter().map(|side| side.subject);
        for turn in table.turns(sides[0].name, subjects, passes) {
            let side = &sides[turn.index];
            // The first round also fills the processor's caches.
            let rounds = PASS.as_nanos().div_ceil(side.run(1).as_nanos().max(1_000)) as usize;
            let nanos = side.run(rounds).as_nanos() as f64 / (rounds * side.calls) as f64;
            turn.record([(Metric::lower("CPU ns"), nanos)]);
        }
    }
}
