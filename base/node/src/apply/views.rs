//! Threads that answer queries beside the state machine.

use alloc::sync::Arc;
use std::sync::{Mutex, mpsc};
use std::{io, thread};

use crate::sync::lock;

/// A thread for each view, and their common queue. Dropping it waits for the running queries, so
/// that no view keeps a file of the state machine open.
pub(super) struct Views<Q> {
    pub(super) queue: mpsc::Sender<Q>,
    waiting: Arc<Mutex<mpsc::Receiver<Q>>>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl<Q: Send + 'static> Views<Q> {
    pub(super) fn new() -> Self {
        let (queue, waiting) = mpsc::channel();
        Self {
            queue,
            waiting: Arc::new(Mutex::new(waiting)),
            threads: Vec::new(),
        }
    }

    /// Starts a thread that passes one query after another to `answer`.
    pub(super) fn spawn(&mut self, answer: impl FnMut(Q) + Send + 'static) -> io::Result<()> {
        let waiting = Arc::clone(&self.waiting);
        let queries = core::iter::from_fn(move || lock(&waiting).recv().ok());
        let thread = thread::Builder::new().name("synod-view".into());
        let thread = thread.spawn(|| queries.for_each(answer))?;
        self.threads.push(thread);
        Ok(())
    }
}

impl<Q> Drop for Views<Q> {
    fn drop(&mut self) {
        // Close the queue first, because an idle thread holds the lock.
        self.queue = mpsc::channel().0;
        lock(&self.waiting).try_iter().for_each(drop);
        self.threads.drain(..).for_each(|it| drop(it.join()));
    }
}
