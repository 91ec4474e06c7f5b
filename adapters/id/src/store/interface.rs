//! The interface to a store.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use synod_store::Delay;

use crate::error::StoreError;

/// A store in the terms of ids. With the feature `store`, every linearizable [`synod_store::Store`] is
/// one, so implement that trait: it also serves locks and XA. This one remains for the stores that
/// were written before it.
///
/// A request is dropped after 5 s, and may take effect at any later time.
#[diagnostic::on_unimplemented(
    note = "a store of `synod-store` must be `Linearizable`, and needs the feature `store` of `synod-id`"
)]
#[async_trait::async_trait]
pub trait Store: Send + Sync + 'static {
    /// Returns the latest record of a key, or the default if it has none. A key has at most 216 ASCII characters.
    async fn read(&self, key: &str) -> Result<Record, StoreError>;

    /// Stores `value` with the version `expected + 1`, if the version is still `expected`. Returns `true` only if this call
    /// has done so, and the value is durable. A value has at most 1 KiB.
    async fn write(&self, key: &str, expected: u64, value: Vec<u8>) -> Result<bool, StoreError>;

    /// Works as the method of [`synod_store::Store`] does.
    #[doc(hidden)]
    async fn last_restore(&self) -> Result<Option<u64>, StoreError> {
        Ok(None)
    }

    /// Works as the method of [`synod_store::Store`] does.
    #[doc(hidden)]
    async fn write_lease(
        &self,
        key: &str,
        expected: u64,
        value: Vec<u8>,
        _length: Duration,
    ) -> Result<Result<bool, Delay>, StoreError> {
        self.write(key, expected, value).await.map(Ok)
    }
}

/// The result of [`Store::read`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    /// The version; 0 before the first write.
    pub version: u64,
    /// The value; empty before the first write.
    pub value: Vec<u8>,
}
