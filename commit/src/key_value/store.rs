//! The party as a resource manager, and as a store of the log.

use alloc::boxed::Box;
use alloc::string::ToString as _;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use synod_core::LogStorage;
use synod_core::io::StorageError;
use synod_store::{Linearizable, Store, StoreError};

use super::branch::{KeyValueBranch, finish};
use super::shared::Shared;
use super::state::{Record, State};
use crate::sync::lock;
use crate::xa::{Completion, Decision, PreparedBranch, ResourceError, ResourceManager, Xid};

/// A map of bytes in memory, with serializable transactions that are durable in the write-ahead log of `synod-node` or another
/// [`LogStorage`]. It is a party of [`xa`](crate::xa), and can also keep the log of a manager that has one process.
///
/// Clones are the same map. After a failed write, as on a full disk, all calls fail until it is opened again.
#[derive(Clone)]
pub struct KeyValue(Arc<Shared>);

impl KeyValue {
    /// Reads a storage that is empty or was written by this type. Prepared branches have their locks again.
    ///
    /// # Errors
    ///
    /// [`StorageError`], also for a storage with other content.
    pub async fn open(storage: impl LogStorage + 'static) -> Result<Self, StorageError> {
        Ok(Self(Arc::new(Shared::open(storage).await?)))
    }

    /// Returns the committed value of a key, without a lock.
    ///
    /// # Errors
    ///
    /// [`StorageError`] after a failed write.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, StorageError> {
        self.durable(|state| state.values.get(key.as_ref()).cloned())
            .await
    }

    async fn durable<T>(&self, read: impl FnOnce(&State) -> T) -> Result<T, StorageError> {
        let value = read(&lock(&self.0.inner).state);
        self.0.sync().await.map(|()| value)
    }
}

#[async_trait::async_trait]
impl ResourceManager for KeyValue {
    type Branch = KeyValueBranch;

    async fn check(&self) -> Result<(), ResourceError> {
        self.recover().await.map(drop)
    }

    async fn start(&self, xid: &Xid) -> Result<KeyValueBranch, ResourceError> {
        self.0.check().map_err(unusable_party)?;
        Ok(KeyValueBranch::new(Arc::clone(&self.0), xid.clone()))
    }

    async fn recover(&self) -> Result<Vec<PreparedBranch>, ResourceError> {
        let branch = |xid| PreparedBranch { xid, age: None };
        let list = |state: &State| state.prepared.keys().cloned().map(branch).collect();
        self.durable(list).await.map_err(unusable_party)
    }

    async fn finish(&self, xid: &Xid, decision: Decision) -> Completion {
        finish(&self.0, xid, decision).await
    }
}

#[async_trait::async_trait]
impl Store for KeyValue {
    type Strength = Linearizable;

    async fn read(&self, name: &str) -> Result<synod_store::Record, StoreError> {
        let read = self.durable(|state| state.register(name)).await;
        let (version, value) = read.map_err(|error| StoreError::Unusable(error.to_string()))?;
        Ok(synod_store::Record {
            version,
            value,
            now: None,
        })
    }

    async fn write(&self, name: &str, expected: u64, value: Bytes) -> Result<bool, StoreError> {
        self.0
            .check()
            .map_err(|error| StoreError::Unusable(error.to_string()))?;
        let is_expected = {
            let mut inner = lock(&self.0.inner);
            let (version, _) = inner.state.register(name);
            if version == expected {
                inner.append(Record::Register(name.into(), expected + 1, value));
            }
            version == expected
        };
        self.0
            .sync()
            .await
            .map(|()| is_expected)
            .map_err(|error| StoreError::Unknown(error.to_string()))
    }
}

fn unusable_party(error: StorageError) -> ResourceError {
    ResourceError::Unusable(error.to_string())
}

impl fmt::Debug for KeyValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyValue").finish_non_exhaustive()
    }
}
