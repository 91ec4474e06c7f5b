//! [`SlotSet`]: a set of slots, usually all of them up to one.

use alloc::vec::Vec;

use synod_core::LogIndex;

/// A set of slots: all up to one, and perhaps runs after the first gap.
#[doc(hidden)]
#[derive(PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "Plain", rename = "Plain"))]
pub struct SlotSet {
    through: LogIndex,
    /// The first and last slot of each run, ascending. There is a gap between any two runs, and before the first one.
    beyond: Vec<(LogIndex, LogIndex)>,
}

impl SlotSet {
    /// The most runs in a message. Entries in the other runs are sent again.
    pub const MOST_STRETCHES: usize = 32;

    /// Returns the set of all slots up to `through`.
    #[must_use]
    pub const fn up_to(through: LogIndex) -> Self {
        Self {
            through,
            beyond: Vec::new(),
        }
    }

    /// Returns the last slot before the first gap.
    #[must_use]
    pub const fn through(&self) -> LogIndex {
        self.through
    }

    /// Returns the runs after the first gap, as their first and last slots.
    #[must_use]
    pub fn beyond(&self) -> &[(LogIndex, LogIndex)] {
        &self.beyond
    }

    /// Returns the last slot.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        self.beyond.last().map_or(self.through, |(_, last)| *last)
    }

    /// Returns whether `index` is in the set.
    #[must_use]
    pub fn contains(&self, index: LogIndex) -> bool {
        self.end_of(index).is_some()
    }

    /// Returns the last slot of the run that contains `index`.
    #[must_use]
    pub fn end_of(&self, index: LogIndex) -> Option<LogIndex> {
        if index <= self.through {
            return Some(self.through);
        }
        let run = self
            .beyond
            .iter()
            .find(|(first, last)| (*first..=*last).contains(&index));
        run.map(|(_, last)| *last)
    }

    /// Returns the last slot of the gap that contains `index`, if a run follows.
    #[must_use]
    pub fn gap_end(&self, index: LogIndex) -> Option<LogIndex> {
        let next = self.beyond.iter().find(|(first, _)| *first > index);
        next.map(|(first, _)| first.previous())
    }

    /// Adds `first..=last`.
    #[inline]
    pub fn add(&mut self, first: LogIndex, last: LogIndex) {
        if last < first {
            return;
        }
        if first <= self.through.next() {
            return self.raise(last);
        }
        self.add_beyond(first, last);
    }

    #[cold]
    fn add_beyond(&mut self, mut first: LogIndex, mut last: LogIndex) {
        self.beyond.retain(|(start, end)| {
            let apart = *start > last.next() || end.next() < first;
            if !apart {
                first = first.min(*start);
                last = last.max(*end);
            }
            apart
        });
        let position = self.beyond.partition_point(|(start, _)| *start < first);
        self.beyond.insert(position, (first, last));
    }

    /// Adds all slots up to `through`.
    #[inline]
    pub fn raise(&mut self, through: LogIndex) {
        if through <= self.through {
            return;
        }
        self.through = through;
        if !self.beyond.is_empty() {
            self.join_reached();
        }
    }

    /// Joins the runs that no gap separates from `through` any more.
    #[cold]
    fn join_reached(&mut self) {
        let mut reached = self.through;
        self.beyond.retain(|(start, end)| {
            if *start <= reached.next() {
                reached = reached.max(*end);
                return false;
            }
            true
        });
        self.through = reached;
    }

    /// Removes all slots after `end`.
    pub fn clamp(&mut self, end: LogIndex) {
        self.through = self.through.min(end);
        self.beyond.retain(|(start, _)| *start <= end);
        if let Some((_, last)) = self.beyond.last_mut() {
            *last = (*last).min(end);
        }
    }

    /// Returns the set for a message: only the first runs, if there are too many.
    #[inline(always)]
    pub(crate) fn truncated(&self) -> Self {
        let mut short = self.clone();
        short.beyond.truncate(Self::MOST_STRETCHES);
        short
    }

    fn is_in_order(&self) -> bool {
        let mut end = self.through;
        self.beyond.iter().all(|(first, last)| {
            let apart = end.0.checked_add(1).is_some_and(|next| first.0 > next);
            end = *last;
            apart && first <= last
        })
    }
}

