//! The part `consensus`.

mod options;

use std::env;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use synod_bench::{Bench, Metric, Recorder, Result};
use synod_bench_consensus::run::Meter;
use synod_bench_consensus::subjects::{self, Machine};
use synod_bench_consensus::work::{Done, Work};
use synod_bench_consensus::{Entrant, driver};

use options::Options;

/// With these, the GNU C library never returns memory to the system. Otherwise a growing log would pay for fresh
/// pages or not, depending on what ran before it.
const KEEP_MEMORY: [(&str, &str); 2] = [
    ("MALLOC_TRIM_THRESHOLD_", "8589934592"),
    ("MALLOC_MMAP_THRESHOLD_", "33554432"),
];

const NOTE: &str = "All figures are for one entry. noraft carries no payload. omnipaxos-tuned batches by \
    the number in flight, and would wait for a timer under any other load.";

fn main() -> ExitCode {
    synod_bench::main("consensus", compare)
}

fn compare(bench: &Bench, options: Options) -> Result {
    if KEEP_MEMORY
        .iter()
        .any(|(name, _)| env::var_os(name).is_none())
    {
        let mut again = Command::new(env::current_exe()?);
        return Err(again
            .args(env::args_os().skip(1))
            .envs(KEEP_MEMORY)
            .exec()
            .into());
    }

    let machines = options.select(if options.driver {
        &[]
    } else {
        subjects::ROSTER
    });
    let drivers = options.select(if options.machines {
        &[]
    } else {
        driver::ROSTER
    });
    if machines.is_empty() && drivers.is_empty() {
        return Err("none of the subjects asked for is in the section asked for".into());
    }
    if options.list {
        machines
            .iter()
            .for_each(|it| println!("machine  {:24} {}", it.name, it.about));
        drivers
            .iter()
            .for_each(|it| println!("driver   {:24} {}", it.name, it.about));
        return Ok(());
    }
    if cfg!(feature = "raft-rust-protobuf") {
        bench.leave_out(
            "the prost codec of `raft`",
            "it needs protoc (Debian: protobuf-compiler)",
        );
    }

    for nodes in options.nodes.iter().copied().map(usize::from) {
        for &done in &options.done {
            for &size in &options.sizes {
                let id = format!("machines-{nodes}-{size}-{done:?}").to_lowercase();
                let title = format!("Machines: {nodes} nodes, {size} B, {done}");
                let table = bench.table(id, title).note(NOTE);
                for &window in &options.windows {
                    let entries = options.entries.unwrap_or(10_240);
                    let work = Work::new(nodes, size as usize, window, entries, done);
                    time(&table, &work, &machines, bench.passes(7, 3), |run| {
                        let sample = run(&work, Meter::Nothing);
                        (sample.cpu, sample.wall)
                    });
                    machines
                        .iter()
                        .try_for_each(|it| count(&table, &work, it))?;
                }
            }
        }

        let title = format!("Drivers on tokio: {nodes} nodes, 16 B");
        let settings = drivers
            .iter()
            .map(|it| format!("{}: {}. ", it.name, it.about));
        let table = bench
            .table(format!("drivers-{nodes}"), title)
            .note(String::from_iter(settings));
        for &clients in &options.clients {
            // One client waits for each answer, so the same number would take ten times as long.
            let share = if clients == 1 { 10 } else { 1 };
            let entries = options.entries.unwrap_or(40_960).div_ceil(share);
            let work = Work::new(nodes, 16, clients, entries, Done::Leader);
            time(&table, &work, &drivers, bench.passes(3, 2), |run| {
                run(&work)
            });
        }
    }
    Ok(())
}

/// Records the times of one case. `measure` returns those of the processor and of the clock.
fn time<R>(
    table: &Recorder<'_>,
    work: &Work,
    entrants: &[Entrant<R>],
    passes: usize,
    measure: impl Fn(&R) -> (Duration, Duration),
) {
    // This pass obtains the memory that the others use again.
    for entrant in entrants {
        measure(&entrant.run);
    }

    let entries = work.entries as f64;
    for turn in table.turns(case(work), entrants.iter().map(Entrant::subject), passes) {
        let (cpu, wall) = measure(&entrants[turn.index].run);
        turn.record([
            (Metric::lower("CPU ns"), cpu.as_nanos() as f64 / entries),
            (Metric::higher("entries/s"), entries / wall.as_secs_f64()),
        ]);
    }
}

/// Records what is the same in every pass.
fn count(table: &Recorder<'_>, work: &Work, machine: &Machine) -> Result {
    let output = Command::new(env::current_exe()?.with_file_name("consensus-count"))
        .arg(serde_json::to_string(&(machine.name, work))?)
        .stderr(Stdio::inherit())
        .output()?;
    let [allocations, bytes]: [u64; 2] = serde_json::from_slice(&output.stdout)
        .map_err(|_| format!("the counting process ended with {}", output.status))?;
    let sample = (machine.run)(work, Meter::Wire);

    let counts = [
        ("allocations", allocations),
        ("allocated B", bytes),
        ("messages", sample.messages),
        ("idle messages", sample.idle_messages),
    ];
    let counts = counts
        .into_iter()
        .chain(sample.wire_bytes.map(|bytes| ("wire B", bytes)));
    let per_entry = |(name, count)| (Metric::lower(name), count as f64 / work.entries as f64);
    table.record(case(work), machine.subject(), counts.map(per_entry));
    Ok(())
}

fn case(work: &Work) -> String {
    format!("{} in flight", work.window)
}
