//! Three Raft nodes on smol that count commands, on the queues of `transport` and any storage.

use std::error::Error;
use std::time::Duration;

use synod_core::{Decode, Encode};
use synod_node::clock::AsyncIoClock;
use synod_node::{
    Bytes, Chunks, Config, Environment, LogIndex, LogStorage, Node, NodeId, ReadLevel,
    StateMachine, StateMachineError,
};

use super::transport::{Broker, Queue};

const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

const SOON: Duration = Duration::from_secs(20);

/// Starts the nodes, adds 100 commands with a snapshot between them, and stops the nodes. Returns
/// the count on each.
pub(crate) async fn count<S: LogStorage + 'static>(
    open: impl Fn(NodeId) -> Result<S, Box<dyn Error>>,
) -> Result<Vec<u64>, Box<dyn Error>> {
    let broker = Broker::default();
    let mut nodes = Vec::new();
    let mut tasks = Vec::new();
    for id in VOTERS {
        let environment = Environment {
            storage: open(id)?,
            transport: Queue::join(broker.clone(), id),
            clock: AsyncIoClock::new(),
        };
        let raft = synod_raft::Config::builder(id).voters(VOTERS).build()?;
        let (node, handle) =
            Node::from_config(environment, Count(0), Config::default(), raft).await?;
        tasks.push(smol::spawn(node.run()));
        nodes.push(handle);
    }
    for node in &nodes {
        node.wait_for_status(|it| it.leader.is_some(), SOON).await?;
    }

    for number in 0..100 {
        nodes[0].propose(Bytes::from("one more")).await?;
        if number == 50 {
            nodes[0].snapshot().await?;
        }
    }
    let mut counts = Vec::new();
    for node in &nodes {
        let read = node.read(Bytes::new(), ReadLevel::Linearizable).await?;
        counts.push(u64::decode_all(read.response)?);
    }

    for (node, task) in nodes.iter().zip(tasks) {
        node.shutdown().await;
        task.await?;
    }
    Ok(counts)
}

/// A state machine that counts commands.
struct Count(u64);

impl StateMachine for Count {
    fn apply(&mut self, _: LogIndex, _: &Bytes) -> Bytes {
        self.0 += 1;
        self.0.to_bytes()
    }

    fn query(&self, _: &Bytes) -> Bytes {
        self.0.to_bytes()
    }

    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        Ok(Chunks::from(self.0.to_bytes()))
    }

    fn restore(&mut self, snapshot: Chunks) -> Result<(), StateMachineError> {
        let count = u64::decode_all(snapshot.collect_bytes()?);
        self.0 = count.map_err(|error| StateMachineError::new(error.to_string()))?;
        Ok(())
    }
}
