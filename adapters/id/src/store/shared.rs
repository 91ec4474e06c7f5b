//! The stores of `synod-store` as stores of ids.
//!
//! A type that gains a second trait with `read` and `write` makes the calls of earlier programs
//! ambiguous. So the blanket implementation needs a feature, and the two stores of this crate are
//! types of their own.

use alloc::boxed::Box;
use alloc::vec::Vec;
#[cfg(not(feature = "lock"))]
use core::convert::identity as store_error;
use core::time::Duration;
use std::path::Path;

use synod_store::Delay;

// Every `synod_store::Store` is a `LockStore`, so the feature `lock` only adds implementations.
#[cfg(feature = "lock")]
use synod_lock::LockStore as Shared;
#[cfg(not(feature = "lock"))]
use synod_store::Store as Shared;

use super::interface::{Record, Store};
use crate::error::StoreError;

/// A [`synod_store::MemoryStore`], for tests. Clones share the records, which end with the process.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(synod_store::MemoryStore);

/// A [`synod_store::FileStore`]: the file `synod-ids` of a local directory, which the processes of one
/// machine may share.
///
/// It knows nothing of other machines, so give each machine its own [worker
/// number](crate::Seats::worker).
///
/// ```
/// use synod_id::{FileStore, Layout, Seats, TokioClock, Worker};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// let seats = Seats::new(FileStore::open(&directory)?, TokioClock::new()).worker(Worker(7));
/// let (ids, refills) = seats.take("orders", Layout::BIGINT).await?;
/// let refills = tokio::spawn(refills.run());
/// println!("{}", ids.next()?);
///
/// drop(ids);
/// refills.await?; // frees the rest of the reservation for the next start
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct FileStore(synod_store::FileStore);

impl FileStore {
    /// Opens a directory. The first write creates the file.
    ///
    /// # Errors
    ///
    /// [`StoreError::Unusable`] if the directory does not exist. It is not created, since a missing
    /// mount would look like a first start.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self, StoreError> {
        synod_store::FileStore::open(directory).map(Self)
    }
}

/// Implements [`Store`] for a type, by the shared store that is the value itself or its field.
macro_rules! store {
    ([$($generics:tt)*] $type:ty $(, $field:tt)?) => {
        #[async_trait::async_trait]
        impl<$($generics)*> Store for $type {
            async fn read(&self, key: &str) -> Result<Record, StoreError> {
                let record = Shared::read(&(*self)$(.$field)?, key).await;
                let record = record.map_err(store_error)?;
                Ok(Record {
                    version: record.version,
                    value: record.value.into(),
                })
            }

            async fn write(&self, key: &str, expected: u64, value: Vec<u8>) -> Result<bool, StoreError> {
                let written = Shared::write(&(*self)$(.$field)?, key, expected, value.into()).await;
                written.map_err(store_error)
            }

            async fn last_restore(&self) -> Result<Option<u64>, StoreError> {
                let store = &(*self)$(.$field)?;
                #[cfg(feature = "lock")]
                let Some(store) = Shared::as_store(store) else {
                    return Ok(None);
                };
                synod_store::Store::last_restore(store).await
            }

            async fn write_lease(
                &self,
                key: &str,
                expected: u64,
                value: Vec<u8>,
                length: Duration,
            ) -> Result<Result<bool, Delay>, StoreError> {
                let store = &(*self)$(.$field)?;
                #[cfg(feature = "lock")]
                let Some(store) = Shared::as_store(store) else {
                    return Store::write(self, key, expected, value).await.map(Ok);
                };
                synod_store::Store::write_lease(store, key, expected, value.into(), length).await
            }
        }
    };
}

store!([] MemoryStore, 0);
store!([] FileStore, 0);
// A `BestEffort` store may lose writes, and so is not a `Store`.
#[cfg(feature = "store")]
store!([S: Shared<Strength = synod_store::Linearizable>] S);

#[cfg(feature = "lock")]
fn store_error(error: synod_lock::ServerError) -> StoreError {
    error.into_store()
}
