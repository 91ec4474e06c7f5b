//! The sorted files of a generation, in a tree of the crate `lsm-tree`.
//!
//! The tree has no journal and no threads. Its memtable stays empty: each write is an *ingestion*,
//! which adds its files atomically and durably.
//!
//! A removed row is stored with an empty value. The engine would hide a tombstone from a range,
//! which then could not notice the [gaps](super::gaps) that it steps over. A compaction into the
//! last level turns the empty value into a tombstone, and drops it.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};
use std::{fs, io};

use lsm_tree::compaction::filter::Context;
use lsm_tree::compaction::{CompactionFilter, Factory, ItemAccessor, Leveled, PullDown, Verdict};
use lsm_tree::config::{CompressionPolicy, PartitioningPolicy, PinningPolicy};
use lsm_tree::{AbstractTree as _, AnyTree, Cache, Config, DescriptorTable};
use lsm_tree::{SequenceNumberCounter, Slice};
use synod_store::system::{remove_file, rename, sync_directory};

use super::fault::{Fault, Result, patiently};
use super::generation::{Generation, numbered};
use super::list;
use super::listing::Listing;
use super::merge::{Entries, Entry};
use super::room::{Room, STEP_BYTES};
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
    /// The number after the last change whose list is secured. The engine may drop earlier lists.
    secured: AtomicU64,
    /// The listings that readers may have, the oldest first. The last reader of a file would
    /// otherwise have to wait for its deletion.
    listings: Mutex<Vec<Kept>>,
    pub(super) progress: Arc<Progress>,
    /// Declared last, so that the files are closed before.
    pub(super) generation: Generation,
}

/// A listing, and the claim on it.
struct Kept {
    listing: Arc<Listing>,
    claim: Weak<()>,
}

