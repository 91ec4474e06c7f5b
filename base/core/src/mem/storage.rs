//! A disk in memory that a test can make fail.

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::future::poll_fn;
use core::task::{Context, Poll, Waker};
use std::sync::Mutex;

use super::{lock, wait};
use crate::io::{Storage, StorageError};
use crate::machine::Batch;
use crate::replicated_log::{LogLoad, LogLoaded, LogRecord, MemoryLog, MemoryLogError, Restored};

/// A disk in memory for one replicated log.
///
/// Clones are the same open storage. [`restart`](Self::restart) opens the disk again, as a node
/// does after a crash. Completed writes are there and the write in flight is lost. Earlier handles
/// return an error.
///
/// ```
/// use synod_core::Storage;
/// use synod_core::machine::Batch;
/// use synod_core::mem::MemStorage;
/// use synod_core::replicated_log::LogRecord;
///
/// # futures::executor::block_on(async {
/// let disk = MemStorage::new();
/// disk.write(Batch::from(LogRecord::State("term 3".into()))).await?;
/// let again = disk.restart();
/// assert_eq!(again.restore().await?.state.as_deref(), Some(&b"term 3"[..]));
/// assert!(disk.restore().await.is_err(), "the earlier handle has ended");
/// # Ok::<(), synod_core::io::StorageError>(())
/// # }).unwrap();
/// ```
#[derive(Clone, Debug)]
pub struct MemStorage {
    disk: Arc<Mutex<Disk>>,
    start: u64,
}

#[derive(Debug, Default)]
struct Disk {
    durable: MemoryLog,
    tail_bytes: usize,
    start: u64,
    /// The error that ended this start early.
    failed: Option<StorageError>,
    fail_next: Option<(usize, StorageError)>,
    /// Whether writes are held back.
    held: bool,
    waiting: Vec<LogRecord>,
    wakers: Vec<Waker>,
}

impl MemStorage {
    /// How many bytes of the log [`Storage::restore`] returns by default.
    pub const TAIL_BYTES: usize = 1 << 20;

    /// Creates an empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::on(MemoryLog::new())
    }

    /// Creates a disk with the content `image`.
    #[must_use]
    pub fn on(image: MemoryLog) -> Self {
        Self {
            disk: Arc::new(Mutex::new(Disk {
                durable: image,
                tail_bytes: Self::TAIL_BYTES,
                ..Disk::default()
            })),
            start: 0,
        }
    }

    /// Sets how many bytes of the log [`Storage::restore`] returns.
    #[must_use]
    pub fn tail_bytes(self, bytes: usize) -> Self {
        lock(&self.disk).tail_bytes = bytes;
        self
    }

    /// Returns the durable content.
    #[must_use]
    pub fn image(&self) -> MemoryLog {
        lock(&self.disk).durable.clone()
    }

    /// Opens the disk again, like a restarted node. The write in flight is lost, and earlier
    /// handles fail.
    #[must_use]
    pub fn restart(&self) -> Self {
        self.restart_torn(0)
    }

    /// Like [`restart`](Self::restart), but the first `kept` records of the write in flight are
    /// durable.
    ///
    /// # Panics
    ///
    /// If one of these records breaks the contract, which is a bug of the machine that wrote them.
    #[must_use]
    pub fn restart_torn(&self, kept: usize) -> Self {
        let mut disk = lock(&self.disk);
        disk.keep(kept);
        disk.durable.restart();
        disk.start += 1;
        disk.failed = None;
        disk.fail_next = None;
        disk.held = false;
        disk.wake();
        Self {
            disk: Arc::clone(&self.disk),
            start: disk.start,
        }
    }

    /// Makes the next write fail with `error` after its first `kept` records. As with any storage,
    /// everything afterwards fails too, until a restart.
    pub fn fail_next_write(&self, kept: usize, error: StorageError) {
        lock(&self.disk).fail_next = Some((kept, error));
    }

    /// Holds back writes, like a slow disk, until [`release`](Self::release) lets them complete or
    /// [`restart`](Self::restart) discards them.
    pub fn hold(&self) {
        lock(&self.disk).held = true;
    }

    /// Lets writes complete again, starting with the one that is held back.
    pub fn release(&self) {
        let mut disk = lock(&self.disk);
        disk.held = false;
        disk.wake();
    }

    /// Returns the number of records that are held back.
    #[must_use]
    pub fn waiting(&self) -> usize {
        lock(&self.disk).waiting.len()
    }

    fn with<T>(&self, job: impl FnOnce(&mut Disk) -> T) -> Result<T, StorageError> {
        let mut disk = lock(&self.disk);
        disk.usable(self.start)?;
        Ok(job(&mut disk))
    }

    fn poll_written(&self, context: &Context<'_>) -> Poll<Result<(), StorageError>> {
        let mut disk = lock(&self.disk);
        if let Err(error) = disk.usable(self.start) {
            return Poll::Ready(Err(error));
        }
        if disk.held {
            wait(&mut disk.wakers, context);
            return Poll::Pending;
        }
        let written = match disk.fail_next.take() {
            Some((kept, error)) => {
                disk.keep(kept);
                Err(error)
            }
            None => disk.flush(),
        };
        disk.failed = written.as_ref().err().cloned();
        Poll::Ready(written)
    }
}

impl Disk {
    fn usable(&self, start: u64) -> Result<(), StorageError> {
        if self.start != start {
            return Err(StorageError::Failed("opened again since".into()));
        }
        match &self.failed {
            Some(error) => Err(StorageError::Failed(error.to_string())),
            None => Ok(()),
        }
    }

    fn flush(&mut self) -> Result<(), StorageError> {
        for record in core::mem::take(&mut self.waiting) {
            self.durable.apply(record).map_err(|rule| refused(&rule))?;
        }
        Ok(())
    }

    /// Applies the first `kept` records, as a crash during a write may do.
    fn keep(&mut self, kept: usize) {
        self.waiting.truncate(kept);
        self.flush().expect("a torn write is of valid records");
    }

    fn wake(&mut self) {
        self.wakers.drain(..).for_each(Waker::wake);
    }
}

fn refused(rule: &MemoryLogError) -> StorageError {
    StorageError::Io {
        operation: "write",
        place: "memory".into(),
        reason: rule.to_string(),
    }
}

impl Default for MemStorage {
    fn default() -> Self {
        Self::new()
    }
}

#[async_trait::async_trait]
impl Storage for MemStorage {
    type Record = LogRecord;
    type Load = LogLoad;
    type Loaded = LogLoaded;
    type Restored = Restored;

    async fn restore(&self) -> Result<Restored, StorageError> {
        self.with(|disk| disk.durable.restored(disk.tail_bytes))
    }

    async fn write(&self, records: Batch<LogRecord>) -> Result<(), StorageError> {
        self.with(|disk| disk.waiting.extend(records))?;
        poll_fn(|context| self.poll_written(context)).await
    }

    async fn load(&self, load: LogLoad) -> Result<Option<LogLoaded>, StorageError> {
        self.with(|disk| disk.durable.load(&load))
    }
}
