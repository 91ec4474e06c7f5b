//! How a restarted voter keeps out of an election that would lose the entries of a linked peer.
//!
//! A peer recognises a copy by what the node has acknowledged or announced. A leader announces its
//! log only once in a heartbeat interval, and a peer that restarts forgets all of it. So a very
//! recent copy can pass for the storage itself:
//!
//! 1. A leads, and its volume is copied. C stops.
//! 2. A and B commit an entry, and A acknowledges it to its client.
//! 3. A restarts on the copy, and C restarts. The two elect a leader that lacks the entry.
//!
//! A cannot tell that from a crash before its own write of the entry, because a leader writes and
//! sends at once (Raft dissertation §10.2.1). It need not. Until it has had a leader, a voter whose
//! log is behind that of a linked peer *defers* to that peer: it ignores all others that are
//! behind, too. A quorum with A then either has a candidate with the entry, or asks B, which
//! refuses its vote (Raft §5.4.1, Zab §V) or reports the entry (Paxos Made Simple §2.2). To ignore a
//! message is always safe, and after an ordinary crash A and B still elect a leader.
//!
//! | the peer that is ahead | the node defers |
//! |---|---|
//! | is a voter | for some election time-outs, since that peer may be unable to lead |
//! | has committed an entry that a linked quorum lacks | as long as that holds, since it proves a loss |

use alloc::vec::Vec;

use super::{Peer, Standing, StandingNode};
use crate::machine::{Instant, NodeId};
use crate::replicated_log::LogPosition;
use crate::replication::identity::RENEWAL;
use crate::replication::{Identified as _, LocalLog as _, Recovery, StorageRule};

/// The part of a node in these rules.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Restart {
    /// Whether this node has led or followed since its start. It then defers to no peer.
    pub(super) has_had_leader: bool,
    /// When it stops deferring to voters that have proved no loss. The time runs from the first
    /// link to a peer that it would ignore.
    deadline: Option<Instant>,
    /// When it next tells its peers the end of its log, while it has no leader.
    next_report: Option<Instant>,
}

/// Records what a standing shows of the log of its sender.
pub(super) fn note_log(node: &mut impl StandingNode, from: NodeId, said: &Standing) {
    let replica = node.replica_mut();
    let Some(peer) = replica.standings.peer(from) else {
        return;
    };
    if let Some(last) = said.last {
        peer.last = Some(last.position);
        peer.reported_at = replica.now;
    }
    let committed = said.sample.map(|it| it.position);
    peer.last = peer.last.max(committed).max(Some(said.sender.position));
    peer.leads = said.sender.position != LogPosition::default();
}

/// Follows the leader and the time. Returns whether the peers must be told the end of this log.
pub(super) fn review(node: &mut impl StandingNode) -> bool {
    if node.replica().leader.is_some() {
        node.replica_mut().standings.restart = Restart {
            has_had_leader: true,
            ..Restart::default()
        };
        return false;
    }

    let mut peers = node.replica().standings.peers.iter();
    let begins = peers.any(|it| is_behind_voter(node, it) || lacks_lost_commit(node, it));
    let patience = node.replica().disk.allow(node.election_patience());
    let replica = node.replica_mut();
    let (restart, now) = (&mut replica.standings.restart, replica.now);
    if begins {
        restart.deadline.get_or_insert(now + patience);
    }

    // A peer that defers may know this log from before it has caught up with a leader.
    restart.next_report.get_or_insert(now + RENEWAL);
    restart.next_report.take_if(|at| *at <= now).is_some()
}

/// Returns whether this node ignores the messages of `from`, because it defers to another peer.
pub(super) fn defers(node: &impl StandingNode, from: NodeId) -> bool {
    let replica = node.replica();
    let (restart, peers) = (&replica.standings.restart, &replica.standings.peers);
    let Some(sender) = peers.iter().find(|peer| peer.node == from) else {
        return false;
    };
    // An older copy hears only its inviter anyway.
    if restart.has_had_leader || sender.leads || !node.votes() || node.identity().is_older_copy() {
        return false;
    }

    let is_patient = restart.deadline.is_none_or(|at| replica.now < at);
    // A node of 0.2.0 reports only on a new link, and may have caught up since.
    let is_current = sender.last.is_some() && replica.now < sender.reported_at + 3 * RENEWAL;
    is_patient && is_behind_voter(node, sender)
        || (is_patient || is_current) && lacks_lost_commit(node, sender)
}

/// Returns whether a voter that is ahead of this node is ahead of `peer`, too.
fn is_behind_voter<N: StandingNode>(node: &N, peer: &Peer) -> bool {
    // On Paxos, the last vote says nothing about earlier slots.
    let may_have_gaps = N::Log::RECOVERY == Recovery::Reproposes;
    peers_ahead(node).any(|holder| {
        let is_behind = peer.last < holder.last || may_have_gaps && peer.commit < holder.commit;
        is_behind && node.storage_rule(holder.node) == StorageRule::Keep
    })
}

/// Returns whether `peer` is in a quorum that lacks a committed entry.
fn lacks_lost_commit(node: &impl StandingNode, peer: &Peer) -> bool {
    peers_ahead(node).any(|holder| lacks_commit(peer.last, holder) && has_lost_commit(node, holder))
}

/// Returns whether a quorum of this node and its linked peers lacks an entry that `holder` has
/// committed. That cannot happen while all storages keep their data.
fn has_lost_commit(node: &impl StandingNode, holder: &Peer) -> bool {
    let peers = node.replica().standings.peers.iter();
    let lacking = peers.filter(|peer| peer.last.is_some() && lacks_commit(peer.last, holder));
    let lacking = Vec::from_iter(lacking.map(|peer| peer.node).chain([node.replica().id()]));
    lacks_commit(Some(own_last(node)), holder) && node.can_elect(&lacking)
}

/// A shorter log of a later term has replaced the entry already, which `comparison` finds.
fn lacks_commit(last: Option<LogPosition>, holder: &Peer) -> bool {
    last < holder.last && last.unwrap_or_default().index < holder.commit
}

/// Returns the linked peers of this node's history whose logs are ahead of its own.
fn peers_ahead(node: &impl StandingNode) -> impl Iterator<Item = &Peer> {
    let own = Some(own_last(node));
    let peers = node.replica().standings.peers.iter();
    peers.filter(move |peer| peer.last > own && peer.request.is_none() && peer.differs.is_none())
}

fn own_last(node: &impl StandingNode) -> LogPosition {
    let log = &node.replica().log;
    LogPosition {
        stamp: log.stamp_at(log.last()).unwrap_or_default(),
        index: log.last(),
    }
}
