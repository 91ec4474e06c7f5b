//! Linearizable reads by read index (dissertation §6.4): how the leader uses the [`ReadIndexQueue`].

use synod_core::machine::Ticket;
use synod_core::replication::{ReadIndexQueue, ReadOrigin};
use synod_core::{LogIndex, NodeId, Refusal};

use crate::Round;
use crate::message::{Body, ForwardRefusal};
use crate::node::Node;
use crate::planted::planted;

/// The reads that wait for a quorum to confirm the leadership.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Reads {
    pub(super) queue: ReadIndexQueue,
    /// The entry that opened the term.
    opened: LogIndex,
    /// The latest round that has begun.
    pub(super) round: Round,
    /// Whether a read waits for a round that has not begun.
    pub(super) round_wanted: bool,
}

impl Reads {
    pub(super) fn new(opened: LogIndex) -> Self {
        Self {
            queue: ReadIndexQueue::default(),
            opened,
            round: Round(0),
            round_wanted: false,
        }
    }

    /// Accepts a read of this node's application.
    pub(crate) fn add(&mut self, node: &Node, ticket: Ticket) {
        let round = self.request_round();
        self.queue.here(ticket, self.read_index(node), round);
    }

    /// Accepts a read that a follower has forwarded.
    pub(crate) fn add_forwarded(
        &mut self,
        node: &mut Node,
        from: NodeId,
        life: u64,
        ticket: Ticket,
    ) {
        let limit = node.replica.limits.pending_reads;
        if self.queue.len() >= limit {
            let index = Err(ForwardRefusal::Busy {
                limit: u32::try_from(limit).unwrap_or(u32::MAX),
            });
            return node.send(
                from,
                Body::ReadAt {
                    life,
                    ticket,
                    index,
                },
            );
        }
        let round = self.request_round();
        self.queue
            .peer(from, life, ticket, self.read_index(node), round);
    }

    /// Returns the index that a read must see: at least that of the entry that opened the term. Until that entry is
    /// committed, the leader does not know which entries are committed (dissertation §6.4, step 1).
    fn read_index(&self, node: &Node) -> LogIndex {
        if planted!(node, ReadBeforeFirstCommit) {
            return node.replica.pipeline.commit();
        }
        node.replica.pipeline.commit().max(self.opened)
    }

    /// Requests another round, which begins with the next messages, and returns its number.
    fn request_round(&mut self) -> Round {
        self.round_wanted = true;
        Round(self.round.0 + 1)
    }

    /// Answers the reads whose index is committed and which wait for `round` or an earlier one. A quorum has answered
    /// `round`.
    pub(super) fn answer(&mut self, node: &mut Node, round: Round) {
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
                        life,
                        ticket,
                        index: Ok(read.index),
                    };
                    // Safe before any write: a quorum has just confirmed that this node leads.
                    node.send_now(to, body);
                }
            }
        }
    }

    /// Refuses all pending reads, because this node no longer leads. None of them was answered, so the callers can
    /// repeat them.
    pub(crate) fn refuse_all(&mut self, node: &mut Node) {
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
                        life,
                        ticket,
                        index: Err(ForwardRefusal::NotLeader),
                    };
                    node.send(to, body);
                }
            }
        }
    }
}
