//! How a leader uses the [`ReadIndexQueue`].

use super::{ForwardRefusal, ReadIndexQueue, ReadOrigin, Round, ServingNode};
use crate::machine::{LogIndex, NodeId, Ticket};
use crate::replicated_log::Refusal;

/// The reads that wait for a quorum to confirm the leadership, and the rounds that do so. The
/// protocol decides which index a read must see, and which round a quorum has answered.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ReadRounds {
    /// The reads that wait.
    pub queue: ReadIndexQueue,
    /// The latest round that has begun.
    pub round: Round,
    /// Whether a read waits for a round that has not begun.
    pub round_wanted: bool,
}

impl ReadRounds {
    /// Adds a read of this node's application, which sees everything up to `index`.
    #[inline]
    pub fn add(&mut self, ticket: Ticket, index: LogIndex) {
        let round = self.request_round();
        self.queue.here(ticket, index, round);
    }

    /// Adds a read that a follower has forwarded, or refuses it if too many wait. Returns whether
    /// the read was added.
    pub fn add_forwarded(
        &mut self,
        node: &mut impl ServingNode,
        (from, life, ticket): (NodeId, u64, Ticket),
        index: LogIndex,
    ) -> bool {
        let limit = node.replica().limits.pending_reads;
        if self.queue.len() >= limit {
            node.refuse_read(from, life, ticket, ForwardRefusal::busy(limit));
            return false;
        }

        let round = self.request_round();
        self.queue.peer(from, life, ticket, index, round);
        true
    }

    /// Adds the [check](super::StandingNode::take_check) of the term for which an older copy waits.
    /// It is a read of this node as its own peer, so its answer stays here, and needs no ticket.
    #[cold]
    pub fn add_check(&mut self, node: &impl ServingNode, check: u64, index: LogIndex) {
        let (own, round) = (node.replica().id(), self.request_round());
        self.queue.peer(own, check, Ticket(0), index, round);
    }

    /// Requests another round, and returns its number. Answers to the current round may have been
    /// sent before the read.
    ///
    /// If they counted, a follower could answer, then help to elect another leader, and that leader
    /// could commit a write before the read arrives here. The late answer would confirm a read that
    /// misses the write (`a_delayed_or_repeated_answer_confirms_no_later_read`).
    #[inline]
    const fn request_round(&mut self) -> Round {
        self.round_wanted = true;
        Round(self.round.0 + 1)
    }

    /// Begins the next round. The messages of this flush carry its number.
    #[inline]
    pub const fn begin_round(&mut self) {
        self.round_wanted = false;
        self.round.0 += 1;
    }

    /// Answers the reads whose index is committed and which wait for `round` or an earlier one. A
    /// quorum has answered `round`.
    ///
    /// Both conditions are needed (dissertation §6.4). The round shows that no later leader had
    /// committed an entry when the read arrived. The index of a new leader's read may still be
    /// uncommitted, and until it is committed the leader does not know all earlier commits
    /// (`after_a_restart_a_read_waits_for_the_new_term`).
    pub fn answer(&mut self, leader: &mut impl ServingNode, round: Round) {
        let commit = leader.replica().pipeline.commit();
        let now = leader.replica().now;

        while let Some(read) = self.queue.next_confirmed(round, commit) {
            match read.reader {
                ReadOrigin::Here(tickets) => {
                    let pipeline = &mut leader.replica_mut().pipeline;
                    pipeline.schedule_read(now, read.index, tickets);
                }
                ReadOrigin::Peer { node, life, .. } if node == leader.replica().id() => {
                    leader.replica_mut().standings.recovery.confirm(life);
                }
                ReadOrigin::Peer { node, life, ticket } => {
                    let answer = leader.read_answer(life, ticket, Ok(read.index));
                    // Safe before any write: a quorum has just confirmed that this node leads.
                    leader.replica_mut().send_now_with(node, || answer);
                }
            }
        }
    }

    /// Refuses all reads at the end of a leadership. None was answered, so each may be repeated.
    pub fn refuse_all(&mut self, leader: &mut impl ServingNode) {
        for reader in self.queue.end() {
            match reader {
                ReadOrigin::Here(tickets) => {
                    let replica = leader.replica_mut();
                    let pipeline = &mut replica.pipeline;
                    pipeline.refuse_reads(tickets, Refusal::NotLeader, &mut replica.outbox);
                }
                ReadOrigin::Peer { node, life, ticket } => {
                    leader.refuse_read(node, life, ticket, ForwardRefusal::NotLeader);
                }
            }
        }
    }
}
