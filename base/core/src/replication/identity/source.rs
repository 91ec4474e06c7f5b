//! The source of random identities.

use crate::machine::{ClusterKey, NodeId, StorageId, mix};

/// The source of the random numbers in a node's identity.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum IdentitySource {
    /// The operating system. On platforms without one, the seed, which must then differ for each
    /// start.
    #[default]
    System,
    /// The seed, so that a run can be repeated. For simulators and tests, with another seed for
    /// each start.
    Seed,
    /// The seed, and no introductions. For model checkers, which need a finite state space.
    Silent,
}

impl IdentitySource {
    /// Returns the seed for the time-outs of a node. Nodes that share a seed must not time out
    /// together, so it includes the node's id. In repeatable runs each node has a seed of its own.
    #[must_use]
    pub const fn timing_seed(self, seed: u64, node: NodeId) -> u64 {
        match self {
            Self::System => mix(seed, node.0),
            Self::Seed | Self::Silent => seed,
        }
    }
}

/// Returns the id for an empty storage of `node`. For machines that need nothing else of an
/// [`Identity`](crate::replication::Identity).
#[doc(hidden)]
#[must_use]
pub fn draw_storage(node: NodeId, source: IdentitySource, seed: u64) -> StorageId {
    name_storage(draw(node, source, seed), node)
}

pub(super) const fn name_storage(entropy: u64, node: NodeId) -> StorageId {
    StorageId(mix(mix(entropy, 0x6469_736b), node.0))
}

pub(super) fn draw(node: NodeId, source: IdentitySource, seed: u64) -> u64 {
    match source {
        IdentitySource::System => crate::machine::entropy().unwrap_or_else(|| mix(seed, node.0)),
        IdentitySource::Seed | IdentitySource::Silent => seed,
    }
}

/// Returns the id of the storage on which `node` is restored. Each voter must know those of the
/// others before they meet.
pub(crate) const fn restored_storage(cluster: ClusterKey, node: NodeId) -> StorageId {
    StorageId(mix(cluster.0, node.0))
}
