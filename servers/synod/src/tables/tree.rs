//! The sorted files of a generation, in a tree of the crate `lsm-tree`.
//!
//! The tree has no journal and no threads. Its memtable stays empty: each write is an *ingestion*,
//! which adds its files atomically and durably.
//!
//! A removed row is stored with an empty value. The engine would hide a tombstone from a range,
//! which then could not notice the [gaps](super::gaps) that it steps over. A compaction into the
//! last level turns the empty value into a tombstone, and drops it.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::{fs, io};

use lsm_tree::compaction::filter::Context;
use lsm_tree::compaction::{CompactionFilter, Factory, ItemAccessor, Leveled, Verdict};
use lsm_tree::config::{CompressionPolicy, PartitioningPolicy, PinningPolicy};
use lsm_tree::{AbstractTree as _, AnyTree, Cache, Config, DescriptorTable, Guard as _};
use lsm_tree::{SeqNo, SequenceNumberCounter, Slice};
use synod_store::system::{remove_file, rename, sync_directory};

use super::fault::{Fault, Result, patiently};
use super::generation::{Generation, numbered};
use super::list;
use super::merge::{Entries, Entry};
use crate::runtime::lock;

/// The first key that is not that of a row. From here on, an empty value is a value.
pub(super) const END_OF_ROWS: &[u8] = b"h";

/// The second name of the file `current` after the last change that has succeeded.
const SPARE: &str = "spare";

/// An open tree.
pub(super) struct Tree {
    engine: AnyTree,
    path: PathBuf,
    /// The right to replace the file [`SPARE`].
    securing: Mutex<()>,
    /// The engine takes a number for each change of its files.
    numbers: SequenceNumberCounter,
    /// The numbers of the [`Files`] that may be alive, in their order.
    readers: Mutex<VecDeque<Weak<SeqNo>>>,
    pub(super) progress: Arc<Progress>,
    /// Declared last, so that the files are closed before.
    pub(super) generation: Generation,
}

/// The files of a tree at one time. The tree keeps them and all later ones while this value exists.
#[derive(Clone)]
pub(super) struct Files {
    pub(super) number: Arc<SeqNo>,
    pub(super) tree: Arc<Tree>,
}

/// The state that the compactions of a tree share with other threads.
#[derive(Default)]
pub(super) struct Progress {
    /// The bytes of the entries that compactions have passed.
    pub(super) bytes: AtomicU64,
    /// Whether compactions must fail, because the tree is closed or replaced.
    pub(super) is_cancelled: AtomicBool,
    /// The number of compactions that will lack a file descriptor.
    #[cfg(test)]
    pub(super) shortages: AtomicU64,
}

