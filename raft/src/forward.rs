//! Forwards proposals and reads to the leader (Raft §8, dissertation §6.4).

use synod_core::NodeId;
use synod_core::replication::Forward;

use crate::message::Content;
use crate::node::Node;

impl Node {
    /// Sends the requests that wait to be forwarded.
    #[inline(never)]
    pub(crate) fn send_forwards(&mut self, leader: NodeId) {
        let life = self.replica.identity.life();
        while let Some(forward) = self.replica.next_forward() {
            let content = match forward {
                Forward::Propose { first, commands } => Content::Propose {
                    life,
                    first,
                    commands,
                },
                Forward::Read { ticket } => Content::ReadIndex { life, ticket },
            };
            // Safe before any write: a request depends on nothing that this node has stored.
            self.send_now(leader, content);
        }
    }
}
