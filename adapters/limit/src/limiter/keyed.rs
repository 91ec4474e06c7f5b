//! The limiter for many clients.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::hash::BuildHasher as _;
use core::iter::repeat_with;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicU64, AtomicUsize};
use core::time::Duration;
use std::sync::Mutex;

use foldhash::quality::RandomState;
use synod_time::{Clock, Instant, TimeSource};

use super::default_clock::DefaultClock;
use super::slots::{MAX_SHARDS, Slots, index};
use super::steady::Steady;
use super::vacancies::Vacancies;
use crate::deadline;
use crate::decision::{Decision, Operation, Refused, Work};
use crate::error::InvalidSetting;
use crate::keyed::{Entry, Key, KeyedStats, Policy, Rules, Table};
use crate::network::Network;
use crate::quota::{InvalidQuota, Quota};
use crate::sync::lock;

/// The fewest keys of a shard. Small shards would fill unevenly.
const MIN_SHARD_KEYS: usize = 4096;

/// With at most four keys for each set of eight slots, 99 % of the keys get a slot.
const KEYS_PER_SET: usize = 4;

/// Threads count their decisions in different stripes, so that they write no common cache line.
/// The first threads own one each and need no atomic addition, which would cost a third of a
/// decision. Later threads share as many more.
const OWNED: usize = 64;
static THREADS: AtomicUsize = AtomicUsize::new(0);
std::thread_local!(static THREAD: usize = THREADS.fetch_add(1, Relaxed));

/// Tells whether `K` is one of these types. A key may borrow, so `TypeId::of` does not take it.
macro_rules! is_one_of {
    ($($known:ty),*) => { $(typeid::of::<$known>() == typeid::of::<K>())||* };
}

/// A [`Keyed`](crate::Keyed) with a clock, for all threads. Put it in an `Arc` or a `static`.
///
/// The keys are divided among shards with a lock each, so the first overflow may come a few percent
/// before `max_keys`. [`Policy::hash_covers_eq`] is implied for integers, IP addresses,
/// [`Network`] and strings. Under it, most calls that do not wait take no lock if the default quota
/// is one token bucket. That takes another 64 to 128 bytes for each key.
/// The clock [may step](super::Limiter#clocks).
pub struct KeyedLimiter<K: Key + ?Sized, C = DefaultClock> {
    rules: Rules<K>,
    hasher: RandomState,
    /// The hasher for strings, unless the policy accepts the faster one. Clients choose them
    /// freely, and must not find one that shares the fingerprint of another.
    strong_hasher: Option<std::hash::RandomState>,
    shards: Box<[Padded<Mutex<Table<K>>>]>,
    /// A slot knows only the hash of its key, so none opens unless that is enough.
    is_hashed: bool,
    slots: Box<Slots>,
    /// The refusals and the grants of slots.
    stripes: Box<[Padded<[AtomicU64; 2]>]>,
    clock: Steady<C>,
    vacancies: Vacancies<K::Owned>,
}

/// A value with cache lines of its own.
#[derive(Default)]
#[repr(align(64))]
struct Padded<T>(T);

impl<K: Key + ?Sized> KeyedLimiter<K> {
    /// Creates a limiter from a [`Policy`] or a [`Quota`].
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] for the quota or the bound on keys.
    pub fn new(policy: impl Into<Policy<K>>) -> Result<Self, InvalidSetting> {
        Self::with_clock(policy, DefaultClock::new())
    }
}

