//! The series of a task, for the recorder of the `metrics` crate.

/// A change of a task that a series shows.
#[derive(Clone, Copy)]
pub(crate) enum Change {
    Started,
    Ended,
    Succeeded,
    Failed,
    BeganFailing,
    StoppedFailing,
    Incident(
        #[cfg_attr(not(feature = "metrics"), allow(dead_code, reason = "a label"))] &'static str,
    ),
}

#[cfg(feature = "metrics")]
pub(crate) struct Series {
    labels: Vec<metrics::Label>,
    up: metrics::Gauge,
    failing: metrics::Gauge,
    successes: metrics::Counter,
    failures: metrics::Counter,
}

#[cfg(feature = "metrics")]
impl Series {
    pub(crate) fn new(task: &'static str, name: &str) -> Self {
        use metrics::{Label, counter, describe_counter, describe_gauge, gauge};
        describe_gauge!("synod_task_up", "Background tasks that run.");
        describe_gauge!("synod_task_failing", "Tasks whose last attempt has failed.");
        describe_counter!(
            "synod_task_successes_total",
            "Attempts that have succeeded."
        );
        describe_counter!("synod_task_failures_total", "Attempts that have failed.");
        describe_counter!(
            "synod_task_incidents_total",
            "Events that need an operator."
        );
        let labels = vec![
            Label::new("task", task),
            Label::new("name", name.to_owned()),
        ];
        Self {
            up: gauge!("synod_task_up", labels.iter()),
            failing: gauge!("synod_task_failing", labels.iter()),
            successes: counter!("synod_task_successes_total", labels.iter()),
            failures: counter!("synod_task_failures_total", labels.iter()),
            labels,
        }
    }

    /// Gauges go up and down instead of being set, so that tasks with the same labels add up.
    pub(crate) fn record(&self, change: Change) {
        match change {
            Change::Started => self.up.increment(1),
            Change::Ended => self.up.decrement(1),
            Change::Succeeded => self.successes.increment(1),
            Change::Failed => self.failures.increment(1),
            Change::BeganFailing => self.failing.increment(1),
            Change::StoppedFailing => self.failing.decrement(1),
            Change::Incident(kind) => {
                let mut labels = self.labels.clone();
                labels.push(metrics::Label::new("kind", kind));
                metrics::counter!("synod_task_incidents_total", labels).increment(1);
            }
        }
    }
}

#[cfg(not(feature = "metrics"))]
pub(crate) struct Series;

#[cfg(not(feature = "metrics"))]
impl Series {
    pub(crate) const fn new(_: &'static str, _: &str) -> Self {
        Self
    }

    pub(crate) const fn record(&self, _: Change) {}
}
