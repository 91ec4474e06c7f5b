//! Offline inspection: the checks of a start, without its repairs.

use alloc::sync::Arc;
use core::iter;
use core::ops::{Bound, RangeBounds};
use std::panic::resume_unwind;
use std::path::Path;
use std::sync::Mutex;

use bytes::Bytes;
use synod_core::io::StorageError;
use synod_core::machine::LogProtocol;
use synod_core::replicated_log::{Entries, LogLoad, LogLoaded, Restored};
use synod_core::{LogIndex, LogStorage};
use synod_time::lockstep;

use super::config::WalConfig;
use super::directory::{Directory, DirectoryLock};
use super::format::LOCK;
use super::load::Reader;
use super::log_files::LogDirectory;
use super::os_directory::ReadOnlyDirectory;
use super::recover::read_unrepaired;
use super::report::OpenReport;
use super::view::Salvage;
use crate::thread::spawn_thread;

/// The most bytes of one read.
const LOAD_BYTES: usize = 1 << 20;

/// A read-only view of a log, with the contents that the next start would find. No node can open
/// the log while the view exists. [`Inspection::of`] makes one of any other storage.
///
/// ```no_run
/// use synod_node::wal::{self, WalConfig};
///
/// let log = wal::verify("data/1", WalConfig::default())?;
/// for run in log.entries(..) {
///     for (index, entry) in run?.iter() {
///         println!("{index} {:?} {:?}", entry.kind, entry.payload);
///     }
/// }
/// # Ok::<(), synod_core::io::StorageError>(())
/// ```
pub struct Inspection {
    report: OpenReport,
    contents: Restored,
    load: Arc<Load>,
    staged_damage: Option<StorageError>,
    /// The directory, if this is the view of a damaged log.
    salvaged: Option<LogDirectory>,
    _lock: Option<DirectoryLock>,
}

/// A function that answers a load, and blocks.
type Load = dyn Fn(LogLoad) -> Result<Option<LogLoaded>, StorageError> + Send + Sync;

crate::debug::opaque!(Inspection, report, contents);

/// Reads and checks all records of the log at `path`. Creates no file and changes no byte, so it
/// also works on a read-only or full disk. Blocks.
///
/// A damaged log is read up to the first record that cannot be corrected, so **check [`Inspection::damage`]**.
///
/// # Errors
///
/// [`StorageError::Corrupt`] with the file and offset of damage that leaves no usable log,
/// [`StorageError::InUse`] while a node has the log open, [`StorageError::Version`], and
/// [`StorageError::Io`], also if there is no log. A torn write is not an error: see
/// [`Inspection::report`].
pub fn inspect(path: impl AsRef<Path>, config: WalConfig) -> Result<Inspection, StorageError> {
    Inspection::open_on(Arc::new(ReadOnlyDirectory::new(path.as_ref())), config)
}

/// Does the checks of [`inspect`], and also checks every byte of the current snapshot and of a
/// partly received one.
///
/// # Errors
///
/// Those of [`inspect`], and [`StorageError::Corrupt`] for any damage.
pub fn verify(path: impl AsRef<Path>, config: WalConfig) -> Result<Inspection, StorageError> {
    let inspection = inspect(path, config.clone())?;
    if let Some(view) = &inspection.salvaged {
        read_unrepaired(&LogDirectory::new(Arc::clone(&view.directory)), &config)?;
    }
    inspection
        .snapshot()
        .try_for_each(|chunk| chunk.map(drop))?;
    inspection.staged_damage.clone().map_or(Ok(inspection), Err)
}

impl Inspection {
    /// Inspects the log in another kind of directory.
    ///
    /// # Errors
    ///
    /// Those of [`inspect`].
    pub fn open_on(directory: Arc<dyn Directory>, config: WalConfig) -> Result<Self, StorageError> {
        let whole = LogDirectory::new(directory);
        let lock = whole.lock(LOCK)?;
        let read = |view: &LogDirectory| {
            let found = read_unrepaired(view, &config)?;
            // A log that is cut before its first state would pass for that of a new node.
            if found.0.catalog.state.is_none() && view.salvage.is_cut {
                return Err(StorageError::Failed("nothing is left".into()));
            }
            Ok(found)
        };
        let (mut dir, mut found) = Salvage::read(&whole, config.group(), read)?;
        if dir.salvage.is_cut {
            let (names, current) = (dir.list()?, &found.0.catalog.snapshot);
            Arc::make_mut(&mut dir.salvage).hide_snapshots(names, current.as_ref().map(|it| it.0));
            found = read(&dir)?;
            // A partly received snapshot is hidden now. The cause to report is the damaged record.
            found.2 = found.2.map(|hidden| read(&whole).err().unwrap_or(hidden));
        }
        let (shared, report, staged_damage) = found;
        let salvaged = (!dir.salvage.findings.is_empty()).then(|| dir.clone());
        if report.created {
            return Err(StorageError::Io {
                operation: "inspect",
                place: dir.place(""),
                reason: "there is no log; name the data directory of a node".to_string(),
            });
        }
        let contents = shared.restored();
        let reader = Reader {
            shared: Arc::new(Mutex::new(shared)),
            dir,
            tail_bytes: 0,
        };
        Ok(Self {
            report,
            contents,
            load: Arc::new(move |load| reader.load(&load)),
            staged_damage,
            salvaged,
            _lock: Some(lock),
        })
    }

