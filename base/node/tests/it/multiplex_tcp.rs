//! Multiplexers over TCP on loopback: the conformance suite, and nodes of all protocols.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use synod_core::io::TransportError;
use synod_core::replicated_log::LogConfig;
use synod_core::{Decode, Encode, ReplicatedLog, conform};
use synod_node::clock::TokioClock;
use synod_node::multiplex::{GroupTransport, MultiplexConfig, Multiplexer, Packet};
use synod_node::stream::{InsecurePlaintext, StreamConfig, StreamTransport, TokioTcp};
use synod_node::wal::WalConfig;
use synod_node::{Bytes, ClusterId, Config, Environment, GroupId, Handle, Node, NodeError, NodeId};
use tokio::task::JoinHandle;

use crate::cluster::{Disks, SOON};
use crate::driver_support::Ledger;

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

struct Hosts(BTreeMap<NodeId, Host>);

struct Host {
    multiplexer: Multiplexer,
    shared: StreamTransport<Packet>,
    address: String,
    disks: Disks,
}

impl Hosts {
    async fn new() -> Self {
        let mut hosts = BTreeMap::<NodeId, Host>::new();
        for id in IDS {
            let tcp = TokioTcp::bind("127.0.0.1:0").await.unwrap();
            let address = tcp.local_addr().unwrap().to_string();
            // Frames are shorter than the messages of the groups, and than a usual fragment.
            let config = StreamConfig::builder(id, ClusterId(1)).max_frame(4096);
            let config = config.accept_unknown(true).build().unwrap();
            let clock = Arc::new(TokioClock::new());
            let (shared, connections) = StreamTransport::new(config, clock, tcp, InsecurePlaintext);
            for (peer, host) in &hosts {
                shared.set_peer(*peer, &host.address).unwrap();
            }
            let config = MultiplexConfig::builder(id).max_message_bytes(2 << 20);
            let config = config.max_link_bytes(4 << 20).build().unwrap();
            let (multiplexer, routing) = Multiplexer::new(config, shared.clone());
            tokio::spawn(connections);
            tokio::spawn(routing);
            hosts.insert(
                id,
                Host {
                    multiplexer,
                    shared,
                    address,
                    disks: Disks::new(),
                },
            );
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
        let (dialler, peer) = (&self.0[&one.max(other)].shared, one.min(other));
        dialler.remove_peer(peer);
        dialler.set_peer(peer, &self.0[&peer].address).is_ok()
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
    while nodes[0]
        .handle
        .propose(command.clone().into())
        .await
        .is_err()
    {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    while !nodes
        .iter()
        .all(|node| node.ledger.lines().contains(&command))
    {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn restart_each_node<P>(hosts: &Hosts, group: GroupId, protocol: fn(NodeId) -> P)
where
    P: LogConfig<Log: Send + 'static>,
    P::Log: ReplicatedLog<Message: Encode + Decode + Send, Detail: Send + Sync>,
{
    let start = async |id| {
        let (host, ledger) = (&hosts.0[&id], Ledger::default());
        let wal = WalConfig::builder().group(group).build().unwrap();
        let environment = Environment {
            storage: host.disks.open(group.0, wal),
            transport: host.multiplexer.open(group).unwrap(),
            clock: TokioClock::new(),
        };
        let opened =
            Node::from_config(environment, ledger.clone(), Config::default(), protocol(id));
        let (node, handle) = opened.await.unwrap();
        Replica {
            handle,
            ledger,
            running: tokio::spawn(node.run()),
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
        let lines = node.ledger.lines();
        assert!(
            lines
                .iter()
                .all(|line| line.starts_with(&group.to_string()))
        );
        node.handle.shutdown().await;
    }
}

#[tokio::test]
async fn groups_of_all_protocols_restart_their_nodes_on_the_same_connections() {
    let hosts = Hosts::new().await;
    let raft = |id| synod_raft::Config::builder(id).voters(IDS).build().unwrap();
    let zab = |id| synod_zab::Config::builder(id).voters(IDS).build().unwrap();
    let paxos = |id| {
        synod_paxos::log::Config::builder(id)
            .voters(IDS)
            .build()
            .unwrap()
    };
    let all = futures::future::join3(
        Box::pin(restart_each_node(&hosts, GroupId(1), raft)),
        Box::pin(restart_each_node(&hosts, GroupId(2), zab)),
        Box::pin(restart_each_node(&hosts, GroupId(3), paxos)),
    );
    tokio::time::timeout(SOON * 3, all).await.unwrap();
    assert!(hosts.0.values().all(|host| host.shared.stats().links == 2));
}
