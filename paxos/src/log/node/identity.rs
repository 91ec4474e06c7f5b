//! The rules by which a node checks the storages of its peers and its own.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::NodeId;
use synod_core::replicated_log::Stamp;
use synod_core::replication::{IdentityRules, ReplicaMessage, StandingNode, StorageRule};
use synod_quorum::PaxosQuorums;

use super::Node;
use crate::log::{Epoch, Message};

impl IdentityRules for Node {
    fn storage_rule(&self, peer: NodeId) -> StorageRule {
        let membership = self.membership();
        if membership.is_voter(peer) {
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
        let membership = self.membership();
        membership.is_voter(self.id())
            && membership.storage_of(self.id()) == Some(self.replica.storage())
    }

    fn is_lost_to(&self, nodes: &[NodeId]) -> bool {
        let phase1 = self.membership().phases().map(PaxosQuorums::phase1);
        // A learner has promised nothing. With a new disk it passes through configurations from before its addition,
        // while peers may still name its old disk.
        self.is_voter()
            && phase1.is_some_and(|quorum| quorum.is_blocked_by(quorum.set(nodes.iter().copied())))
    }

    fn can_elect(&self, nodes: &[NodeId]) -> bool {
        let phase1 = self.membership().phases().map(PaxosQuorums::phase1);
        phase1.is_some_and(|quorum| quorum.is_quorum(quorum.set(nodes.iter().copied())))
    }

    fn can_hold(&self, nodes: &[NodeId]) -> bool {
        // Every quorum of phase 2 intersects every quorum of phase 1.
        let phase2 = self.membership().phases().map(PaxosQuorums::phase2);
        phase2.is_some_and(|quorum| quorum.is_quorum(quorum.set(nodes.iter().copied())))
    }

    fn leadership(&self) -> Option<(NodeId, Stamp)> {
        self.replica
            .leader
            .map(|leader| (leader, self.promised.stamp()))
    }

    fn founds_cluster(&self) -> bool {
        self.epoch() == Epoch(0)
    }
}

impl StandingNode for Node {
    fn promised_term(&self) -> Stamp {
        self.promised.stamp()
    }

    fn ballot_epoch(&self) -> Option<u64> {
        Some(self.epoch().0)
    }

    fn election_patience(&self) -> core::time::Duration {
        self.config.timing.round.saturating_mul(30)
    }

    fn standing_message(&self, commands: Vec<Bytes>) -> Message {
        self.replica_message(ReplicaMessage::Standing(commands))
    }
}
