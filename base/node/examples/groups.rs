//! 100 Raft groups on three hosts, with one port for each host. The idle groups stop their
//! heartbeats. Then one host fails, and every group continues on the other two.
//!
//! Run it with `cargo run -p synod-node --example groups`.

#![allow(clippy::print_stdout, reason = "an example tells what it does")]

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use synod_core::mem::MemStorage;
use synod_node::clock::TokioClock;
use synod_node::multiplex::{MultiplexConfig, Multiplexer, Packet};
use synod_node::stream::{InsecurePlaintext, StreamConfig, StreamTransport, TokioTcp};
use synod_node::{
    ApplyOn, Bytes, Chunks, ClusterId, Config, Environment, GroupId, Handle, LogIndex, Node,
    NodeId, ReadLevel, StateMachine, StateMachineError,
};
use tokio::time::{Instant, sleep};

type Result<T, E = Box<dyn Error>> = std::result::Result<T, E>;

const HOSTS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const GROUPS: u64 = 100;

#[tokio::main]
async fn main() -> Result<()> {
    let (mut listeners, mut addresses) = (Vec::new(), Vec::new());
    for id in HOSTS {
        let listener = TokioTcp::bind("127.0.0.1:0").await?;
        addresses.push((id, listener.local_addr()?.to_string()));
        listeners.push((id, listener));
    }
    let hosts = listeners
        .into_iter()
        .map(|(id, tcp)| Host::start(id, tcp, &addresses));
    let hosts = try_join_all(hosts).await?;

    write_and_read(&hosts[0], &hosts[1], "first").await?;
    let connections = hosts[0].shared.links().len();
    println!("{GROUPS} groups have a value; host 1 has {connections} connections");

    retry(|| check_silence(&hosts)).await?;
    println!("the idle groups have sent no message for half a second");

    hosts[0].shared.close();
    write_and_read(&hosts[1], &hosts[2], "second").await?;
    println!("without host 1, {GROUPS} groups have a new value");
    Ok(())
}

/// A host with one node of each group.
struct Host {
    shared: StreamTransport<Packet>,
    nodes: Vec<Handle>,
}

impl Host {
    async fn start(id: NodeId, tcp: TokioTcp, addresses: &[(NodeId, String)]) -> Result<Self> {
        let mut config = StreamConfig::builder(id, ClusterId(0x5c1e_93a7_04bd_62f8));
        for (peer, address) in addresses.iter().filter(|(peer, _)| *peer != id) {
            config = config.peer(*peer, address);
        }
        let clock = Arc::new(TokioClock::new());
        let (shared, connections) =
            StreamTransport::new(config.build()?, clock, tcp, InsecurePlaintext);
        let config = MultiplexConfig::builder(id).on_fault(|fault| println!("{fault}"));
        let (multiplexer, routing) = Multiplexer::new(config.build()?, shared.clone());
        tokio::spawn(connections);
        tokio::spawn(routing);

        let nodes = (0..GROUPS).map(|group| start_node(&multiplexer, id, GroupId(group)));
        let nodes = try_join_all(nodes).await?;
        Ok(Self { shared, nodes })
    }
}

async fn start_node(multiplexer: &Multiplexer, id: NodeId, group: GroupId) -> Result<Handle> {
    let environment = Environment {
        storage: MemStorage::new(), // or a `Wal` in a directory for this group
        transport: multiplexer.open(group)?,
        clock: TokioClock::new(),
    };
    let raft = synod_raft::Config::builder(id)
        .voters(HOSTS)
        // With one seed for all groups, the same host would win every election.
        .seed(group.0)
.quiesce_after(Duration::from_secs(2))
        .heartbeat_interval(Duration::from_millis(250))
        .election_timeout(Duration::from_secs(1)..=Duration::from_secs(2))
        .build()?;
    let config = Config::builder()
        .name(group.to_string())
        .apply_on(ApplyOn::Driver)
        .build()?;
    let (node, handle) = Node::from_config(environment, Register::default(), config, raft).await?;
    tokio::spawn(node.run());
    Ok(handle)
}

/// Writes a value to every group on one host, and reads it on another.
async fn write_and_read(writer: &Host, reader: &Host, text: &str) -> Result<()> {
    let groups = (0..writer.nodes.len()).map(async |group| {
        let value = Bytes::from(format!("{text} value of group {group}"));
        retry(|| writer.nodes[group].propose(value.clone())).await?;
        let read = retry(|| reader.nodes[group].read(Bytes::new(), ReadLevel::Linearizable));
        assert_eq!(read.await?.response, value);
        Ok(())
    });
    try_join_all(groups).await.map(drop)
}

/// Checks that no host sends a message during two heartbeat intervals.
async fn check_silence(hosts: &[Host]) -> Result<()> {
    let sent = || -> u64 { hosts.iter().map(|host| host.shared.stats().sent).sum() };
    let before = sent();
    sleep(Duration::from_millis(500)).await;
    match sent() - before {
        0 => Ok(()),
        count => Err(format!("idle groups have sent {count} messages").into()),
    }
}

/// Repeats a request until it succeeds. Commands that must take effect at most once need
/// `synod_node::client` instead.
async fn retry<T, E, F: Future<Output = Result<T, E>>>(request: impl Fn() -> F) -> Result<T, E> {
    let deadline = Instant::now() + Duration::from_secs(25);
    loop {
        match request().await {
            Err(_) if Instant::now() < deadline => sleep(Duration::from_millis(50)).await,
            outcome => return outcome,
        }
    }
}

/// The state of a group: its latest command.
#[derive(Default)]
struct Register(Bytes);

impl StateMachine for Register {
    fn apply(&mut self, _: LogIndex, command: &Bytes) -> Bytes {
        std::mem::replace(&mut self.0, command.clone())
    }

    fn query(&self, _: &Bytes) -> Bytes {
        self.0.clone()
    }

    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        Ok(Chunks::from(self.0.clone()))
    }

    fn restore(&mut self, snapshot: Chunks) -> Result<(), StateMachineError> {
        self.0 = snapshot.collect_bytes()?;
        Ok(())
    }
}
