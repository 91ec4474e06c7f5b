//! The construction of a concurrent cache.

use alloc::sync::Arc;
use core::hash::Hash;
use core::time::Duration;

use synod_time::TimeSource;

use super::cache::Cache;
use super::settings::Concurrent;
use super::state::State;
use crate::builder::Builder;
use crate::error::InvalidSetting;

impl<K, V> Cache<K, V, ()> {
    /// Begins the settings of a cache for at most `capacity` entries, or that much weight.
    ///
    /// The clock follows from `build`. To name the other types, write `Cache::<K, V, _>::builder`.
    pub const fn builder(capacity: u64) -> Builder<K, V, Concurrent> {
        Builder::new(capacity, Concurrent::DEFAULT)
    }
}

impl<K, V> Builder<K, V, Concurrent> {
    /// Makes an entry *stale* at this age. The first caller that finds it stale starts a refresh,
    /// and all others get the stale value at once. So does the first in [`Cache::get_or_spawn`].
    ///
    /// If the refresh fails or is cancelled, the stale value stays. The next refresh of that key
    /// follows a pause that doubles from 1/64 of `age` up to `age`, less up to half as jitter.
    ///
    /// The time-to-live bounds the age of stale values, so it must be set and greater. Default: no refresh.
    pub const fn refresh_after(mut self, age: Duration) -> Self {
        self.form.refresh_after = Some(age);
        self
    }

    /// Drops a loader after this time, and lets one of its waiters take over. A call ends after twice this time, even if the
    /// next loader hangs too. Default: 30 s.
    pub const fn load_timeout(mut self, time: Duration) -> Self {
        self.form.load_timeout = time;
        self
    }

    /// Limits the loads that run at once, for all keys. Beyond it, a miss that needs another load fails. Default: 65,536.
    pub const fn max_loads(mut self, loads: usize) -> Self {
        self.form.max_loads = loads;
        self
    }

    /// Divides the capacity into this many equal parts with a lock each: a power of two, at most 1,024. An entry may weigh
    /// nine tenths of one part.
    ///
    /// Default, on every machine: as many as have a capacity of 1,024 each, up to 64, or up to 8 with a weigher.
    /// So an entry may weigh a tenth of the capacity.
    ///
    /// A part that is full evicts entries even if other parts have room.
    pub const fn shards(mut self, shards: usize) -> Self {
        self.form.shards = Some(shards);
        self
    }
}

impl<K: Hash + Eq + Clone, V: Clone> Builder<K, V, Concurrent> {
    /// Creates the cache. It starts no thread and no task.
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] for the first setting that breaks a rule.
    pub fn build<C: TimeSource>(self, clock: C) -> Result<Cache<K, V, C>, InvalidSetting> {
        self.rules.check()?;
        self.form.check(&self.rules)?;
        let state = Arc::new(State::new(self.rules, self.form, clock));
        Ok(Cache { state })
    }
}
