//! Locks within one process.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use std::sync::Mutex;

use futures::stream::BoxStream;
use synod_core::Clock;

use super::server::{Backend, LockServer};
use super::sync::lock;
use super::wakeups::Wakeups;
use crate::error::ServerError;
use crate::fence::Linearizable;
use crate::protocol::{ClientId, Notice, Outcome, Owner, Request};
use crate::server::LockTable;

/// Bounds the time for which a batch keeps the driver from other work.
const MAX_BATCH: usize = 1024;

/// A lock server in memory, for tests and for resources that end with the process: its tokens begin at 1. Clones share the locks.
#[derive(Clone)]
pub struct MemoryLocks {
    /// The locks and the last version.
    table: Arc<Mutex<(LockTable, u64)>>,
    clock: Arc<dyn Clock>,
    wakeups: Wakeups,
}

impl MemoryLocks {
    /// Creates a server whose leases expire by `clock`.
    pub fn new(clock: impl Clock + 'static) -> Self {
        Self {
            table: Arc::default(),
            clock: Arc::new(clock),
            wakeups: Wakeups::default(),
        }
    }
}

impl Backend for MemoryLocks {
    type Strength = Linearizable;

    fn into_servers(self, _: &Arc<dyn Clock>) -> Vec<Arc<dyn LockServer>> {
        alloc::vec![Arc::new(self)]
    }
}

#[async_trait::async_trait]
impl LockServer for MemoryLocks {
    async fn execute(&self, request: &Request) -> Result<Outcome, ServerError> {
        let (table, version) = &mut *lock(&self.table);
        *version += 1;
        let now = self.clock.now();
        let (outcome, notices) = table.decide(now, *version, request);
        let expired = table.expire(now).into_iter().map(Notice::wake);
        for notice in notices.into_iter().chain(expired) {
            self.wakeups.notify(notice);
        }
        Ok(outcome)
    }

    fn max_batch(&self) -> usize {
        MAX_BATCH
    }

    async fn names(&self, after: &str, limit: usize) -> Result<Vec<Arc<str>>, ServerError> {
        let (table, _) = &*lock(&self.table);
        let page = table.after(after).take(limit);
        Ok(page.map(|(name, _)| name.clone()).collect())
    }

    fn wakeups(&self, client: ClientId) -> BoxStream<'static, Owner> {
        self.wakeups.subscribe(client)
    }

    fn notices(&self, client: ClientId) -> BoxStream<'static, Notice> {
        self.wakeups.notices(client)
    }
}

impl fmt::Debug for MemoryLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryLocks").finish_non_exhaustive()
    }
}
