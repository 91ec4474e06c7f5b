//! The work of one transaction.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use core::fmt;

use bytes::Bytes;

use super::shared::Shared;
use super::state::{Record, Writes};
use crate::sync::lock;
use crate::xa::{Branch, Completion, Decision, OnePhase, ResourceError, Vote, Xid};

/// The most bytes of keys and values that one branch uses.
const MAX_BYTES: usize = 1 << 20;

/// The work of one transaction in a [`KeyValue`](super::KeyValue).
///
/// Each call locks its key. It fails instead of waiting if another transaction has the lock, and if the branch exceeds 1 MiB. The
/// transaction can then only be rolled back, and may be repeated.
pub struct KeyValueBranch {
    shared: Arc<Shared>,
    xid: Xid,
    locked: BTreeSet<Bytes>,
    writes: BTreeMap<Bytes, Option<Bytes>>,
    bytes: usize,
    failure: Option<ResourceError>,
}

impl KeyValueBranch {
    pub(super) const fn new(shared: Arc<Shared>, xid: Xid) -> Self {
        Self {
            shared,
            xid,
            locked: BTreeSet::new(),
            writes: BTreeMap::new(),
            bytes: 0,
            failure: None,
        }
    }

    /// Returns the value of a key, with the writes of this transaction.
    pub fn get(&mut self, key: impl Into<Bytes>) -> Result<Option<Bytes>, ResourceError> {
        let key = self.lock(key.into(), 0)?;
        let stored = || lock(&self.shared.inner).state.values.get(&key).cloned();
        Ok(self.writes.get(&key).cloned().unwrap_or_else(stored))
    }

    /// Sets the value of a key.
    pub fn put(
        &mut self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<(), ResourceError> {
        let value = value.into();
        let key = self.lock(key.into(), value.len())?;
        self.writes.insert(key, Some(value));
        Ok(())
    }

    /// Removes a key.
    pub fn delete(&mut self, key: impl Into<Bytes>) -> Result<(), ResourceError> {
        let key = self.lock(key.into(), 0)?;
        self.writes.insert(key, None);
        Ok(())
    }

    fn lock(&mut self, key: Bytes, value_bytes: usize) -> Result<Bytes, ResourceError> {
        self.bytes = self.bytes.saturating_add(value_bytes);
        if !self.locked.contains(&key) {
            self.bytes = self.bytes.saturating_add(key.len());
        }

        let rule = if self.bytes > MAX_BYTES {
            format!(
                "the keys and values of a branch ({} bytes) must have at most {MAX_BYTES}",
                self.bytes
            )
        } else {
            let mut inner = lock(&self.shared.inner);
            let holder = inner
                .state
                .locks
                .entry(key.clone())
                .or_insert_with(|| self.xid.clone());
            if *holder == self.xid {
                self.locked.insert(key.clone());
                return Ok(key);
            }
            let start = String::from_utf8_lossy(&key[..key.len().min(100)]);
            format!("the key {start:?} is locked by {holder}")
        };
        Err(self.failure.insert(ResourceError::Failed(rule)).clone())
    }

    /// Releases the locks and appends the record for the writes, in one step. Returns whether there were any writes.
    fn close(&mut self, record: impl FnOnce(Writes) -> Option<Record>) -> bool {
        let mut inner = lock(&self.shared.inner);
        for key in core::mem::take(&mut self.locked) {
            inner.state.locks.remove(&key);
        }

        let writes = Writes::from_iter(core::mem::take(&mut self.writes));
        let record = Some(writes)
            .filter(|writes| !writes.is_empty())
            .and_then(record);
        record.map(|record| inner.append(record)).is_some()
    }
}

#[async_trait::async_trait]
impl Branch for KeyValueBranch {
    async fn end(&mut self) -> Result<(), ResourceError> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    async fn prepare(&mut self) -> Vote {
        let xid = self.xid.clone();
        let has_written = self.close(|writes| Some(Record::Prepared(xid, writes)));
        // A reader waits, too: what it has read may not be durable yet.
        match self.shared.sync().await {
            Ok(()) if has_written => Vote::Yes,
            Ok(()) => Vote::ReadOnly,
            Err(error) => Vote::No(error.to_string().into()),
        }
    }

    async fn commit_one_phase(mut self: Box<Self>) -> OnePhase {
        self.close(|writes| Some(Record::Written(writes)));
        self.shared
            .sync()
            .await
            .map_or(OnePhase::Unknown, |()| OnePhase::Committed)
    }

    async fn finish(mut self: Box<Self>, decision: Decision) -> Completion {
        self.close(|_| None);
        match finish(&self.shared, &self.xid, decision).await {
            Completion::NotDone(_) if decision == Decision::Abort => Completion::Done,
            completion => completion,
        }
    }
}

pub(super) async fn finish(shared: &Shared, xid: &Xid, decision: Decision) -> Completion {
    {
        let mut inner = lock(&shared.inner);
        if !inner.state.prepared.contains_key(xid) {
            return Completion::NotDone(format!("the branch {xid} is not prepared"));
        }
        inner.append(Record::Finished(xid.clone(), decision));
    }
    shared.sync().await.map_or_else(
        |error| Completion::Unknown(error.to_string()),
        |()| Completion::Done,
    )
}

impl Drop for KeyValueBranch {
    fn drop(&mut self) {
        self.close(|_| None);
    }
}

impl fmt::Debug for KeyValueBranch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KeyValueBranch").field(&self.xid).finish()
    }
}
