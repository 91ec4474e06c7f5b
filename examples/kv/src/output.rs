//! Lines on standard output and standard error. A closed pipe (`| head`) does not end the program,
//! and an unread pipe does not block a node: a thread writes the lines for standard error from a
//! queue.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

/// The most lines that wait for standard error. Later ones are dropped and counted.
const WAITING: usize = 1000;

/// How long the program waits at its end until the last lines are written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static ERRORS: LineQueue = LineQueue::new();

static HAS_TIMES: AtomicBool = AtomicBool::new(false);

/// Writes a line to standard output.
pub(crate) fn print_line(line: &str) {
    let _closed = writeln!(std::io::stdout(), "{line}");
}

/// Writes a line of arbitrary bytes to standard output.
pub(crate) fn print_bytes(line: &[u8]) {
    let _closed = std::io::stdout().write_all(&[line, b"\n"].concat());
}

/// Queues a line for standard error. Another thread writes it, so an unread log pipe does not block
/// a node.
pub(crate) fn log_line(line: &str) {
    static WRITER: Once = Once::new();
    WRITER.call_once(|| {
        std::thread::spawn(|| {
            loop {
                ERRORS.write_next(&mut std::io::stderr());
            }
        });
    });
    ERRORS.push(line.lines().map(with_prefix).collect());
}

/// Begins all further lines on standard error with the time in UTC.
pub(crate) fn log_times() {
    HAS_TIMES.store(true, Ordering::Relaxed);
}

fn with_prefix(line: &str) -> String {
    if !HAS_TIMES.load(Ordering::Relaxed) {
        return format!("synod-kv: {line}\n");
    }
    let now = time::UtcDateTime::now();
    let (hour, minute, second, milli) = now.as_hms_milli();
    format!(
        "{}T{hour:02}:{minute:02}:{second:02}.{milli:03}Z synod-kv: {line}\n",
        now.date()
    )
}

/// Waits for a short time until standard error has all lines. Called at the end of the program.
pub(crate) fn flush() {
    ERRORS.flush(FLUSH_TIMEOUT);
}

/// A bounded queue of lines for a writer.
struct LineQueue {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    waiting: VecDeque<String>,
    /// The number of lines that were dropped after the last one in the queue.
    dropped: u64,
    is_writing: bool,
}

impl State {
    fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.dropped == 0 && !self.is_writing
    }

    /// Returns a line that reports the dropped ones.
    fn take_notice(&mut self) -> Option<String> {
        let dropped = std::mem::take(&mut self.dropped);
        (dropped > 0).then(|| {
            with_prefix(&format!(
                "{dropped} lines are missing here: standard error was not read"
            ))
        })
    }
}

impl LineQueue {
    const fn new() -> Self {
        Self {
            state: Mutex::new(State {
                waiting: VecDeque::new(),
                dropped: 0,
                is_writing: false,
            }),
            changed: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a line without blocking.
    fn push(&self, line: String) {
        let mut state = self.lock();
        if state.waiting.len() >= WAITING {
            state.dropped += 1;
            return;
        }
        let notice = state.take_notice();
        state.waiting.extend(notice);
        state.waiting.push_back(line);
        drop(state);
        self.changed.notify_all();
    }

    /// Waits for the next line and writes it.
    fn write_next(&self, to: &mut impl Write) {
        let state = self.lock();
        let waited = self.changed.wait_while(state, |state| state.is_done());
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        let line = state.waiting.pop_front();
        let line = line.or_else(|| state.take_notice());
        state.is_writing = true;
        drop(state);
        // The pipe may be closed.
        let _written = to.write_all(line.unwrap_or_default().as_bytes());
        self.lock().is_writing = false;
        self.changed.notify_all();
    }

    fn flush(&self, within: Duration) {
        let state = self.lock();
        let waited = self
            .changed
            .wait_timeout_while(state, within, |state| !state.is_done());
        // After a time-out the last lines are lost.
        drop(waited);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(queue: &LineQueue) -> Vec<String> {
        let mut out = Vec::new();
        while !queue.lock().is_done() {
            queue.write_next(&mut out);
        }
        let out = String::from_utf8_lossy(&out);
        out.lines().map(String::from).collect()
    }

    #[test]
    fn lines_beyond_the_limit_are_dropped_and_reported() {
        let queue = LineQueue::new();
        for line in 0..WAITING + 5 {
            queue.push(format!("{line}\n"));
        }
        let mut first = Vec::new();
        queue.write_next(&mut first);
        assert_eq!(first, b"0\n");
        queue.push("after the gap\n".into());
        for _ in 0..7 {
            queue.push("dropped\n".into());
        }
        let lines = written(&queue);
        let last = (WAITING - 1).to_string();
        let missing = |count| {
            format!("synod-kv: {count} lines are missing here: standard error was not read")
        };
        let end = [last, missing(5), "after the gap".into(), missing(7)];
        assert_eq!(lines[WAITING - 2..], end);
    }

    #[test]
    fn the_end_of_the_program_waits_only_a_short_time() {
        let queue = LineQueue::new();
        queue.push("never read\n".into());
        queue.flush(Duration::from_millis(1));
        assert_eq!(written(&queue), ["never read"]);
        queue.flush(Duration::MAX);
    }
}
