//! Helpers of the driver's tests: runtimes, a clock, state machines and nodes.

use std::future::Future;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::oneshot;
use futures::executor::block_on;
use synod_core::io::StorageError;
use synod_core::mem::{MemNetwork, MemStorage, MemTransport};
use synod_core::replicated_log::LogLimits;
use synod_core::{Chunks, Clock, Instant, LogIndex, NodeId, Role, StateMachine, StateMachineError};
use synod_node::{Config, Environment, Handle, Metrics, Node, NodeError};
use synod_raft::{Config as RaftConfig, Message, Raft};

pub(crate) const SOON: Duration = Duration::from_secs(10);

/// The executor of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rt {
    /// A thread that blocks on the future, without a runtime.
    Bare,
    Tokio,
    Smol,
}

pub(crate) const RUNTIMES: [Rt; 3] = [Rt::Bare, Rt::Tokio, Rt::Smol];

/// A future on an executor. Dropping this stops it.
pub(crate) struct Running<T> {
    result: Option<oneshot::Receiver<T>>,
    _stop: oneshot::Sender<()>,
}

impl<T> Running<T> {
    /// Waits until the future has ended.
    pub(crate) fn join(mut self) -> T {
        let result = self.result.take().unwrap();
        block_on(result).expect("the future has not been dropped")
    }
}

pub(crate) fn spawn<T: Send + 'static>(
    rt: Rt,
    future: impl Future<Output = T> + Send + 'static,
) -> Running<T> {
    let (sender, result) = oneshot::channel();
    let (stop, stopped) = oneshot::channel::<()>();
    let job = async move {
        let future = Box::pin(future);
        if let futures::future::Either::Left((value, _)) =
            futures::future::select(future, stopped).await
        {
            let _nobody_listens = sender.send(value);
        }
    };
    match rt {
        Rt::Bare => drop(std::thread::spawn(|| block_on(job))),
        Rt::Tokio => {
            static TOKIO: OnceLock<tokio::runtime::Runtime> = OnceLock::new();
            let tokio = TOKIO.get_or_init(|| tokio::runtime::Runtime::new().unwrap());
            drop(tokio.spawn(job));
        }
        Rt::Smol => smol::spawn(job).detach(),
    }
    Running {
        result: Some(result),
        _stop: stop,
    }
}

/// A clock with the real time, for any runtime.
#[derive(Clone, Copy)]
pub(crate) struct WallClock(std::time::Instant);

impl WallClock {
    pub(crate) fn new() -> Self {
        Self(std::time::Instant::now())
    }
}

#[async_trait::async_trait]
impl Clock for WallClock {
    fn now(&self) -> Instant {
        Instant::START + self.0.elapsed()
    }

    async fn sleep_until(&self, at: Instant) {
        futures_timer::Delay::new(at.since(self.now())).await;
    }
}

/// A state machine that keeps every command. The response to a command is the number of commands.
/// The answer to any query is all commands, separated by spaces. A command `sleep MS` takes that
/// time, and `panic` panics. Clones share their contents, so that a test can read them.
#[derive(Clone, Default)]
pub(crate) struct Ledger {
    lines: Arc<Mutex<Vec<Bytes>>>,
    /// The last applied entry of a durable ledger. One in memory starts empty each time.
    applied: Arc<Mutex<Option<LogIndex>>>,
    /// The error of its snapshots, if they fail.
    pub(crate) no_snapshots: Option<&'static str>,
    /// Whether it rejects snapshots.
    refuses: Arc<Mutex<bool>>,
}

impl Ledger {
    pub(crate) fn durable() -> Self {
        let ledger = Self::default();
        *ledger.applied.lock().unwrap() = Some(LogIndex::START);
        ledger
    }

    pub(crate) fn refuse_snapshots(&self) {
        *self.refuses.lock().unwrap() = true;
    }

    /// Returns whether the clone of the node is dropped.
    pub(crate) fn is_alone(&self) -> bool {
        Arc::strong_count(&self.lines) == 1
    }

    /// Returns the number of commands.
    pub(crate) fn commands(&self) -> usize {
        self.lines.lock().unwrap().len()
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        let lines = self.lines.lock().unwrap();
        let text = |line: &Bytes| String::from_utf8(line.to_vec()).unwrap();
        lines.iter().map(text).collect()
    }
}

impl StateMachine for Ledger {
    fn apply(&mut self, index: LogIndex, command: &Bytes) -> Bytes {
        if let Some(ms) = command.strip_prefix(b"sleep ") {
            let ms = std::str::from_utf8(ms).unwrap().parse().unwrap();
            std::thread::sleep(Duration::from_millis(ms));
        }
        assert!(command != "panic", "told to");
        let mut lines = self.lines.lock().unwrap();
        lines.push(command.clone());
        if let Some(applied) = &mut *self.applied.lock().unwrap() {
            assert!(index > *applied, "{index} is applied twice");
            *applied = index;
        }
        Bytes::from(lines.len().to_string())
    }

