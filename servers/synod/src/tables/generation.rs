//! The directories of the tables. Each is a database of fjall 3 with one keyspace.
//!
//! A transaction is in memory, so a restore fills a new database: the next *generation*. The
//! directory `fjall-N` counts once the file `fjall-N.unfinished` is gone. That file also covers the
//! first creation, which fjall cannot resume after a crash.
//!
//! Several keyspaces of one database would reach the disk at different times, and fjall may lose a
//! keyspace whose number it has used before.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use fjall::compaction::Leveled;
use fjall::config::{PartitioningPolicy, PinningPolicy};
use fjall::{AbstractTree as _, Database, Keyspace, KeyspaceCreateOptions, LsmError, PersistMode};
use synod_store::system::{remove_file, sync_directory};

const PREFIX: &str = "fjall-";
const UNFINISHED: &str = "unfinished";

pub(super) type Result<T, E = Fault> = std::result::Result<T, E>;

/// A failure of this copy of the tables.
#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error("the files of the tables are unusable: {0}")]
    Io(#[from] io::Error),
    #[error(
        "the files of the tables are damaged ({0}); move their directory aside, and start the node"
    )]
    Damaged(String),
    #[error("{0}")]
    Other(&'static str),
}

/// An open database.
pub(super) struct Generation {
    pub(super) keyspace: Keyspace,
    pub(super) database: Database,
    /// Declared last, so that the database is closed before.
    directory: Directory,
}

/// The directory of a generation, which is deleted with this value unless it counts.
struct Directory {
    path: PathBuf,
    number: u64,
    counts: AtomicBool,
    lock: Lock,
}

