//! Leader leases (Lampson, *How to Build a Highly Available System Using Consensus*, 1996, §2.3; Gray,
//! Cheriton, *Leases*, 1989). While a quorum lets no other node prepare, the leader knows without asking
//! that it leads.
//!
//! The leader asks for a lease with each heartbeat. A voter that has promised the leader's ballot grants it:
//! until the lease ends, counted from when the request *arrived*, the voter promises no ballot of another node
//! and prepares none of its own. The leader counts from when it *sent* the request, less `max_drift`, so its
//! time ends first. The leader holds the lease while the voters that have granted it are a quorum of phase 2.
//! Such a quorum meets every quorum of phase 1, so no other node completes phase 1, and only this leader can
//! have entries chosen.
//!
//! This relies on clocks: they must run while the process is suspended, and drift apart by no more than
//! `max_drift`. A grant is not written to disk. After a restart, a voter lets no node prepare for as long as the
//! longest lease that it may have granted.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use synod_core::replication::Round;
use synod_core::{Instant, NodeId};

use super::message::Content;
use super::node::Node;
use super::planted::planted;
use crate::Ballot;

/// The leases that this node has granted as a voter. At most one is in force.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Leases {
    grant: Option<Grant>,
}

/// A lease as the voter that has granted it sees it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Grant {
    /// The node that may still prepare. `None` after a restart, which has forgotten the holder.
    holder: Option<NodeId>,
    ballot: Ballot,
    round: Round,
    until: Instant,
}

impl Leases {
    /// Returns the state after a restart: the node has forgotten its grants, so it waits as long as the longest
    /// of them could last.
    pub(crate) fn after_restart(node: &Node) -> Self {
        let alone = node.membership().voters() == [node.id()];
        if alone || planted!(node, GrantForgotten) {
            return Self::default();
        }
        let grant = node.config.lease.map(|terms| Grant {
            holder: None,
            ballot: Ballot::START,
            round: Round(0),
            until: node.replica.now + terms.duration,
        });
        Self { grant }
    }

    /// Drops the grant of an epoch that has ended. The voters of that epoch prepare nothing more, and none of its
    /// leaders answers reads by a lease: the leader that proposed the stop-sign stopped doing so then
    /// (`Leader::knows_all`); a leader of a higher ballot has found the stop-sign and would have to choose it first;
    /// and the lease of a leader of a lower ballot ended before the first of these had its promises.
    ///
    /// A grant without a holder stays: the node may have granted it in the epoch that it enters now, if
    /// that epoch was not durable before the restart.
    pub(crate) fn leave_epoch(&mut self) {
        self.grant.take_if(|grant| grant.holder.is_some());
    }

    /// Returns whether a grant keeps `candidate` from preparing now.
    pub(crate) fn exclude(&self, node: &Node, candidate: NodeId) -> bool {
        let excludes =
            |grant: Grant| grant.until > node.replica.now && grant.holder != Some(candidate);
        self.grant.is_some_and(excludes) && !planted!(node, GrantNotKept)
    }

    /// Grants a lease to the leader of `ballot`, or ends it if `nanos` is 0. `follows` is the highest ballot that
    /// this node has heard a candidate or leader claim: if it is higher, the node grants nothing, so that its
    /// proposer is not delayed further.
    pub(crate) fn on_request(
        &mut self,
        node: &mut Node,
        (from, ballot): (NodeId, Ballot),
        follows: Ballot,
        round: Round,
        nanos: u64,
    ) {
        let same = |grant: &Grant| grant.holder == Some(from) && grant.ballot == ballot;
        // A late or repeated request: a later one may have given the lease up.
        let old = self.grant.filter(same).is_some_and(|g| round <= g.round);
        // A node that takes part in a higher ballot may have promised it before the lease began.
        let follower = node.is_voter() && ballot == node.promised && ballot.proposer == from;
        let Some(terms) = node.config.lease.filter(|_| follower && !old) else {
            return node.replica.drop_message();
        };
        if nanos > 0 && (follows > ballot || !node.promise_durable) {
            // The promise must be durable first. A voter that restarts without it could take the leader of a
            // lower ballot, which asks too, for the holder of this grant, and promise that leader a ballot above
            // this one. The leader asks again with its next heartbeat.
            return;
        }
        let duration = terms.duration.min(Duration::from_nanos(nanos));
        // A lease of an earlier leader has ended: this leader has completed phase 1.
        let until = self.grant.map_or(node.replica.now, |grant| grant.until);
        self.grant = Some(Grant {
            holder: Some(from),
            ballot,
            round,
            until: if nanos > 0 {
                until.max(node.replica.now + duration)
            } else {
                node.replica.now
            },
        });
        if nanos > 0 {
            let nanos = self::nanos(duration);
            // Safe before any write: after a restart the voter waits as if it had granted this lease, and its
            // promise of this ballot is durable.
            node.send_now(from, Content::LeaseGranted { round, nanos });
        }
    }
}

