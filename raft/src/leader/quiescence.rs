//! Quiescence: an idle group stops its heartbeats and election timers. It affects only timers, and hence not safety.
//!
//! An idle leader sends `Quiesce` with each heartbeat, and stops when all linked peers have agreed. When it wakes, it begins
//! a new round: any message of that round wakes a follower, and late messages of the earlier one have no effect.
//!
//! A follower that wakes by itself sends `Wake`. If that is lost, its pre-vote wakes all nodes. They refuse it, because each
//! gives the leader a whole time-out.

use synod_core::{Instant, NodeId};

use super::Leader;
use crate::node::Node;
use crate::progress::{Mode, Peer};
use crate::{Extension, RaftEvent, Round};

/// The progress of a leader towards quiescence.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Quiescence {
    Busy,
    IdleSince(Instant),
    /// Some followers may have stopped their timers.
    Requested,
    Reached,
}

impl Quiescence {
    pub(crate) const fn is_reached(self) -> bool {
        matches!(self, Self::Reached)
    }
}

/// Takes the next step. The heartbeats have just been sent.
pub(super) fn on_heartbeat(leader: &mut Leader, node: &mut Node) {
    let Some(after) = node.config.quiesce_after.filter(|_| is_idle(leader, node)) else {
        return;
    };
    let now = node.replica.now;
    leader.quiescence = match leader.quiescence {
        Quiescence::Busy => Quiescence::IdleSince(now),
        Quiescence::IdleSince(since) if now.since(since) < after => return,
        Quiescence::IdleSince(_) | Quiescence::Requested => request(leader, node),
        Quiescence::Reached => return,
    };
}

fn request(leader: &Leader, node: &mut Node) -> Quiescence {
    let (round, last) = (leader.reads.round, node.replica.log.last());
    let mut is_agreed = leader.held_by_quorum(node, 1, |peer| peer.is_quiescent.into()) == 1;
    for peer in leader
        .peers
        .iter()
        .filter(|peer| peer.linked && !peer.is_quiescent)
    {
        node.send(peer.id, Extension::Quiesce { round, last }.into());
        is_agreed = false;
    }
    if !is_agreed {
        return Quiescence::Requested;
    }
    node.replica.report_event(RaftEvent::Quiesced);
    Quiescence::Reached
}

/// Handles the agreement of a follower.
pub(crate) fn on_quiesced(leader: &mut Leader, from: NodeId, round: Round) {
    let is_current = leader.quiescence == Quiescence::Requested && round == leader.reads.round;
    if is_current && let Some(peer) = leader.peer(from) {
        peer.is_quiescent = true;
    }
}

/// Wakes a leader that has work.
#[inline(never)]
pub(super) fn wake_if_busy(leader: &mut Leader, node: &Node) {
    if !is_idle(leader, node) {
        wake(leader, node);
    }
}

/// Restarts the idle time, and the timers of all nodes.
pub(crate) fn wake(leader: &mut Leader, node: &Node) {
    let was = core::mem::replace(&mut leader.quiescence, Quiescence::Busy);
    if matches!(was, Quiescence::Busy | Quiescence::IdleSince(_)) {
        return;
    }
    for peer in &mut leader.peers {
        if core::mem::take(&mut peer.is_quiescent) && was.is_reached() {
            // The silence was agreed on, so each peer gets a whole time-out.
            peer.heard = node.replica.now;
            peer.quiesced_in = Some(leader.reads.round);
        }
    }
    leader.reads.round_wanted = true;
    leader.heartbeat_at = node.replica.now;
}

fn is_idle(leader: &Leader, node: &Node) -> bool {
    let (replica, last) = (&node.replica, node.replica.log.last());
    let has_all = |peer: &Peer| {
        let snapshot = peer.profile.snapshot.map(|id| id.index).unwrap_or_default();
        let lacks_copy = peer.profile.is_witness && snapshot < replica.pipeline.snapshot_index();
        peer.mode == Mode::Replicate && peer.matched == last && !lacks_copy
    };
    replica.pipeline.commit() == last
        && replica.outbox.is_settled()
        && leader.reads.queue.is_empty()
        && !leader.changes.is_handing_over()
        && leader.peers.iter().filter(|peer| peer.linked).all(has_all)
}
