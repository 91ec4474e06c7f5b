//! Handles messages by their term and by the role of this node (Raft figure 2, "rules for servers").

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::NodeId;
use synod_core::machine::{StorageId, Ticket, TicketRange};
// `Identified` provides `identity_mut` and `on_stranger`. `ReplicaNode` provides
// `admits`. `ServingNode` provides `refuse_read`. `StandingNode` provides `note_acknowledged`,
// `on_standing` and `stop_for_loss`.
use synod_core::replication::{
    Decoded, Identified as _, ReplicaMessage, ServingNode as _, StandingNode as _,
};
use synod_quorum::Verdict;

use super::{Raft, Role, timers};
use crate::follower::Follower;
use crate::leader::{quiescence, read_index};
use crate::message::{Content, ForwardOutcome, ForwardRefusal, LIMIT};
use crate::node::Node;
use crate::wire::Unpacked;
use crate::{Extension, Message, Round, Term, election};

impl Raft {
    /// Checks a message and the storage of its sender, and handles it. The two messages of normal
    /// operation skip the decoding, and the checks for other terms.
    #[inline(always)]
    pub(super) fn receive(&mut self, from: NodeId, message: Message) {
        let (storage, term) = (message.storage, message.term);
        // The two guards must accept no more than `Content::is_plausible` does. A message that
        // fails them takes the general path, which handles other terms and drops impossible
        // numbers.
        let is_current = term == self.node.term && term.0 <= LIMIT;
        match message.body {
            Content::AppendEntries(append) if is_current && append.is_plausible(term) => {
                if self.admits(from, storage, true)
                    && let Some((follower, node)) = self.follow_leader(from, term)
                {
                    follower.on_append(node, append);
                }
            }
            Content::AppendAccepted { matched, round }
                if is_current && matched.0.max(round.0) <= LIMIT =>
            {
                if self.admits(from, storage, true) {
                    self.on_appended(from, matched, round);
                }
            }
            body => self.receive_other(from, storage, term, body),
        }
    }

    /// Decodes any message, checks it and the storage of its sender, and handles it.
    #[inline(never)]
    fn receive_other(&mut self, from: NodeId, storage: StorageId, term: Term, body: Content) {
        match body.unpack() {
            Decoded::Protocol(Unpacked::Content(content)) if content.is_plausible(term) => {
                let is_answered = !matches!(content, Content::WrongStorage { .. });
                if self.admits(from, storage, is_answered) {
                    self.on_message(from, term, content);
                }
            }
            Decoded::Protocol(Unpacked::TimeoutNow) if term.0 <= LIMIT => {
                if self.admits(from, storage, true) {
                    self.on_timeout_now(from, term);
                }
            }
            Decoded::Protocol(Unpacked::Extension(extension)) if extension.is_plausible(term) => {
                // An older copy may receive a snapshot from any node.
                let is_answered = !matches!(extension, Extension::Chunk { .. });
                if self.admits(from, storage, is_answered) {
                    self.on_extension(from, term, extension);
                }
            }
            Decoded::Replica(message) => self.on_replica_message(from, message),
            Decoded::Protocol(_) | Decoded::Unreadable => self.node.replica.drop_message(),
        }
    }

    /// Starts an election if the present leader asks for one (dissertation §3.10).
    fn on_timeout_now(&mut self, from: NodeId, term: Term) {
        if term == self.node.term && self.node.replica.leader == Some(from) {
            self.take_over();
        } else {
            self.observe_term(term);
            self.node.replica.drop_message();
        }
    }

    /// Returns whether a message counts that `from` has sent from `storage`.
    ///
    /// This check precedes the rules for terms. A node with a lost disk, or one of another cluster,
    /// could otherwise depose the leader with a later term.
    ///
    /// With `is_answered`, a sender with the wrong storage is told so. A node that abstains hears
    /// the other messages from every peer whose storage it recognises.
    #[inline(always)]
    fn admits(&mut self, from: NodeId, storage: StorageId, is_answered: bool) -> bool {
        let refusal =
            |node: &Node, known| is_answered.then(|| node.message(Content::WrongStorage { known }));
        let counts = self.node.admits(from, storage, refusal);
        if counts {
            self.reset_replaced_peer();
        }
        counts
    }

