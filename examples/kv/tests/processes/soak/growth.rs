//! The resources and the latency of each process over time, and the check that none keeps rising.
//!
//! Logs and caches fill and empty, and faults cause peaks. Only a leak raises the lowest value again
//! and again. So the check cuts a stretch into quarters, and compares their lowest values.
#![allow(clippy::cast_precision_loss, reason = "the values are far below 2^52")]

use std::fs;
use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use super::run::{CLIENTS, Record, Result, Run, ensure};

/// The number of samples in a long run.
const SAMPLES: u32 = 720;

/// The seconds that a quarter needs to contain a whole cycle of the log and the tables.
const CYCLE: f64 = 290.0;

pub(super) struct Measure {
    pub(super) name: &'static str,
    pub(super) unit: &'static str,
    /// The rise from one quarter to the next that counts as noise.
    noise: f64,
    /// The further rise for each second of a quarter that is shorter than a [`CYCLE`].
    filling: f64,
}

pub(super) const MEASURES: [Measure; 5] = [
    Measure {
        name: "memory",
        unit: "resident MB",
        noise: 2.0,
        filling: 3.0,
    },
    Measure {
        name: "disk",
        unit: "MB",
        noise: 2.0,
        filling: 3.0,
    },
    Measure {
        name: "files",
        unit: "open files and sockets",
        noise: 1.0,
        filling: 3.0,
    },
    Measure {
        name: "threads",
        unit: "number",
        noise: 0.0,
        filling: 3.0,
    },
    Measure {
        name: "latency",
        unit: "median ms of each node's reads, and of the clients' writes",
        noise: 2.0,
        filling: 100.0,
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
            let values = [
                field("VmRSS:").map(|kib| kib * 1024e-6),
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

pub(super) fn check(record: &Record) -> Result {
    let mut rising = Vec::new();
    for measure in &MEASURES {
        for (process, curve) in &record.curves[measure.name] {
            for (start, _) in &record.stretches {
                if let Some(floors) = measure.rise(
                    &curve[curve.partition_point(|(time, _)| time < start)..],
                    *process,
                ) {
                    rising.push(format!(
                        "{} of {} from {start:.0} s: {floors:.1?}",
                        measure.name,
                        label(*process)
                    ));
                }
            }
        }
    }
    ensure!(
        rising.is_empty(),
        "curves keep rising: {}",
        rising.join("; ")
    );
    Ok(())
}

impl Measure {
    /// Returns the lowest value in each quarter of a curve, if each exceeds the one before.
    fn rise(&self, curve: &[(f64, f64)], process: u64) -> Option<[f64; 4]> {
        let quarter = (curve.get(3..)?.last()?.0 - curve[0].0) / 4.0;
        let allowed = match quarter < CYCLE {
            // The clients of a short run may share their process with other trials.
            true if process == CLIENTS.0 => return None,
            true => self.noise + self.filling * quarter,
            false => self.noise,
        };
        let floors = [0, 1, 2, 3].map(|part| {
            let samples = &curve[curve.len() * part / 4..curve.len() * (part + 1) / 4];
            samples
                .iter()
                .map(|(_, value)| *value)
                .fold(f64::MAX, f64::min)
        });
        floors
            .is_sorted_by(|before, after| after - before > allowed)
            .then_some(floors)
    }
}

pub(super) fn label(process: u64) -> String {
    match process == CLIENTS.0 {
        true => "the clients".into(),
        false => format!("node {process}"),
    }
}
