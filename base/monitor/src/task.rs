//! The reports of one background task.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use synod_time::Instant;

use crate::series::{Change, Series};
use crate::throttle::Throttle;

const TARGET: &str = "synod::task";

/// The shortest time between two lines of a task about failures, or about one kind of incident.
const QUIET: Duration = Duration::from_secs(10);

/// The reports of one background task, from its start until this value is dropped.
///
/// Every attempt is counted, but an outage does not flood the log: a task writes at most one line
/// in 10 s about its failures, and one for each kind of incident. Each line has the `count` since
/// the last one. The text of a cause is escaped, so it cannot forge a line.
///
/// Pass the time of one clock as `now` to all calls. A subscriber may block, panic or call back, so
/// hold no mutex during a call or the drop, and wake the callers that wait for the work first.
pub struct Task {
    task: &'static str,
    name: String,
    series: Series,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    is_failing: bool,
    /// Whether the last line about attempts was a warning, which a line about the recovery ends.
    has_warned: bool,
    failures: Throttle<Instant>,
    incidents: BTreeMap<&'static str, Throttle<Instant>>,
    is_needed: Option<Box<dyn Fn() -> bool + Send>>,
}

impl Task {
    /// Reports the start of a task. `task` says what it does, as `outbox_relay` does, and `name`
    /// tells it from others that do the same. Both become labels, so take no name from a request.
    #[must_use = "dropping a task reports its end"]
    pub fn start(task: &'static str, name: impl Display) -> Self {
        Self::named(task, name.to_string())
    }

    fn named(task: &'static str, name: String) -> Self {
        let series = Series::new(task, &name);
        series.record(Change::Started);
        tracing::debug!(target: TARGET, task, name, "started");
        Self {
            task,
            name,
            series,
            state: Mutex::default(),
        }
    }

    /// Makes the drop a warning if `is_needed` holds then, for example because handles are left.
    /// A panic, an abort and a forgotten `spawn` all end in that drop.
    #[must_use = "dropping a task reports its end"]
    pub fn needed_while(self, is_needed: impl Fn() -> bool + Send + 'static) -> Self {
        self.state().is_needed = Some(Box::new(is_needed));
        self
    }

    /// Reports an attempt that has succeeded.
    pub fn succeeded(&self) {
        self.series.record(Change::Succeeded);
        self.idle();
    }

    /// Reports that no attempt is due, as after the loss of a leadership. A failure ends with that.
    pub fn idle(&self) {
        let mut state = self.state();
        if std::mem::take(&mut state.is_failing) {
            self.series.record(Change::StoppedFailing);
        }
        let has_warned = std::mem::take(&mut state.has_warned);
        drop(state);
        if has_warned {
            tracing::info!(target: TARGET, task = self.task, name = self.name, "recovered");
        }
    }

    /// Reports an attempt that has failed, and that the task repeats by itself.
    pub fn failed(&self, now: Instant, cause: impl Display) {
        self.report_failure(now, &cause);
    }

    fn report_failure(&self, now: Instant, cause: &dyn Display) {
        let mut state = self.state();
        self.series.record(Change::Failed);
        if !std::mem::replace(&mut state.is_failing, true) {
            self.series.record(Change::BeganFailing);
        }
        if let Some(count) = state.failures.admit(now, QUIET) {
            state.has_warned = true;
            drop(state);
            let cause = cause.to_string();
            tracing::warn!(target: TARGET, task = self.task, name = self.name, count, cause, "failed");
        }
    }

    /// Reports an attempt by its result.
    pub fn attempted<T, E: Display>(&self, now: Instant, result: &Result<T, E>) {
        match result {
            Ok(_) => self.succeeded(),
            Err(cause) => self.failed(now, cause),
        }
    }

    /// Reports an event that no retry mends, such as a lost lock or a dead letter. `kind` becomes a
    /// label. The lines that are held back go to the level `debug`.
    pub fn incident(&self, now: Instant, kind: &'static str, cause: impl Display) {
        self.report_incident(now, kind, &cause.to_string());
    }

    fn report_incident(&self, now: Instant, kind: &'static str, cause: &str) {
        self.series.record(Change::Incident(kind));
        let Self { task, name, .. } = self;
        let mut state = self.state();
        let count = state.incidents.entry(kind).or_default().admit(now, QUIET);
        drop(state);
        match count {
            Some(count) => {
                tracing::error!(target: TARGET, task, name, kind, count, cause, "incident")
            }
            None => tracing::debug!(target: TARGET, task, name, kind, cause, "incident"),
        }
    }

    /// Reports that the work has ended by itself, so that the drop is not a warning.
    pub fn finished(&self) {
        self.state().is_needed = None;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.series.record(Change::Ended);
        let state = std::mem::take(&mut *self.state());
        if state.is_failing {
            self.series.record(Change::StoppedFailing);
        }
        if state.is_needed.is_some_and(|holds| holds()) {
            // Not an error, because a runtime that shuts down also drops its tasks.
            self.series.record(Change::Incident("dropped"));
            tracing::warn!(target: TARGET, task = self.task, name = self.name, "dropped while needed");
        } else {
            tracing::debug!(target: TARGET, task = self.task, name = self.name, "ended");
        }
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task")
            .field("task", &self.task)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}