    /// Inspects any storage that no node uses. The view only restores and loads, and its
    /// [`report`](Self::report) is empty.
    ///
    /// This call and all reads block. If the storage needs tokio, make them in `spawn_blocking`.
    ///
    /// # Errors
    ///
    /// That of [`Storage::restore`](synod_core::Storage::restore).
    pub fn of(storage: impl LogStorage + 'static) -> Result<Self, StorageError> {
        let storage = Arc::new(storage);
        let first = Arc::clone(&storage);
        let load = move |load| {
            let storage = Arc::clone(&storage);
            wait_for(async move { storage.load(load).await })
        };
        Ok(Self {
            report: OpenReport::default(),
            contents: wait_for(async move { first.restore().await })?,
            load: Arc::new(load),
            staged_damage: None,
            salvaged: None,
            _lock: None,
        })
    }

    /// Returns the report that the next start would give. [`OpenReport::repaired`] is a torn write
    /// that is still on the disk.
    #[must_use]
    pub const fn report(&self) -> &OpenReport {
        &self.report
    }

    /// Returns the damage of the log, and what this view lacks because of it.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        Some(self.salvaged.as_ref()?.salvage.findings.join("; "))
    }

    /// Replaces a damaged log by this view, which [`open_on`](Self::open_on) has made. Only a node
    /// that abstains on [`StorageDamage::Cut`](synod_core::io::StorageDamage::Cut) may use it then.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupt`] if a start would refuse the view, and those of the operating system.
    #[doc(hidden)]
    pub fn mend(self) -> Result<(), StorageError> {
        self.staged_damage.map_or(Ok(()), Err)?;
        // Windows cannot replace a file that is open.
        drop(self.load);
        let Some(view) = self.salvaged else {
            return Ok(());
        };
        view.salvage.store(&LogDirectory::new(view.directory))
    }

    /// Returns the contents of the log. [`Restored::tail`] may be empty.
    #[must_use]
    pub const fn contents(&self) -> &Restored {
        &self.contents
    }

    /// Returns the protocol that wrote the log, or `None` if the stored state does not name it.
    #[must_use]
    pub fn protocol(&self) -> Option<LogProtocol> {
        let state = self.contents.state.as_ref()?;
        [LogProtocol::Raft, LogProtocol::MultiPaxos, LogProtocol::Zab]
            .into_iter()
            .find(|protocol| protocol.read_state(&mut state.clone()) == Ok(true))
    }

    /// Reads the stored entries in `range` in order, committed or not, about 1 MiB at a time. Skips
    /// gaps, and ends after an error.
    pub fn entries(
        &self,
        range: impl RangeBounds<LogIndex>,
    ) -> impl Iterator<Item = Result<Entries, StorageError>> {
        let mut after = match range.start_bound() {
            Bound::Included(first) => LogIndex(first.0.saturating_sub(1)),
            Bound::Excluded(after) => *after,
            Bound::Unbounded => LogIndex::START,
        };
        let through = match range.end_bound() {
            Bound::Included(last) => *last,
            Bound::Excluded(end) => LogIndex(end.0.saturating_sub(1)),
            Bound::Unbounded => self.contents.last(),
        };
        let loads = iter::from_fn(move || {
            let runs = &self.contents.runs;
            let next = runs.get(runs.partition_point(|run| run.last <= after))?;
            let first = next.first.max(after.next());
            let load = (first <= through).then(|| LogLoad::Entries {
                after: first.previous(),
                through,
                max_bytes: LOAD_BYTES,
            })?;
            // An error ends the iterator.
            after = self.contents.last();
            Some(match (self.load)(load) {
                Ok(Some(LogLoaded::Entries { runs, .. }))
                    if runs.first().is_some_and(|run| run.first() == first) =>
                {
                    after = runs.last()?.last();
                    Vec::from_iter(runs.into_iter().map(Ok))
                }
                Ok(_) => vec![Err(missing(&format!("the entry {first}")))],
                Err(error) => vec![Err(error)],
            })
        });
        loads.flatten()
    }

    /// Reads the current snapshot in chunks, if there is one. Ends after an error.
    pub fn snapshot(&self) -> impl Iterator<Item = Result<Bytes, StorageError>> + Send + use<> {
        let read = Arc::clone(&self.load);
        let snapshot = self.contents.snapshot.as_ref();
        let size = snapshot.map_or(0, |meta| meta.size);
        let mut next = snapshot.map(|meta| (meta.id, 0));
        iter::from_fn(move || {
            let (id, offset) = next.take().filter(|(_, offset)| *offset < size)?;
            let load = LogLoad::Snapshot {
                id,
                offset,
                max_bytes: LOAD_BYTES,
            };
            Some(match read(load) {
                Ok(Some(LogLoaded::Snapshot { chunk, .. })) if !chunk.is_empty() => {
                    next = Some((id, offset + chunk.len() as u64));
                    Ok(chunk)
                }
                Ok(_) => Err(missing(&format!("byte {offset} of the snapshot {id}"))),
                Err(error) => Err(error),
            })
        })
    }
}

/// Runs a call of a storage on another thread. The caller may be inside an executor, as is a state
/// machine that reads its snapshot through an async driver.
fn wait_for<T: Send + 'static>(
    call: impl Future<Output = Result<T, StorageError>> + Send + 'static,
) -> Result<T, StorageError> {
    let thread = spawn_thread("synod-inspect", || lockstep::wait(call));
    let thread = thread.map_err(|error| StorageError::Failed(error.to_string()))?;
    lockstep::join(thread).unwrap_or_else(|panic| resume_unwind(panic))
}

/// Returns the error for a load without its answer. A recovery would take that for the end.
fn missing(what: &str) -> StorageError {
    StorageError::Failed(format!("it lists {what}, but a load does not return that"))
}
