//! Decides whether a message counts: by its numbers, by the storage of its sender, and by its
//! epoch.

use synod_core::NodeId;
// `Identified` provides `on_introduction`. `ReplicaNode` provides `admits`. `StandingNode` provides
// `on_standing`.
use synod_core::replication::{Decoded, Identified as _, ReplicaMessage, StandingNode as _};

use super::MultiPaxos;
use crate::log::message::Content;
use crate::log::node::Node;
use crate::log::planted::planted;
use crate::log::{Epoch, Message};

#[inline(never)]
pub(super) fn receive_out_of_line(multi: &mut MultiPaxos, from: NodeId, message: Message) {
    receive(multi, from, message);
}

/// Decodes a message, checks it and the storage of its sender, and handles it.
#[inline(always)]
pub(super) fn receive(multi: &mut MultiPaxos, from: NodeId, message: Message) {
    let Message {
        storage,
        ballot,
        epoch,
        body,
    } = message;
    let content = match body.unpack() {
        Decoded::Protocol(content) if content.is_plausible(ballot, epoch) => content,
        Decoded::Replica(message) => return on_replica_message(multi, from, message),
        Decoded::Protocol(_) | Decoded::Unreadable => return multi.node.replica.drop_message(),
    };

    // An older copy may fetch chosen entries from any node.
    let is_answered = !matches!(
        content,
        Content::WrongStorage { .. } | Content::Fetched(_) | Content::Snapshot(_)
    );
    let refusal =
        |node: &Node, known| is_answered.then(|| node.message(Content::WrongStorage { known }));
    // This check precedes the rules for epochs and ballots. Phase 1 finds a chosen value only if
    // each acceptor remembers its votes (Paxos Made Simple §2.5), so the promise of an acceptor
    // with a lost disk must not count.
    if !multi.node.admits(from, storage, refusal) {
        return;
    }
    multi.restart_replaced_peer();

    if is_of_epoch(multi, from, epoch, &content) {
        // The two messages of normal operation are handled here, which saves a copy.
        match content {
            Content::Accept(accept) => multi.on_accept(from, ballot, accept),
            Content::Accepted { held, round } => multi.on_accepted(from, ballot, &held, round),
            content => multi.on_message(from, ballot, epoch, content),
        }
    }
    multi.follow_configuration();
}

/// Returns whether a message counts here, by its epoch. A node sends chosen entries to members of earlier epochs,
/// and fetches them from members of later ones. It ignores everything else from them, and they repeat their
/// requests.
#[inline(always)]
fn is_of_epoch(multi: &mut MultiPaxos, from: NodeId, there: Epoch, content: &Content) -> bool {
    let here = multi.node.epoch();
    if there == here {
        let counts = !multi.node.has_other_storage() || Audience::of(content) == Audience::Everyone;
        if !counts {
            multi.node.replica.drop_message();
        }
        return counts;
    }
    core::hint::cold_path();
    let audience = Audience::of(content);
    if there > here {
        multi.on_later_epoch(from, there);
        let breach =
            planted!(multi.node, AcceptsUnchosenStop) && matches!(content, Content::Accept(_));
        return audience == Audience::Everyone || breach;
    }
    if audience == Audience::MembersAsked {
        // Safe before any write: the answer says only that this epoch has begun, and its stop-sign is chosen.
        multi.node.send_now(from, Content::Nack);
    }
    audience == Audience::Everyone
}

/// Handles a message about the storage or the state machine of a peer.
#[inline(never)]
fn on_replica_message(multi: &mut MultiPaxos, from: NodeId, message: ReplicaMessage) {
    match message {
        ReplicaMessage::Introduction(said) => {
            multi.node.on_introduction(from, &said);
            multi.restart_replaced_peer();
        }
        ReplicaMessage::Applied(index) => multi.node.replica.reports.record(from, index),
        ReplicaMessage::Standing(commands) => {
            multi.node.on_standing(from, &commands);
            // At once: a candidate may have to give up before it counts the next promise.
            multi.review_standing();
            multi.restart_replaced_peer();
        }
    }
}

/// The nodes for which a message has a meaning, by epoch (`stop.rs`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Audience {
    /// A request that only members of its epoch may answer. Others answer that the epoch has ended.
    MembersAsked,
    /// An answer or request that counts within its epoch alone.
    Members,
    /// Chosen entries, and requests of clients: they count in every epoch.
    Everyone,
}

impl Audience {
    /// Returns the audience of a message.
    const fn of(content: &Content) -> Self {
        match content {
            // Voters of an epoch that has ended cannot tell what was chosen after it, so a quorum read asks members
            // of its own epoch.
            Content::HeartbeatRequest { .. }
            | Content::Prepare { .. }
            | Content::Accept(_)
            | Content::QuorumRead { .. }
            | Content::Fetch { votes: true, .. } => Self::MembersAsked,
            Content::HeartbeatReply { .. }
            | Content::TakeOver
            | Content::Promise(_)
            | Content::Nack
            | Content::QuorumReadReply { .. }
            | Content::LeaseRequest { .. }
            | Content::LeaseGranted { .. }
            | Content::Offer(_)
            | Content::FastVotes(_)
            | Content::Accepted { .. } => Self::Members,
            // From another epoch, a node takes over only the chosen entries of a range.
            Content::Fetched(_)
            | Content::Snapshot(_)
            | Content::Fetch { votes: false, .. }
            | Content::Propose { .. }
            | Content::ProposeReply { .. }
            | Content::ReadIndex { .. }
            | Content::ReadIndexReply { .. }
            | Content::Fill { .. }
            | Content::WrongStorage { .. } => Self::Everyone,
        }
    }
}
