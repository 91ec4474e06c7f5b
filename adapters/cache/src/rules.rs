//! The settings that both forms of the cache share, and their meaning for one entry.

use alloc::boxed::Box;
use alloc::format;
use core::time::Duration;

use crate::error::{InvalidSetting, TooHeavy};
use crate::stats::Cause;

type OfEntry<K, V, T> = Box<dyn Fn(&K, &V) -> T + Send + Sync>;
type Listener<K, V> = Box<dyn Fn(K, V, Cause) + Send + Sync>;
type Negative<V> = (fn(&V) -> bool, Duration);

/// The functions in here are the user's. They may panic or use the cache, so callers hold no lock and no half-done change.
pub(crate) struct Rules<K, V> {
    pub(crate) capacity: u64,
    pub(crate) weigher: Option<OfEntry<K, V, u64>>,
    pub(crate) time_to_live: Option<Duration>,
    pub(crate) time_to_live_by: Option<OfEntry<K, V, Option<Duration>>>,
    pub(crate) negative: Option<Negative<V>>,
    pub(crate) time_to_idle: Option<Duration>,
    pub(crate) jitter_percent: u8,
    pub(crate) listener: Option<Listener<K, V>>,
    pub(crate) seed: Option<u64>,
}

impl<K, V> Rules<K, V> {
    pub(crate) const fn new(capacity: u64) -> Self {
        Self {
            capacity,
            weigher: None,
            time_to_live: None,
            time_to_live_by: None,
            negative: None,
            time_to_idle: None,
            jitter_percent: 0,
            listener: None,
            seed: None,
        }
    }

    pub(crate) fn check(&self) -> Result<(), InvalidSetting> {
        InvalidSetting::refuse_zero("time_to_live", self.time_to_live)?;
        InvalidSetting::refuse_zero("time_to_idle", self.time_to_idle)?;
        check_capacity(self.capacity)?;
        let jitter = self.jitter_percent;
        if jitter >= 100 {
            let rule = format!("jitter_percent ({jitter}) must be less than 100");
            return Err(InvalidSetting(rule));
        }
        Ok(())
    }

    /// Returns whether each entry weighs 1, never expires, and leaves without a report.
    pub(crate) fn are_plain(&self) -> bool {
        let has_own_time = self.time_to_live_by.is_some() || self.negative.is_some();
        let expires = has_own_time || self.time_to_live.or(self.time_to_idle).is_some();
        !expires && self.weigher.is_none() && self.listener.is_none()
    }

    /// Returns the weight. It is at least 1, or the number of entries would have no bound.
    #[inline]
    pub(crate) fn weigh(
        &self,
        key: &K,
        value: &V,
        limit: impl FnOnce() -> u64,
    ) -> Result<u64, TooHeavy> {
        let Some(weigh) = &self.weigher else {
            return Ok(1);
        };
        let (weight, limit) = (weigh(key, value), limit());
        if weight > limit {
            return Err(TooHeavy { weight, limit });
        }
        Ok(weight.max(1))
    }

    /// Returns the time-to-live of an entry, with jitter.
    #[inline]
    pub(crate) fn lifetime(&self, hash: u64, key: &K, value: &V) -> Option<Duration> {
        let negative = self.negative.filter(|(is_negative, _)| is_negative(value));
        negative
            .map(|(_, time)| time)
            .or_else(|| self.time_to_live_by.as_ref()?(key, value))
            .or(self.time_to_live)
            .map(|time| self.jitter(hash, time))
    }

    /// Shortens `time` by a share that follows from the hash of a key.
    #[inline]
    pub(crate) fn jitter(&self, hash: u64, time: Duration) -> Duration {
        const STEPS: u32 = 1 << 10;
        if self.jitter_percent == 0 {
            return time;
        }
        let steps = (hash >> 40) as u32 % STEPS;
        time - time / (100 * STEPS) * (steps * u32::from(self.jitter_percent))
    }

    /// Passes removed entries to the listener, or drops them.
    #[inline]
    pub(crate) fn notify(&self, removed: impl IntoIterator<Item = (K, V, Cause)>) {
        if let Some(listener) = &self.listener {
            for (key, value, cause) in removed {
                listener(key, value, cause);
            }
        }
    }
}

pub(crate) fn check_capacity(capacity: u64) -> Result<(), InvalidSetting> {
    // The sum of all weights and one more must fit into 64 bits.
    if (1..=u64::MAX / 2).contains(&capacity) {
        return Ok(());
    }
    let rule = format!("capacity ({capacity}) must be between 1 and 2^63 - 1");
    Err(InvalidSetting(rule))
}
