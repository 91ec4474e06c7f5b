//! The resources and the latency of each process over time, and the check that none keeps rising.
//!
//! Logs and caches fill and empty, and faults cause peaks. Only a leak raises the lowest value again
//! and again. So the check cuts a stretch into quarters, and compares their lowest values.
#![allow(clippy::cast_precision_loss, reason = "the values are far below 2^52")]

use std::alloc::System;
use std::fs;
use std::io::{Seek as _, Write as _};
use std::path::Path;
use std::time::Duration;

use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use tokio::time::sleep;

use super::run::{Bug, CLIENTS, Result, Run, Stretch, ensure};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The number of samples in a long run.
const SAMPLES: u32 = 3600;

pub(super) struct Measure {
    pub(super) name: &'static str,
    pub(super) unit: &'static str,
    /// The rise from the second quarter to the last that counts as noise.
    noise: f64,
    /// The seconds of the shortest stretch that is judged. For memory and disk, each quarter must
    /// contain a whole cycle of the log and the tables.
    shortest: f64,
}

pub(super) const MEASURES: [Measure; 6] = [
    Measure {
        name: "heap",
        unit: "MB in use",
        noise: 8.0,
        shortest: 1150.0,
    },
    // This also has the pages of the program, and freed memory that the allocator keeps.
    Measure {
        name: "memory",
        unit: "resident MB",
        noise: 24.0,
        shortest: 1150.0,
    },
    Measure {
        name: "disk",
        unit: "MB",
        noise: 17.0,
        shortest: 1150.0,
    },
    Measure {
        name: "files",
        unit: "open files and sockets",
        noise: 6.0,
        shortest: 240.0,
    },
    Measure {
        name: "threads",
        unit: "number",
        noise: 3.0,
        shortest: 240.0,
    },
    Measure {
        name: "latency",
        unit: "median ms of each node's reads, and of the clients' writes",
        noise: 20.0,
        shortest: 240.0,
    },
];

/// Samples all processes forever.
pub(super) async fn sample(run: &Run) {
    loop {
        sleep((run.soak.length / SAMPLES).max(Duration::from_millis(200))).await;
        let mut latencies = run.latencies.take();
        let mut processes = run.processes.borrow().clone();
        processes.insert(CLIENTS, std::process::id());
        for (node, process) in processes {
            let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
            let field = |name| -> Option<f64> {
                status
                    .split_once(name)?
                    .1
                    .split_whitespace()
                    .next()?
                    .parse()
                    .ok()
            };
            let files = fs::read_dir(format!("/proc/{process}/fd")).ok();
            let mut times = latencies.remove(&node).unwrap_or_default();
            times.sort();
            let heap = match node {
                CLIENTS => Some(heap_bytes()),
                _ => fs::read_to_string(run.layout.data(node).with_extension("heap"))
                    .ok()
                    .and_then(|text| text.trim().parse().ok()),
            };
            let values = [
                heap.map(|bytes| bytes as f64 / 1e6),
                field("VmRSS:").map(|kib| (kib + field("VmSwap:").unwrap_or(0.0)) * 1024e-6),
                size(&run.layout.data(node)).map(|bytes| bytes as f64 / 1e6),
                files.map(|files| files.count() as f64),
                field("Threads:"),
                times
                    .get(times.len() / 2)
                    .map(|time| time.as_secs_f64() * 1e3),
            ];
            let curves = &mut run.record.borrow_mut().curves;
            for (measure, value) in MEASURES.iter().zip(values) {
                let curve = curves
                    .entry(measure.name)
                    .or_default()
                    .entry(node.0)
                    .or_default();
                curve.extend(value.map(|value| (run.now(), value)));
            }
        }
    }
}

/// Keeps the size of this node's heap in a file beside its directory.
pub(super) fn report_heap(data: &Path) {
    let mut file = fs::File::create(data.with_extension("heap")).unwrap();
    std::thread::spawn(move || {
        loop {
            file.rewind().unwrap();
            file.write_all(format!("{:20}", heap_bytes()).as_bytes())
                .unwrap();
            std::thread::sleep(Duration::from_millis(200));
        }
    });
}

fn heap_bytes() -> u64 {
    let stats = ALLOCATOR.stats();
    stats
        .bytes_allocated
        .saturating_sub(stats.bytes_deallocated) as u64
}

fn size(path: &Path) -> Option<u64> {
    match fs::read_dir(path) {
        Ok(entries) => Some(
            entries
                .flatten()
                .filter_map(|entry| size(&entry.path()))
                .sum(),
        ),
        Err(_) => Some(path.metadata().ok()?.len()),
    }
}

/// Fails if a curve keeps rising. Otherwise says what was judged.
pub(super) fn check(run: &Run) -> Result<String> {
    let record = run.record.borrow();
    let mut rising = Vec::new();
    let mut verdicts = Vec::new();
    for Stretch { start, except, .. } in &record.stretches {
        let is_long = |it: &&Measure| run.now() - start >= it.shortest || run.has(Bug::Leak);
        let measures = MEASURES.iter().filter(is_long);
        for measure in measures.clone() {
            let curves = record.curves[measure.name].iter();
            for (process, curve) in curves.filter(|(it, _)| !except.contains(it)) {
                let stretch = curve.iter().filter(|(time, _)| time >= start);
                if let Some(floors) =
                    measure.rise(&Vec::from_iter(stretch.map(|(_, value)| *value)))
                {
                    rising.push(format!(
                        "{} of {} from {start:.0} s: {floors:.1?}",
                        measure.name,
                        label(*process)
                    ));
                }
            }
        }
        let names = Vec::from_iter(measures.map(|measure| measure.name)).join(", ");
        if !names.is_empty() {
            verdicts.push(format!(
                "From minute {:.0}, none of these keeps rising: {names}.",
                start / 60.0
            ));
        }
    }
    ensure!(
        rising.is_empty(),
        "curves keep rising: {}",
        rising.join("; ")
    );
    Ok(match verdicts.is_empty() {
        true => "The run is too short to judge its curves.".into(),
        false => verdicts.join(" "),
    })
}

impl Measure {
    /// Returns the lowest value in each quarter, if these keep rising. The size of the first step
    /// does not count, because a process may have just started.
    fn rise(&self, values: &[f64]) -> Option<[f64; 4]> {
        let quarters = [0, 1, 2, 3]
            .map(|part| &values[values.len() * part / 4..values.len() * (part + 1) / 4]);
        let floors = quarters.map(|it| it.iter().copied().fold(f64::MAX, f64::min));
        // Two cycles of different lengths can raise the lowest values for a while, but not the means.
        let means = quarters.map(|it| it.iter().sum::<f64>() / it.len() as f64);
        let always_rises = floors.is_sorted_by(|before, after| before < after);
        let rise = f64::min(floors[3] - floors[1], means[3] - means[1]);
        (always_rises && rise > self.noise).then_some(floors)
    }
}

pub(super) fn a_slow_leak_shows_under_cycles_that_pass() {
    for measure in &MEASURES {
        let rises = |trend: fn(f64) -> f64| {
            let value = |time: f64| (time % 100.0 + trend(time)) * measure.noise;
            measure
                .rise(&Vec::from_iter((0..800).map(f64::from).map(value)))
                .is_some()
        };
        assert!(rises(|time| time / 300.0), "a slow leak");
        assert!(!rises(|_| 0.0), "only cycles");
        assert!(!rises(|time| time.min(350.0)), "a cache that fills");
    }
}

pub(super) fn label(process: u64) -> String {
    match process == CLIENTS.0 {
        true => "the clients".into(),
        false => format!("node {process}"),
    }
}
