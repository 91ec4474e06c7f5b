//! Pings outside of the round of probes, by which a node checks what it has heard.
//!
//! A node admits a member only after that life has answered a ping with a fresh nonce. Old gossip
//! and replayed packets therefore cannot bring a dead member back, however late they arrive. The
//! usual defence is a tombstone, which fails once it is evicted (chitchat#161, piko#314).

use alloc::collections::{BTreeMap, BTreeSet};

use synod_core::Instant;
use synod_core::machine::Rng;

use super::table::Known;
use crate::message::{Life, Nonce};

/// The checks under way, at most one for each life.
#[derive(Clone, Default, Debug)]
pub(super) struct Checks {
    open: BTreeMap<Life, Check>,
    timers: BTreeSet<(Instant, Life)>,
}

#[derive(Clone, Debug)]
pub(super) struct Check {
    pub(super) target: Known,
    pub(super) purpose: Purpose,
    pub(super) nonce: Nonce,
    pub(super) started: Instant,
    pub(super) attempts: u32,
    due: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    /// An ack admits the target.
    Admit(Source),
    /// A peer does not list the target. Without an ack, this node suspects the target.
    Compare,
    /// A suspicion has expired. Without a refutation, the target is down.
    Conclude,
}

/// The way in which a record has reached this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Source {
    /// As news, which this node passes on.
    Rumor,
    /// In a page of a peer's table. The cluster knows such records already.
    Page,
}

pub(super) const fn draw_nonce(rng: &mut Rng) -> Nonce {
    Nonce(rng.next_u64() as u32)
}

impl Checks {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn get_mut(&mut self, life: Life) -> Option<&mut Check> {
        self.open.get_mut(&life)
    }

    /// Starts a check whose first ping is due now. It replaces any other check of that life.
    pub(super) fn start(&mut self, target: Known, purpose: Purpose, now: Instant, rng: &mut Rng) {
        self.remove(target.member.life());
        let check = Check {
            target,
            purpose,
            nonce: draw_nonce(rng),
            started: now,
            attempts: 0,
            due: now,
        };
        self.schedule(check, now);
    }

    /// Starts all checks again, so that neither their acks nor their time-outs so far count.
    pub(super) fn restart(&mut self, now: Instant, rng: &mut Rng) {
        for check in core::mem::take(self).open.into_values() {
            self.start(check.target, check.purpose, now, rng);
        }
    }

    pub(super) fn schedule(&mut self, check: Check, due: Instant) {
        let life = check.target.member.life();
        self.timers.insert((due, life));
        self.open.insert(life, Check { due, ..check });
    }

    pub(super) fn remove(&mut self, life: Life) -> Option<Check> {
        let check = self.open.remove(&life)?;
        self.timers.remove(&(check.due, life));
        Some(check)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(due, _)| *due)
    }

    pub(super) fn pop_due(&mut self, now: Instant) -> Option<Check> {
        let &(_, life) = self.timers.first().filter(|(due, _)| *due <= now)?;
        self.remove(life)
    }
}
