//! Options of Raft that concern the driver.

use std::time::Duration;

use futures::StreamExt as _;
use synod_core::NodeId;
use synod_core::mem::{MemNetwork, MemStorage};
use synod_core::replicated_log::PeerStatus;
use synod_node::{Config, Handle};
use synod_raft::ConfigBuilder;
use tokio::time::{sleep, timeout};

use crate::cluster::{SOON, raft};
use crate::driver_support::{Ledger, in_virtual_time};

/// Starts three voters, and returns them with their disks after an idle time. The first one leads.
async fn three(option: fn(ConfigBuilder) -> ConfigBuilder) -> Vec<(Handle, MemStorage)> {
    let (network, mut nodes) = (MemNetwork::new(1024), Vec::new());
    for id in 1..=3 {
        let raft = option(raft(id, &[1, 2, 3])).priority((id == 1).into());
        nodes.push(in_virtual_time(&network, raft, Ledger::default(), Config::builder()).await);
    }
    sleep(SOON).await;
    nodes
}

#[tokio::test(start_paused = true)]
async fn responses_precede_the_write_and_snapshots_and_streams_follow_it() {
    let nodes = three(|raft| raft.apply_before_write(true)).await;
    let ((leader, disk), moment) = (&nodes[0], Duration::from_millis(20));
    disk.hold();
    let mut index = leader.status().await.unwrap().last;
    for command in ["being written", "not yet"] {
        let applied = timeout(moment, leader.propose(command.into())).await;
        index = applied.unwrap().unwrap().index;
    }
    let mut stream = std::pin::pin!(leader.committed_from(index));
    let mut snapshot = std::pin::pin!(leader.snapshot());
    assert!(timeout(moment, stream.next()).await.is_err());
    assert!(timeout(moment, &mut snapshot).await.is_err());
    disk.release();
    assert!(matches!(
        timeout(moment, stream.next()).await,
        Ok(Some(Ok(_)))
    ));
    assert_eq!(snapshot.await.unwrap().index(), index);
}

#[tokio::test(start_paused = true)]
async fn a_quiescent_leader_changes_the_voters_and_steps_down() {
    let nodes = three(|raft| raft.quiesce_after(SOON / 4)).await;
    let leader = &nodes[0].0;
    assert_eq!(
        leader.status().await.unwrap().peers[0].state,
        PeerStatus::QUIESCENT
    );
    leader.demote(NodeId(3), SOON).await.unwrap();
    sleep(SOON).await;
    assert_eq!(leader.step_down(SOON).await, Ok(NodeId(2)));
}
