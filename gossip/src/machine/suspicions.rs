//! Suspicions, whose time-outs shrink with each independent accuser (Lifeguard §IV-B).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use synod_core::Instant;

use crate::message::Life;

/// The confirmations that bring a time-out to its minimum: *K* in the paper.
const CONFIRMATIONS: usize = 3;

/// 1000 ln(n + 1).
const LOGARITHM: [u32; CONFIRMATIONS + 1] = [0, 693, 1099, 1386];

/// The range of the time from a suspicion to its verdict.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    min: Duration,
    pub(super) max: Duration,
    /// The confirmations that this cluster can provide.
    expected: usize,
}

impl Timeouts {
    /// The minimum is 4 log10(n) intervals and at least 4, and the maximum is 6 times as long.
    pub(super) fn new(interval: Duration, peers: usize) -> Self {
        let log2 = (peers + 1).next_power_of_two().ilog2();
        let min = interval * (6 * log2).max(20) / 5;
        Self {
            min,
            max: min * 6,
            expected: peers.saturating_sub(1).min(CONFIRMATIONS),
        }
    }

    fn after(self, confirmations: usize) -> Duration {
        if confirmations >= self.expected {
            return self.min;
        }
        self.max - (self.max - self.min) * LOGARITHM[confirmations] / LOGARITHM[self.expected]
    }
}

/// The suspected members. Each suspicion is about the incarnation in the table, and ends with it.
#[derive(Clone, Debug)]
pub(super) struct Suspicions {
    open: BTreeMap<Life, Suspicion>,
    timers: BTreeSet<(Instant, Life)>,
    /// The last part of each time-out, in which this node checks the member itself.
    check_time: Duration,
}

#[derive(Clone, Debug)]
struct Suspicion {
    since: Instant,
    timeouts: Timeouts,
    accusers: Vec<Life>,
    due: Instant,
}

/// The evidence against a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Evidence {
    /// A probe of this accuser has failed.
    Probe(Life),
    /// This accuser reports that the member is down, which counts as all confirmations.
    Verdict(Life),
}

impl Suspicions {
    pub(super) const fn new(check_time: Duration) -> Self {
        Self {
            open: BTreeMap::new(),
            timers: BTreeSet::new(),
            check_time,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// Returns the first accuser of a suspect.
    pub(super) fn accuser(&self, life: Life) -> Option<Life> {
        self.open.get(&life)?.accusers.first().copied()
    }

    /// Begins or confirms a suspicion. Returns the accuser if the cluster should learn of it.
    pub(super) fn add(
        &mut self,
        life: Life,
        evidence: Evidence,
        now: Instant,
        timeouts: Timeouts,
    ) -> Option<Life> {
        let suspicion = self.open.entry(life).or_insert_with(|| Suspicion {
            since: now,
            timeouts,
            accusers: Vec::new(),
            due: now,
        });
        let is_first = suspicion.accusers.is_empty();
        let (Evidence::Probe(accuser) | Evidence::Verdict(accuser)) = evidence;
        if evidence == Evidence::Verdict(accuser) {
            suspicion.timeouts.expected = 0;
        }
        let is_wanted = suspicion.accusers.len() <= suspicion.timeouts.expected;
        let is_news = is_wanted && !suspicion.accusers.contains(&accuser);
        if is_news {
            suspicion.accusers.push(accuser);
        }
        // A suspicion without a timer has expired, and its check is under way.
        if is_first || self.timers.remove(&(suspicion.due, life)) {
            let timeout = suspicion.timeouts.after(suspicion.accusers.len() - 1);
            suspicion.due = suspicion.since + (timeout - self.check_time);
            self.timers.insert((suspicion.due, life));
        }
        is_news.then_some(accuser)
    }

    pub(super) fn remove(&mut self, life: Life) {
        if let Some(suspicion) = self.open.remove(&life) {
            self.timers.remove(&(suspicion.due, life));
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(due, _)| *due)
    }

    /// Returns a member whose check is due. The member remains a suspect.
    pub(super) fn pop_due(&mut self, now: Instant) -> Option<Life> {
        self.deadline().filter(|due| *due <= now)?;
        self.timers.pop_first().map(|(_, life)| life)
    }
}
