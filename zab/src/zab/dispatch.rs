//! Dispatches messages and durable writes to the role of the node.

use alloc::vec::Vec;

use synod_core::machine::TicketRange;
use synod_core::replication::{Identified as _, Round};
use synod_core::{LogIndex, NodeId, Role as Part};

use super::{Role, Zab};
use crate::follower::Stays;
use crate::forward::refuse_forwards;
use crate::learner::Join;
use crate::message::{Notification, PeerState, Proposal};
use crate::node::Note;
use crate::{Body, Session};

impl Zab {
    #[inline(never)]
    pub(super) fn on_message(&mut self, from: NodeId, body: Body) {
        if let Role::Looking(looking) = &mut self.role
            && has_no_session(&body)
        {
            looking.hear(from);
        }
        match body {
            Body::Propose(proposal) => self.on_proposal(from, proposal),
            Body::Ack {
                session,
                last,
                round,
            } => self.on_ack(from, session, last, round),
            Body::Vote(heard) => self.on_vote(from, heard),
            Body::Ask { round } => {
                let notification = Notification {
                    round,
                    ..self.notification()
                };
                // Safe before any write: a vote is a guess.
                self.node.send_now(from, Body::Vote(notification));
            }
            Body::Stranger { known } => {
                let abstained = self.node.abstains();
                if !self.node.on_stranger(from, known) {
                    self.node.replica.drop_message();
                }
                self.follow_doubts(abstained);
            }
            Body::Join { session, accepted } => self.on_join(Join {
                node: from,
                session,
                accepted,
            }),
            Body::Leave { session } => {
                let stays = match &mut self.role {
                    Role::Looking(looking) => {
                        looking.on_leave(from, session);
                        Ok(())
                    }
                    Role::Following(follower)
                        if (follower.leader, follower.session) == (from, session) =>
                    {
                        Err("the leader has gone")
                    }
                    Role::Following(_) => Ok(()),
                    Role::Leading(leader) if leader.predecessor == Some((from, session)) => {
                        Err("its nomination is withdrawn")
                    }
                    Role::Leading(leader) => {
                        let mut learners = leader.learners.iter();
                        if learners.any(|l| (l.id, l.session) == (from, session)) {
                            leader.remove_learner(&self.node, from);
                        }
                        Ok(())
                    }
                };
                self.look_unless(stays);
            }
            Body::AckEpoch(_)
            | Body::SnapshotGot { .. }
            | Body::AckLeader { .. }
            | Body::Request { .. }
            | Body::Read { .. } => self.on_learner_message(from, body),
            Body::NewEpoch { .. }
            | Body::Diff { .. }
            | Body::Snapshot(_)
            | Body::NewLeader { .. }
            | Body::UpToDate { .. }
            | Body::Requested { .. }
            | Body::ReadAt { .. } => self.on_leader_message(from, body),
        }
    }

    // Elections.

    /// Withdraws or renews the vote of this node, if it has begun or ceased to abstain.
    pub(super) fn follow_doubts(&mut self, abstained: bool) {
        if self.node.abstains() != abstained {
            self.look_unless(Err("the doubts about its storage have changed"));
        }
    }

    fn on_vote(&mut self, from: NodeId, heard: Notification) {
        match &mut self.role {
            Role::Looking(looking) => {
                looking.on_vote(&mut self.node, from, heard);
                self.end_election();
            }
            Role::Following(follower) if heard.standing == PeerState::Looking => {
                if follower.leader != from {
                    self.answer_vote(from);
                } else if !follower.has_elected(&heard) {
                    self.become_looking("the leader looks for another");
                }
                // Otherwise the elected leader still waits for its own decision. It already counts this node's vote and
                // needs no answer.
            }
            Role::Leading(_) if heard.standing == PeerState::Looking => self.answer_vote(from),
            Role::Following(follower) => {
                if let Some(successor) = follower.nominee(from, &heard) {
                    let predecessor = (from, follower.session);
                    self.on_nomination(predecessor, successor);
                }
            }
            Role::Leading(leader) => {
                let accepted = leader
                    .transfer
                    .take_if(|transfer| transfer.is_accepted(from, &heard));
                if let Some(transfer) = accepted {
                    transfer.complete(&mut self.node, &mut leader.learners);
                    leader.resign(&mut self.node);
                    self.node.forget_leader("it transfers the leadership");
                    self.become_following(from, None, Vec::new());
                }
            }
        }
    }

