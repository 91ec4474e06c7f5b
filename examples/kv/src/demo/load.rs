//! The load: concurrent clients with commands from the input and generated ones.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use synod_core::client::ClientError;
use synod_core::machine::mix;
use synod_core::{NodeId, ReadLevel};
use synod_sim::linear::{KvAction, KvOp, KvRet};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::input::{RESERVED, Source};
use super::record::Recorder;
use super::views::Views;
use crate::client::{Addresses, KvClient};
use crate::store::{Answer, Change};

/// The time-out for requests of the demonstration.
pub const PATIENCE: Duration = Duration::from_secs(8);

/// The generated operations on one set of keys, after which there is a new set. So the history of a
/// key is short enough for a quick check, and has enough contention.
const OPS_PER_SET: u64 = 1500;

/// The number of keys of each kind in a set.
const KEYS_PER_SET: u64 = 5;

/// The shared state of the load.
#[derive(Debug)]
pub struct Shared {
    /// The addresses for clients.
    pub cluster: Arc<Addresses>,
    /// The operations of the clients and their results.
    pub recorder: Recorder,
    /// The status of each node.
    pub views: Views,
    /// Whether the clients shall end.
    pub stop: AtomicBool,
    /// The time-out of a request.
    pub(crate) patience: Duration,
    /// The number of commands from the input that clients have, and how many of them are complete.
    pub(crate) input_taken: AtomicU64,
    pub(crate) input_done: AtomicU64,
    /// The nodes that have lost their disk or were replaced, and will not return.
    pub retired: Mutex<BTreeSet<NodeId>>,
    /// Whether the input has ended.
    pub(crate) input_ended: AtomicBool,
    seed: u64,
    generated: AtomicU64,
}

impl Shared {
    /// Makes the state for a load on this cluster, which is generated from `seed`.
    #[must_use]
    pub fn new(cluster: Arc<Addresses>, seed: u64, patience: Duration) -> Self {
        Self {
            cluster,
            patience,
            recorder: Recorder::new(),
            views: Views::default(),
            stop: AtomicBool::new(false),
            input_taken: AtomicU64::new(0),
            input_done: AtomicU64::new(0),
            input_ended: AtomicBool::new(false),
            retired: Mutex::default(),
            seed,
            generated: AtomicU64::new(0),
        }
    }

    /// Describes the progress of the input.
    pub(crate) fn input(&self) -> String {
        let done = self.input_done.load(Ordering::Relaxed);
        let all = self.input_ended.load(Ordering::Relaxed)
            && done == self.input_taken.load(Ordering::Relaxed);
        let rest = if all {
            ""
        } else {
            "; time was up before the rest of them"
        };
        format!("{done} commands came from the input{rest}")
    }

    /// Returns the address of one node, for a client of that node alone.
    #[must_use]
    pub fn only(&self, node: NodeId) -> Arc<Addresses> {
        let address = self.cluster.get(&node).cloned();
        Arc::new(address.into_iter().map(|address| (node, address)).collect())
    }

    /// Carries out one operation and records it.
    ///
    /// # Errors
    ///
    /// The reason why there is no answer.
    pub async fn perform(
        &self,
        client: &mut KvClient,
        id: u64,
        op: KvOp,
    ) -> Result<KvRet, ClientError> {
        let operation = self.recorder.invoke(id, op.clone());
        let answer = perform(client, op, self.patience).await;
        self.recorder.resolve(operation, answer.clone());
        answer
    }
}

async fn perform(
    client: &mut KvClient,
    op: KvOp,
    patience: Duration,
) -> Result<KvRet, ClientError> {
    let change = match op.action {
        KvAction::Get => {
            let value = client
                .get(op.key, ReadLevel::Linearizable, patience)
                .await?;
            return Ok(KvRet::Value(value));
        }
        KvAction::Put(value) => Change::Put(value),
        KvAction::Append(tail) => Change::Append(tail),
        KvAction::Delete => Change::Delete,
        KvAction::Cas {
            expected,
            new: Some(new),
        } => Change::Cas(expected, new),
        other => {
            return Err(ClientError::Refused(
                format!("{other:?} is not offered").into(),
            ));
        }
    };
    let deleted = change == Change::Delete;
    match client.change(op.key, change, patience).await? {
        Answer::Done => Ok(KvRet::Done),
        Answer::Length(length) => {
            let length = usize::try_from(length);
            length
                .map(KvRet::Length)
                .map_err(|error| ClientError::Refused(error.to_string().into()))
        }
        Answer::Was(was) if deleted => Ok(KvRet::Deleted(was)),
        Answer::Was(was) => Ok(KvRet::Swapped(was)),
        Answer::Malformed => Err(ClientError::Refused("the store does not understand".into())),
    }
}

