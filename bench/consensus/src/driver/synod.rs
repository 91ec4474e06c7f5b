//! Our own driver, on the storage and the network in memory that `synod-core` has for tests.

use core::time::Duration;

use bytes::Bytes;
use synod_bench::Result;
use synod_bench_io::cluster::Cluster;
use synod_core::NodeId;
use synod_core::mem::{MemNetwork, MemStorage};
use synod_node::ApplyOn;

use super::{Service, Tally};

/// A cluster whose state machines apply on the driver's path if `INLINE`, and else on threads of their own.
#[derive(Clone)]
pub(super) struct Synod<const INLINE: bool>(Cluster);

impl<const INLINE: bool> Service for Synod<INLINE> {
    async fn start(nodes: usize) -> Result<Self> {
        let network = MemNetwork::new(usize::MAX);
        let parts = (1..=nodes as u64).map(|id| (MemStorage::new(), network.join(NodeId(id))));
        let apply_on = if INLINE {
            ApplyOn::Driver
        } else {
            ApplyOn::Thread
        };
        let cluster = Cluster::start(parts.collect(), Duration::from_millis(200), apply_on);
        cluster.await.map(Self)
    }

    async fn propose(&self, command: Bytes) {
        let outcome = self.0.leader().propose(command).await;
        outcome.expect("the leader commits what it is given");
    }

    async fn stop(self, proposed: Tally) -> Result {
        self.0.stop(proposed).await
    }
}
