//! Linearizable reads: ZooKeeper's `sync`, but confirmed by a quorum. A leader that was replaced and does not know it
//! must not answer a read (ZOOKEEPER-1675).

use synod_core::machine::Ticket;
use synod_core::replication::{ReadIndexQueue, ReadOrigin, Round};
use synod_core::{LogIndex, NodeId, Refusal};

use super::learners::Learners;
use crate::Session;
use crate::learner::Learner;
use crate::message::{Body, ForwardRefusal};
use crate::node::Node;
use crate::planted::planted;

/// The reads that wait for a quorum, and the rounds of messages that confirm them.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Reads {
    queue: ReadIndexQueue,
    /// The latest round that has begun.
    round: Round,
    /// Whether a read waits for a round that has not begun.
    needs_round: bool,
}

impl Reads {
    /// No reads. Rounds continue after `round`.
    pub(super) fn new(round: Round) -> Self {
        Self {
            queue: ReadIndexQueue::default(),
            round,
            needs_round: false,
        }
    }

    pub(super) const fn round(&self) -> Round {
        self.round
    }

    pub(super) const fn needs_round(&self) -> bool {
        self.needs_round
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Begins the next round. The messages of this flush carry its number.
    pub(super) const fn begin_round(&mut self) {
        self.needs_round = false;
        self.round.0 += 1;
    }

    /// Adds a read of this node's application. An established leader knows every committed entry, so the read sees
    /// the state at `commit`.
    pub(super) fn add(&mut self, ticket: Ticket, commit: LogIndex) {
        let round = self.next_round();
        self.queue.here(ticket, commit, round);
    }

    /// Adds a read that a follower has forwarded, or refuses it. `commit` is `None` if the leader is not established.
    /// Returns whether the read was added.
    pub(super) fn add_forwarded(
        &mut self,
        node: &mut Node,
        (from, session): (NodeId, Session),
        ticket: Ticket,
        commit: Option<LogIndex>,
    ) -> bool {
        let limit = node.replica.limits.pending_reads;
        let refusal = match commit {
            None => ForwardRefusal::NotLeader,
            Some(_) if self.queue.len() >= limit => {
                let limit = u32::try_from(limit).unwrap_or(u32::MAX);
                ForwardRefusal::Busy { limit }
            }
            Some(commit) => {
                let round = self.next_round();
                self.queue.peer(from, session.0, ticket, commit, round);
                return true;
            }
        };
        let body = Body::ReadAt {
            session,
            ticket,
            index: Err(refusal),
        };
        node.send(from, body);
        false
    }

    /// Requests another round, and returns its number. Answers to the current round may have been sent before the read.
    const fn next_round(&mut self) -> Round {
        self.needs_round = true;
        Round(self.round.0 + 1)
    }

    /// Answers the reads that a quorum has confirmed. A follower that answers a round has accepted no later epoch until
    /// then, so no entry of a later epoch was committed.
    #[inline]
    pub(super) fn confirm(&mut self, node: &mut Node, learners: &Learners) {
        if let Some(next) = self.queue.next_round() {
            self.confirm_round(node, learners, next);
        }
    }

    #[inline(never)]
    fn confirm_round(&mut self, node: &mut Node, learners: &Learners, next: Round) {
        if planted!(node, ReadUnconfirmed) {
            return self.answer(node, Round(u64::MAX));
        }
        let acked = |learner: &Learner| learner.round_acked.0;
        let round = Round(learners.reached_by_quorum(node, self.round.0, acked));
        if round >= next {
            self.answer(node, round);
        }
    }

    fn answer(&mut self, node: &mut Node, round: Round) {
        while let Some(read) = self
            .queue
            .next_confirmed(round, node.replica.pipeline.commit())
        {
            match read.reader {
                ReadOrigin::Here(tickets) => {
                    node.replica
                        .pipeline
                        .schedule_read(node.replica.now, read.index, tickets)
                }
                ReadOrigin::Peer {
                    node: to,
                    life,
                    ticket,
                } => {
                    let body = Body::ReadAt {
                        session: Session(life),
                        ticket,
                        index: Ok(read.index),
                    };
                    // Safe before any write: a quorum has just confirmed the index.
                    node.send_now(to, body);
                }
            }
        }
    }

    /// Forgets the reads that a learner has forwarded.
    pub(super) fn forget(&mut self, learner: NodeId) {
        self.queue.forget(learner);
    }

    /// Refuses all waiting reads when the leadership or the epoch ends. None was answered, so each may be repeated.
    pub(super) fn refuse_all(&mut self, node: &mut Node) {
        for reader in self.queue.end() {
            match reader {
                ReadOrigin::Here(tickets) => {
                    let refusal = Refusal::NotLeader;
                    node.replica
                        .pipeline
                        .refuse_reads(tickets, refusal, &mut node.replica.outbox);
                }
                ReadOrigin::Peer {
                    node: to,
                    life,
                    ticket,
                } => {
                    let body = Body::ReadAt {
                        session: Session(life),
                        ticket,
                        index: Err(ForwardRefusal::NotLeader),
                    };
                    node.send(to, body);
                }
            }
        }
    }
}