impl<K: Key + ?Sized, C: TimeSource> KeyedLimiter<K, C> {
    /// Creates a limiter with another clock.
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] for the quota or the bound on keys.
    pub fn with_clock(policy: impl Into<Policy<K>>, clock: C) -> Result<Self, InvalidSetting> {
        let mut policy = policy.into().validate()?;
        let strong_hasher = (is_text::<K>() && !policy.is_hashed).then(Default::default);
        policy.is_hashed |= is_number_or_address::<K>() || is_text::<K>();

        let max_keys = policy.max_keys;
        let count = 1 << (max_keys / MIN_SHARD_KEYS).clamp(1, MAX_SHARDS).ilog2();
        let tables = (0..count).map(|shard| Table::new(&policy, (max_keys + shard) / count));
        let slots = Box::<Slots>::default();
        slots.pace.set(&policy.quota, Instant::START);
        Ok(Self {
            hasher: RandomState::default(),
            strong_hasher,
            shards: tables.map(Mutex::new).map(Padded).collect(),
            rules: policy.rules,
            is_hashed: policy.is_hashed,
            slots,
            stripes: repeat_with(Padded::default).take(2 * OWNED).collect(),
            clock: Steady::new(clock),
            vacancies: Vacancies::new(),
        })
    }

    /// Takes one unit for a key.
    #[inline]
    pub fn check(&self, key: &K) -> Decision {
        self.apply(key, Operation::Take(1))
    }

    /// Executes any operation for a key.
    #[inline(always)]
    pub fn apply(&self, key: &K, operation: Operation) -> Decision {
        self.rules.decide(
            key,
            #[inline(always)]
            |own| {
                let fingerprint = self.fingerprint(key);
                if own.is_none()
                    && let Operation::Take(units) | Operation::Reserve { units, .. } = operation
                    && let Some(decision) = self.take_from_slot(fingerprint, units)
                    && (decision.is_ok() || matches!(operation, Operation::Take(_)))
                {
                    self.count(decision.is_ok());
                    return decision;
                }
                self.apply_locked(key, fingerprint, own, Work::Apply(operation))
            },
        )
    }

    /// Waits for `units` of a key as [`Limiter::acquire`](super::Limiter::acquire) does.
    pub async fn acquire(&self, key: &K, units: u32, within: Duration) -> Decision
    where
        C: Clock,
    {
        // A rule may give the key a quota of its own.
        if self.is_hashed
            && self.rules.0.is_none()
            && let Some(Ok(allowance)) = self.take_from_slot(self.fingerprint(key), units)
        {
            self.count(true);
            return Ok(allowance);
        }
        self.reserve_and_wait(key, units, within).await
    }

    /// Records a cost of any size after the work, as [`Keyed::charge`](crate::Keyed::charge) does.
    pub fn charge(&self, key: &K, units: u32) -> Result<(), Refused> {
        let fingerprint = self.fingerprint(key);
        let charge =
            |own: Option<&Quota>| self.apply_locked(key, fingerprint, own, Work::Charge(units));
        self.rules.decide(key, charge).map(drop)
    }

    /// Replaces the default quota as [`Keyed::set_quota`](crate::Keyed::set_quota) does.
    pub fn set_quota(&self, quota: Quota) -> Result<(), InvalidQuota> {
        self.set_pace(Some(quota.validate()?));
        Ok(())
    }

    /// Returns the numbers of keys and decisions.
    pub fn stats(&self) -> KeyedStats {
        let mut sum = KeyedStats::default();
        for Padded([refused, granted]) in &self.stripes {
            sum.decisions.refused += refused.load(Relaxed);
            sum.decisions.granted += granted.load(Relaxed);
        }
        for Padded(table) in &self.shards {
            let stats = lock(table).stats();
            sum.decisions.granted += stats.decisions.granted;
            sum.decisions.refused += stats.decisions.refused;
            sum.decisions.would_refuse += stats.decisions.would_refuse;
            sum.keys += stats.keys;
            sum.overflows += stats.overflows;
        }
        sum
    }

    /// Returns `None` for an exempt key.
    pub(crate) fn quota_of(&self, key: &K) -> Option<Quota> {
        // All shards have the default quota, and threads that ask different ones do not contend.
        let shard = THREAD.with(|thread| thread % self.shards.len());
        self.rules
            .quota_of(key, || *lock(&self.shards[shard].0).quota)
    }

    async fn reserve_and_wait(&self, key: &K, units: u32, within: Duration) -> Decision
    where
        C: Clock,
    {
        let within = deadline::remaining().map_or(within, |left| left.min(within));
        let request = (key, || self.quota_of(key), units);
        let reserve = async { self.apply(key, Operation::Reserve { units, within }) };
        let apply = |operation| self.apply(key, operation).ok();
        self.vacancies
            .wait(&self.clock.clock, request, within, reserve, apply)
            .await
    }

    /// Closes all slots and moves their origin, for a new quota or because they are outrun.
    #[cold]
    fn set_pace(&self, quota: Option<Quota>) {
        // All shards have one pace, so they change at once.
        let mut tables = Vec::from_iter(self.shards.iter().map(|Padded(table)| lock(table)));
        let now = self.clock.now();
        if quota.is_none() && !self.slots.pace.is_outrun(now) {
            return;
        }
        for table in &mut tables {
            for entry in &mut table.entries {
                self.slots.close(entry);
            }
            if let Some(quota) = quota {
                table.quota = Arc::new(quota);
            }
        }
        self.slots.pace.set(&tables[0].quota, now);
    }

    #[inline(always)]
    fn fingerprint(&self, key: &K) -> u64 {
        match &self.strong_hasher {
            // The type tells the compiler that other keys never get here.
            Some(strong) if is_text::<K>() => strong.hash_one(key),
            _ => self.hasher.hash_one(key),
        }
    }

    #[inline(always)]
    fn take_from_slot(&self, fingerprint: u64, units: u32) -> Option<Decision> {
        let slot = self.is_hashed.then(|| self.slots.find(fingerprint))??;
        slot.take(fingerprint, units, &self.slots.pace, &self.clock)
    }

    #[inline(always)]
    fn shard(&self, fingerprint: u64) -> &Mutex<Table<K>> {
        &self.shards[index(fingerprint, self.shards.len())].0
    }

    #[inline(always)]
    fn count(&self, is_granted: bool) {
        let counter = |stripe: usize| &self.stripes[stripe].0[usize::from(is_granted)];
        match THREAD.with(|thread| *thread) {
            own @ ..OWNED => counter(own).store(counter(own).load(Relaxed) + 1, Relaxed),
            later => _ = counter(OWNED + later % OWNED).fetch_add(1, Relaxed),
        }
    }

    #[inline(always)]
    fn apply_locked(&self, key: &K, fingerprint: u64, own: Option<&Quota>, work: Work) -> Decision {
        let mut table = lock(self.shard(fingerprint));
        let now = self.clock.now();
        let keys = table.entries.len();
        let close = |entry: &mut Entry<K::Owned>| self.slots.close(entry);
        let open = |entry: &mut Entry<K::Owned>| {
            if self.is_hashed && own.is_none() {
                let sets = keys.div_ceil(KEYS_PER_SET) * self.shards.len();
                self.slots.open(entry, sets);
            }
        };
        let decision = table.apply(now, (key, fingerprint), own, work, close, open);
        drop(table);
        if self.is_hashed && self.slots.pace.is_outrun(now) {
            self.set_pace(None);
        }
        decision
    }
}

#[inline(always)]
fn is_text<K: ?Sized>() -> bool {
    is_one_of!(str, &str, String, Box<str>, Arc<str>)
}

fn is_number_or_address<K: ?Sized>() -> bool {
    is_one_of!(u8, u16, u32, u64, u128, usize)
        || is_one_of!(i8, i16, i32, i64, i128, isize)
        || is_one_of!(IpAddr, Ipv4Addr, Ipv6Addr, Network)
}

impl<K: Key + ?Sized, C: TimeSource> fmt::Debug for KeyedLimiter<K, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KeyedLimiter").field(&self.stats()).finish()
    }
}
