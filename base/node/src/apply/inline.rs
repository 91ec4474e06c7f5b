//! The state machine on the thread of the driver, for fast state machines in memory.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use std::thread;

use super::results::Results;
use super::worker::{Done, Job, Worker};
use crate::NodeError;

/// A worker on the thread of the driver. It does each job at once, except for a restore: that waits
/// for chunks which the driver reads, so it runs on a thread of its own while later jobs wait.
pub(super) struct Inline {
    name: Box<str>,
    /// `None` during a restore, and after the end.
    worker: Option<Box<Worker>>,
    waiting: VecDeque<Job>,
    results: Arc<Results>,
    pub(super) done: Vec<Done>,
    closed: bool,
}

impl Inline {
    pub(super) fn new(name: &str, worker: Worker, results: Arc<Results>) -> Self {
        Self {
            name: name.into(),
            worker: Some(Box::new(worker)),
            waiting: VecDeque::new(),
            results,
            done: Vec::new(),
            closed: false,
        }
    }

    pub(super) fn push(&mut self, job: Job) {
        match (&mut self.worker, job) {
            (Some(worker), job) if worker.has_failed() => drop(job),
            (None, job) => self.waiting.push_back(job),
            (Some(_), job @ Job::Restore(..)) => self.run_on_thread(job),
            (Some(worker), job) => self.done.push(worker.run(job)),
        }
    }

    fn run_on_thread(&mut self, job: Job) {
        let Some(mut worker) = self.worker.take() else {
            return;
        };
        let results = Arc::clone(&self.results);
        let task = move || {
            let done = worker.run(job);
            results.append(&mut vec![done, Done::Returned(worker)]);
        };
        let started = thread::Builder::new().name((*self.name).into()).spawn(task);
        if let Err(error) = started {
            let error = NodeError::Thread(format!("{}: {error}", self.name));
            self.done.push(Done::Failed(error));
        }
    }

    /// Takes the worker back after a restore and does the jobs that have waited.
    pub(super) fn returned(&mut self, worker: Box<Worker>) {
        self.worker = Some(worker);
        while self.worker.is_some()
            && let Some(job) = self.waiting.pop_front()
        {
            self.push(job);
        }
        if self.closed {
            self.close();
        }
    }

    /// Ends the worker after the jobs that wait.
    pub(super) fn close(&mut self) {
        self.closed = true;
        if self.worker.take().is_some() {
            self.done.push(Done::Finished);
        }
    }
}
