//! The lines of a task through an outage of 25 s, in which it tries ten times a second.

use synod_monitor::Task;
use synod_time::Instant;

fn main() {
    tracing_subscriber::fmt().without_time().init();
    let task = Task::start("cleanup", "uploads");
    for attempt in 0..250 {
        task.failed(Instant::from_millis(100 * attempt), "connection refused");
    }
    task.succeeded();
}