/// The files of a tree at one time. The tree keeps them while this value exists.
#[derive(Clone)]
pub(super) struct Files {
    listing: Arc<Listing>,
    /// Keeps the tree from ending the listing for its room. Exports and views of the application lack it.
    pub(super) claim: Option<Arc<()>>,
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
    /// Whether compactions meet a quota.
    #[cfg(test)]
    pub(super) has_quota: AtomicBool,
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
            generation.move_strays(&path.join("tables"))?;
        }
        let (numbers, progress) = (SequenceNumberCounter::new(1), Arc::<Progress>::default());
        let filter = Filter(Arc::clone(&progress), Arc::clone(&generation.room));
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
            .with_compaction_filter_factory(Some(Arc::new(filter)))
            .open()?;
        numbers.fetch_max(engine.get_highest_seqno().map_or(0, |it| it + 1));
        Ok(Arc::new(Self {
            engine,
            path: path.into(),
            securing: Mutex::default(),
            numbers,
            secured: AtomicU64::new(0),
            listings: Mutex::default(),
            progress,
            generation,
        }))
    }

    /// Returns the present files. This waits while the engine stores its list.
    pub(super) fn files(self: &Arc<Self>) -> Files {
        let listings = &mut lock(&self.listings);
        let (listing, claim) = (Arc::new(Listing::new(&self.engine)), Arc::new(()));
        listings.push(Kept {
            listing: Arc::clone(&listing),
            claim: Arc::downgrade(&claim),
        });
        Files {
            listing,
            claim: Some(claim),
            tree: Arc::clone(self),
        }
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
        self.engine.compact(levels, self.secured.load(Relaxed))?;
        Ok(self.numbers.get() > before)
    }

    /// Merges the runs of level 0 into one. No flush may run, because that run becomes the newest.
    pub(super) fn merge_runs(&self) -> Result<()> {
        Ok((self.engine).compact(Arc::new(PullDown(0, 0)), self.secured.load(Relaxed))?)
    }

    /// Writes all rows into new files, without their replaced values.
    pub(super) fn rewrite(&self, file_bytes: u64) -> Result<()> {
        Ok((self.engine).major_compact(file_bytes, self.secured.load(Relaxed))?)
    }

    /// Returns the numbers and the paths of all sorted files, listed or not.
    pub(super) fn present(&self) -> Result<Vec<(u64, PathBuf)>> {
        patiently(|| numbered(&self.path.join("tables"), |name| Some(name)))
    }

    /// Deletes the files of a failed compaction, which the engine would keep until the next start.
    /// `before` were present when it began. No flush or compaction may run.
    pub(super) fn remove_abandoned(&self, before: &[(u64, PathBuf)]) -> Result<()> {
        let remove_unlisted = || -> Result<()> {
            let Some(runs) = list::runs(&patiently(|| list::read(&self.path, "current"))?) else {
                return Ok(());
            };
            for file @ (id, path) in &self.present()? {
                if !before.contains(file) && runs.iter().flatten().all(|it| it.id != *id) {
                    _ = remove_file(path);
                }
            }
            Ok(())
        };
        // The next step needs room.
        remove_unlisted()?;
        // The compaction may have stored its list, although the engine goes on with the earlier one.
        // Adding no files stores that one again.
        patiently(|| Ok(self.engine.register_tables(&[], None, None, &[], 0)?))?;
        self.secure_list()?;
        remove_unlisted()
    }

    /// Deletes the replaced files that no reader needs. Returns the number of the oldest listing
    /// that keeps others.
    pub(super) fn release(&self) -> Result<Option<u64>> {
        let secured = self.secured.load(Relaxed);
        (self.engine.get_version_history_lock()).maintenance(&self.path, secured)?;
        let listings = &mut lock(&self.listings);
        listings.retain(|it| Arc::strong_count(&it.listing) > 1);
        self.empty_ended(listings)?;
        Ok(outdated(listings).next().map(|it| it.listing.number))
    }

    /// Returns whether a transaction, a query or a digest keeps replaced files.
    pub(super) fn keeps_files_in_use(&self) -> bool {
        outdated(&lock(&self.listings)).any(|it| it.claim.strong_count() > 0)
    }

    /// Ends the oldest views that keep replaced files, or else the oldest exports if `ends_exports`.
    /// Returns whether there were any. No compaction may run.
    pub(super) fn end_oldest_views(&self, ends_exports: bool) -> Result<bool> {
        let listings = &lock(&self.listings);
        let is_exported = |it: &&Kept| Arc::strong_count(&it.listing.exports) > 1;
        let unclaimed = outdated(listings).filter(|it| it.claim.strong_count() == 0);
        let oldest = unclaimed.min_by_key(is_exported);
        let Some(oldest) = oldest.filter(|it| ends_exports || !is_exported(it)) else {
            return Ok(false);
        };
        oldest.listing.is_ended.store(true, SeqCst);
        self.empty_ended(listings).map(|()| true)
    }

    /// Empties the files that only ended listings keep. The engine deletes no file of a listing until
    /// its reader drops it, also if a later compaction replaces that file.
    fn empty_ended(&self, listings: &[Kept]) -> Result<()> {
        // The last listing has the files of the last compaction.
        let (open, ended): (Vec<_>, Vec<_>) =
            (listings.iter()).partition(|it| it.listing.check().is_ok());
        let have = |all: &[&Kept], id: &u64| all.iter().any(|it| it.listing.ids.contains(id));
        match ended.is_empty() {
            true => Ok(()),
            false => self.empty(|id| have(&ended, id) && !have(&open, id)),
        }
    }

    /// Frees the room of all files, and fails all later reads. No flush may run.
    pub(super) fn discard(&self) -> Result<()> {
        self.progress.is_cancelled.store(true, Relaxed);
        self.generation.disown()?;
        for kept in &*lock(&self.listings) {
            kept.listing.is_ended.store(true, SeqCst);
        }
        self.empty(|_| true)
    }

    /// Empties sorted files. A deleted file would keep its room while a reader has it open.
    fn empty(&self, is_chosen: impl Fn(&u64) -> bool) -> Result<()> {
        for (_, path) in self.present()?.iter().filter(|it| is_chosen(&it.0)) {
            // The engine may have deleted the file meanwhile.
            _ = patiently(|| Ok(fs::File::options().write(true).open(path)?.set_len(0)?));
        }
        Ok(())
    }

    /// Keeps a second name for the file `current`, and makes the names of the files durable. The
    /// engine does not do the latter on Windows.
    ///
    /// A shortage of descriptors can fail a change after `current` names the new list. The next
    /// attempt then overwrites that list, so a crash may leave only the earlier one.
    pub(super) fn secure_list(&self) -> Result<()> {
        let _securing = lock(&self.securing);
        let number = {
            // The engine takes its number before it stores the list.
            let _no_change = self.engine.get_version_history_lock();
            self.numbers.get()
        };
        let (spare, next) = (self.path.join(SPARE), self.path.join("spare.new"));
        _ = remove_file(&next);
        // Some file systems have no links.
        _ = fs::hard_link(self.path.join("current"), &next).and_then(|()| rename(&next, spare));
        patiently(|| {
            if cfg!(windows) {
                sync_directory(&self.path.join("tables"))?;
            }
            Ok(sync_directory(&self.path)?)
        })?;
        self.secured.store(number, Relaxed);
        Ok(())
    }

    /// Returns the overlapping runs of files in level 0. Each read consults all of them.
    pub(super) fn runs(&self) -> u64 {
        self.engine.l0_run_count() as u64
    }

    /// Returns the size of the present files.
    pub(super) fn bytes(&self) -> u64 {
        self.engine.disk_space()
    }

    /// Returns the size of the last level, in which a rewrite leaves its files.
    pub(super) fn rewritten_bytes(&self) -> u64 {
        let list = self.engine.current_version();
        list.iter_levels().last().map_or(0, |it| it.size())
    }
}

