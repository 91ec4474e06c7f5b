//! The part `consensus`.

mod options;

use std::env;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use synod_bench::{Bench, Metric, Recorder, Result, ensure};
use synod_bench_consensus::run::Sample;
use synod_bench_consensus::work::{Done, Work};
use synod_bench_consensus::{Entrant, driver, subjects};

use options::Options;

/// With these, the GNU C library never returns memory to the system. Otherwise a growing log would pay for fresh
/// pages or not, depending on what ran before it.
const KEEP_MEMORY: [(&str, &str); 2] = [
    ("MALLOC_TRIM_THRESHOLD_", "8589934592"),
    ("MALLOC_MMAP_THRESHOLD_", "33554432"),
];

const NOTE: &str = "All figures are for one entry. noraft carries no payload. omnipaxos-tuned batches by \
    the number in flight, and would wait for a timer under any other load. omnipaxos-reading also fetches the \
    decided entries, which synod and raft always hand out. With large commands, raft is faster with \
    --rust-protobuf.";

const THREADS: &str = "All runs on one thread, but: pool has two; split has one for the nodes and one for \
    the clients; apart, which is synod's default, has one more for each state machine.";

fn main() -> ExitCode {
    synod_bench::main("consensus", compare)
}

fn compare(bench: &Bench, options: Options) -> Result {
    let is_set = |(name, _)| env::var_os(name).is_some();
    if !KEEP_MEMORY.into_iter().all(is_set) {
        let mut again = Command::new(env::current_exe()?);
        again.args(env::args_os().skip(1)).envs(KEEP_MEMORY);
        return Err(again.exec().into());
    }

    let machines = options.select(subjects::ROSTER, !options.driver);
    let drivers = options.select(driver::ROSTER, !options.machines);
    let count = machines.len() + drivers.len();
    ensure!(count > 0, "this section has none of these --subjects");
    if cfg!(feature = "raft-rust-protobuf") {
        let remedy = "prost needs protoc (Debian: protobuf-compiler)";
        bench.leave_out("`raft` with prost, for rust-protobuf", remedy);
    }

    for nodes in options.nodes.iter().copied().map(usize::from) {
        for &done in &options.done {
            let place = match done {
                Done::Leader => "at the leader",
                Done::All => "on all nodes",
            };
            for &size in &options.sizes {
                let id = format!("machines-{nodes}-{size}-{done:?}").to_lowercase();
                let title = format!("Machines: {nodes} nodes, {size} B, done {place}");
                let table = bench.table(id, title).note(NOTE);
                for &window in &options.windows {
                    let entries = options.entries.unwrap_or(10_240);
                    let work = Work::new(nodes, size as usize, window, entries, done);
                    time(&table, &work, &machines, bench.passes(7, 3));

                    let json = serde_json::to_string(&work)?;
                    for (name, _) in &machines {
                        table.count("consensus-count", &[&case(&work), name, &json])?;
                    }
                }
            }
        }

        let title = format!("Drivers on tokio: {nodes} nodes, 16 B");
        let table = bench.table(format!("drivers-{nodes}"), title).note(THREADS);
        for &clients in &options.clients {
            // One client waits for each answer, so the same number would take ten times as long.
            let share = if clients == 1 { 10 } else { 1 };
            let entries = options.entries.unwrap_or(40_960).div_ceil(share);
            let work = Work::new(nodes, 16, clients, entries, Done::Leader);
            time(&table, &work, &drivers, bench.passes(3, 2));
        }
    }
    Ok(())
}

/// Records the times of one case.
fn time(table: &Recorder<'_>, work: &Work, entrants: &[Entrant], passes: usize) {
    // This pass obtains the memory that the others use again.
    for (_, run) in entrants {
        run(work);
    }

    let entries = work.entries as f64;
    for turn in table.turns(case(work), entrants.iter().map(|(name, _)| name), passes) {
        let (_, run) = entrants[turn.index];
        let Sample { cpu, wall, .. } = run(work);
        turn.record([
            (Metric::lower("CPU ns"), cpu.as_nanos() as f64 / entries),
            (Metric::higher("entries/s"), entries / wall.as_secs_f64()),
        ]);
    }
}

fn case(work: &Work) -> String {
    format!("{} in flight", work.window)
}