    /// Leads or follows without an election, because the leader has nominated `successor`.
    fn on_nomination(&mut self, predecessor: (NodeId, Session), successor: NodeId) {
        let why = "the leader has nominated a successor";
        let node = &mut self.node;
        refuse_forwards(node);
        let view = node.view(&[]);
        let can_lead = successor == view.me && node.is_voter() && view.is_quorum(view.linked());
        let can_follow = node.replica.link_to(successor).is_some();
        if node.is_hanging() || node.abstains() || !(can_lead || can_follow) {
            return self.become_looking(why);
        }
        node.forget_leader(why);
        if can_lead {
            self.become_leading(Vec::new(), Some(predecessor));
        } else {
            self.become_following(successor, None, Vec::new());
        }
    }

    fn answer_vote(&mut self, from: NodeId) {
        let notification = self.notification();
        // Safe before any write: a vote is a guess.
        self.node.send_now(from, Body::Vote(notification));
    }

    fn on_join(&mut self, join: Join) {
        let stays = match &mut self.role {
            Role::Looking(looking) => {
                looking.on_join(&self.node, join);
                return self.end_election();
            }
            Role::Following(_) => {
                let session = join.session;
                // Safe before any write: the sender only continues its election.
                self.node.send_now(join.node, Body::Leave { session });
                Ok(())
            }
            Role::Leading(leader) => leader.on_join(&mut self.node, join),
        };
        self.look_unless(stays);
    }

    // Sessions between a leader and its learners.

    /// Handles entries of a leader. Drops them unless they belong to the current session of this node.
    #[inline(always)]
    pub(super) fn on_proposal(&mut self, from: NodeId, proposal: Proposal) {
        match &mut self.role {
            Role::Following(follower)
                if (follower.leader, follower.session) == (from, proposal.session) =>
            {
                follower.hear(self.node.replica.now);
                let stays = follower.on_proposal(&mut self.node, proposal);
                self.look_unless(stays);
            }
            Role::Following(_) | Role::Looking(_) | Role::Leading(_) => {
                self.node.replica.drop_message()
            }
        }
    }

    pub(super) fn on_ack(&mut self, from: NodeId, session: Session, last: LogIndex, round: Round) {
        match &mut self.role {
            Role::Leading(leader) => leader.on_ack(&mut self.node, from, session, last, round),
            Role::Following(_) | Role::Looking(_) => self.node.replica.drop_message(),
        }
    }

    /// Handles a message of a follower or an observer.
    fn on_learner_message(&mut self, from: NodeId, body: Body) {
        let node = &mut self.node;
        let Role::Leading(leader) = &mut self.role else {
            return node.replica.drop_message();
        };
        let stays = match body {
            Body::AckEpoch(history) => leader.on_history(node, from, *history),
            Body::SnapshotGot {
                session,
                id,
                offset,
            } => {
                leader.on_snapshot_got(node, from, session, (id, offset));
                Ok(())
            }
            Body::AckLeader { session } => {
                leader.on_ack_leader(node, from, session);
                Ok(())
            }
            Body::Request {
                session,
                first,
                commands,
            } => {
                leader.on_request(node, from, session, first, commands);
                Ok(())
            }
            Body::Read { session, ticket } => {
                leader.on_read(node, from, session, ticket);
                Ok(())
            }
            _ => unreachable!("`on_message` passes messages of learners only"),
        };
        self.look_unless(stays);
    }

    /// Handles a message of a leader. Drops it unless it belongs to the current session of this node.
    fn on_leader_message(&mut self, from: NodeId, body: Body) {
        let session = match &body {
            Body::NewEpoch { session, .. }
            | Body::Diff { session, .. }
            | Body::NewLeader { session, .. }
            | Body::UpToDate { session }
            | Body::Requested { session, .. }
            | Body::ReadAt { session, .. } => *session,
            Body::Snapshot(chunk) => chunk.session,
            _ => unreachable!("`on_message` passes messages of leaders only"),
        };
        let Role::Following(follower) = &mut self.role else {
            return self.node.replica.drop_message();
        };
        if (follower.leader, follower.session) != (from, session) {
            return self.node.replica.drop_message();
        }
        follower.hear(self.node.replica.now);
        let stays = self.on_session_message(body);
        self.look_unless(stays);
    }

