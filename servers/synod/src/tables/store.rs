//! The rows of all tables and the records of the server, in a database of fjall 3.
//!
//! | keyspace | key | value |
//! |---|---|---|
//! | `head` | `h` | the format, and the [`Head`] |
//! | `head` | `r` and the key of a record | the record |
//! | the generation, in decimal | that of a [row](super::table) | that of the row |
//!
//! A transaction is in memory. So a restore fills the keyspace of the next generation, and its
//! commit switches to that.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use bytes::Bytes;
use fjall::compaction::Leveled;
use fjall::config::{PartitioningPolicy, PinningPolicy};
use fjall::{
    Database, Guard, Keyspace, KeyspaceCreateOptions, LsmError, PersistMode, Readable as _, Slice,
    Snapshot,
};
use synod_core::{Decode as _, Encode as _};
use synod_store::system::sync_directory;

use super::merge::Row;
use crate::runtime::lock;

/// The length of the hash with which each value begins.
pub(super) const HASH_BYTES: usize = 8;

const FORMAT: u8 = 1;
const HEAD: &[u8] = b"h";
const RECORD: &[u8] = b"r";

/// The values of a transaction by their keys. `None` removes a row.
pub(super) type Writes = BTreeMap<Vec<u8>, Option<Slice>>;

type Result<T, E = Fault> = std::result::Result<T, E>;

/// A failure of this copy of the tables.
#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error("the files of the tables are unusable: {0}")]
    Io(#[from] io::Error),
    #[error(
        "the files of the tables are damaged ({0}); move their directory away, and start the node"
    )]
    Damaged(String),
    #[error("{0}")]
    Other(&'static str),
}

/// The facts about all rows, which each commit keeps up to date.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Totals {
    /// The sum of their hashes.
    pub(super) digest: u64,
    /// The bytes of their keys and values.
    pub(super) bytes: u64,
}

#[derive(Clone, Copy, Default)]
struct Head {
    /// The number of restores, which names the keyspace of the rows.
    generation: u64,
    totals: Totals,
}

synod_core::codec! {
    struct Totals { digest, bytes };
    struct Head { generation, totals };
}

/// The rows as they were after one commit.
#[derive(Clone)]
pub(super) struct Frozen {
    snapshot: Snapshot,
    rows: Keyspace,
    head: Head,
}

/// An open database, which one thread writes and any thread reads.
pub(super) struct Store {
    committed: Mutex<Committed>,
    records: Keyspace,
    database: Database,
}

struct Committed {
    rows: Keyspace,
    head: Head,
    /// During a commit, the snapshot before it. A new one could have the commit, and not its head.
    before: Option<Snapshot>,
}

impl Store {
    /// Opens the database in a directory, or creates it.
    pub(super) fn open(directory: &Path) -> Result<Self> {
        let path = directory.join("fjall");
        if !path.try_exists()? {
            create(directory, &path)?;
        }
        // Without this file, fjall would begin a new database over the old one.
        if !path.join("version").try_exists()? {
            return Err(Fault::Damaged("the file `version` is missing".into()));
        }
        Self::open_at(&path)
    }

    fn open_at(path: &Path) -> Result<Self> {
        let builder = Database::builder(path).max_journaling_size(64 << 20);
        let database = builder.max_cached_files(Some(256)).open()?;
        let small = || KeyspaceCreateOptions::default().max_memtable_size(4 << 20);
        let records = database.keyspace("head", small)?;
        let head = match records.get(HEAD)?.as_deref() {
            None => Head::default(),
            Some([FORMAT, head @ ..]) => Head::decode_all(Bytes::copy_from_slice(head))
                .map_err(|why| Fault::Damaged(why.to_string()))?,
            Some(_) => {
                let why = "a later release of synod has written the tables; start that release";
                return Err(Fault::Other(why));
            }
        };

        let name = head.generation.to_string();
        if head.totals.bytes > 0 && !database.keyspace_exists(&name) {
            return Err(Fault::Damaged("the rows are missing".into()));
        }
        let rows = database.keyspace(&name, row_options)?;
        // A restore was dropped, or a crash has followed its commit.
        for name in database.list_keyspace_names() {
            if name != *rows.name() && name != *records.name() {
                database.delete_keyspace(database.keyspace(&name, row_options)?)?;
            }
        }
        let before = None;
        Ok(Self {
            committed: Mutex::new(Committed { rows, head, before }),
            records,
            database,
        })
    }

    /// Returns the rows after the last commit that has ended.
    pub(super) fn freeze(&self) -> Frozen {
        let committed = lock(&self.committed);
        Frozen {
            snapshot: (committed.before.clone()).unwrap_or_else(|| self.database.snapshot()),
            rows: committed.rows.clone(),
            head: committed.head,
        }
    }

    pub(super) fn records(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let copy = |(key, value): Row| (key[RECORD.len()..].into(), value.to_vec());
        let records = self.records.prefix(RECORD);
        records.map(|it| row(it).map(copy)).collect()
    }