/// The lease of a leader: its requests, and the grants of the voters.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct LeaderLease {
    /// The latest round of requests.
    round: Round,
    /// The rounds whose answers count, with the time of each request.
    asked: VecDeque<(Round, Instant)>,
    /// The end of each voter's grant, counted from the time of the request.
    grants: Vec<(NodeId, Instant)>,
    /// The leader is handing over and sends no request until then.
    quiet: Option<Instant>,
}

impl LeaderLease {
    /// The most requests that may be unanswered. There are so many only when links come and go.
    const MAX_REQUESTS: usize = 64;

    /// Asks all voters for a lease that begins now.
    pub(crate) fn ask(&mut self, node: &mut Node) {
        let Some(terms) = node.config.lease else {
            return;
        };
        if self.quiet.is_some_and(|until| node.replica.now < until) {
            return;
        }
        self.quiet = None;
        self.round.0 += 1;
        let over = |(_, at): &(Round, Instant), now| *at + terms.duration <= now;
        while self.asked.len() >= Self::MAX_REQUESTS
            || self
                .asked
                .front()
                .is_some_and(|asked| over(asked, node.replica.now))
        {
            self.asked.pop_front();
        }
        self.asked.push_back((self.round, node.replica.now));
        self.send_request(node, terms.duration);
    }

    fn send_request(&self, node: &mut Node, duration: Duration) {
        let (me, round) = (node.id(), self.round);
        let nanos = nanos(duration);
        for peer in node.membership().voters().to_vec() {
            if peer != me {
                // Safe before any write: a request promises nothing.
                node.send_now(peer, Content::LeaseRequest { round, nanos });
            }
        }
    }

    /// Gives the lease up, before the leader asks another node to prepare.
    pub(crate) fn give_up(&mut self, node: &mut Node) {
        if self.end(node).is_some() {
            self.send_request(node, Duration::ZERO);
        }
    }

    /// Ends the lease like [`give_up`](Self::give_up), and returns the message for the caller to send.
    pub(crate) fn end(&mut self, node: &Node) -> Option<Content> {
        node.config.lease?;
        // From here on the leader answers no read by the lease: earlier grants do not count any more.
        self.asked.clear();
        self.grants.clear();
        self.round.0 += 1;
        self.quiet = Some(node.replica.now + node.rounds_with_syncs(2));
        let (round, nanos) = (self.round, 0);
        Some(Content::LeaseRequest { round, nanos })
    }

    /// Counts the grant of a voter.
    pub(crate) fn on_granted(&mut self, node: &mut Node, from: NodeId, round: Round, nanos: u64) {
        let asked = self.asked.iter().find(|(asked, _)| *asked == round);
        let (Some((_, sent)), Some(terms)) = (asked, node.config.lease) else {
            return node.replica.drop_message();
        };
        let start = if planted!(node, LeaseFromAnswer) {
            node.replica.now
        } else {
            *sent
        };
        let until = start + terms.duration.min(Duration::from_nanos(nanos));
        match self.grants.iter_mut().find(|(voter, _)| *voter == from) {
            Some((_, known)) => *known = until.max(*known),
            None if node.membership().is_voter(from) => self.grants.push((from, until)),
            None => node.replica.drop_message(),
        }
    }

    /// Returns whether no other node can have completed phase 1. The leader needs no grant of its own: it stops
    /// leading when it promises another ballot.
    pub(crate) fn is_held(&self, node: &Node) -> bool {
        let (Some(terms), Some(phases)) = (node.config.lease, node.membership().phases()) else {
            return false;
        };
        let quorum = phases.phase2();
        let until = quorum.highest_by(|position| {
            let voter = quorum.members()[position];
            let grant = self.grants.iter().find(|(of, _)| *of == voter);
            match grant {
                _ if voter == node.id() => u64::MAX,
                Some((_, until)) => until.as_nanos(),
                None => 0,
            }
        });
        node.replica.now + terms.max_drift < Instant::from_nanos(until)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
