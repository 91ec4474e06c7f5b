//! The changes of the members and of the leadership that a leader has begun. One is under way at a time.

use synod_core::machine::{Ghost, Ticket};
use synod_core::replicated_log::{Entry, LogEvent};
use synod_core::replication::ReplicaNode as _;
use synod_core::{Change, Instant, LogIndex, NodeId, Refusal};
use synod_quorum::RaftQuorums;

use super::priority::{Preferred, can_elect};
use super::transfer::{Transfer, best_successor};
use super::{Leader, voters};
use crate::RaftEvent;
use crate::node::Node;
use crate::planted::planted;

/// The state of a leader's changes that is not in its log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Changes {
    /// The ticket of a change of the voters, until the configuration of the new voters is committed.
    ticket: Option<Ghost<Ticket>>,
    pub(super) transfer: Option<Transfer>,
    preferred: Preferred,
}

impl Changes {
    /// Whether a transfer is under way or planned.
    pub(super) const fn is_handing_over(&self) -> bool {
        self.transfer.is_some() || self.preferred.is_waiting()
    }

    /// Records that a peer is alive, which matters if it is the successor.
    pub(crate) fn hear(&mut self, from: NodeId, now: Instant) {
        if let Some(transfer) = self.transfer.as_mut().filter(|it| it.to == from) {
            transfer.heard = now;
        }
    }

    /// Attaches the ticket to the configuration of the new voters, once that is committed. Earlier, the entry could be
    /// displaced although the next leader completes the change.
    pub(super) fn on_commit(&mut self, node: &mut Node) {
        let has_ended =
            |_: &mut _| !node.membership().is_joint() && node.uncommitted_from().is_none();
        if let Some(Ghost(ticket)) = self.ticket.take_if(has_ended) {
            let (index, stamp) = (node.replica.configs.since(), node.term.stamp());
            node.replica.pipeline.track_proposal(index, stamp, ticket);
        }
    }

    /// Reports a change as unknown at the end of the leadership: the next leader completes it or rolls it back.
    pub(crate) fn abandon(&mut self, node: &mut Node) {
        if let Some(Ghost(ticket)) = self.ticket.take() {
            node.replica.outbox.event_now(LogEvent::Unknown(ticket));
        }
    }
}

impl Leader {
    /// Proposes a change of the members.
    pub(crate) fn change_members(
        &mut self,
        node: &mut Node,
        change: &Change,
    ) -> Result<Ticket, Refusal> {
        self.check_idle(node)?;
        let current = node.membership();
        let not_joint =
            Refusal::Unsupported("the end of a joint configuration without `Change::EnterJoint`");
        let next = match change {
            Change::Voters(new) => {
                let new = voters::quorums(node, new)?;
                return self.change_quorums(node, new);
            }
            // Quorums with other weights need not intersect the current ones, even among the same
            // voters. So this change takes a joint configuration, too (Raft §6).
            Change::Quorums(_) => {
                let new = current.after(change)?.phases().cloned();
                return self.change_quorums(node, new.expect("the change has set them"));
            }
            Change::EnterJoint(new) => {
                voters::joint(node, &self.peers, voters::quorums(node, new)?)?.hold()
            }
            // The two ends may have no voter in common. A leader has committed an entry of its term with both quorums, so
            // an end that an earlier leader has proposed can elect no leader (`an_unfinished_leave_loses_to_a_revert`).
            Change::LeaveJoint => current.leave_joint().ok_or(not_joint)?,
            Change::RevertJoint => current.revert_joint().ok_or(not_joint)?,
            _ => current.after(change)?,
        };
        let index = self.append_configuration(node, next);
        Ok(node.replica.track_proposal(index, node.term.stamp()))
    }

    /// Proposes the joint configuration that leads to the quorums `new`.
    pub(crate) fn change_quorums(
        &mut self,
        node: &mut Node,
        new: RaftQuorums,
    ) -> Result<Ticket, Refusal> {
        self.check_idle(node)?;
        let joint = voters::joint(node, &self.peers, new)?;
        self.append_configuration(node, joint);
        let ticket = node.replica.pipeline.next_proposal();
        self.changes.ticket = Some(Ghost(ticket));
        Ok(ticket)
    }