impl Tree {
    /// Opens the tree of a generation, or creates it if the generation does not count yet.
    pub(super) fn open(generation: Generation) -> Result<Arc<Self>> {
        let path = &generation.engine_path();
        if generation.counts() {
            list::read(path, "current")
                .map(drop)
                .or_else(|why| match why {
                    Fault::Damaged(_) if list::read(path, SPARE).is_ok() => {
                        Ok(rename(path.join(SPARE), path.join("current"))?)
                    }
                    _ => Err(why),
                })?;
            // The engine deletes the files of earlier lists, and a kill may have come before its sync.
            sync_directory(path)?;
        }
        let (numbers, progress) = (SequenceNumberCounter::new(1), Arc::<Progress>::default());
        let engine = Config::new(path, numbers.clone(), numbers.clone())
            // The default depends on the Cargo features of the whole program.
            .data_block_compression_policy(CompressionPolicy::disabled())
            .index_block_compression_policy(CompressionPolicy::disabled())
            // Filters and indexes come in parts, which the cache can evict.
            .index_block_pinning_policy(PinningPolicy::all(false))
            .index_block_partitioning_policy(PartitioningPolicy::all(true))
            .filter_block_partitioning_policy(PartitioningPolicy::all(true))
            .use_cache(Arc::new(Cache::with_capacity_bytes(32 << 20)))
            // macOS allows a process 256 files.
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(64))))
            .with_compaction_filter_factory(Some(Arc::new(Filter(Arc::clone(&progress)))))
            .open()?;
        numbers.fetch_max(engine.get_highest_seqno().map_or(0, |it| it + 1));
        Ok(Arc::new(Self {
            engine,
            path: path.into(),
            securing: Mutex::default(),
            numbers,
            readers: Mutex::default(),
            progress,
            generation,
        }))
    }

    /// Returns the present files.
    pub(super) fn files(self: &Arc<Self>) -> Files {
        let readers = &mut lock(&self.readers);
        let number = Arc::new(self.numbers.get());
        readers.retain(|it| it.strong_count() > 0);
        readers.push_back(Arc::downgrade(&number));
        Files {
            number,
            tree: Arc::clone(self),
        }
    }

    /// Returns the number of the earliest [`Files`] that are alive or to come.
    pub(super) fn earliest_reader(&self) -> SeqNo {
        let readers = lock(&self.readers);
        let earliest = readers.iter().find_map(Weak::upgrade);
        earliest.map_or_else(|| self.numbers.get(), |it| *it)
    }

    /// Adds entries, which are in order. After a crash, the tree has all of them or none.
    pub(super) fn ingest<E: From<Fault>>(
        &self,
        entries: impl Iterator<Item = Result<Entry, E>>,
    ) -> Result<(), E> {
        let mut entries = entries.peekable();
        if entries.peek().is_none() {
            // The engine would leave an empty file, which hides a deleted one from `check_presence`.
            return Ok(());
        }
        let mut ingestion = patiently(|| Ok(self.engine.ingestion()?))?;
        for entry in entries {
            let written = match entry? {
                (key, Some(value)) => ingestion.write(key, value),
                (key, None) if *key < *END_OF_ROWS => ingestion.write(key, Slice::empty()),
                (key, None) => ingestion.write_tombstone(key),
            };
            written.map_err(Fault::from)?;
        }
        ingestion.finish().map_err(Fault::from)?;
        Ok(self.secure_list()?)
    }

    /// Merges or moves a few files, if a level is full. Returns `false` if no file has changed.
    pub(super) fn compact(&self, file_bytes: u64) -> Result<bool> {
        let levels = Arc::new(Leveled::default().with_table_target_size(file_bytes));
        let before = self.numbers.get();
        self.engine.compact(levels, self.earliest_reader())?;
        Ok(self.numbers.get() > before)
    }

    /// Writes all rows into new files. It drops each value that was replaced before the earliest
    /// reader.
    pub(super) fn rewrite(&self, file_bytes: u64) -> Result<()> {
        let engine = &self.engine;
        Ok(engine.major_compact(file_bytes, self.earliest_reader())?)
    }

    /// Returns the numbers and the paths of all sorted files, listed or not.
    pub(super) fn present(&self) -> Result<Vec<(u64, PathBuf)>> {
        patiently(|| numbered(&self.path.join("tables"), |name| Some(name)))
    }

    /// Deletes the files of a failed compaction, which the engine would keep until the next start.
    /// `before` were present when it began. No flush or compaction may run.
    pub(super) fn remove_abandoned(&self, before: &[(u64, PathBuf)]) -> Result<()> {
        // The compaction may have stored its list, although the engine goes on with the earlier one.
        self.release()?;
        let Some(runs) = list::runs(&patiently(|| list::read(&self.path, "current"))?) else {
            return Ok(());
        };
        for file @ (id, path) in &self.present()? {
            if !before.contains(file) && runs.iter().flatten().all(|it| it.id != *id) {
                _ = remove_file(path);
            }
        }
        Ok(())
    }

    /// Deletes the replaced files that no reader needs. The engine does so only when its list of
    /// files changes, so this adds an empty set to that list.
    pub(super) fn release(&self) -> Result<()> {
        // The engine would delete the files while all readers wait. This range defers that.
        let _earliest_files = self.engine.iter(0, None);
        let earliest = self.earliest_reader();
        patiently(|| Ok((self.engine).register_tables(&[], None, None, &[], earliest)?))?;
        self.secure_list()
    }

    /// Keeps a second name for the file `current`, and makes the names of the files durable. The
    /// engine does not do the latter on Windows.
    ///
    /// A shortage of descriptors can fail a change after `current` names the new list. The next
    /// attempt then overwrites that list, so a crash may leave only the earlier one.
    pub(super) fn secure_list(&self) -> Result<()> {
        let _securing = lock(&self.securing);
        let (spare, next) = (self.path.join(SPARE), self.path.join("spare.new"));
        _ = remove_file(&next);
        // Some file systems have no links.
        _ = fs::hard_link(self.path.join("current"), &next).and_then(|()| rename(&next, spare));
        patiently(|| {
            if cfg!(windows) {
                sync_directory(&self.path.join("tables"))?;
            }
            Ok(sync_directory(&self.path)?)
        })
    }

    /// Returns the overlapping runs of files in level 0. Each read consults all of them.
    pub(super) fn runs(&self) -> u64 {
        self.engine.l0_run_count() as u64
    }

    /// Returns the size of the present files.
    pub(super) fn bytes(&self) -> u64 {
        self.engine.disk_space()
    }
}

