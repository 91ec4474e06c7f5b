//! One timer for each key.

use alloc::collections::{BTreeMap, BTreeSet};

use synod_core::Instant;

#[derive(Clone, Debug, Default)]
pub(super) struct Timers<K> {
    by_key: BTreeMap<K, Instant>,
    by_time: BTreeSet<(Instant, K)>,
}

impl<K: Copy + Ord> Timers<K> {
    pub(super) fn set(&mut self, key: K, at: Option<Instant>) {
        let earlier = match at {
            Some(at) => self.by_key.insert(key, at),
            None => self.by_key.remove(&key),
        };
        if earlier != at {
            if let Some(earlier) = earlier {
                self.by_time.remove(&(earlier, key));
            }
            self.by_time.extend(at.map(|at| (at, key)));
        }
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.by_time.first().map(|(at, _)| *at)
    }

    pub(super) fn pop_due(&mut self, now: Instant) -> Option<K> {
        let &(_, key) = self.by_time.first().filter(|(at, _)| *at <= now)?;
        self.set(key, None);
        Some(key)
    }
}
