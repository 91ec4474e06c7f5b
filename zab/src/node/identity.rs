//! The rules by which a ZAB node accepts or refuses a storage, its own included.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::NodeId;
use synod_core::replicated_log::Stamp;
use synod_core::replication::{IdentityRules, ReplicaMessage, StandingNode, StorageRule};
use synod_quorum::RaftQuorums;

use super::Node;
use crate::Message;

impl IdentityRules for Node {
    fn storage_rule(&self, peer: NodeId) -> StorageRule {
        // Learners, too: a learner may have become a voter without this node's knowledge, with the disk that it had.
        if self.is_member(peer) {
            StorageRule::Keep
        } else {
            StorageRule::Ignore
        }
    }

    fn votes(&self) -> bool {
        self.is_voter()
    }

    fn is_lost_to(&self, nodes: &[NodeId]) -> bool {
        let election = self.quorums().map(RaftQuorums::election);
        election.is_some_and(|quorum| {
            let nodes = quorum.set(nodes.iter().copied());
            // No leader can be elected with a voter that so many nodes do not recognise. A learner may have been
            // removed and added again, and then only a quorum knows.
            if self.is_voter() {
                quorum.is_blocked_by(nodes)
            } else {
                quorum.is_quorum(nodes)
            }
        })
    }

    fn can_elect(&self, nodes: &[NodeId]) -> bool {
        let election = self.quorums().map(RaftQuorums::election);
        election.is_some_and(|quorum| quorum.is_quorum(quorum.set(nodes.iter().copied())))
    }

    fn can_hold(&self, nodes: &[NodeId]) -> bool {
        // Every replication quorum intersects every election quorum.
        let replication = self.quorums().map(RaftQuorums::replication);
        replication.is_some_and(|quorum| quorum.is_quorum(quorum.set(nodes.iter().copied())))
    }

    fn leadership(&self) -> Option<(NodeId, Stamp)> {
        self.replica
            .leader
            .map(|leader| (leader, Stamp::of(self.current.0)))
    }

    fn founds_cluster(&self) -> bool {
        // Other quorums need not intersect the quorum that has made a key final.
        self.quorums == self.founders
    }
}

impl StandingNode for Node {
    fn promised_term(&self) -> Stamp {
        Stamp::of(self.accepted.0)
    }

    fn election_patience(&self) -> core::time::Duration {
        self.config.timing.sync_limit.saturating_mul(3)
    }

    fn standing_message(&self, commands: Vec<Bytes>) -> Message {
        self.replica_message(ReplicaMessage::Standing(commands))
    }
}
