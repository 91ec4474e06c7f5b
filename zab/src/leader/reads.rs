//! Linearizable reads: ZooKeeper's `sync`, but confirmed by a quorum. A leader that was replaced and does not know it
//! must not answer a read (ZOOKEEPER-1675).

use synod_core::LogIndex;
use synod_core::machine::Ticket;
use synod_core::replication::{ReadRounds, Round, ServingNode};

use super::learners::Learners;
use crate::Message;
use crate::Session;
use crate::learner::Learner;
use crate::message::{Content, ForwardRefusal};
use crate::node::Node;
use crate::planted::planted;

/// Answers the reads that a quorum has confirmed. A follower that answers a round has accepted no later epoch until
/// then, so no entry of a later epoch was committed.
#[inline]
pub(super) fn confirm(reads: &mut ReadRounds, node: &mut Node, learners: &Learners) {
    if let Some(next) = reads.queue.next_round() {
        confirm_round(reads, node, learners, next);
    }
}

#[inline(never)]
fn confirm_round(reads: &mut ReadRounds, node: &mut Node, learners: &Learners, next: Round) {
    if planted!(node, ReadUnconfirmed) {
        return reads.answer(node, Round(u64::MAX));
    }
    let acked = |learner: &Learner| learner.round_acked.0;
    let round = Round(learners.reached_by_quorum(node, reads.round.0, acked));
    if round >= next {
        reads.answer(node, round);
    }
}

impl ServingNode for Node {
    fn read_answer(
        &self,
        life: u64,
        ticket: Ticket,
        index: Result<LogIndex, ForwardRefusal>,
    ) -> Message {
        self.message(Content::ReadIndexReply {
            session: Session(life),
            ticket,
            index,
        })
    }
}
