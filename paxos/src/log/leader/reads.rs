//! Linearizable reads by read index. A quorum of phase 2 that still answers in this ballot meets every phase-1 quorum.
//! So no higher ballot had begun phase 2 when the leader asked.

use synod_core::machine::Ticket;
use synod_core::replication::{ForwardRefusal, ReadIndexQueue, ReadOrigin, Round};
use synod_core::{LogIndex, NodeId, Refusal};

use super::peers::Peers;
use crate::log::message::Body;
use crate::log::node::Node;
use crate::log::planted::planted;

/// The reads that wait for a quorum to confirm the leadership, and the rounds that do so.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Reads {
    queue: ReadIndexQueue,
    /// The latest round that has begun.
    round: Round,
    /// Whether a read waits for a round that has not begun.
    wants_round: bool,
}

impl Reads {
    /// Returns the latest round.
    pub(super) const fn round(&self) -> Round {
        self.round
    }

    /// Returns whether a read waits for a round that has not begun.
    pub(super) const fn wants_round(&self) -> bool {
        self.wants_round
    }

    /// Returns whether no read waits.
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Adds a read of this node, which sees everything up to `index`. It waits for the next round.
    pub(super) fn add_own(&mut self, ticket: Ticket, index: LogIndex) {
        self.wants_round = true;
        self.queue.here(ticket, index, Round(self.round.0 + 1));
    }

    /// Adds a read of a follower; returns `false` if there are too many.
    pub(super) fn add_forwarded(
        &mut self,
        node: &mut Node,
        (from, life, ticket): (NodeId, u64, Ticket),
        index: LogIndex,
    ) -> bool {
        let limit = node.replica.limits.pending_reads;
        if self.queue.len() >= limit {
            let index = Err(ForwardRefusal::Busy {
                limit: u32::try_from(limit).unwrap_or(u32::MAX),
            });
            refuse(node, (from, life, ticket), index);
            return false;
        }
        self.wants_round = true;
        let round = Round(self.round.0 + 1);
        self.queue.peer(from, life, ticket, index, round);
        true
    }

    /// Begins a round with the next messages.
    pub(super) const fn begin_round(&mut self) {
        self.wants_round = false;
        self.round.0 += 1;
    }

    /// Answers the reads that a quorum has confirmed.
    #[inline]
    pub(super) fn confirm(&mut self, node: &mut Node, peers: &Peers) {
        if let Some(next) = self.queue.next_round() {
            self.confirm_round(node, peers, next);
        }
    }

    #[inline(never)]
    fn confirm_round(&mut self, node: &mut Node, peers: &Peers, next: Round) {
        if planted!(node, ReadUnconfirmed) {
            return self.answer(node, Round(u64::MAX));
        }
        let own = self.round.0;
        let round = Round(peers.reached_by_quorum(node, own, |peer| peer.round_acked.0));
        if round >= next {
            self.answer(node, round);
        }
    }

    /// Answers the reads of all rounds up to `round` whose index is chosen.
    fn answer(&mut self, node: &mut Node, round: Round) {
        while let Some(read) = self.queue.next_confirmed(round, node.chosen()) {
            match read.reader {
                ReadOrigin::Here(tickets) => node.schedule_read(read.index, tickets),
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
                    // Safe before any write: a quorum has just confirmed the leadership.
                    node.send_now(to, body);
                }
            }
        }
    }

    /// Refuses all reads at the end of the leadership. None was answered, so clients may repeat them.
    pub(super) fn end(&mut self, node: &mut Node) {
        for reader in self.queue.end() {
            match reader {
                ReadOrigin::Here(tickets) => node.refuse_reads(tickets, Refusal::NotLeader),
                ReadOrigin::Peer {
                    node: to,
                    life,
                    ticket,
                } => refuse(node, (to, life, ticket), Err(ForwardRefusal::NotLeader)),
            }
        }
    }
}

/// Refuses a read of a follower.
pub(super) fn refuse(
    node: &mut Node,
    (to, life, ticket): (NodeId, u64, Ticket),
    index: Result<LogIndex, ForwardRefusal>,
) {
    let body = Body::ReadAt {
        life,
        ticket,
        index,
    };
    node.send(to, body);
}
