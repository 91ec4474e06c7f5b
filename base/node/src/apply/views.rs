//! Threads that answer queries beside the state machine.

use alloc::sync::Arc;
use std::io;
use std::sync::Mutex;

use futures::StreamExt as _;
use futures::channel::mpsc;
use synod_time::lockstep;

use crate::sync::lock;
use crate::thread::spawn_thread;

/// A thread for each view, and their common queue.
pub(super) struct Views<Q, V> {
    pub(super) queue: mpsc::UnboundedSender<Q>,
    /// One idle thread holds the lock, and waits for the next query.
    waiting: Arc<futures::lock::Mutex<mpsc::UnboundedReceiver<Q>>>,
    /// Each view is locked while it runs a query.
    all: Vec<Arc<Mutex<Option<V>>>>,
}

impl<Q: Send + 'static, V: Send + 'static> Views<Q, V> {
    pub(super) fn new() -> Self {
        let (queue, waiting) = mpsc::unbounded();
        Self {
            queue,
            waiting: Arc::new(waiting.into()),
            all: Vec::new(),
        }
    }

    /// Starts a thread that answers one query after another with `view`.
    pub(super) fn spawn<A: 'static>(
        &mut self,
        view: V,
        answer: fn(Q, &mut V) -> A,
        report: impl Fn(A) + Send + 'static,
    ) -> io::Result<()> {
        let view = Arc::new(Mutex::new(Some(view)));
        self.all.push(Arc::clone(&view));

        let waiting = Arc::clone(&self.waiting);
        let next = move || lockstep::wait(async { waiting.lock().await.next().await });
        let queries = core::iter::from_fn(next);
        let answers = queries.map_while(move |query| Some(answer(query, lock(&view).as_mut()?)));
        spawn_thread("synod-view", || answers.for_each(report)).map(drop)
    }
}

/// Closes the idle views. A busy one closes after its query, which may never end.
impl<Q, V> Drop for Views<Q, V> {
    fn drop(&mut self) {
        // Close the queue first, because an idle thread holds the lock.
        self.queue.close_channel();
        lockstep::wait(async { self.waiting.lock().await.by_ref().count().await });
        for mut idle in self.all.iter().filter_map(|view| view.try_lock().ok()) {
            *idle = None;
        }
    }
}