    /// Starts a transfer of the leadership.
    pub(crate) fn transfer(&mut self, node: &mut Node, to: NodeId) -> Result<(), Refusal> {
        let successor = self.changes.transfer.as_ref().map(|transfer| transfer.to);
        if to != successor.unwrap_or_else(|| node.replica.id()) {
            self.check_idle(node)?;
            Transfer::to(node, &self.peers, to)?;
            if !can_elect(node, &self.peers) {
                let rule = "cannot be elected: too few voters answer and store entries";
                return Err(Refusal::BadChange { node: to, rule });
            }
            self.begin_transfer(node, to)?;
        }
        Ok(())
    }

    fn begin_transfer(&mut self, node: &mut Node, to: NodeId) -> Result<(), Refusal> {
        self.changes.transfer = Some(Transfer::to(node, &self.peers, to)?);
        self.lease.release(node, &mut self.peers);
        Ok(())
    }

    /// Whether this node should resign because of its disk. A transfer allows no further entry.
    pub(crate) fn is_outpaced(&mut self, node: &mut Node) -> bool {
        let limit = node.config.timing.election_max.saturating_mul(2);
        self.changes.transfer.is_none()
            && node.is_outpaced(limit, |node| {
                self.append(node, Entry::blank());
            })
    }

    /// Returns the best target of a transfer.
    pub(crate) fn successor(&self, node: &Node) -> Option<NodeId> {
        let chosen = self.changes.transfer.as_ref().map(|transfer| transfer.to);
        chosen.or_else(|| best_successor(node, &self.peers).map(|peer| peer.id))
    }

    /// Takes the next step of a change. Returns whether this node still leads.
    #[inline]
    pub(crate) fn advance_changes(&mut self, node: &mut Node) -> bool {
        let is_steady = !self.heartbeat_due
            && self.changes.transfer.is_none()
            && !node.membership().is_joint()
            && self.slots.contains(&None);
        if is_steady {
            return true;
        }
        let is_committed = node.replica.pipeline.commit() >= self.last_change(node);
        if voters::is_transitional(node) {
            // Every leader does this, also for the change of an earlier one.
            if (is_committed || planted!(node, ChangeBug::Overlapping))
                && let Some(next) = node.membership().leave_joint()
            {
                self.append_configuration(node, next);
            }
            return true;
        }
        // A removed leader leads until its removal is committed (dissertation §4.2.2).
        let is_removed = is_committed
            && !self.slots.contains(&None)
            && !planted!(node, ChangeBug::RemovedLeaderStays);
        if is_committed && self.changes.transfer.is_none() {
            let successor = if is_removed {
                self.successor(node)
            } else if self.heartbeat_due {
                self.changes.preferred.poll(node, &self.peers)
            } else {
                None
            };
            if let Some(to) = successor {
                let begun = self.begin_transfer(node, to);
                debug_assert!(begun.is_ok(), "only possible successors are chosen");
            }
        }
        let Some(transfer) = &mut self.changes.transfer else {
            return !is_removed;
        };
        // A successor that starts its election as the leader resumes would depose it, and lose with a shorter log.
        let has_time = node.replica.now + node.config.timing.heartbeat <= transfer.until;
        if self.heartbeat_due && has_time && node.config.lease.is_some() {
            // A successor ignores the request while it is bound: after its start, or if the release was lost.
            self.lease.release(node, &mut self.peers);
            transfer.is_requested = false;
        }
        transfer.advance(node, &self.peers);
        if !transfer.has_failed(node, &self.peers) {
            return true;
        }
        node.replica
            .report_event(RaftEvent::TransferTimedOut { to: transfer.to });
        self.changes.transfer = None;
        !is_removed
    }

    /// Refuses a change while another one is under way.
    fn check_idle(&self, node: &Node) -> Result<(), Refusal> {
        let last = self.last_change(node);
        if node.replica.pipeline.commit() < last || voters::is_transitional(node) {
            return Err(Refusal::ChangeUnderWay(last));
        }
        if self.changes.transfer.is_some() || !node.is_voter() {
            return Err(Refusal::NoLeader);
        }
        Ok(())
    }

    /// Returns the entry that must be committed before the next configuration: the last configuration, and at least the
    /// first entry of this term. Otherwise two leaders could each have a change that the other does not know of
    /// (raft-dev, 2015-07; dissertation §4.1).
    fn last_change(&self, node: &Node) -> LogIndex {
        self.opened.max(node.replica.configs.since())
    }
}
