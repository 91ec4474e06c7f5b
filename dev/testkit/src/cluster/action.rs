//! The smallest steps of a cluster, for schedules that crash a node between any two outputs.

use synod_core::NodeId;
use synod_core::machine::Rng;

use super::Cluster;
use super::protocol::Protocol;

/// One step of a cluster whose [`Polling`](super::Polling) is not `EachInput`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Action {
    /// The disk of a node completes one write or load.
    Complete(NodeId),
    /// A node carries out one output.
    Poll(NodeId),
    /// The first message from one node to another arrives.
    Deliver(NodeId, NodeId),
}

impl Action {
    /// Executes the first possible action: those of each node, then deliveries. Returns `false` if
    /// there is none.
    pub fn execute_first<P: Protocol>(cluster: &mut Cluster<P>) -> bool {
        let mut candidates = Self::candidates(cluster).into_iter();
        candidates.any(|action| action.execute(cluster))
    }

    /// Executes a random possible action. Returns `false` if there is none.
    pub fn execute_any<P: Protocol>(cluster: &mut Cluster<P>, rng: &mut Rng) -> bool {
        let mut candidates = Self::candidates(cluster);
        while !candidates.is_empty() {
            let chosen = rng.below(candidates.len() as u64) as usize;
            if candidates.swap_remove(chosen).execute(cluster) {
                return true;
            }
        }
        false
    }

    /// Executes this action. Returns `false` if it is not possible.
    pub fn execute<P: Protocol>(self, cluster: &mut Cluster<P>) -> bool {
        match self {
            Self::Complete(id) => {
                cluster.is_active(id) && !cluster.stuck.contains(&id) && cluster.complete_one(id)
            }
            Self::Poll(id) => cluster.poll(id),
            Self::Deliver(from, to) => {
                let mut network = cluster.network.iter();
                let first = network.position(|it| (it.from, it.to) == (from, to));
                let Some(first) = first.filter(|at| cluster.may_arrive(&cluster.network[*at]))
                else {
                    return false;
                };
                let envelope = cluster.network.remove(first);
                cluster.deliver(envelope);
                true
            }
        }
    }

    fn candidates<P: Protocol>(cluster: &Cluster<P>) -> Vec<Self> {
        let network = cluster.network.iter();
        let mut deliveries = Vec::from_iter(network.map(|it| Self::Deliver(it.from, it.to)));
        deliveries.sort_unstable();
        deliveries.dedup();
        let running = cluster.running().into_iter();
        let local = running.flat_map(|id| [Self::Complete(id), Self::Poll(id)]);
        local.chain(deliveries).collect()
    }
}