    fn query(&self, _: &Bytes) -> Bytes {
        self.lines.lock().unwrap().join(&b' ').into()
    }

    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        if let Some(why) = self.no_snapshots {
            return Err(StateMachineError::new(why));
        }
        let lines = Bytes::from(self.lines.lock().unwrap().join(&b' '));
        let size = 5;
        let pieces = lines.len().div_ceil(size);
        Ok(Chunks::new((0..pieces).map(move |k| {
            Ok(lines.slice(k * size..lines.len().min((k + 1) * size)))
        })))
    }

    fn restore(&mut self, snapshot: Chunks) -> Result<(), StateMachineError> {
        if *self.refuses.lock().unwrap() {
            return Err(StateMachineError::new("refused"));
        }
        let bytes = snapshot.collect_bytes()?;
        let lines = bytes.split(|b| *b == b' ');
        *self.lines.lock().unwrap() = lines
            .filter(|line| !line.is_empty())
            .map(|line| bytes.slice_ref(line))
            .collect();
        Ok(())
    }

    fn applied(&self) -> LogIndex {
        self.applied.lock().unwrap().unwrap_or(LogIndex::START)
    }
}

pub(crate) fn raft_config(id: u64, voters: &[u64]) -> RaftConfig {
    RaftConfig::builder(NodeId(id))
        .voters(voters.iter().copied().map(NodeId))
        .election_timeout(Duration::from_millis(150)..=Duration::from_millis(300))
        .heartbeat_interval(Duration::from_millis(20))
        .limits(LogLimits {
            retained_entries: 4,
            ..LogLimits::default()
        })
        .build()
        .unwrap()
}

pub(crate) type RaftNode = Node<Raft, MemStorage, MemTransport<Message>, WallClock>;

/// Makes a Raft node in memory.
pub(crate) fn raft_node(
    raft: RaftConfig,
    network: &MemNetwork<Message>,
    storage: &MemStorage,
    ledger: Ledger,
    config: Config,
) -> (RaftNode, Handle) {
    let clock = WallClock::new();
    let environment = Environment {
        storage: storage.clone(),
        transport: network.join(raft.id()),
        clock,
    };
    let opened = block_on(Node::open(environment, ledger, config, |restored| {
        let raft = Raft::new(raft, restored, clock.now());
        raft.map_err(|error| StorageError::Failed(error.to_string()))
    }));
    opened.unwrap()
}

/// A running node, with the parts that tests use.
pub(crate) struct One {
    pub(crate) handle: Handle,
    pub(crate) storage: MemStorage,
    pub(crate) ledger: Ledger,
    pub(crate) running: Running<Result<(), NodeError>>,
}

/// Starts a single-node cluster and waits until it has a leader.
pub(crate) fn one(rt: Rt, config: Config) -> One {
    one_with(rt, config, MemStorage::new(), Ledger::default())
}

pub(crate) fn one_with(rt: Rt, config: Config, storage: MemStorage, ledger: Ledger) -> One {
    let network = MemNetwork::new(1024);
    let raft = raft_config(1, &[1]);
    let (node, handle) = raft_node(raft, &network, &storage, ledger.clone(), config);
    let running = spawn(rt, node.run());
    let leads = handle.wait_for_status(|status| status.role == Role::Leader, SOON);
    block_on(leads).unwrap();
    One {
        handle,
        storage,
        ledger,
        running,
    }
}

/// Three nodes.
pub(crate) struct Three {
    pub(crate) network: MemNetwork<Message>,
    pub(crate) nodes: Vec<One>,
}

pub(crate) fn three(rt: Rt, config: &Config) -> Three {
    let network = MemNetwork::new(1024);
    let nodes = (1..=3).map(|id| {
        let (storage, ledger) = (MemStorage::new(), Ledger::default());
        let raft = raft_config(id, &[1, 2, 3]);
        let (node, handle) = raft_node(raft, &network, &storage, ledger.clone(), config.clone());
        One {
            handle,
            storage,
            ledger,
            running: spawn(rt, node.run()),
        }
    });
    let nodes = nodes.collect();
    Three { network, nodes }
}

impl Three {
    /// Returns the position of the leader, once all nodes follow it.
    pub(crate) fn leader(&self) -> usize {
        let leaders = self.nodes.iter().map(|node| {
            let led = node
                .handle
                .wait_for_status(|status| status.leader.is_some(), SOON);
            block_on(led).unwrap().leader
        });
        let leaders: Vec<_> = leaders.collect();
        self.nodes
            .iter()
            .position(|node| Some(node.handle.node()) == leaders[0])
            .expect("the leader is one of them")
    }
}

/// Waits until the counters of the node have these values. They are published at the end of a turn,
/// which may be later than an answer.
pub(crate) fn counted(handle: &Handle, so: impl Fn(&Metrics) -> bool) -> Metrics {
    let started = std::time::Instant::now();
    loop {
        let metrics = handle.metrics();
        if so(&metrics) {
            return metrics;
        }
        assert!(started.elapsed() < SOON, "not by now: {metrics:?}");
        std::thread::yield_now();
    }
}

pub(crate) fn text(bytes: &Bytes) -> &str {
    std::str::from_utf8(bytes).unwrap()
}
