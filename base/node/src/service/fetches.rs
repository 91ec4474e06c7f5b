//! Fetches of committed entries, by which their streams continue.

use alloc::collections::{BTreeMap, VecDeque};

use synod_core::LogIndex;
use synod_core::replicated_log::{Entries, LogLoad};

use crate::handle::request::{Compacted, FetchResult};
use crate::mailbox::Promise;
use crate::sync::Wakers;

struct Fetch {
    after: LogIndex,
    promise: Promise<FetchResult>,
}

/// All fetches without an answer.
#[derive(Default)]
pub(super) struct Fetches {
    /// Fetches that wait for the next committed entry.
    parked: Vec<Fetch>,
    /// Fetches of entries that must be read from the storage.
    queued: VecDeque<Fetch>,
    reading: BTreeMap<u64, Fetch>,
    keys: u64,
}

impl Fetches {
    /// Adds a fetch. `committed` is the last entry that was delivered.
    pub(super) fn push(
        &mut self,
        after: LogIndex,
        promise: Promise<FetchResult>,
        committed: LogIndex,
    ) {
        let fetch = Fetch { after, promise };
        if after < committed {
            self.queued.push_back(fetch);
        } else {
            self.park(fetch);
        }
    }

    /// Keeps a fetch until the next commit. Fetches of dropped streams are removed before the list
    /// grows, because streams may come and go while nothing is committed.
    fn park(&mut self, fetch: Fetch) {
        if self.parked.len() == self.parked.capacity() {
            self.parked.retain(|fetch| !fetch.promise.is_abandoned());
        }
        self.parked.push(fetch);
    }

    /// Answers fetches with entries that have just been committed. Fetches of earlier entries, and
    /// those of more than `max_bytes`, are read from the storage.
    pub(super) fn committed(&mut self, entries: &Entries, max_bytes: usize, wakers: &mut Wakers) {
        if self.parked.is_empty() {
            return;
        }
        for fetch in core::mem::take(&mut self.parked) {
            if fetch.promise.is_abandoned() {
                continue;
            }
            let next = fetch.after.next();
            // A stream may begin beyond the committed entries, and then keeps waiting.
            if next > entries.last() {
                self.parked.push(fetch);
            } else if next >= entries.first() && entries.weight() <= max_bytes {
                let rest = entries.after(fetch.after);
                fetch.promise.resolve(Ok(vec![rest]), wakers);
            } else {
                self.queued.push_back(fetch);
            }
        }
    }

    /// Takes note that a snapshot has committed everything up to `through`.
    pub(super) fn skip_to(&mut self, through: LogIndex) {
        let reached = self.parked.extract_if(.., |fetch| fetch.after < through);
        self.queued.extend(reached);
    }

    /// Returns the next load, with a key for its answer. The storage may still have replaced entries after `durable`.
    pub(super) fn next_load(
        &mut self,
        durable: LogIndex,
        max_bytes: usize,
    ) -> Option<(u64, LogLoad)> {
        while self.queued.front()?.promise.is_abandoned() {
            self.queued.pop_front();
        }
        if self.queued.front()?.after >= durable {
            return None;
        }
        let fetch = self.queued.pop_front()?;
        self.keys += 1;
        let load = LogLoad::Entries {
            after: fetch.after,
            through: durable,
            max_bytes,
        };
        self.reading.insert(self.keys, fetch);
        Some((self.keys, load))
    }

    /// Answers a fetch with the entries of its load. `compacted` is the last compacted entry.
    pub(super) fn loaded(
        &mut self,
        key: u64,
        runs: Option<Vec<Entries>>,
        compacted: LogIndex,
        wakers: &mut Wakers,
    ) {
        let Some(fetch) = self.reading.remove(&key) else {
            return;
        };
        let runs = runs.filter(|runs| runs.iter().any(|run| !run.is_empty()));
        let first = compacted.next();
        let fetched = runs.ok_or(Compacted { first });
        fetch.promise.resolve(fetched, wakers);
    }

    /// Drops all fetches. Their dropped promises mean that the node has stopped.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}
