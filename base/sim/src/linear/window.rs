//! Reduces a part without an order to the few operations that prove the violation.
//!
//! Each step *weakens* the demands, and keeps the weaker ones if there is still no order. The
//! remaining operations are therefore evidence by themselves:
//!
//! 1. Cut the end: remove everything after the first answer that no order can explain.
//! 2. Cut the start: operations that were invoked before the cut may have happened or not, and the
//!    state at the cut may be any that the whole search has met. The latest cut that still has no
//!    order is kept.
//! 3. Remove the remaining operations one after the other, if they change nothing, or allow them to
//!    happen or not, at any time in the window and with any answer.

use super::Model;
use super::memo::States;
use super::partition::Entry;
use super::plant::{Bug, planted};
use super::search::{End, Stuck, search};

/// Returns operations of `entries` that no order explains together; `entries` must have no order.
/// It takes at most `limit` steps; with fewer steps, more operations remain.
pub(super) fn minimise<M: Model>(
    model: &M,
    entries: &[Entry<'_, M::Op, M::Ret>],
    states: &mut States<M::State>,
    stuck: Stuck,
    limit: u64,
) -> Core {
    let met = states.all_met();
    let mut window = Window {
        model,
        entries,
        end: 0,
        states,
        met,
        steps: 0,
        limit,
    };
    let stuck = window.find_end(stuck);
    let (demanded, start) = window.find_start(entries[stuck as usize].call);
    let ops = if planted(Bug::WindowTooShort) {
        demanded[1..].to_vec()
    } else if planted(Bug::WindowNotCut) {
        demanded
    } else {
        window.thin_out(demanded, start)
    };
    Core { ops, stuck, start }
}

/// The operations that no order explains.
#[derive(Debug)]
pub(super) struct Core {
    /// The indexes of the entries, in the order of their invocations.
    pub(super) ops: Vec<u32>,
    /// The operation whose answer no order can explain after the others.
    pub(super) stuck: u32,
    pub(super) start: Start,
}

/// The start of a window.
#[derive(Clone, Copy, Debug)]
pub(super) enum Start {
    /// The first operation, in the initial state.
    Initial,
    /// The invocation at this position, in any state that the search has met.
    Cut(u32),
}

impl Start {
    const fn place(self) -> u32 {
        match self {
            Self::Initial => 0,
            Self::Cut(place) => place,
        }
    }
}

struct Window<'a, 'h, M: Model> {
    model: &'a M,
    entries: &'a [Entry<'h, M::Op, M::Ret>],
    /// The position of the last answer.
    end: u32,
    /// The states. Number 0 is the initial one.
    states: &'a mut States<M::State>,
    /// The states that the search of the whole part has met.
    met: Vec<u32>,
    steps: u64,
    limit: u64,
}

impl<M: Model> Window<'_, '_, M> {
    /// Ends the window at the first answer that no order can explain, and returns the index of its
    /// entry.
    fn find_end(&mut self, stuck: Stuck) -> u32 {
        let indexes = (0..).zip(self.entries);
        let ends = indexes.filter_map(|(index, entry)| Some((entry.by?, index)));
        let mut ends: Vec<(u32, u32)> = ends.collect();
        ends.sort_unstable();
        ends.retain(|&(by, _)| Some(by) >= self.entries[stuck.at as usize].by);
        let mut last = 0;
        if stuck.looked_ahead && !planted(Bug::EndTooEarly) {
            let fails = |it| {
                let (by, _) = ends[it];
                self.end = by;
                let demanded = self.demanded(Start::Initial);
                self.has_no_order(&demanded, Start::Initial)
            };
            last = first(ends.len(), fails).unwrap_or(ends.len() - 1);
        }
        let (by, index) = ends[last];
        self.end = by;
        index
    }

