//! The bounded table of keys. [`Keyed`](super::Keyed) states its policy.

use alloc::sync::Arc;

use hashbrown::HashTable;
use synod_time::Instant;

use super::key::{Kept, Key};
use super::overflow::Overflow;
use super::policy::Policy;
use crate::decision::{Counts, Decision, Work};
use crate::quota::Quota;
use crate::usage::{Usage, unpack};

/// The entries of a full table among which a new key looks for an idle one.
const SAMPLES: usize = 8;

/// A table that is about to grow drops the entries that have been idle for so many nanoseconds.
/// Clients that return sooner keep theirs, because a known key is decided faster than a new one.
const MAX_IDLE: u64 = 60_000_000_000;

/// The numbers of a limiter with keys. Requests of exempt and blocked keys are not counted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct KeyedStats {
    /// The decisions.
    pub decisions: Counts,
    /// The keys in the table.
    pub keys: usize,
    /// The keys that have [left the full table](crate::Keyed#the-bound-on-keys) with units in use.
    /// If this grows, a flood is under way or `max_keys` is too small.
    pub overflows: u64,
}

pub(crate) struct Table<K: Key + ?Sized> {
    pub(crate) quota: Arc<Quota>,
    max_keys: usize,
    is_hashed: bool,
    overflow: Overflow,
    /// The latest time, in nanoseconds.
    now: u64,
    pub(crate) entries: HashTable<Entry<K::Owned>>,
    stats: KeyedStats,
}

pub(crate) struct Entry<O> {
    pub(crate) fingerprint: u64,
    key: Kept<O>,
    /// The quota of the key's last operation.
    pub(crate) quota: Arc<Quota>,
    pub(crate) usage: Usage,
    /// The level and position of the atomic slot that has a newer usage.
    #[cfg_attr(not(feature = "std"), expect(dead_code, reason = "slots need `std`"))]
    pub(crate) slot: Option<(u8, u8)>,
}

impl<K: Key + ?Sized> Table<K> {
    pub(crate) fn new(policy: &Policy<K>, max_keys: usize) -> Self {
        Self {
            quota: Arc::new(policy.quota),
            max_keys,
            is_hashed: policy.is_hashed,
            overflow: Overflow::new(policy.max_records(max_keys)),
            now: 0,
            entries: HashTable::new(),
            stats: KeyedStats::default(),
        }
    }

    /// Decides under the valid quota `own`, or else under the default. The table passes each entry
    /// to `refresh` before it reads the usage, and a known key's entry to `keep` afterwards.
    #[inline(always)]
    pub(crate) fn apply(
        &mut self,
        now: Instant,
        (key, fingerprint): (&K, u64),
        own: Option<&Quota>,
        work: Work,
        refresh: impl Fn(&mut Entry<K::Owned>),
        keep: impl FnOnce(&mut Entry<K::Owned>),
    ) -> Decision {
        self.now = self.now.max(now.as_nanos());
        let is_key =
            |entry: &Entry<K::Owned>| entry.fingerprint == fingerprint && entry.key.matches(key);
        let decision = match self.entries.find_mut(fingerprint, is_key) {
            Some(entry) => {
                refresh(entry);
                entry.adopt(own, &self.quota);
                let decision = entry.usage.execute(&entry.quota, self.now, work);
                keep(entry);
                decision
            }
            None => unpack(self.apply_to_new_key((key, fingerprint), own, work, &refresh)),
        };
        let basis = decision.as_ref().ok().map(|allowance| allowance.basis);
        self.stats.decisions.record(work, basis);
        decision
    }

    pub(crate) fn stats(&self) -> KeyedStats {
        KeyedStats {
            keys: self.entries.len(),
            ..self.stats
        }
    }

    fn apply_to_new_key(
        &mut self,
        (key, fingerprint): (&K, u64),
        own: Option<&Quota>,
        work: Work,
        refresh: &dyn Fn(&mut Entry<K::Owned>),
    ) -> Decision {
        let quota = shared(own, &self.quota);
        let mut usage = self.overflow.usage(fingerprint, &quota, self.now);
        let decision = usage.execute(&quota, self.now, work);
        // A request that changes nothing must not cost another key its entry.
        if decision.is_ok() && work.has_effect() && usage.idle_at(&quota) > self.now {
            if self.entries.len() >= self.max_keys {
                self.evict(fingerprint, refresh);
            } else if self.entries.len() == self.entries.capacity() {
                self.sweep(refresh);
            }
            let entry = Entry {
                fingerprint,
                key: if self.is_hashed {
                    Kept(None)
                } else {
                    Kept::new(key)
                },
                quota,
                usage,
                slot: None,
            };
            self.entries
                .insert_unique(fingerprint, entry, |other| other.fingerprint);
        }
        decision
    }

    /// Moves the entry of a sample that is idle first to the overflow.
    fn evict(&mut self, newcomer: u64, refresh: &dyn Fn(&mut Entry<K::Owned>)) {
        // The hash table puts the new key at this random position, so both share cache lines.
        let buckets = self.entries.num_buckets();
        let start = newcomer as usize & (buckets - 1);
        let entries = (start..buckets).chain(0..start).filter_map(|index| {
            let entry = self.entries.get_bucket_mut(index)?;
            refresh(entry);
            Some((entry.usage.idle_at(&entry.quota), index))
        });
        let mut first = (u64::MAX, usize::MAX);
        for sample in entries.take(SAMPLES) {
            first = first.min(sample);
            if first.0 <= self.now {
                break;
            }
        }
        let (idle_at, index) = first;
        let entry = self.entries.get_bucket_entry(index).ok();
        let (entry, _) = entry.expect("a full table has an entry").remove();
        if idle_at > self.now {
            self.stats.overflows += 1;
            (self.overflow).insert(entry.fingerprint, &entry.quota, entry.usage, self.now);
        }
    }

    #[cold]
    fn sweep(&mut self, refresh: &dyn Fn(&mut Entry<K::Owned>)) {
        self.entries.retain(|entry| {
            refresh(entry);
            self.now.saturating_sub(entry.usage.idle_at(&entry.quota)) < MAX_IDLE
        });
        // A sweep that frees little must not be repeated for each new key.
        let room = self.entries.len() / 8;
        self.entries.reserve(room, |entry| entry.fingerprint);
    }
}

impl<O> Entry<O> {
    /// Changes to the quota of a request.
    #[inline]
    fn adopt(&mut self, own: Option<&Quota>, default: &Arc<Quota>) {
        let is_default = || Arc::ptr_eq(&self.quota, default);
        if !own.map_or_else(is_default, |own| *self.quota == *own) {
            let quota = shared(own, default);
            self.usage.change_quota(&self.quota, &quota);
            self.quota = quota;
        }
    }
}

fn shared(own: Option<&Quota>, default: &Arc<Quota>) -> Arc<Quota> {
    own.map_or_else(|| Arc::clone(default), |own| Arc::new(*own))
}
