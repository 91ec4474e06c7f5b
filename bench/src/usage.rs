//! The CPU time and memory of processes.

use std::fs::{read_dir, read_to_string};

use rustix::time::{ClockId, clock_gettime};

/// The figures of a process as Linux reports them. Elsewhere they are NaN, which a table omits.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// The CPU time of all threads.
    pub cpu_seconds: f64,
    /// The context switches of the threads that still run.
    pub switches: f64,
    /// The resident memory.
    pub resident_mib: f64,
    /// The most resident memory so far.
    pub peak_mib: f64,
    /// The resident memory without mapped files: the heap and the stacks.
    pub heap_mib: f64,
}

impl Usage {
    /// Reads the figures of a process.
    pub fn of(pid: u32) -> Self {
        let field = |file: &str, after, position| {
            let text = read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
            let (_, rest) = text.rsplit_once(after).unwrap_or_default();
            let word = rest.split_whitespace().nth(position).unwrap_or_default();
            word.parse().unwrap_or(f64::NAN)
        };

        let threads = read_dir(format!("/proc/{pid}/task")).into_iter().flatten();
        let switches = threads.flatten().map(|thread| {
            let file = format!("task/{}/status", thread.file_name().display());
            field(&file, "\nvoluntary_ctxt_switches:", 0)
                + field(&file, "nonvoluntary_ctxt_switches:", 0)
        });

        // The fields utime and stime, counted from the end of the program's name.
        let ticks = field("stat", ")", 11) + field("stat", ")", 12);
        Self {
            cpu_seconds: ticks / rustix::param::clock_ticks_per_second() as f64,
            // A thread may have ended since the listing.
            switches: switches
                .filter(|it| !it.is_nan())
                .reduce(|sum, it| sum + it)
                .unwrap_or(f64::NAN),
            resident_mib: field("status", "VmRSS:", 0) / 1024.0,
            peak_mib: field("status", "VmHWM:", 0) / 1024.0,
            heap_mib: field("status", "RssAnon:", 0) / 1024.0,
        }
    }

    /// Returns the sums of the counters, and the memory of the larger process.
    pub fn and(self, other: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds + other.cpu_seconds,
            switches: self.switches + other.switches,
            resident_mib: self.resident_mib.max(other.resident_mib),
            peak_mib: self.peak_mib.max(other.peak_mib),
            heap_mib: self.heap_mib.max(other.heap_mib),
        }
    }
}

/// Returns the CPU seconds of this process.
pub fn own_cpu() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
