//! The last task of a removed node: it ensures that the new voters know that they are voters.
//!
//! The leader of an epoch is the first node to know that the stop-sign is chosen, and perhaps the only one. If it is
//! not a member of the next epoch, it must not stop before the new voters know durably that this epoch has begun.
//! Otherwise they might never learn it. So each removed node asks the voters until a quorum of phase 1 has answered
//! as members of their epoch. Voters that are not yet in that epoch see its number in the question, and fetch the
//! missing entries.

use alloc::vec::Vec;

use synod_core::replication::Round;
use synod_core::{Instant, LogIndex, NodeId};

use super::PaxosEvent;
use super::message::Content;
use super::node::Node;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Removal {
    /// The slot that chose the configuration in force, and whether this node is removed by it.
    since: LogIndex,
    out: bool,
    /// The voters that have answered as members of their epoch.
    heard: Vec<NodeId>,
    /// When the other voters are asked again. `None` if a quorum has answered, or the node is a member.
    due: Option<Instant>,
}

impl Removal {
    /// Returns the state in the configuration in force. If the node is not a member, it begins to ask.
    pub(crate) fn new(node: &Node) -> Self {
        let out = is_out(node);
        Self {
            since: node.replica.configs.since(),
            out,
            heard: Vec::new(),
            due: out.then_some(node.replica.now),
        }
    }

    /// Follows a change of the learners, which may have removed or added this node.
    #[inline(always)]
    pub(crate) fn follow_changes(&mut self, node: &Node) {
        if self.since != node.replica.configs.since() {
            self.on_change(node);
        }
    }

    #[cold]
    #[inline(never)]
    fn on_change(&mut self, node: &Node) {
        self.since = node.replica.configs.since();
        if self.out != is_out(node) {
            *self = Self::new(node);
        }
    }

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.due
    }

    pub(crate) fn tick(&mut self, node: &mut Node) {
        if self.due.is_none_or(|due| due > node.replica.now) {
            return;
        }
        self.due = Some(node.replica.now + node.config.timing.round);
        for voter in node.membership().voters().to_vec() {
            if !self.heard.contains(&voter) {
                // Safe before any write: a question promises nothing, and the epoch that it names has begun.
                node.send_now(voter, Content::HeartbeatRequest { round: Round(0) });
            }
        }
    }

    /// Counts the answer of a voter that knows durably that this epoch has begun.
    pub(crate) fn on_beat(&mut self, node: &mut Node, from: NodeId) {
        let Some(phases) = node.membership().phases().filter(|_| self.due.is_some()) else {
            return node.replica.drop_message();
        };
        if self.heard.contains(&from) || !node.membership().is_voter(from) {
            return;
        }
        self.heard.push(from);
        let heard = phases.phase1().set(self.heard.iter().copied());
        if phases.phase1().is_quorum(heard) {
            self.due = None;
            let index = node.replica.configs.since();
            node.replica.report_event(PaxosEvent::LeftOut { index });
        }
    }
}

fn is_out(node: &Node) -> bool {
    let membership = node.membership();
    !membership.voters().is_empty() && !membership.contains(node.id())
}