    /// Returns the latest cut without an order, not after the invocation at `latest`, and the
    /// operations that it demands.
    fn find_start(&mut self, latest: u32) -> (Vec<u32>, Start) {
        let is_possible = |entry: &&Entry<'_, M::Op, M::Ret>| {
            entry.call <= latest && entry.by.is_some_and(|by| by <= self.end)
        };
        let entries = self.entries.iter().rev().filter(is_possible);
        let starts: Vec<Start> = entries.map(|entry| Start::Cut(entry.call)).collect();
        // An earlier cut demands more.
        let fails = |it| {
            let demanded = self.demanded(starts[it]);
            self.has_no_order(&demanded, starts[it])
        };
        let start = first(starts.len(), fails).map_or(Start::Initial, |it| starts[it]);
        (self.demanded(start), start)
    }

    /// Returns the operations of `demanded` that cannot be weakened. It weakens as many as possible
    /// at once, and halves a group that fails. An operation that was necessary among more demands
    /// is also necessary among fewer.
    fn thin_out(&mut self, demanded: Vec<u32>, start: Start) -> Vec<u32> {
        let mut kept: Vec<u32> = Vec::new();
        let mut chunks = vec![demanded];
        while let Some(mut chunk) = chunks.pop() {
            let mut others: Vec<u32> = chunks.concat();
            others.extend(&kept);
            others.sort_unstable();
            if self.has_no_order(&others, start) {
                continue;
            }
            if chunk.len() <= 1 {
                kept.append(&mut chunk);
            } else {
                let half = chunk.split_off(chunk.len() / 2);
                chunks.push(half);
                chunks.push(chunk);
            }
        }
        kept
    }

    /// Returns the operations that certainly happened between `start` and the end.
    fn demanded(&self, start: Start) -> Vec<u32> {
        let indexes = (0..).zip(self.entries);
        let demanded = indexes.filter(|(_, entry)| self.is_demanded(entry, start));
        demanded.map(|(index, _)| index).collect()
    }

    fn is_demanded(&self, entry: &Entry<'_, M::Op, M::Ret>, start: Start) -> bool {
        entry.call >= start.place() && entry.by.is_some_and(|by| by <= self.end)
    }

    /// Returns whether there certainly is no order if, of the operations between `start` and the
    /// end, only `demanded` must have happened. `demanded` is ascending.
    fn has_no_order(&mut self, demanded: &[u32], start: Start) -> bool {
        let mut entries = Vec::new();
        for (index, &entry) in (0..).zip(self.entries) {
            if demanded.binary_search(&index).is_ok() {
                entries.push(entry);
            } else if entry.call < self.end && entry.by.is_none_or(|by| by >= start.place()) {
                entries.push(self.weakened(entry, start));
            }
        }
        entries.sort_by_key(|entry| entry.call);
        let starts: &[u32] = match start {
            Start::Initial => &[0],
            Start::Cut(_) => &self.met,
        };
        let steps = &mut self.steps;
        let end = search(self.model, &entries, self.states, starts, steps, self.limit);
        matches!(end, End::None(_))
    }

    /// Returns `entry` as an operation that need not have happened. An operation whose answer came
    /// after the end keeps its answer. One that was demanded may have any answer, at any time.
    fn weakened<'h>(
        &self,
        entry: Entry<'h, M::Op, M::Ret>,
        start: Start,
    ) -> Entry<'h, M::Op, M::Ret> {
        let mut weakened = Entry { by: None, ..entry };
        if self.is_demanded(&entry, start) {
            (weakened.ret, weakened.call) = (None, start.place());
        }
        weakened
    }
}

/// Returns the first number below `len` from which on `holds` is true. It tries small numbers
/// first: the stride doubles until `holds` is true, then a binary search follows.
fn first(len: usize, mut holds: impl FnMut(usize) -> bool) -> Option<usize> {
    let (mut low, mut high) = (0, 0);
    while !holds(high) {
        low = high + 1;
        if low >= len {
            return None;
        }
        high = (2 * low).min(len - 1);
    }
    while low < high {
        let middle = low.midpoint(high);
        if holds(middle) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Some(high)
}

#[cfg(test)]
mod tests {
    use super::first;

    #[test]
    fn the_first_is_found_with_few_questions() {
        for len in 1..40 {
            for at in 0..len {
                let mut asked = 0;
                let found = first(len, |it| {
                    asked += 1;
                    it >= at
                });
                assert_eq!(found, Some(at));
                assert!(asked <= 11, "{asked} questions for {at} of {len}");
            }
            assert_eq!(first(len, |_| false), None);
        }
    }
}