    /// Handles a message that `from` has sent in `term`. The first arm that fits decides.
    #[inline(never)]
    fn on_message(&mut self, from: NodeId, term: Term, content: Content) {
        let is_stale = term < self.node.term;
        let life = self.node.replica.identity.life();
        match content {
            // Elections.
            Content::RequestVote { pre: true, .. } if self.awaits_disks() => {}
            Content::RequestVote { pre: true, last } => {
                self.wake();
                let led = self.is_led();
                election::on_pre_vote(&mut self.node, from, term, last, led);
                if !is_stale {
                    self.meet_rival(from, last);
                }
            }
            // A peer in an earlier term grants a pre-vote in that term, so a stale answer counts.
            Content::RequestVoteReply {
                pre: true,
                candidacy,
                granted,
            } => {
                self.observe_term(term);
                self.on_voted(from, true, candidacy, granted);
            }
            Content::RequestVote { .. } if is_stale => {
                let refusal = Content::RequestVoteReply {
                    pre: false,
                    candidacy: term,
                    granted: false,
                };
                self.node.send(from, refusal);
            }
            // A server that was partitioned or removed must not depose a live leader (dissertation §4.2.3).
            Content::RequestVote { .. } if term > self.node.term && self.is_led() => {
                self.node.replica.drop_message();
            }
            Content::RequestVote { pre: false, last } => {
                self.observe_term(term);
                self.on_vote(from, last);
            }
            Content::RequestVoteReply { .. } if is_stale => self.node.replica.drop_message(),
            Content::RequestVoteReply {
                pre: false,
                candidacy,
                granted,
            } => {
                self.observe_term(term);
                self.on_voted(from, false, candidacy, granted);
            }

            // Replication.
            Content::AppendEntries(_) | Content::InstallSnapshot(_) if is_stale => {
                // Answer the message instead of dropping it: a leader of an earlier term must learn of the later one,
                // or the two nodes would ignore each other forever.
                self.node.depose(from);
            }
            Content::AppendEntries(append) => {
                if let Some((follower, node)) = self.follow_leader(from, term) {
                    follower.on_append(node, append);
                }
            }
            Content::InstallSnapshot(chunk) => {
                if let Some((follower, node)) = self.follow_leader(from, term) {
                    follower.on_snapshot(node, *chunk);
                }
            }
            Content::AppendAccepted { .. }
            | Content::AppendRejected { .. }
            | Content::SnapshotReceived { .. }
                if is_stale =>
            {
                self.node.replica.drop_message();
            }
            Content::AppendAccepted { matched, round } => {
                self.observe_term(term);
                self.on_appended(from, matched, round);
            }
            Content::AppendRejected { asked, hint, round } => {
                self.observe_term(term);
                match &mut self.role {
                    Role::Leader(leader) => {
                        leader.on_conflict(&mut self.node, from, asked, hint, round);
                    }
                    Role::Follower(_) | Role::Candidate(_) => self.node.replica.drop_message(),
                }
            }
            Content::SnapshotReceived { id, offset, round } => {
                self.observe_term(term);
                match &mut self.role {
                    Role::Leader(leader) => {
                        leader.on_snapshot_got(&mut self.node, from, (id, offset), round);
                    }
                    Role::Follower(_) | Role::Candidate(_) => self.node.replica.drop_message(),
                }
            }

            // Requests of clients that a follower has forwarded.
            Content::Propose {
                life,
                first,
                commands,
            } if is_stale => {
                // This may be a repeated message, whose commands this node has appended while it led an earlier term.
                // To append them again would create a second entry for each. The follower that reads this answer learns
                // of the later term first, and has given up its requests to the old leader by then.
                self.answer_proposal(from, life, first, &commands, ForwardOutcome::Unknown);
            }
            Content::Propose {
                life,
                first,
                commands,
            } => {
                self.observe_term(term);
                self.on_propose(from, life, first, commands);
            }
            Content::ReadIndex { life, ticket } => {
                self.observe_term(term);
                self.on_read(from, life, ticket);
            }
            // These answer an earlier start of this node.
            Content::ProposeReply { life: asker, .. }
            | Content::ReadIndexReply { life: asker, .. }
                if asker != life =>
            {
                self.node.replica.drop_message();
            }
            Content::ProposeReply {
                first,
                count,
                outcome,
                ..
            } => {
                self.observe_term(term);
                let tickets = TicketRange { first, count };
                self.node
                    .replica
                    .on_proposed(term.stamp(), tickets, outcome);
            }
            Content::ReadIndexReply { ticket, index, .. } => {
                self.observe_term(term);
                self.node.replica.on_read_at(ticket, index);
            }

            Content::WrongStorage { known } => {
                if !self.node.on_stranger(from, known) {
                    self.node.replica.drop_message();
                }
            }
        }
    }

