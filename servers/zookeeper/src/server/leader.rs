//! The duties of the leader: the expiry of the sessions of silent nodes, and sweeps.
//!
//! Both are safe on any node, and on several at once. The leader does them only because it is the
//! one node that surely hears the others.

use alloc::collections::BTreeMap;

use synod_core::Instant;

use super::lease::{self, Lease, Stopwatch};
use super::proposer::Proposer;
use crate::config::Config;
use crate::entry::{Operation, Origin, Silence, Timeout};
use crate::state::State;

/// The timers of a node while it leads.
#[derive(Debug)]
pub(super) struct Leader {
    /// When this node began to lead. An origin may have been unable to reach the earlier leader.
    since: Instant,
    /// The origins whose silence counts from a later time.
    silences: BTreeMap<Origin, Stopwatch>,
    sweep_at: Instant,
    /// A sweep needs the wall time, so it waits for the next poll.
    pub(super) is_sweep_due: bool,
}

impl Leader {
    pub(super) fn new(config: &Config, now: Instant) -> Self {
        Self {
            since: now,
            silences: BTreeMap::new(),
            sweep_at: now + config.sweep_interval,
            is_sweep_due: false,
        }
    }

    pub(super) fn heard(&mut self, origin: Origin, now: Instant) {
        self.silences.insert(origin, Stopwatch::start(now));
    }

    /// Excuses the stall since the leader's own `lease` for each origin.
    pub(super) fn excuse(&mut self, state: &State, lease: Lease, now: Instant) {
        let initial = Stopwatch::start(self.since);
        for (origin, row) in state.sessions.origins() {
            let shortest = row.shortest_timeout();
            if let Some(stall) = shortest.and_then(|it| lease.stall(it.duration(), now)) {
                self.silences
                    .entry(origin)
                    .or_insert(initial)
                    .excuse(stall, now);
            }
        }
    }

    /// Proposes the expiry of sessions whose origin has been silent for too long.
    pub(super) fn tick(
        &mut self,
        config: &Config,
        state: &State,
        proposer: &mut Proposer,
        now: Instant,
    ) {
        if self.sweep_at <= now {
            self.sweep_at = now + config.sweep_interval;
            self.is_sweep_due = true;
        }
        let sessions = &state.sessions;
        self.silences
            .retain(|&origin, _| sessions.origin(origin).is_some());
        for (origin, row) in sessions.origins() {
            let Some(shortest) = row.shortest_timeout() else {
                continue;
            };
            let since = self.silences.get(&origin).map_or(self.since, |it| it.since);
            let passed = Timeout::new(lease::passed_timeout(now.since(since)));
            if shortest <= passed && proposer.lease().stall(shortest.duration(), now).is_none() {
                proposer.push(&Operation::ExpireOrigin(Silence {
                    origin,
                    next_batch: row.next_batch,
                    timeout: passed,
                }));
            }
        }
    }
}
