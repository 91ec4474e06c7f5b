//! Forwarding of proposals and reads to the leader.

use synod_core::machine::TicketRange;
use synod_core::replication::{Forward, ForwardOutcome};
use synod_core::{LogIndex, NodeId};

use super::delivery;
use super::message::Content;
use super::node::Node;
use crate::Ballot;

/// Sends the queued requests to the leader.
#[inline(never)]
pub(crate) fn send_forwards(node: &mut Node, leader: NodeId) {
    let life = node.life;
    while let Some(forward) = node.replica.next_forward() {
        let content = match forward {
            Forward::Propose { first, commands } => Content::Propose {
                life,
                first,
                commands,
            },
            Forward::Read { ticket } => Content::ReadIndex { life, ticket },
        };
        // Safe before any write: a request does not depend on the state of this node.
        node.send_now(leader, content);
    }
}

/// Handles the answer of the leader of `ballot` to forwarded proposals.
pub(crate) fn on_proposed(
    node: &mut Node,
    ballot: Ballot,
    tickets: TicketRange,
    outcome: ForwardOutcome,
) {
    if outcome == ForwardOutcome::Accepted(LogIndex::START) {
        // The leader offers the commands in fast rounds, so it cannot name their slots.
        if !node.replica.forwards.proposed(tickets) {
            return node.replica.drop_message();
        }
        let until = node.request_deadline();
        return node.fast.offers.delegate(tickets, until);
    }
    let is_pending = node.replica.on_proposed(ballot.stamp(), tickets, outcome);
    if is_pending && ballot < node.promised {
        // The answer is late: its ballot has ended.
        delivery::limit_pending(node);
    }
}
