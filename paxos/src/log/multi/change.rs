//! Changes of the configuration that are requested in fast rounds.
//!
//! One set of quorums decides the open slots. So a change needs classic rounds first, and these need another ballot.

use synod_core::machine::{Ghost, Ticket};
use synod_core::replicated_log::LogEvent;
use synod_core::{Change, Instant, Refusal};

use super::Role;
use crate::log::node::Node;

/// A change that waits for classic rounds. The new leadership proposes it as soon as it can.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct DeferredChange {
    change: Change,
    ticket: Ghost<u64>,
    /// When the change is refused. Fast rounds may not begin again earlier than that.
    until: Instant,
}

impl DeferredChange {
    /// Defers a change under the next ticket.
    pub(crate) fn new(node: &mut Node, change: Change) -> Self {
        let ticket = node.replica.pipeline.next_proposal();
        Self {
            change,
            ticket: Ghost(ticket.0),
            until: node.replica.now + node.rounds_with_syncs(4),
        }
    }

    /// Returns the ticket of the change.
    pub(crate) const fn ticket(&self) -> Ticket {
        Ticket(self.ticket.0)
    }

    /// Proposes the change if this node can, or refuses it if its time is over. Returns whether it did one of them.
    #[inline(never)]
    pub(super) fn settle(&self, node: &mut Node, role: &mut Role) -> bool {
        let (ends, why) = match role {
            Role::Leader(leader) if !node.fast.is_open() => {
                match leader.propose_change(node, &self.change, self.ticket()) {
                    Ok(()) => return true,
                    // New voters must answer in this ballot first, and the slots that were open must be chosen.
                    Err(refusal) => (false, refusal),
                }
            }
            Role::Leader(_) | Role::Candidate(_) => (false, Refusal::TimedOut),
            Role::Follower(_) => (true, Refusal::NotLeader),
        };
        let settled = ends || node.replica.now >= self.until;
        if settled {
            node.tell(LogEvent::Refused(self.ticket(), why));
        }
        settled
    }
}
