//! The interface to a store.

use alloc::boxed::Box;
use alloc::vec::Vec;

// Every `synod_store::Store` is a `LockStore`, so the feature only adds implementations.
#[cfg(feature = "lock")]
use synod_lock::LockStore as Shared;
use synod_store::Linearizable;
#[cfg(not(feature = "lock"))]
use synod_store::Store as Shared;

use crate::error::StoreError;

/// A store in the terms of ids. Every linearizable [`synod_store::Store`] is one, so implement that
/// trait: it also serves locks and XA. This one remains for the stores that were written before it,
/// as does the feature `lock`, with which every linearizable `LockStore` of `synod-lock` is one.
///
/// A request is dropped after 5 s, and may take effect at any later time.
#[async_trait::async_trait]
pub trait Store: Send + Sync + 'static {
    /// Returns the latest record of a key, or the default if it has none. A key has at most 216 ASCII characters.
    async fn read(&self, key: &str) -> Result<Record, StoreError>;

    /// Stores `value` with the version `expected + 1`, if the version is still `expected`. Returns `true` only if this call
    /// has done so, and the value is durable. A value has at most 1 KiB.
    async fn write(&self, key: &str, expected: u64, value: Vec<u8>) -> Result<bool, StoreError>;
}

/// The result of [`Store::read`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    /// The version; 0 before the first write.
    pub version: u64,
    /// The value; empty before the first write.
    pub value: Vec<u8>,
}

/// A `BestEffort` store may lose writes, and so is not a [`Store`].
#[async_trait::async_trait]
impl<S: Shared<Strength = Linearizable>> Store for S {
    async fn read(&self, key: &str) -> Result<Record, StoreError> {
        let record = Shared::read(self, key).await?;
        Ok(Record {
            version: record.version,
            value: record.value.into(),
        })
    }

    async fn write(&self, key: &str, expected: u64, value: Vec<u8>) -> Result<bool, StoreError> {
        Ok(Shared::write(self, key, expected, value.into()).await?)
    }
}
