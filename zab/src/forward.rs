//! Forwards proposals and reads to the leader (ZooKeeper: `REQUEST` and `SYNC`).

use synod_core::Refusal;
use synod_core::replication::{AbandonedForward, Forward};

use crate::follower::Follower;
use crate::message::Content;
use crate::node::Node;

impl Follower {
    /// Sends the requests that were forwarded since the last flush.
    #[inline(never)]
    pub(crate) fn send_forwards(&self, node: &mut Node) {
        let session = self.session;
        while let Some(forward) = node.replica.next_forward() {
            let content = match forward {
                Forward::Propose { first, commands } => Content::Request {
                    session,
                    first,
                    commands,
                },
                Forward::Read { ticket } => Content::ReadIndex { session, ticket },
            };
            // Safe before any write: a request depends on nothing that this node has stored.
            node.send_now(self.leader, content);
        }
    }
}

/// Refuses all forwarded requests after a nomination. Their outcome is known: the link is ordered, so the answers to
/// accepted requests have arrived, and the leader accepts no more in this session.
pub(crate) fn refuse_forwards(node: &mut Node) {
    let replica = &mut node.replica;
    for forward in replica.forwards.give_up() {
        let forward = match forward {
            AbandonedForward::Unanswered(tickets) => AbandonedForward::Unsent(tickets),
            AbandonedForward::Unsent(_) | AbandonedForward::Reads(_) => forward,
        };
        replica
            .pipeline
            .fail_forwarded(forward, Refusal::NoLeader, &mut replica.outbox);
    }
}
