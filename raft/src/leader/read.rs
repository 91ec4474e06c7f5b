//! Linearizable reads by read index (dissertation §6.4).

use synod_core::machine::Ticket;
use synod_core::replication::ServingNode;
use synod_core::{LogIndex, NodeId};

use crate::Message;
use crate::message::{Content, ForwardRefusal};
use crate::node::Node;
use crate::planted::planted;

/// Returns the index that a read must see: at least that of the entry that opened the term. Until that entry is
/// committed, the leader does not know which entries are committed (dissertation §6.4, step 1).
pub(crate) fn read_index(node: &Node, opened: LogIndex) -> LogIndex {
    if planted!(node, ReadBeforeFirstCommit) {
        return node.replica.pipeline.commit();
    }
    node.replica.pipeline.commit().max(opened)
}

impl ServingNode for Node {
    fn read_answer(
        &self,
        life: u64,
        ticket: Ticket,
        index: Result<LogIndex, ForwardRefusal>,
    ) -> Message {
        self.message(Content::ReadIndexReply {
            life,
            ticket,
            index,
        })
    }

    /// As in [`Node::send`], answers do not accumulate while the disk hangs.
    fn refuse_read(&mut self, to: NodeId, life: u64, ticket: Ticket, refusal: ForwardRefusal) {
        if !self.is_hanging() {
            let answer = self.read_answer(life, ticket, Err(refusal));
            self.replica.send(to, answer);
        }
    }
}