/// Starts the clients as tasks. They end when [`Shared::stop`] is set.
pub(crate) fn start(
    shared: &Arc<Shared>,
    clients: u64,
    source: Source,
) -> JoinSet<Result<(), String>> {
    let mut tasks = JoinSet::new();
    let mut queues = Vec::new();
    for id in 1..=clients {
        let (queue, commands) = mpsc::channel(64);
        queues.push(queue);
        tasks.spawn(client(id, Arc::clone(shared), commands));
    }
    let commands = source.read();
    let shared = Arc::clone(shared);
    tasks.spawn(async move {
        tokio::select! {
            sent = distribute(&shared, commands, queues) => sent,
            () = stopped(&shared) => Ok(()),
        }
    });
    tasks
}

async fn stopped(shared: &Shared) {
    while !shared.stop.load(Ordering::Relaxed) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Distributes the commands of the input to the clients. All commands on a key go to the same
/// client, so that they take effect in the order of the input.
async fn distribute(
    shared: &Shared,
    mut commands: mpsc::Receiver<Result<KvOp, String>>,
    queues: Vec<mpsc::Sender<KvOp>>,
) -> Result<(), String> {
    while let Some(command) = commands.recv().await {
        let command = command?;
        let hash = command
            .key
            .iter()
            .fold(0, |hash, byte| mix(hash, u64::from(*byte)));
        let queue = usize::try_from(hash % queues.len() as u64).unwrap_or(0);
        if queues[queue].send(command).await.is_err() {
            return Ok(());
        }
        shared.input_taken.fetch_add(1, Ordering::Relaxed);
    }
    shared.input_ended.store(true, Ordering::Relaxed);
    Ok(())
}

async fn client(
    id: u64,
    shared: Arc<Shared>,
    mut commands: mpsc::Receiver<KvOp>,
) -> Result<(), String> {
    let mut client = KvClient::new(Arc::clone(&shared.cluster))?;
    let mut last = None;
    while !shared.stop.load(Ordering::Relaxed) {
        let from_input = commands.try_recv().ok();
        let is_input = from_input.is_some();
        let op = from_input.unwrap_or_else(|| generate(id, &shared, last.take()));
        let key = op.key.clone();
        let answer = shared.perform(&mut client, id, op).await;
        if is_input {
            shared.input_done.fetch_add(1, Ordering::Relaxed);
        } else if let Ok(KvRet::Value(value)) = answer {
            last = Some((key, value));
        }
    }
    Ok(())
}

/// Generates an operation: reads and appends of unique tokens on lists, and reads, puts, swaps and
/// deletes on registers. `last` is the last read of this client.
#[must_use]
pub fn generate(id: u64, shared: &Shared, last: Option<(Bytes, Option<Bytes>)>) -> KvOp {
    let n = shared.generated.fetch_add(1, Ordering::Relaxed);
    let draw = mix(shared.seed, n);
    let set = n / OPS_PER_SET;
    let key = draw % KEYS_PER_SET;
    let list = || Bytes::from(format!("{RESERVED}list:{set}:{key}"));
    let register = || Bytes::from(format!("{RESERVED}register:{set}:{key}"));
    let value = Bytes::from(format!("{id}.{n}"));
    match draw / KEYS_PER_SET % 100 {
        0..40 => KvOp::new(list(), KvAction::Append(format!("{id}.{n};").into())),
        40..60 => KvOp::new(list(), KvAction::Get),
        60..75 => KvOp::new(register(), KvAction::Get),
        75..78 => KvOp::new(register(), KvAction::Delete),
        _ => match last {
            Some((key, expected)) if key.starts_with(b"demo:register:") => {
                let new = Some(value);
                KvOp::new(key, KvAction::Cas { expected, new })
            }
            _ => KvOp::new(register(), KvAction::Put(value)),
        },
    }
}
