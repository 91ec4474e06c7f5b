//! The state that all branches share, and the group commit of its changes.

use alloc::sync::Arc;
use alloc::vec::Vec;
use std::sync::Mutex;

use futures::future::{self, BoxFuture, FutureExt as _};
use synod_core::io::StorageError;
use synod_core::journal::{Journal, Journaled as _};
use synod_core::{LogStorage, Storage as _};

use super::state::{Record, State};
use crate::sync::lock;

type Write = future::Shared<BoxFuture<'static, Result<(), StorageError>>>;

pub(super) struct Shared {
    journal: Arc<Journal<Record>>,
    pub(super) inner: Mutex<Inner>,
}

pub(super) struct Inner {
    /// The state with all changes. Call `sync` before anything that was read from it leaves the
    /// process.
    pub(super) state: State,
    unwritten: Vec<Record>,
    /// The latest write. Each waiter drives it, so a dropped future loses nothing.
    write: Write,
    /// The number of writes that have begun.
    writes: u64,
}

impl Shared {
    pub(super) async fn open(storage: impl LogStorage + 'static) -> Result<Self, StorageError> {
        let journal = Journal::open(storage).await?;
        let inner = Inner {
            state: journal.restore().await?,
            unwritten: Vec::new(),
            write: future::ok(()).boxed().shared(),
            writes: 0,
        };
        Ok(Self {
            journal: Arc::new(journal),
            inner: Mutex::new(inner),
        })
    }

    /// Returns the error of an earlier write.
    pub(super) fn check(&self) -> Result<(), StorageError> {
        lock(&self.inner).write.peek().cloned().unwrap_or(Ok(()))
    }

    /// Waits until all changes so far are durable. Concurrent callers share a write. A failure is
    /// final.
    pub(super) async fn sync(&self) -> Result<(), StorageError> {
        let wanted = {
            let inner = lock(&self.inner);
            inner.writes + u64::from(!inner.unwritten.is_empty())
        };
        loop {
            let (write, number) = self.write_towards(wanted);
            write.await?;
            if number >= wanted {
                return Ok(());
            }
        }
    }

    /// Returns the latest write and its number, after beginning the write `wanted` if it is next.
    fn write_towards(&self, wanted: u64) -> (Write, u64) {
        let mut inner = lock(&self.inner);
        if inner.writes < wanted && inner.write.peek().is_some_and(Result::is_ok) {
            let journal = Arc::clone(&self.journal);
            let records = inner.unwritten.drain(..).collect();
            inner.write = async move { journal.write(records).await }.boxed().shared();
            inner.writes += 1;
        }
        (inner.write.clone(), inner.writes)
    }
}

impl Inner {
    pub(super) fn append(&mut self, record: Record) {
        self.unwritten.push(record.clone());
        record.apply(&mut self.state);
    }
}
