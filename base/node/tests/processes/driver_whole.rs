//! Tests of complete nodes: write-ahead logs on disk and TCP on loopback, on both runtimes.

use std::time::Duration;

use bytes::Bytes;
use futures::executor::block_on;
use futures::future::join_all;
use synod_core::{Clock, ClusterId, NodeId, ReadLevel};
use synod_node::clock::{AsyncIoClock, TokioClock};
use synod_node::stream::{InsecurePlaintext, StreamConfig, StreamTransport};
use synod_node::wal::WalConfig;
use synod_node::{Config, Handle, NodeError, ProposeError};

use crate::cluster::{Disks, open, reach};
use crate::driver_support::{Ledger, Rt, Running, raft_config, spawn, text};

/// Starts three nodes on new ports.
async fn start(
    rt: Rt,
    clock: impl Clock + Copy + 'static,
    disks: &Disks,
) -> Vec<(Handle, Running<Result<(), NodeError>>)> {
    let (networks, addresses): (Vec<_>, Vec<_>) =
        join_all([rt; 3].map(Rt::bind)).await.into_iter().unzip();
    let mut nodes = Vec::new();
    for (id, network) in (1..).zip(networks) {
        let mut config = StreamConfig::builder(NodeId(id), ClusterId(7));
        for (peer, address) in (1..).zip(&addresses).filter(|(peer, _)| *peer != id) {
            config = config.peer(NodeId(peer), address);
        }
        let config = config.build().unwrap();
        let (transport, connections) =
            StreamTransport::new(config, rt.clock(), network, InsecurePlaintext);
        rt.detach(Box::pin(connections));

        let raft = raft_config(id, &[1, 2, 3]).build().unwrap();
        let parts = (disks.open(id, WalConfig::default()), transport, clock);
        let config = Config::builder().snapshot_every_entries(50).build();
        let (run, handle) = open(raft, parts, Ledger::default(), config.unwrap()).await;
        nodes.push((handle, spawn(rt, run)));
    }
    nodes
}

/// Proposes a command until it has taken effect, which it may do twice.
async fn insist(handle: &Handle, command: &str) {
    while let Err(error) = handle.propose(command.to_owned().into()).await {
        assert_ne!(error, ProposeError::Stopped);
        smol::Timer::after(Duration::from_millis(20)).await;
    }
}

fn a_cluster_on_disk_and_tcp(rt: Rt, clock: impl Clock + Copy + 'static) {
    let disks = Disks::new();
    let commands: Vec<_> = (0..300).map(|k| format!("c{k}")).collect();
    for end in [150, 300] {
        let (nodes, running): (Vec<_>, Vec<_>) =
            block_on(start(rt, clock, &disks)).into_iter().unzip();
        for node in &nodes {
            block_on(reach(node, &|status| status.leader.is_some()));
        }
        let proposals = (end - 150..end).map(|k| insist(&nodes[k % 3], &commands[k]));
        block_on(join_all(proposals));

        for node in &nodes {
            let read = block_on(node.read(Bytes::new(), ReadLevel::Linearizable)).unwrap();
            let lines: Vec<_> = text(&read.response).split(' ').collect();
            for command in &commands[..end] {
                assert!(lines.contains(&command.as_str()), "{command}");
            }
        }

        for (node, running) in nodes.iter().zip(running) {
            block_on(node.shutdown());
            assert_eq!(running.join(), Ok(()));
        }
    }
}

#[test]
fn on_tokio() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _inside = runtime.enter();
    a_cluster_on_disk_and_tcp(Rt::Tokio, TokioClock::new());
}

#[test]
fn on_smol() {
    a_cluster_on_disk_and_tcp(Rt::Smol, AsyncIoClock::new());
}
