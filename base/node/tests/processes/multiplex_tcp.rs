//! Multiplexers over TCP on loopback: the conformance suite, and nodes of all protocols.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use synod_core::io::TransportError;
use synod_core::{Decode, Encode, conform};
use synod_node::multiplex::{GroupTransport, MultiplexConfig, Multiplexer, Packet};
use synod_node::wal::WalConfig;
use synod_node::{Bytes, Config, GroupId, Handle, NodeError, NodeId};
use synod_paxos::log::MultiPaxos;
use synod_raft::Raft;
use synod_testkit::trials::until;
use synod_zab::Zab;
use tokio::task::JoinHandle;

use crate::backup_support::Protocol;
use crate::cluster::{Disks, SOON, Wire, retry, start_on};
use crate::driver_support::Ledger;

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

struct Hosts(BTreeMap<NodeId, Host>);

struct Host {
    multiplexer: Multiplexer,
    wire: Wire<Packet>,
    disks: Disks,
}

impl Hosts {
    async fn new() -> Self {
        let mut hosts = BTreeMap::<NodeId, Host>::new();
        for id in IDS {
            // Frames are shorter than the messages of the groups, and than a usual fragment.
            let wire = Wire::start(id.0, |config| config.max_frame(4096)).await;
            for (peer, host) in &hosts {
                wire.transport.set_peer(*peer, &host.wire.address).unwrap();
            }
            let config = MultiplexConfig::builder(id).max_message_bytes(2 << 20);
            let config = config.max_link_bytes(4 << 20).build().unwrap();
            let (multiplexer, routing) = Multiplexer::new(config, wire.transport.clone());
            tokio::spawn(routing);
            let host = Host {
                multiplexer,
                wire,
                disks: Disks::new(),
            };
            hosts.insert(id, host);
        }
        Self(hosts)
    }
}

#[async_trait]
impl conform::Network for Hosts {
    type Transport = GroupTransport<Bytes>;

    async fn start(&mut self, node: NodeId) -> Result<Self::Transport, TransportError> {
        Ok(self.0[&node].multiplexer.open(GroupId(1)).unwrap())
    }

    async fn break_link(&mut self, one: NodeId, other: NodeId) -> bool {
        let (dialler, peer) = (&self.0[&one.max(other)].wire.transport, one.min(other));
        dialler.remove_peer(peer);
        dialler.set_peer(peer, &self.0[&peer].wire.address).is_ok()
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

#[tokio::test]
async fn a_group_conforms() {
    let report = conform::transport(Hosts::new().await).await.unwrap();
    assert!(report.skipped.is_empty());
}

struct Replica {
    handle: Handle,
    ledger: Ledger,
    running: JoinHandle<Result<(), NodeError>>,
}

/// Repeats a proposal until it succeeds, and waits until all nodes have applied it.
async fn replicate(nodes: &[Replica], command: String) {
    retry(async || nodes[0].handle.propose(command.clone().into()).await).await;
    for node in nodes {
        until(async || node.ledger.lines().contains(&command)).await;
    }
}

async fn restart_each_node<P: Protocol<Message: Encode + Decode>>(hosts: &Hosts, group: GroupId) {
    let start = async |id: NodeId| {
        let (host, ledger) = (&hosts.0[&id], Ledger::default());
        let wal = WalConfig::builder().group(group).build().unwrap();
        let disk = host.disks.open(group.0, wal);
        let link = host.multiplexer.open(group).unwrap();
        let log = P::config(id.0, &[1, 2, 3]);
        let started = start_on(link, log, disk, ledger.clone(), Config::default());
        let (handle, running) = started.await;
        Replica {
            handle,
            ledger,
            running,
        }
    };
    let mut nodes = futures::future::join_all(IDS.map(&start)).await;
    replicate(&nodes, group.to_string().repeat(50_000)).await;
    for id in IDS {
        let stopped = nodes.remove(0);
        stopped.handle.shutdown().await;
        stopped.running.await.unwrap().unwrap();
        replicate(&nodes, format!("{group} without {id}")).await;
        nodes.push(start(id).await);
        replicate(&nodes, format!("{group} with {id}")).await;
    }
    for node in nodes {
        for line in node.ledger.lines() {
            assert!(line.starts_with(&group.to_string()));
        }
        node.handle.shutdown().await;
    }
}

#[tokio::test]
async fn groups_of_all_protocols_restart_their_nodes_on_the_same_connections() {
    let hosts = Hosts::new().await;
    let all = futures::future::join3(
        Box::pin(restart_each_node::<Raft>(&hosts, GroupId(1))),
        Box::pin(restart_each_node::<Zab>(&hosts, GroupId(2))),
        Box::pin(restart_each_node::<MultiPaxos>(&hosts, GroupId(3))),
    );
    tokio::time::timeout(SOON * 3, all).await.unwrap();
    for host in hosts.0.values() {
        assert_eq!(host.wire.transport.stats().links, 2);
    }
}