    /// Stores the `writes` to the rows of `base`, together with the records.
    pub(super) fn commit(
        &self,
        base: Frozen,
        writes: Writes,
        records: &[(Vec<u8>, Option<Bytes>)],
    ) -> Result<()> {
        let mut batch = self.database.batch();
        let mut head = base.head;
        for (key, value) in writes {
            let old = base.get(&key)?;
            old.inspect(|old| head.totals.remove(&key, old));
            match value {
                Some(value) => {
                    head.totals.add(&key, &value);
                    batch.insert(&base.rows, key, value);
                }
                None => batch.remove(&base.rows, key),
            }
        }
        for (key, value) in records {
            let key = [RECORD, key].concat();
            match value {
                Some(value) => batch.insert(&self.records, key, &value[..]),
                None => batch.remove(&self.records, key),
            }
        }
        batch.insert(&self.records, HEAD, &(FORMAT, head).to_bytes()[..]);

        let (rows, before) = (base.rows, None);
        lock(&self.committed).before = Some(base.snapshot);
        batch.commit()?;
        let old = std::mem::replace(
            &mut *lock(&self.committed),
            Committed { rows, head, before },
        );
        if old.head.generation != head.generation {
            // A power cut must not undo the switch, and keep the deletion.
            self.sync()?;
            self.database.delete_keyspace(old.rows)?;
        }
        Ok(())
    }

    /// Makes all commits durable, and returns the bytes of the rows.
    pub(super) fn sync(&self) -> Result<u64> {
        self.database.persist(PersistMode::SyncAll)?;
        Ok(lock(&self.committed).head.totals.bytes)
    }

    /// Stores `rows`, which are in order, as the next generation. They count from its commit on.
    pub(super) fn fill<E: From<Fault>>(
        &self,
        rows: impl Iterator<Item = Result<Row, E>>,
    ) -> Result<Frozen, E> {
        let generation = lock(&self.committed).head.generation + 1;
        let keyspace = self.empty_keyspace(&generation.to_string())?;
        let mut totals = Totals::default();
        let mut ingestion = keyspace.start_ingestion().map_err(Fault::from)?;
        for row in rows {
            let (key, value) = row?;
            totals.add(&key, &value);
            ingestion.write(key, value).map_err(Fault::from)?;
        }
        ingestion.finish().map_err(Fault::from)?;
        Ok(Frozen {
            snapshot: self.database.snapshot(),
            rows: keyspace,
            head: Head { generation, totals },
        })
    }

    fn empty_keyspace(&self, name: &str) -> Result<Keyspace> {
        // An earlier restore in this transaction may have made it.
        if self.database.keyspace_exists(name) {
            let earlier = self.database.keyspace(name, row_options)?;
            self.database.delete_keyspace(earlier)?;
        }
        Ok(self.database.keyspace(name, row_options)?)
    }
}

/// Creates a database at `path`. It gets that name last, because fjall cannot open one whose
/// creation a crash has interrupted.
fn create(directory: &Path, path: &Path) -> Result<()> {
    let new: PathBuf = directory.join("new");
    let missing = directory.ancestors().take_while(|it| !it.exists()).count();
    if new.join("lock").try_exists()? {
        fs::remove_dir_all(&new)?;
    }
    drop(Store::open_at(&new)?);
    fs::rename(new, path)?;
    let changed = std::path::absolute(directory)?;
    Ok(changed
        .ancestors()
        .take(missing + 1)
        .try_for_each(sync_directory)?)
}

/// Returns the settings of the rows. A keyspace keeps those with which it was created.
fn row_options() -> KeyspaceCreateOptions {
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

impl Frozen {
    pub(super) const fn totals(&self) -> Totals {
        self.head.totals
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Slice>> {
        Ok(self.snapshot.get(&self.rows, key)?)
    }

    pub(super) fn range<R: RangeBounds<Vec<u8>>>(
        &self,
        keys: R,
    ) -> impl DoubleEndedIterator<Item = Result<Row>> + use<R> {
        self.snapshot.range(&self.rows, keys).map(row)
    }
}

fn row(guard: Guard) -> Result<Row> {
    Ok(guard.into_inner()?)
}

impl Totals {
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        self.digest = self.digest.wrapping_add(hash(value));
        self.bytes += (key.len() + value.len()) as u64;
    }

    fn remove(&mut self, key: &[u8], value: &[u8]) {
        self.digest = self.digest.wrapping_sub(hash(value));
        self.bytes = self.bytes.saturating_sub((key.len() + value.len()) as u64);
    }
}

fn hash(value: &[u8]) -> u64 {
    let hash = value.first_chunk::<HASH_BYTES>();
    hash.map_or(0, |it| u64::from_le_bytes(*it))
}

impl From<fjall::Error> for Fault {
    fn from(error: fjall::Error) -> Self {
        match error {
            fjall::Error::Io(error) | fjall::Error::Storage(LsmError::Io(error)) => error.into(),
            fjall::Error::Locked => {
                Self::Other("another process, or a `View` of this one, still has the tables open")
            }
            fjall::Error::Poisoned => Self::Other(
                "a write to the tables has failed; check their disk for space and errors",
            ),
            other => Self::Damaged(format!("{other:?}")),
        }
    }
}
