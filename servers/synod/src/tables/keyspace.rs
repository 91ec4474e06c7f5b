//! The rows of all tables and the records of the server, in the keyspace of a generation.
//!
//! | key | value |
//! |---|---|
//! | that of a [row](super::table), whose first byte is at most 64 | that of the row |
//! | `h` | the format, and the [`Totals`] |
//! | `r` and the key of a record | the record |

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use fjall::{AnyTree, Guard, Readable as _, Slice, Snapshot};
use synod_core::{Decode as _, Encode as _};
use synod_store::system::sync_directory;

use super::gaps::Gaps;
use super::generation::{Fault, Generation, Lock, Result};
use super::merge::Row;
use crate::runtime::lock;

/// The length of the hash with which each value begins.
pub(super) const HASH_BYTES: usize = 8;

const FORMAT: u8 = 1;

/// The key of the totals. All rows precede it.
pub(super) const HEAD: &[u8] = b"h";
const RECORD: &[u8] = b"r";

/// The values of a transaction by their keys. `None` removes a row.
pub(super) type Writes = BTreeMap<Vec<u8>, Option<Slice>>;

/// The facts about all rows, which each commit keeps up to date.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Totals {
    /// The sum of their hashes.
    pub(super) digest: u64,
    /// The bytes of their keys and values.
    pub(super) bytes: u64,
}

synod_core::codec! {
    struct Totals { digest, bytes };
}

/// The rows as they were after one commit. While it exists, the engine keeps all later writes in
/// memory.
pub(super) struct Frozen {
    snapshot: Snapshot,
    generation: Arc<Generation>,
    pub(super) totals: Totals,
    gaps: Gaps,
}

/// The open tables, which one thread writes and any thread reads.
pub(super) struct Store(Mutex<Committed>);

struct Committed {
    /// During a commit, the snapshot before it. A new one could have a part of the commit.
    before: Option<Snapshot>,
    generation: Arc<Generation>,
    totals: Totals,
    gaps: Gaps,
}

impl Store {
    /// Opens the tables in a directory, or creates them.
    pub(super) fn open(directory: &Path) -> Result<Self> {
        let directory = std::path::absolute(directory)?;
        let missing = directory.ancestors().take_while(|it| !it.exists()).count();
        fs::create_dir_all(&directory)?;
        (directory.ancestors().skip(1).take(missing)).try_for_each(sync_directory)?;
        let own = Lock::take(&directory)?;
        let generation = match Generation::open_last(&directory, own.clone())? {
            Some(generation) => generation,
            None => {
                let first = Generation::create(&directory, 0, own)?;
                first.keyspace.insert(HEAD, &head(Totals::default())[..])?;
                first.finish(None)?;
                first
            }
        };

        // Without its journal, the engine shows no key in a snapshot.
        let head = generation
            .database
            .snapshot()
            .get(&generation.keyspace, HEAD)?;
        let totals = match head.as_deref() {
            Some([FORMAT, totals @ ..]) => Totals::decode_all(Bytes::copy_from_slice(totals))
                .map_err(|why| Fault::Damaged(why.to_string()))?,
            Some(_) => {
                let why = "a later release of synod has written the tables; start that release";
                return Err(Fault::Other(why));
            }
            None => return Err(Fault::Damaged("the first record is missing".into())),
        };
        Ok(Self(Mutex::new(Committed {
            before: None,
            generation: Arc::new(generation),
            totals,
            gaps: Gaps::default(),
        })))
    }

    /// Returns the rows after the last commit that has ended.
    pub(super) fn freeze(&self) -> Frozen {
        let Committed {
            before,
            generation,
            totals,
            gaps,
        } = &*lock(&self.0);
        Frozen {
            snapshot: (before.clone()).unwrap_or_else(|| generation.database.snapshot()),
            generation: Arc::clone(generation),
            totals: *totals,
            gaps: gaps.clone(),
        }
    }

    fn generation(&self) -> Arc<Generation> {
        Arc::clone(&lock(&self.0).generation)
    }

    pub(super) fn records(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let copy = |(key, value): Row| (key[RECORD.len()..].into(), value.to_vec());
        let records = self.generation().keyspace.prefix(RECORD);
        records.map(|it| row(it).map(copy)).collect()
    }

