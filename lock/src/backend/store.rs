//! Stores with a conditional write.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use futures::stream::BoxStream;
use synod_core::Instant;

use crate::error::ServerError;
use crate::fence::Strength;
use crate::protocol::{ClientId, Owner};

/// A store of versioned records. The version that writes a grant is its token, so a record must never be deleted.
#[async_trait::async_trait]
pub trait LockStore: Send + Sync + 'static {
    /// [`Linearizable`](crate::Linearizable) if no crash or failover loses an acknowledged write.
    type Strength: Strength;

    /// Returns the latest record of a lock.
    async fn read(&self, name: &str) -> Result<Record, ServerError>;

    /// Stores `value` with the version `expected + 1`, if the version is still `expected`. Returns whether it was.
    async fn write(&self, name: &str, expected: u64, value: Bytes) -> Result<bool, ServerError>;

    /// Lists names as [`LockServer::names`](super::LockServer::names) does. Default: an error.
    async fn names(&self, _after: &str, _limit: usize) -> Result<Vec<Arc<str>>, ServerError> {
        Err(ServerError::Unusable(
            "this store cannot list its locks: ask for one by its name".into(),
        ))
    }

    /// Tries to send a wake-up to the client of `owner`. Default: does nothing.
    async fn wake(&self, _owner: Owner) {}

    /// Returns the wake-ups for a client, as [`LockServer::wakeups`](super::LockServer::wakeups) does. Default: `None`, and a
    /// waiting client reads the record every 50 ms.
    fn wakeups(&self, _client: ClientId) -> Option<BoxStream<'static, Owner>> {
        None
    }
}

/// The result of [`LockStore::read`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    /// The version; 0 before the first write.
    pub version: u64,
    /// The value; empty before the first write.
    pub value: Bytes,
    /// The time on the store's clock during the read, also if there is no record. It must not be earlier than the write of
    /// this version, so fetch the record first. Never use the client's clock for this.
    ///
    /// A store without a clock always returns `None`. A lease then ends when a client has itself seen it unchanged for its
    /// time-to-live, so the first attempt of a new client never replaces a dead holder or ends a shortest hold.
    pub now: Option<Instant>,
}
