//! Servers in memory behind a network with faults.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::{BoxStream, StreamExt as _};
use synod_core::Clock;
use synod_lock::backend::{Backend, LockServer};
use synod_lock::protocol::{ClientId, Outcome, Owner, Request};
use synod_lock::{BestEffort, Locks, MemoryLocks, ServerError, TokioClock};
use tokio::time::sleep;

pub(crate) const TTL: Duration = Duration::from_secs(30);

pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) fn memory() -> MemoryLocks {
    MemoryLocks::new(TokioClock::new())
}

pub(crate) fn client<B: Backend + Clone>(backend: &B) -> Locks<B::Strength> {
    let (locks, renewals) = synod_lock::open(backend.clone(), TokioClock::new());
    tokio::spawn(renewals.run());
    locks
}

/// The path to one server.
#[derive(Clone)]
pub(crate) struct Path {
    pub(crate) server: MemoryLocks,
    pub(crate) outbound: Duration,
    pub(crate) inbound: Duration,
    pub(crate) is_down: bool,
    pub(crate) loses_replies: bool,
    pub(crate) loses_wakeups: bool,
    pub(crate) requests: usize,
    pub(crate) wakeups: usize,
}

#[derive(Clone)]
struct Remote(Arc<Mutex<Path>>);

#[derive(Clone)]
pub(crate) struct Network(Vec<Remote>);

impl Network {
    pub(crate) fn new(servers: usize) -> Self {
        let path = || Path {
            server: memory(),
            outbound: ms(1),
            inbound: ms(1),
            is_down: false,
            loses_replies: false,
            loses_wakeups: false,
            requests: 0,
            wakeups: 0,
        };
        Self(
            (0..servers)
                .map(|_| Remote(Arc::new(Mutex::new(path()))))
                .collect(),
        )
    }

    pub(crate) fn path(&self, server: usize) -> MutexGuard<'_, Path> {
        self.0[server].0.lock().unwrap()
    }

    /// Returns a client of one server that has no faults.
    pub(crate) fn direct(&self, server: usize) -> Locks {
        client(&self.path(server).server)
    }

    /// Returns the number of leases of a lock on all servers.
    pub(crate) async fn leases(&self, name: &str) -> usize {
        let mut count = 0;
        for server in 0..self.0.len() {
            count += self.direct(server).status(name).await.unwrap().len();
        }
        count
    }
}

impl Backend for Network {
    type Strength = BestEffort;

    fn into_servers(self, _: &Arc<dyn Clock>) -> Vec<Arc<dyn LockServer>> {
        self.0
            .into_iter()
            .map(|remote| Arc::new(remote) as _)
            .collect()
    }
}

impl Remote {
    fn path(&self) -> Path {
        self.0.lock().unwrap().clone()
    }
}

#[async_trait]
impl LockServer for Remote {
    async fn execute(&self, request: &Request) -> Result<Outcome, ServerError> {
        self.0.lock().unwrap().requests += 1;
        let path = self.path();
        if path.is_down {
            return Err(ServerError::Unreachable("down".into()));
        }
        sleep(path.outbound).await;
        let outcome = path.server.execute(request).await;
        sleep(path.inbound).await;
        if path.loses_replies {
            return Err(ServerError::Unknown("reset".into()));
        }
        outcome
    }

    async fn names(&self, after: &str, limit: usize) -> Result<Vec<Arc<str>>, ServerError> {
        self.path().server.names(after, limit).await
    }

    fn wakeups(&self, client: ClientId) -> BoxStream<'static, Owner> {
        let shared = self.0.clone();
        self.path()
            .server
            .wakeups(client)
            .filter(move |_| {
                let mut path = shared.lock().unwrap();
                path.wakeups += 1;
                std::future::ready(!path.loses_wakeups && !path.is_down)
            })
            .boxed()
    }
}