    /// Stores the `writes` to the rows of `base`, together with the records.
    pub(super) fn commit(
        &self,
        base: Frozen,
        writes: Writes,
        records: &[(Vec<u8>, Option<Bytes>)],
    ) -> Result<()> {
        let (generation, mut totals) = (Arc::clone(&base.generation), base.totals);
        let (keyspace, mut batch) = (&generation.keyspace, generation.database.batch());
        let gaps = base.gaps.after(&writes);
        for (key, value) in writes {
            base.get(&key)?.inspect(|old| totals.remove(&key, old));
            match value {
                Some(value) => {
                    totals.add(&key, &value);
                    batch.insert(keyspace, key, value);
                }
                None => batch.remove(keyspace, key),
            }
        }
        for (key, value) in records {
            let key = [RECORD, key].concat();
            match value {
                Some(value) => batch.insert(keyspace, key, &value[..]),
                None => batch.remove(keyspace, key),
            }
        }
        batch.insert(keyspace, HEAD, &head(totals)[..]);

        generation.await_room()?;
        let earlier = self.generation();
        if Arc::ptr_eq(&earlier, &generation) {
            lock(&self.0).before = Some(base.snapshot);
            batch.commit()?;
        } else {
            batch.commit()?;
            generation.finish(Some(&earlier))?;
        }
        let before = None;
        *lock(&self.0) = Committed {
            before,
            generation,
            totals,
            gaps,
        };
        Ok(())
    }

    /// Makes all commits durable, and returns the bytes of the rows.
    pub(super) fn sync(&self) -> Result<u64> {
        self.generation().sync()?;
        Ok(lock(&self.0).totals.bytes)
    }

    /// Stores `rows`, which are in order, as the next generation. They count from its commit on. An
    /// earlier such generation must be dropped.
    pub(super) fn fill<E: From<Fault>>(
        &self,
        rows: impl Iterator<Item = Result<Row, E>>,
    ) -> Result<Frozen, E> {
        let generation = self.generation().create_next()?;
        let mut totals = Totals::default();
        let mut ingestion = generation.keyspace.start_ingestion().map_err(Fault::from)?;
        for row in rows {
            let (key, value) = row?;
            totals.add(&key, &value);
            ingestion.write(key, value).map_err(Fault::from)?;
        }
        ingestion.finish().map_err(Fault::from)?;
        Ok(Frozen {
            snapshot: generation.database.snapshot(),
            generation: Arc::new(generation),
            totals,
            gaps: Gaps::default(),
        })
    }
}

fn head(totals: Totals) -> Bytes {
    (FORMAT, totals).to_bytes()
}

impl Frozen {
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Slice>> {
        Ok(self.snapshot.get(&self.generation.keyspace, key)?)
    }

    pub(super) fn range(
        &self,
        keys: Range<Vec<u8>>,
    ) -> impl DoubleEndedIterator<Item = Result<Row>> + use<> {
        self.gaps.skip(keys, |keys| {
            self.snapshot
                .range(&self.generation.keyspace, keys)
                .map(row)
        })
    }

    /// Returns all rows, and then an error if they do not have their totals. The engine checks the
    /// sum of each block, and the totals show a lost or an outdated one.
    ///
    /// The result holds only the present files, so a long pass keeps no later writes in memory.
    pub(super) fn into_rows(self) -> impl Iterator<Item = Result<Row>> + Send {
        let AnyTree::Standard(tree) = &self.generation.keyspace.tree else {
            unreachable!("the keyspace stores its values with their keys");
        };
        let rows = tree.create_range::<&[u8], _>(&(..HEAD), self.snapshot.seqno(), None);
        let mut rest = Some((rows, Arc::clone(&self.generation)));
        let (expected, mut totals) = (self.totals, Totals::default());
        std::iter::from_fn(move || {
            let Some(row) = rest.as_mut()?.0.next() else {
                rest = None;
                let differ = || Err(Fault::Damaged("the rows do not have their digest".into()));
                return (totals != expected).then(differ);
            };
            let row: Result<Row> = row.map_err(Fault::from);
            Some(row.inspect(|(key, value)| totals.add(key, value)))
        })
    }
}

fn row(guard: Guard) -> Result<Row> {
    Ok(guard.into_inner()?)
}

impl Totals {
    fn add(&mut self, key: &[u8], value: &[u8]) {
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