/// Returns the listings with files that the last one lacks, unless they have ended.
fn outdated(listings: &[Kept]) -> impl Iterator<Item = &Kept> {
    let last = listings.last().map(|it| &it.listing.ids);
    let open = listings.iter().filter(|it| it.listing.check().is_ok());
    open.filter(move |it| last.is_some_and(|last| !it.listing.ids.is_subset(last)))
}

impl Files {
    /// Returns a number that grows with each change of the files.
    pub(super) fn number(&self) -> u64 {
        self.listing.number
    }

    /// Switches to other files of the same tree, unless they are older or the tree is discarded.
    pub(super) fn advance(&mut self, other: Self) {
        if other.number() >= self.number() && self.check().is_ok() {
            *self = other;
        }
    }

    /// Gives up the claim. While the result exists, the files end only after those of all views.
    pub(super) fn lend_to_export(&mut self) -> Arc<()> {
        let export = Arc::clone(&self.listing.exports);
        self.claim = None;
        export
    }

    /// Fails if the files were given up for their room.
    pub(super) fn check(&self) -> Result<()> {
        self.listing.check()
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Slice>> {
        let value = patiently(|| self.listing.get(key))?;
        Ok(value.filter(|value| !is_removal(key, value)))
    }

    /// Fails if files were deleted. Reads would go on through the descriptors that are open.
    pub(super) fn check_presence(&self) -> Result<()> {
        let present = fs::read_dir(self.tree.path.join("tables")).map_err(lsm_tree::Error::Io)?;
        let ids = present.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
        if !self.listing.ids.is_subset(&BTreeSet::from_iter(ids)) {
            return Err(Fault::Damaged("one was deleted".into()));
        }
        Ok(())
    }

    /// Returns the entries of a range. The result keeps the files.
    pub(super) fn range(&self, keys: &Range<impl AsRef<[u8]>>) -> Entries<'static> {
        let entries = (self.listing).range(keys.start.as_ref().into()..keys.end.as_ref().into());
        let files = self.clone();
        Box::new(entries.map(move |entry| {
            let (key, value) = files.check().and(entry)?;
            let value = value.filter(|value| !is_removal(&key, value));
            Ok((key, value))
        }))
    }
}

fn is_removal(key: &[u8], value: &[u8]) -> bool {
    value.is_empty() && key < END_OF_ROWS
}

/// The observer of each entry that a compaction keeps.
#[derive(Clone)]
struct Filter(Arc<Progress>, Arc<Room>);

impl Factory for Filter {
    fn name(&self) -> &str {
        "removed rows"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(self.clone())
    }
}

impl CompactionFilter for Filter {
    fn filter_item(&mut self, item: ItemAccessor<'_>, cx: &Context) -> lsm_tree::Result<Verdict> {
        if self.0.is_cancelled.load(Relaxed) {
            return Err(io::Error::other("the tables are closed").into());
        }
        #[cfg(test)]
        if (self.0.shortages)
            .try_update(Relaxed, Relaxed, |it| it.checked_sub(1))
            .is_ok()
        {
            return Err(io::Error::from_raw_os_error(24).into());
        }
        #[cfg(test)]
        if self.0.has_quota.load(Relaxed) {
            return Err(io::Error::from(io::ErrorKind::QuotaExceeded).into());
        }
        let (key, value) = (item.key(), item.value()?);
        let bytes = (key.len() + value.len()) as u64;
        let before = self.0.bytes.fetch_add(bytes, Relaxed);
        // The log would stop the node at a write that finds no room.
        if before % STEP_BYTES + bytes >= STEP_BYTES && !self.1.can_spare(bytes) {
            return Err(io::Error::from(io::ErrorKind::StorageFull).into());
        }
        Ok(if cx.is_last_level && is_removal(key, &value) {
            Verdict::Remove
        } else {
            Verdict::Keep
        })
    }
}