    fn on_session_message(&mut self, body: Body) -> Stays {
        if let Body::NewEpoch { .. } = body
            && self.node.replica.leader.is_some()
        {
            // The leader has begun another epoch, and accepts no requests until a quorum follows it there.
            self.node.replica.leader = None;
            self.node.replica.abandon_forwards();
            self.node
                .report_role(Part::Candidate, "the leader begins another epoch");
        }
        let Role::Following(follower) = &mut self.role else {
            return Ok(());
        };
        let node = &mut self.node;
        match body {
            Body::NewEpoch {
                epoch,
                before,
                committed,
                ..
            } => {
                node.learn_commit(committed);
                follower.on_new_epoch(node, epoch, before)
            }
            Body::Diff { to, .. } => follower.on_diff(node, to),
            Body::Snapshot(chunk) => follower.on_snapshot(node, *chunk),
            Body::NewLeader { base, .. } => follower.on_new_leader(node, base),
            Body::UpToDate { .. } => follower.on_up_to_date(node),
            Body::Requested {
                first,
                count,
                outcome,
                ..
            } => {
                let tickets = TicketRange { first, count };
                node.replica.on_proposed(follower.stamp, tickets, outcome);
                Ok(())
            }
            Body::ReadAt { ticket, index, .. } => {
                node.replica.on_read_at(ticket, index);
                Ok(())
            }
            _ => unreachable!("`on_message` passes messages of leaders only"),
        }
    }

    // Links and writes.

    /// Handles a link that has gone down or was replaced.
    pub(super) fn on_link(&mut self, peer: NodeId, is_up: bool) {
        match &mut self.role {
            Role::Looking(looking) => {
                looking.on_link(&mut self.node, peer, is_up);
                self.end_election();
            }
            Role::Following(follower) if follower.leader == peer => {
                self.become_looking("the link to the leader is gone");
            }
            Role::Following(_) => {}
            Role::Leading(leader) if leader.predecessor.is_some_and(|(id, _)| id == peer) => {
                self.become_looking("the link to its predecessor is gone");
            }
            Role::Leading(leader) => leader.remove_learner(&self.node, peer),
        }
    }

    /// Carries out the notes whose writes are durable.
    pub(super) fn on_notes(&mut self) {
        let mut stored = None;
        while let Some(note) = self.node.replica.outbox.next_note() {
            if let Note::Written {
                stored: Some(index),
                ..
            } = note
            {
                stored = Some(index);
            }
            let stays = self.on_note(note);
            self.look_unless(stays);
        }
        if stored > Some(self.node.replica.pipeline.commit())
            && let Role::Leading(leader) = &mut self.role
        {
            leader.advance_commit(&mut self.node);
            self.node.replica.pipeline.mark_work();
        }
        self.reset_failures();
    }

    fn on_note(&mut self, note: Note) -> Stays {
        let node = &mut self.node;
        match (note, &mut self.role) {
            (Note::Written { stored, ack }, role) => {
                if let Some(index) = stored {
                    node.replica.log.persisted(index);
                    node.replica.pipeline.persisted();
                }
                if let Role::Following(follower) = role
                    && ack == Some(follower.session)
                {
                    follower.acknowledge(node);
                }
            }
            (Note::Installed(index), _) => node.replica.pipeline.installed(index),
            (Note::Accepted(epoch), Role::Leading(leader)) => {
                return leader.on_accepted(node, epoch);
            }
            (Note::Entered(epoch), Role::Leading(leader)) => leader.on_entered(node, epoch),
            // The role that has left the note is over.
            (Note::Accepted(_) | Note::Entered(_), _) => {}
        }
        Ok(())
    }

    /// Resets the number of failed elections once this node has an established leader or is one.
    #[inline(always)]
    pub(super) fn reset_failures(&mut self) {
        let is_settled = match &self.role {
            Role::Looking(_) => false,
            Role::Following(follower) => follower.is_following(),
            Role::Leading(leader) => leader.is_established(),
        };
        if is_settled {
            self.failures = 0;
        }
    }
}

/// Whether a message is independent of a session. A node that looks for a leader has no session, so all other messages
/// are late and do not show that the sender hears it.
const fn has_no_session(body: &Body) -> bool {
    matches!(
        body,
        Body::Vote(_) | Body::Ask { .. } | Body::Join { .. } | Body::Stranger { .. }
    )
}
