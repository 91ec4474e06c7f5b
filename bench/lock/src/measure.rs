//! The helpers of all parts.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

pub const TTL: Duration = Duration::from_secs(30);

/// Returns the CPU seconds of this process.
pub fn own_cpu() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

pub fn percentile(values: impl IntoIterator<Item = f64>, percent: usize) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values
        .get(values.len() * percent / 100)
        .or(values.last())
        .copied()
        .unwrap_or(f64::NAN)
}

/// Begins a table in Markdown.
pub fn heading(columns: &str) {
    println!(
        "\n| {columns} |\n|---|{}",
        "--:|".repeat(columns.matches('|').count())
    );
}
