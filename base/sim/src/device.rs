//! The interface for storages under test.

use core::fmt;
use core::future::Future;
use core::pin::pin;
use core::task::{Context, Poll, Waker};

use synod_core::Storage;
use synod_core::io::StorageError;
use synod_core::machine::{Batch, Rng};
use synod_core::replicated_log::MemoryLog;

use crate::disk::Disk;

/// The disk of one node with a storage under test. The simulator writes the same records to it and
/// to its own reference. After a crash, the storage must return everything that was durable, and a
/// prefix of the rest.
pub trait Device<D: Disk = MemoryLog>: fmt::Debug {
    /// Opens the storage, at the first start and after each crash.
    ///
    /// # Errors
    ///
    /// [`StorageError`]. After [`damage`](Self::damage), either `open` returns this error, or the
    /// data is complete. Without damage, the error is a failure of the run.
    fn open(&mut self) -> Result<D::Restored, StorageError>;

    /// Makes records durable.
    ///
    /// # Errors
    ///
    /// [`StorageError`]. The node then ends, and restarts later.
    fn write(&mut self, records: Batch<D::Record>) -> Result<(), StorageError>;

    /// Reads durable data.
    ///
    /// # Errors
    ///
    /// [`StorageError`], which is a failure of the run.
    fn load(&mut self, load: D::Load) -> Result<Option<D::Loaded>, StorageError>;

    /// Simulates a crash while `under_way` is being written. The storage loses data that it has not
    /// made durable, in any way in which its disk can lose it.
    fn crash(&mut self, under_way: Batch<D::Record>, rng: &mut Rng);

    /// Makes the next write fail, if the device supports it: once with an error, then permanently
    /// until the next [`open`](Self::open).
    fn fail_next_write(&mut self, rng: &mut Rng) -> bool {
        let _ = rng;
        false
    }

    /// Damages stored data while the node is down, if the device supports it.
    fn damage(&mut self, rng: &mut Rng) -> bool {
        let _ = rng;
        false
    }
}

/// Runs a future of a storage that completes without a runtime.
///
/// # Panics
///
/// If the future is pending. Such a storage needs a runtime, and a simulation in virtual time has
/// none.
pub fn at_once<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    match future.as_mut().poll(&mut context) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("the storage under test waits for something outside"),
    }
}

/// A [`Storage`] as a [`Device`]. `reopen` returns the storage after each crash, with the data that
/// is left on its disk.
pub struct Reopened<S, F> {
    storage: Option<S>,
    reopen: F,
}

impl<S: Storage, F: FnMut(Option<S>, Batch<S::Record>, &mut Rng) -> S> Reopened<S, F> {
    /// Creates a device. `reopen` receives the previous storage, which is `None` at first, the
    /// records that were being written at the crash, and random numbers to decide what is left of
    /// them.
    pub fn new(mut reopen: F) -> Self {
        let first = reopen(None, Batch::default(), &mut Rng::new(0));
        Self {
            storage: Some(first),
            reopen,
        }
    }

    fn storage(&self) -> &S {
        let storage = self.storage.as_ref();
        storage.expect("it is there but while it is reopened")
    }
}

impl<S, F> fmt::Debug for Reopened<S, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reopened").finish_non_exhaustive()
    }
}

impl<D, S, F> Device<D> for Reopened<S, F>
where
    D: Disk,
    S: Storage<Record = D::Record, Load = D::Load, Loaded = D::Loaded, Restored = D::Restored>,
    F: FnMut(Option<S>, Batch<D::Record>, &mut Rng) -> S,
{
    fn open(&mut self) -> Result<D::Restored, StorageError> {
        at_once(self.storage().restore())
    }

    fn write(&mut self, records: Batch<D::Record>) -> Result<(), StorageError> {
        at_once(self.storage().write(records))
    }

    fn load(&mut self, load: D::Load) -> Result<Option<D::Loaded>, StorageError> {
        at_once(self.storage().load(load))
    }

    fn crash(&mut self, under_way: Batch<D::Record>, rng: &mut Rng) {
        let before = self.storage.take();
        self.storage = Some((self.reopen)(before, under_way, rng));
    }
}
