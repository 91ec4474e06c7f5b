//! The rules by which a Raft node checks the storages of its peers and its own.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::NodeId;
use synod_core::replicated_log::Stamp;
use synod_core::replication::{IdentityRules, ReplicaMessage, StandingNode, StorageRule};
use synod_quorum::RaftQuorums;

use crate::Message;
use crate::node::Node;

impl IdentityRules for Node {
    fn storage_rule(&self, peer: NodeId) -> StorageRule {
        let membership = self.membership();
        // A removal that is not committed may be rolled back.
        let voted = self
            .uncommitted_from()
            .is_some_and(|before| before.is_voter(peer));
        if membership.is_voter(peer) || voted {
            StorageRule::Keep
        } else if membership.contains(peer) {
            // The configuration that makes the learner a voter names its storage.
            StorageRule::Replace
        } else {
            StorageRule::Ignore
        }
    }

    fn votes(&self) -> bool {
        self.is_voter()
    }

    fn is_storage_confirmed(&self) -> bool {
        self.membership().storage_of(self.replica.id()) == Some(self.replica.storage())
    }

    fn founds_cluster(&self) -> bool {
        self.membership().storages().is_empty()
    }

    fn is_lost_to(&self, nodes: &[NodeId]) -> bool {
        let election = self.membership().phases().map(RaftQuorums::election);
        // A learner has promised nothing. With a new disk it passes through configurations from before its addition,
        // while peers may still name its old disk.
        self.is_voter()
            && election
                .is_some_and(|quorum| quorum.is_blocked_by(quorum.set(nodes.iter().copied())))
    }

    fn can_elect(&self, nodes: &[NodeId]) -> bool {
        let election = self.membership().phases().map(RaftQuorums::election);
        election.is_some_and(|quorum| quorum.is_quorum(quorum.set(nodes.iter().copied())))
    }

    fn can_hold(&self, nodes: &[NodeId]) -> bool {
        // Every election quorum intersects every replication quorum.
        let replication = self.membership().phases().map(RaftQuorums::replication);
        replication.is_some_and(|quorum| quorum.is_quorum(quorum.set(nodes.iter().copied())))
    }

    fn leadership(&self) -> Option<(NodeId, Stamp)> {
        self.replica
            .leader
            .map(|leader| (leader, self.term.stamp()))
    }
}

impl StandingNode for Node {
    fn promised_term(&self) -> Stamp {
        self.term.stamp()
    }

    fn election_patience(&self) -> core::time::Duration {
        self.config.timing.election_max.saturating_mul(10)
    }

    fn standing_message(&self, commands: Vec<Bytes>) -> Message {
        self.replica_message(ReplicaMessage::Standing(commands))
    }
}
