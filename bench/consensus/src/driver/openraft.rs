//! The `openraft` crate.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use openraft::{Config, Raft, SnapshotPolicy};
use synod_bench::Result;

use super::openraft_network::{Node, Router};
use super::openraft_store::{Adder, Command, LogStore};
use super::{Service, Tally};
use crate::subject::LEADER;

/// A cluster of `Raft` handles.
#[derive(Clone)]
pub(super) struct OpenRaft(Arc<[(Node, Adder)]>);

/// The settings of the crate's own benchmark, and no snapshots, which only cost time here.
fn config() -> Config {
    Config {
        election_timeout_min: 200,
        election_timeout_max: 2000,
        purge_batch_size: 1024,
        max_payload_entries: 1024,
        snapshot_policy: SnapshotPolicy::Never,
        ..Config::default()
    }
}

impl OpenRaft {
    /// Waits until every node has applied so many commands.
    async fn applied(&self, count: u64) -> Result {
        for (node, _) in &*self.0 {
            // Log 0 is the membership, log 1 the leader's first entry.
            let wait = node.wait(Some(Duration::from_secs(60)));
            wait.applied_index_at_least(Some(1 + count), "all").await?;
        }
        Ok(())
    }
}

impl Service for OpenRaft {
    async fn start(count: usize) -> Result<Self> {
        let config = Arc::new(config().validate()?);
        let members = BTreeSet::from_iter(0..count as u64);
        let router = Router::default();
        let mut nodes = Vec::new();
        for &id in &members {
            let (log, machine) = (LogStore::default(), Adder::default());
            let node = Raft::new(id, config.clone(), router.clone(), log, machine.clone());
            nodes.push((node.await?, machine));
        }
        router.connect(nodes.iter().map(|(node, _)| node.clone()).collect());

        nodes[LEADER].0.initialize(members).await?;
        let cluster = Self(nodes.into());
        cluster.applied(0).await?;
        Ok(cluster)
    }

    async fn propose(&self, command: Bytes) {
        let (leader, _) = &self.0[LEADER];
        let outcome = leader.client_write(Command(command)).await;
        outcome.expect("the leader commits what it is given");
    }

    async fn stop(self, proposed: Tally) -> Result {
        self.applied(proposed.count).await?;
        for (node, machine) in &*self.0 {
            node.shutdown().await?;
            assert_eq!(machine.tally(), proposed);
        }
        Ok(())
    }
}