impl Clone for SlotSet {
    #[inline(always)]
    fn clone(&self) -> Self {
        // Most sets have no gap, and even the clone of an empty vector is a call.
        let beyond = if self.beyond.is_empty() {
            Vec::new()
        } else {
            self.beyond.clone()
        };
        Self {
            through: self.through,
            beyond,
        }
    }
}

synod_core::codec! {
    struct SlotSet: "slot set" { through, beyond },
        require Self::is_in_order => "has runs that are not apart and in order";
}

/// A deserialised [`SlotSet`] before its check. Both have the same name in serialised data.
#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
struct Plain {
    through: LogIndex,
    beyond: Vec<(LogIndex, LogIndex)>,
}

#[cfg(feature = "serde")]
impl TryFrom<Plain> for SlotSet {
    type Error = &'static str;

    fn try_from(plain: Plain) -> Result<Self, Self::Error> {
        let slots = Self {
            through: plain.through,
            beyond: plain.beyond,
        };
        if slots.is_in_order() {
            Ok(slots)
        } else {
            Err("slot set: runs must be apart and in order")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;
    use synod_core::machine::Rng;
    use synod_core::{Decode, Encode};

    fn listed(slots: &SlotSet) -> BTreeSet<u64> {
        (1..60)
            .filter(|slot| slots.contains(LogIndex(*slot)))
            .collect()
    }

    /// Compares the set with a plain set of numbers, in random steps.
    #[test]
    fn a_slot_set_is_a_set() {
        for seed in 0..2_000 {
            let mut rng = Rng::new(seed);
            let (mut slots, mut set) = (SlotSet::default(), BTreeSet::new());
            for _ in 0..12 {
                let (a, b) = (rng.within(1, 40), rng.within(1, 40));
                let (first, last) = (a.min(b).max(a.max(b).saturating_sub(6)), a.max(b));
                match rng.below(8) {
                    0 => {
                        slots.raise(LogIndex(first));
                        set.extend(1..=first);
                    }
                    1 => {
                        slots.clamp(LogIndex(last));
                        set.retain(|slot| *slot <= last);
                    }
                    _ => {
                        slots.add(LogIndex(first), LogIndex(last));
                        set.extend(first..=last);
                    }
                }
                assert!(slots.is_in_order(), "{slots:?}");
                assert_eq!(listed(&slots), set, "{slots:?} in seed {seed}");
                let gap = (1..).find(|slot| !set.contains(slot)).unwrap_or(0);
                assert_eq!(slots.through(), LogIndex(gap - 1), "seed {seed}");
                let last = set.last().copied().unwrap_or(0);
                assert_eq!(slots.last(), LogIndex(last), "seed {seed}");
                for slot in 1..60 {
                    let end = (slot..).take_while(|slot| set.contains(slot)).last();
                    assert_eq!(slots.end_of(LogIndex(slot)), end.map(LogIndex), "{slots:?}");
                    if end.is_none() {
                        let next = set.range(slot..).next().map(|next| LogIndex(next - 1));
                        assert_eq!(slots.gap_end(LogIndex(slot)), next, "{slots:?}");
                    }
                }
                let there = SlotSet::decode_all(slots.to_bytes());
                assert_eq!(there, Ok(slots.clone()));
            }
        }
    }

    #[test]
    fn runs_are_apart() {
        let bytes = |beyond: &[(u64, u64)]| {
            let beyond = beyond
                .iter()
                .map(|(first, last)| (LogIndex(*first), LogIndex(*last)));
            let slots = SlotSet {
                through: LogIndex(3),
                beyond: beyond.collect(),
            };
            SlotSet::decode_all(slots.to_bytes()).is_ok()
        };
        assert!(bytes(&[(5, 5), (7, 9)]));
        for wrong in [
            &[(4, 5)][..],
            &[(6, 5)],
            &[(5, 7), (8, 9)],
            &[(7, 9), (5, 5)],
            &[(5, u64::MAX), (6, 7)],
        ] {
            assert!(!bytes(wrong), "{wrong:?}");
        }
    }

    #[test]
    fn a_message_has_a_limited_number_of_runs() {
        let mut slots = SlotSet::default();
        for k in 1..100 {
            slots.add(LogIndex(2 * k), LogIndex(2 * k));
        }
        let short = slots.truncated();
        assert_eq!(short.beyond().len(), SlotSet::MOST_STRETCHES);
        assert!(short.contains(LogIndex(2)) && !short.contains(LogIndex(198)));
    }
}