impl Files {
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Slice>> {
        let value = patiently(|| Ok(self.tree.engine.get(key, *self.number)?))?;
        Ok(value.filter(|value| !is_removal(key, value)))
    }

    /// Fails if files were deleted. Reads would go on through the descriptors that are open.
    pub(super) fn check_presence(&self) -> Result<()> {
        // The tree keeps the files of each later list while `self` exists.
        let listed = self.tree.engine.table_count();
        let present = fs::read_dir(self.tree.path.join("tables")).map(Iterator::count);
        if present.map_err(lsm_tree::Error::Io)? < listed {
            return Err(Fault::Damaged("one was deleted".into()));
        }
        Ok(())
    }

    /// Returns the entries of a range. The result keeps only these files, and no later ones.
    pub(super) fn range(&self, keys: &Range<impl AsRef<[u8]>>) -> Entries<'static> {
        let keys = keys.start.as_ref()..keys.end.as_ref();
        let entries = self.tree.engine.range(keys, *self.number, None);
        Box::new(entries.map(|entry| {
            let (key, value) = entry.into_inner()?;
            let value = Some(value).filter(|value| !is_removal(&key, value));
            Ok((key, value))
        }))
    }
}

fn is_removal(key: &[u8], value: &[u8]) -> bool {
    value.is_empty() && key < END_OF_ROWS
}

/// The observer of each entry that a compaction keeps.
struct Filter(Arc<Progress>);

impl Factory for Filter {
    fn name(&self) -> &str {
        "removed rows"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Self(Arc::clone(&self.0)))
    }
}

impl CompactionFilter for Filter {
    fn filter_item(&mut self, item: ItemAccessor<'_>, cx: &Context) -> lsm_tree::Result<Verdict> {
        if self.0.is_cancelled.load(Relaxed) {
            return Err(io::Error::other("the tables are closed").into());
        }
        #[cfg(test)]
        if (self.0.shortages)
            .fetch_update(Relaxed, Relaxed, |it| it.checked_sub(1))
            .is_ok()
        {
            return Err(io::Error::from_raw_os_error(24).into());
        }
        let (key, value) = (item.key(), item.value()?);
        (self.0.bytes).fetch_add((key.len() + value.len()) as u64, Relaxed);
        Ok(if cx.is_last_level && is_removal(key, &value) {
            Verdict::Remove
        } else {
            Verdict::Keep
        })
    }
}
