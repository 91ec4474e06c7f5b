//! Clients whose requests and wake-ups are counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::stream::{BoxStream, StreamExt as _};
use synod::core::Clock;
use synod::node::clock::TokioClock;
use synod_lock::backend::{Backend, LockServer};
use synod_lock::protocol::{ClientId, Notice, Outcome, Owner, Request};
use synod_lock::{BestEffort, Locks, ServerError};
use tokio::task::JoinSet;

/// A group of clients. Dropping it stops their renewals.
#[derive(Default)]
pub struct Clients {
    counts: Arc<Counts>,
    renewals: JoinSet<()>,
}

#[derive(Default)]
struct Counts {
    requests: AtomicU64,
    wakeups: AtomicU64,
}

struct Counted<T>(T, Arc<Counts>);

impl Clients {
    pub fn open(&mut self, backend: impl Backend) -> Locks<BestEffort> {
        let (locks, renewals) =
            synod_lock::open(Counted(backend, self.counts.clone()), TokioClock::new());
        self.renewals.spawn_local(renewals.run());
        locks
    }

    /// Returns the requests to the first server, and its wake-ups, since the last call. A batch
    /// counts as one request.
    pub fn take_counts(&self) -> [f64; 2] {
        [&self.counts.requests, &self.counts.wakeups].map(|count| count.swap(0, Relaxed) as f64)
    }

    /// Waits for the last releases, after all handles were dropped.
    pub async fn close(self) {
        self.renewals.join_all().await;
    }
}

impl<B: Backend> Backend for Counted<B> {
    type Strength = BestEffort;

    fn into_servers(self, clock: &Arc<dyn Clock>) -> Vec<Arc<dyn LockServer>> {
        let mut servers = self.0.into_servers(clock);
        servers[0] = Arc::new(Counted(servers[0].clone(), self.1));
        servers
    }
}

#[async_trait::async_trait]
impl LockServer for Counted<Arc<dyn LockServer>> {
    async fn execute(&self, request: &Request) -> Result<Outcome, ServerError> {
        self.1.requests.fetch_add(1, Relaxed);
        self.0.execute(request).await
    }

    async fn execute_many(&self, requests: &[Request]) -> Vec<Result<Outcome, ServerError>> {
        self.1.requests.fetch_add(1, Relaxed);
        self.0.execute_many(requests).await
    }

    fn max_batch(&self) -> usize {
        self.0.max_batch()
    }

    fn max_ttl(&self) -> Option<Duration> {
        self.0.max_ttl()
    }

    async fn names(&self, after: &str, limit: usize) -> Result<Vec<Arc<str>>, ServerError> {
        self.0.names(after, limit).await
    }

    fn has_clock(&self) -> bool {
        self.0.has_clock()
    }

    fn wakeups(&self, client: ClientId) -> BoxStream<'static, Owner> {
        self.0.wakeups(client)
    }

    fn notices(&self, client: ClientId) -> BoxStream<'static, Notice> {
        let counts = self.1.clone();
        self.0
            .notices(client)
            .inspect(move |_| _ = counts.wakeups.fetch_add(1, Relaxed))
            .boxed()
    }
}