    /// Handles an extension. None of them changes the term or the role: the messages of Raft beside them do.
    fn on_extension(&mut self, from: NodeId, term: Term, extension: Extension) {
        let node = &mut self.node;
        let is_leader = node.replica.leader == Some(from);
        match (extension, &mut self.role) {
            (Extension::Release { term, through }, _) => node.grants.release((term, through)),
            // All others count only within one term.
            _ if term != node.term => node.replica.drop_message(),
            (
                Extension::Lease {
                    requested,
                    duration,
                },
                Role::Follower(follower),
            ) if is_leader => {
                follower.on_lease(node, from, requested, duration);
            }
            (
                Extension::Granted {
                    requested,
                    duration,
                },
                Role::Leader(leader),
            ) => {
                leader.on_granted(node, from, requested, duration);
            }
            (Extension::Quiesce { round, last }, Role::Follower(follower)) if is_leader => {
                follower.on_quiesce(node, from, round, last)
            }
            (Extension::Quiesced(round), Role::Leader(leader)) => {
                quiescence::on_quiesced(leader, from, round)
            }
            (Extension::Wake, Role::Leader(leader)) => quiescence::wake(leader, node),
            (Extension::Profile(profile), Role::Leader(leader)) => {
                leader.on_profile(node, from, profile);
            }
            (
                Extension::SendChunk {
                    to,
                    id,
                    offset,
                    max_bytes,
                },
                Role::Follower(follower),
            ) if is_leader => {
                follower.on_send_chunk(node, to, (id, offset), max_bytes);
            }
            (
                Extension::Chunk {
                    meta,
                    offset,
                    chunk,
                },
                Role::Follower(follower),
            ) if node.replica.leader.is_some() => {
                follower.on_chunk(node, meta, offset, chunk);
            }
            (
                Extension::Lease { .. }
                | Extension::Granted { .. }
                | Extension::Profile(_)
                | Extension::SendChunk { .. }
                | Extension::Chunk { .. }
                | Extension::Quiesce { .. }
                | Extension::Quiesced(_)
                | Extension::Wake,
                _,
            ) => node.replica.drop_message(),
        }
    }

    /// Becomes a follower if a peer is in a later term.
    fn observe_term(&mut self, term: Term) {
        if term > self.node.term {
            self.become_follower(term, None, "a peer has a later term");
        }
    }

    #[inline(always)]
    fn on_appended(&mut self, from: NodeId, matched: synod_core::LogIndex, round: Round) {
        match &mut self.role {
            Role::Leader(leader) => {
                // If the peer returns without these entries, this record shows it to be an older
                // copy.
                self.node.note_acknowledged(from, matched);
                leader.on_appended(&mut self.node, from, matched, round);
            }
            Role::Follower(_) | Role::Candidate(_) => self.node.replica.drop_message(),
        }
    }

    /// Returns this node as a follower of `from`, the leader of `term`. If the term has another leader, stops this node
    /// and returns `None`.
    #[inline(always)]
    fn follow_leader(&mut self, from: NodeId, term: Term) -> Option<(&mut Follower, &mut Node)> {
        let node = &self.node;
        let rival = match &self.role {
            Role::Leader(_) => Some(node.replica.id()),
            Role::Follower(_) | Role::Candidate(_) => {
                node.replica.leader.filter(|leader| *leader != from)
            }
        };
        match rival.filter(|_| term == node.term) {
            Some(rival) => {
                // To ignore one leader would not be safe: a later one may have other entries of this term, and the
                // check of the previous entry would take them for those of this node (Raft §5.3).
                let evidence = format!("{rival} and {from} both lead {term}");
                self.node
                    .stop_for_loss("at most one leader per term (Raft §5.2)", &evidence);
                return None;
            }
            None if term > node.term || node.replica.leader != Some(from) => {
                self.become_follower(term, Some(from), "heard of the leader");
            }
            None => {}
        }
        match &mut self.role {
            Role::Follower(follower) => Some((follower, &mut self.node)),
            Role::Candidate(_) | Role::Leader(_) => None,
        }
    }

