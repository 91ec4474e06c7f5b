//! Tests of nodes that start and stop within one process, and of the limits between a log and its
//! transport.

use std::time::Duration;

use bytes::Bytes;
use synod_core::mem::MemStorage;
use synod_core::{Refusal, Role};
use synod_node::stream::TokioTcp;
use synod_node::{Config, ProposeError};
use tokio::time::timeout;

use crate::cluster::{Live, SOON, Wire, introduce_wires, leader, raft, start, start_on};
use crate::driver_support::Ledger;

async fn three(max_frame: usize) -> (Vec<Live>, Vec<MemStorage>) {
    let mut wires = Vec::new();
    for id in 1..=3 {
        wires.push(Wire::start(id, |config| config.max_frame(max_frame)).await);
    }
    introduce_wires((1..=3).zip(&wires));
    let storages: Vec<_> = (1..=3).map(|_| MemStorage::new()).collect();
    let mut nodes = Vec::new();
    for (id, wire) in (1..=3).zip(wires) {
        let raft = raft(id, &[1, 2, 3]).seed(id).build().unwrap();
        let storage = storages[nodes.len()].clone();
        nodes.push(start(wire, raft, storage, Ledger::default(), Config::default()).await);
    }
    (nodes, storages)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_no_message_can_carry_is_rejected_when_it_is_proposed() {
    let (nodes, _) = three(64 << 10).await;
    let leads = leader(&nodes).await;
    for place in [leads, (leads + 1) % 3] {
        let proposed = nodes[place].handle.propose(vec![0; 64 << 10].into());
        let Err(ProposeError::Rejected(rejected)) = proposed.await else {
            panic!("node {place} took it on");
        };
        let limit = 60 << 10;
        let len = 64 << 10;
        assert_eq!(rejected.refusal, Refusal::TooLarge { len, limit });
    }
    // Commands that are short enough alone also travel in messages that are short enough.
    let many = (0..20).map(|_| Bytes::from(vec![0; 50 << 10]));
    for outcome in nodes[leads].handle.propose_many(many).await {
        outcome.unwrap();
    }
    assert!(
        nodes
            .iter()
            .all(|node| node.wire.transport.stats().overflowed == 0)
    );
    assert_eq!(leader(&nodes).await, leads);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_can_be_started_again_on_its_transport() {
    let (mut nodes, storages) = three(8 << 20).await;
    let leads = leader(&nodes).await;
    let place = (leads + 1) % 3;
    let stopped = nodes.remove(place);
    let id = stopped.id();
    stopped.handle.shutdown().await;
    stopped.running.await.unwrap().unwrap();

    let raft = raft(id, &[1, 2, 3]).seed(id + 10).build().unwrap();
    let (transport, storage) = (stopped.wire.transport.clone(), storages[place].restart());
    let ledger = Ledger::default();
    let started = start_on(transport, raft, storage, ledger.clone(), Config::default());
    let (handle, _running) = started.await;
    let led = handle.wait_for_status(
        |status| status.leader.is_some() && status.role == Role::Follower,
        SOON,
    );
    led.await.unwrap();
    handle.propose("after the restart".into()).await.unwrap();
    assert_eq!(ledger.lines(), ["after the restart"]);
}

/// Binds the address again, which must be possible soon after the end.
async fn is_free(address: &str) {
    let free = timeout(SOON, async {
        while TokioTcp::bind(address).await.is_err() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    free.await.expect("the address stays in use");
}

#[tokio::test]
async fn a_closed_transport_frees_its_port_although_its_handle_is_kept() {
    let wires = [Wire::start(1, |c| c).await, Wire::start(2, |c| c).await];
    introduce_wires((1..=2).zip(&wires));
    // A peer that does not answer is being dialled. The attempt must not keep the port.
    let [one, two] = wires;
    one.transport.close();
    is_free(&one.address).await;

    let Wire {
        transport,
        address,
        connections,
    } = two;
    connections.abort();
    is_free(&address).await;
    drop(transport);
}