/// The right to the directories of all generations. Each open generation keeps it.
#[derive(Clone)]
pub(super) struct Lock(#[expect(dead_code, reason = "its drop unlocks")] Arc<File>);

impl Lock {
    pub(super) fn take(parent: &Path) -> Result<Self> {
        let file = File::create(parent.join("lock"))?;
        match file.try_lock() {
            Ok(()) => Ok(Self(Arc::new(file))),
            Err(fs::TryLockError::WouldBlock) => Err(fjall::Error::Locked.into()),
            Err(fs::TryLockError::Error(error)) => Err(error.into()),
        }
    }
}

impl Generation {
    /// Opens the last generation that counts, if there is one, and deletes all others.
    pub(super) fn open_last(parent: &Path, lock: Lock) -> Result<Option<Self>> {
        let mut all = Vec::new();
        for entry in fs::read_dir(parent)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|it| it.to_str());
            if let Some(number) = name.and_then(|it| it.strip_prefix(PREFIX)?.parse::<u64>().ok()) {
                all.push((!path.with_extension(UNFINISHED).try_exists()?, number, path));
            }
        }
        all.sort_unstable();
        let Some((_, number, path)) = all.pop_if(|(counts, ..)| *counts) else {
            return Ok(None);
        };
        // Without this file, fjall would begin a new database over the old one.
        if !path.join("version").try_exists()? {
            return Err(Fault::Damaged("the file `version` is missing".into()));
        }

        let last = Self::open(path, number, true, lock)?;
        // A crash may have come before the sync that lets this generation count.
        sync_directory(parent)?;
        for (.., path) in all {
            // The next start repeats this.
            _ = fs::remove_dir_all(path);
        }
        Ok(Some(last))
    }

    /// Creates a generation that does not count yet.
    pub(super) fn create(parent: &Path, number: u64, lock: Lock) -> Result<Self> {
        let path = parent.join(format!("{PREFIX}{number}"));
        File::create(path.with_extension(UNFINISHED))?;
        sync_directory(parent)?;
        if path.try_exists()? {
            fs::remove_dir_all(&path)?;
        }
        Self::open(path, number, false, lock)
    }

    /// Creates the generation after this one.
    pub(super) fn create_next(&self) -> Result<Self> {
        let own = &self.directory;
        Self::create(self.parent(), own.number + 1, own.lock.clone())
    }

    fn open(path: PathBuf, number: u64, counts: bool, lock: Lock) -> Result<Self> {
        let open = || {
            // With fewer threads, a flush could wait behind a compaction.
            let builder = Database::builder(&path).worker_threads(3);
            let builder = builder.max_journaling_size(64 << 20);
            // macOS allows a process 256 files.
            builder.max_cached_files(Some(64)).open()
        };
        let database = match open() {
            Err(fjall::Error::JournalRecovery(_)) => {
                super::journal::cut(&path)?;
                open()?
            }
            opened => opened?,
        };
        let counts = counts.into();
        Ok(Self {
            keyspace: database.keyspace("tables", options)?,
            database,
            directory: Directory {
                path,
                number,
                counts,
                lock,
            },
        })
    }

    /// Makes this generation durable, and lets it count in place of the `earlier` one.
    pub(super) fn finish(&self, earlier: Option<&Self>) -> Result<()> {
        self.sync()?;
        let own = &self.directory;
        self.keyspace
            .path()
            .parent()
            .map_or(Ok(()), sync_directory)?;
        // Whatever fails from here on, the next start decides.
        own.counts.store(true, Relaxed);
        sync_directory(self.parent())?;
        remove_file(own.path.with_extension(UNFINISHED))?;
        sync_directory(self.parent())?;
        earlier.inspect(|it| it.directory.counts.store(false, Relaxed));
        Ok(())
    }

    pub(super) fn sync(&self) -> Result<()> {
        Ok(self.database.persist(PersistMode::SyncAll)?)
    }

    /// Waits while flushes or compactions lag. The engine has such a wait, too, but it does not end
    /// if these have failed, as on a full disk.
    pub(super) fn await_room(&self) -> Result<()> {
        // Only a flush starts compactions, so without one the writes must go on.
        let compaction_lags =
            || self.keyspace.tree.l0_run_count() >= 18 && self.database.active_compactions() > 0;
        while self.keyspace.sealed_memtable_count() >= 2 || compaction_lags() {
            self.database.persist(PersistMode::Buffer)?;
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    fn parent(&self) -> &Path {
        self.directory.path.parent().expect("it has a name")
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if !*self.counts.get_mut() {
            // The next start repeats this.
            _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// Returns the settings of a keyspace. It keeps those with which it was created.
fn options() -> KeyspaceCreateOptions {
    // Small first levels have few outdated rows. Filters and indexes come in parts, which the cache
    // can evict.
    let levels = Leveled::default().with_table_target_size(16 << 20);
    KeyspaceCreateOptions::default()
        .max_memtable_size(16 << 20)
        .compaction_strategy(Arc::new(levels))
        .index_block_pinning_policy(PinningPolicy::new([true, false]))
        .index_block_partitioning_policy(PartitioningPolicy::new([false, true]))
        .filter_block_partitioning_policy(PartitioningPolicy::new([false, true]))
}

impl From<LsmError> for Fault {
    fn from(error: LsmError) -> Self {
        match error {
            LsmError::Io(error) if error.kind() != io::ErrorKind::UnexpectedEof => error.into(),
            other => Self::Damaged(format!("{other:?}")),
        }
    }
}

impl From<fjall::Error> for Fault {
    fn from(error: fjall::Error) -> Self {
        match error {
            fjall::Error::Io(error) => error.into(),
            fjall::Error::Storage(error) => error.into(),
            fjall::Error::Locked => {
                Self::Other("another process, or a `View` of this one, still has the tables open")
            }
            fjall::Error::Poisoned => Self::Other(
                "a write or a compaction of the tables has failed, so their disk is full or a file \
                 is damaged; if the disk has room, move their directory aside, and start the node",
            ),
            other => Self::Damaged(format!("{other:?}")),
        }
    }
}
