//! The times that keep a node from answering a session that may have expired.
//!
//! Reads and pings are not logged, so 10,000 idle sessions cost the log as much as one. The owner's
//! node logs the expiry of a silent client, and the leader that of the sessions of a silent node.
//!
//! Let T be the time-out of a session. Its node knows a time p at which the last batch that it has
//! applied was not committed yet: that of the first proposal, or the start of a later linearizable
//! read that did not show the batch. The leader cannot have applied that batch before p.
//!
//! | from | |
//! |---|---|
//! | p + T/12 | the node proposes a heartbeat |
//! | p + T/3 | the lease has lapsed: the node holds all output of the session |
//! | p + 2T/3 | the node closes the connection, so that the client tries another node |
//! | p + 4T/3, or later | the leader proposes the expiry, which a later batch voids |
//!
//! An expiry names the last batch of the node. If it precedes the batch of p in the log, the node
//! has applied it and closed the connection. Otherwise it takes effect only if it names that batch
//! or a later one, so the leader has proposed it after p + 4T/3.
//!
//! So a session lives for at least T after any reply, as in ZooKeeper. This assumes that monotonic
//! clocks run at the same rate, also in a suspended machine. It needs neither synchronised clocks
//! nor a unique leader. In return, a session outlives a crash of its client and node by up to 4T/3.
//!
//! A node that has applied no batch of its own for T/3 proposes no expiry, so an outage of the log
//! or a pause expires nothing. A new leader starts its timers again, as in ZooKeeper.
//!
//! With a long T, a node that is cut off would serve old data for long. The sync limit S bounds
//! that: the node proposes a heartbeat from p + S/5, and closes the connections of all sessions
//! when an entry has waited for 4S/5, or under a leader for a longer commit time-out. The times of
//! expiry do not depend on S, so nodes may differ.

use core::time::Duration;

use synod_core::Instant;

/// The last proof that the cluster hears this node: a batch of its own that it has applied.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Lease {
    uncommitted: Option<Instant>,
    applied: Option<Instant>,
}

impl Lease {
    pub(super) const fn of_batch(uncommitted: Instant, applied: Instant) -> Self {
        Self {
            uncommitted: Some(uncommitted),
            applied: Some(applied),
        }
    }

    pub(super) fn needs_heartbeat(self, timeout: Duration, now: Instant) -> bool {
        self.age(now) >= timeout / 12
    }

    pub(super) fn holds(self, timeout: Duration, now: Instant) -> bool {
        self.age(now) < term(timeout)
    }

    /// Returns whether clients should stop waiting for this node.
    pub(super) fn is_lost(self, timeout: Duration, now: Instant) -> bool {
        self.age(now) >= 2 * term(timeout)
    }

    /// Returns by how much the wait for the next batch has exceeded a [`term`]. The log or this
    /// process has then stood still, so the silence of others proves nothing.
    pub(super) fn stall(self, timeout: Duration, now: Instant) -> Option<Duration> {
        elapsed(self.applied, now).checked_sub(term(timeout))
    }

    fn age(self, now: Instant) -> Duration {
        elapsed(self.uncommitted, now)
    }
}

fn elapsed(since: Option<Instant>, now: Instant) -> Duration {
    since.map_or(Duration::MAX, |since| now.since(since))
}

/// The time from which the silence of a client or of an origin counts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stopwatch {
    pub(super) since: Instant,
    was_restarted: bool,
}

impl Stopwatch {
    pub(super) const fn start(since: Instant) -> Self {
        Self {
            since,
            was_restarted: false,
        }
    }

    pub(super) fn heard(&mut self, at: Instant) {
        if at > self.since {
            *self = Self::start(at);
        }
    }

    /// Excuses a [stall](Lease::stall) that has ended. The first one gives the whole time again, so
    /// that clients can find a node. Later ones only do not count, or a link that flaps would keep
    /// the session of a dead client forever.
    pub(super) fn excuse(&mut self, stall: Duration, now: Instant) {
        let is_first = !core::mem::replace(&mut self.was_restarted, true);
        self.since = if is_first {
            now
        } else {
            now.min(self.since + stall)
        };
    }
}

/// Returns how long a lease holds for a session.
pub(super) fn term(timeout: Duration) -> Duration {
    timeout / 3
}

/// Returns the time-out for which the wait for a heartbeat and a [`term`] add up to `sync_limit`.
pub(super) fn timeout_within(sync_limit: Duration) -> Duration {
    (sync_limit / 5).saturating_mul(12)
}

/// Returns the longest time-out that has passed if an origin has been silent for `silence`. The
/// origin may have answered clients during the first [`term`] of it.
pub(super) fn passed_timeout(silence: Duration) -> Duration {
    silence / 4 * 3
}