    fn on_vote(&mut self, from: NodeId, last: crate::Position) {
        if election::on_vote(&mut self.node, from, last)
            && let Role::Follower(follower) = &mut self.role
        {
            // A voter gives its candidate time to win.
            follower.restart_timeout(&self.node);
        }
    }

    fn on_voted(&mut self, from: NodeId, pre: bool, candidacy: Term, granted: bool) {
        let Role::Candidate(candidate) = &mut self.role else {
            return;
        };
        if candidate.pre
            && !pre
            && candidacy == self.node.term
            && let Some(votes) = candidate.votes()
        {
            // The pre-vote has changed neither the term, nor the vote, nor the log.
            if votes.record(from, granted) == Verdict::Won {
                self.become_leader();
            }
            return;
        }
        if candidate.pre != pre || candidacy != election::candidacy(self.node.term, pre) {
            return self.node.replica.drop_message();
        }
        let verdict = candidate.record(from, granted);
        self.count_votes(verdict);
    }

    fn on_propose(&mut self, from: NodeId, life: u64, first: Ticket, commands: Vec<Bytes>) {
        match &mut self.role {
            Role::Leader(leader) => leader.on_propose(&mut self.node, from, life, first, commands),
            Role::Follower(_) | Role::Candidate(_) => {
                // A leader that has stepped down within its term may have appended the commands of the same message
                // earlier. Only a node that cannot have led this term knows that the commands were not appended.
                let may_have_led = self.node.vote == Some(self.node.replica.id())
                    && self.node.replica.leader.is_none();
                let outcome = if may_have_led {
                    ForwardOutcome::Unknown
                } else {
                    ForwardOutcome::Refused(ForwardRefusal::NotLeader)
                };
                self.answer_proposal(from, life, first, &commands, outcome);
            }
        }
    }

    /// Answers forwarded commands that this node has not appended now.
    fn answer_proposal(
        &mut self,
        to: NodeId,
        life: u64,
        first: Ticket,
        commands: &[Bytes],
        outcome: ForwardOutcome,
    ) {
        let count = u32::try_from(commands.len()).unwrap_or(u32::MAX);
        let reply = Content::ProposeReply {
            life,
            first,
            count,
            outcome,
        };
        self.node.send(to, reply);
    }

    fn on_read(&mut self, from: NodeId, life: u64, ticket: Ticket) {
        let node = &mut self.node;
        match &mut self.role {
            Role::Leader(leader) => {
                let index = read_index(node, leader.opened);
                leader
                    .reads
                    .add_forwarded(node, (from, life, ticket), index);
            }
            Role::Follower(_) | Role::Candidate(_) => {
                node.refuse_read(from, life, ticket, ForwardRefusal::NotLeader);
            }
        }
    }

    /// Handles a message about the storage or the state machine of a peer.
    #[inline(never)]
    fn on_replica_message(&mut self, from: NodeId, message: ReplicaMessage) {
        match message {
            ReplicaMessage::Introduction(said) => {
                timers::on_introduction(self, from, &said);
                self.reset_replaced_peer();
            }
            ReplicaMessage::Applied(index) => {
                self.node.replica.reports.record(from, index);
                if let Role::Leader(leader) = &mut self.role {
                    leader.changes.hear(from, self.node.replica.now);
                }
            }
            ReplicaMessage::Standing(commands) => {
                self.node.on_standing(from, &commands);
                // At once: a candidate may have to give up before it counts the next vote.
                self.review_standing();
                self.reset_replaced_peer();
            }
        }
    }

    /// Forgets the progress of a peer that has another storage, or an older copy.
    ///
    /// Raft assumes that an acknowledged entry stays, so `matched` never falls (figure 2). The
    /// leader would go on counting entries that the peer no longer has.
    #[inline(always)]
    fn reset_replaced_peer(&mut self) {
        if let Some(peer) = self.node.identity_mut().take_replaced()
            && let Role::Leader(leader) = &mut self.role
        {
            leader.reset_peer(&self.node, peer);
        }
    }
}
