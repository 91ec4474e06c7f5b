//! Runtimes, a state machine, and Raft nodes in memory.
#![allow(dead_code, reason = "each test program takes what it needs")]

use std::future::Future;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::oneshot;
use futures::executor::block_on;
use futures::future::{BoxFuture, Either, select};
use synod_core::mem::{MemNetwork, MemStorage};
use synod_core::replicated_log::LogLimits;
use synod_core::{
    Chunks, Clock, LogIndex, NodeId, ReadLevel, Role, Sessions, StateMachine, StateMachineError,
    Status,
};
use synod_node::clock::{AsyncIoClock, TokioClock};
use synod_node::stream::{AsyncIoTcp, Network, TokioTcp};
use synod_node::{ApplyOn, Config, ConfigBuilder, Handle, Metrics, NodeError, ProposeResponse};
use synod_raft::{ConfigBuilder as RaftBuilder, Message};

use crate::cluster::{Run, SOON, open, raft, reach, start_on};

/// The executor of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rt {
    /// A thread that blocks on the future, without a runtime.
    Bare,
    Tokio,
    Smol,
}

impl Rt {
    /// Runs a job. On tokio, it uses the runtime of the test if there is one.
    pub(crate) fn detach(self, job: BoxFuture<'static, ()>) {
        static TOKIO: OnceLock<tokio::runtime::Runtime> = OnceLock::new();
        let shared = || TOKIO.get_or_init(|| tokio::runtime::Runtime::new().unwrap());
        match self {
            Self::Bare => drop(std::thread::spawn(|| block_on(job))),
            Self::Tokio if tokio::runtime::Handle::try_current().is_ok() => drop(tokio::spawn(job)),
            Self::Tokio => drop(shared().spawn(job)),
            Self::Smol => smol::spawn(job).detach(),
        }
    }

    /// Listens on a free port of loopback, and returns its address.
    pub(crate) async fn bind(self) -> (Box<dyn Network>, String) {
        if let Self::Tokio = self {
            let tcp = TokioTcp::bind("127.0.0.1:0").await.unwrap();
            let address = tcp.local_addr().unwrap().to_string();
            return (Box::new(tcp), address);
        }

        let tcp = AsyncIoTcp::bind("127.0.0.1:0").await.unwrap();
        let address = tcp.local_addr().unwrap().to_string();
        (Box::new(tcp), address)
    }

    pub(crate) fn clock(self) -> Arc<dyn Clock> {
        match self {
            Self::Tokio => Arc::new(TokioClock::new()),
            Self::Bare | Self::Smol => Arc::new(AsyncIoClock::new()),
        }
    }
}

pub(crate) const RUNTIMES: [Rt; 3] = [Rt::Bare, Rt::Tokio, Rt::Smol];
pub(crate) const PLACES: [ApplyOn; 2] = [ApplyOn::Thread, ApplyOn::Driver];

pub(crate) fn applying_on(place: ApplyOn) -> Config {
    Config::builder().apply_on(place).build().unwrap()
}

/// A future on an executor. Dropping this stops it.
pub(crate) struct Running<T> {
    result: oneshot::Receiver<T>,
    _stop: oneshot::Sender<()>,
}

impl<T> Running<T> {
    /// Waits until the future has ended.
    pub(crate) fn join(self) -> T {
        block_on(self.result).expect("the future has not been dropped")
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
        if let Either::Left((value, _)) = select(future, stopped).await {
            let _nobody_listens = sender.send(value);
        }
    };
    rt.detach(Box::pin(job));
    Running {
        result,
        _stop: stop,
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

pub(crate) fn raft_config(id: u64, voters: &[u64]) -> RaftBuilder {
    raft(id, voters)
        .election_timeout(Duration::from_millis(150)..=Duration::from_millis(300))
        .heartbeat_interval(Duration::from_millis(20))
        .limits(LogLimits {
            retained_entries: 4,
            ..LogLimits::default()
        })
}

/// Starts a node without a thread of its own, for tests in tokio's virtual time.
pub(crate) async fn in_virtual_time(
    network: &MemNetwork<Message>,
    raft: RaftBuilder,
    ledger: Ledger,
    config: ConfigBuilder,
) -> (Handle, MemStorage) {
    let raft = raft.build().unwrap();
    let config = config.apply_on(ApplyOn::Driver).build().unwrap();
    let disk = MemStorage::new();
    let started = start_on(network.join(raft.id()), raft, disk.clone(), ledger, config);
    (started.await.0, disk)
}

/// The parts of a node in memory. The default is a new single-node cluster.
#[derive(Default)]
pub(crate) struct Setup {
    pub(crate) config: Config,
    pub(crate) storage: MemStorage,
    pub(crate) ledger: Ledger,
    pub(crate) has_sessions: bool,
}

impl Setup {
    pub(crate) fn of(config: Config) -> Self {
        Self {
            config,
            ..Self::default()
        }
    }

    /// Makes the node, and does not run it.
    pub(crate) fn idle(&self) -> (Run, Handle) {
        self.open(&MemNetwork::new(16), 1, &[1])
    }

    fn open(&self, network: &MemNetwork<Message>, id: u64, voters: &[u64]) -> (Run, Handle) {
        let machine: Box<dyn StateMachine + Send> = match self.has_sessions {
            true => Box::new(Sessions::new(self.ledger.clone(), Default::default())),
            false => Box::new(self.ledger.clone()),
        };
        let raft = raft_config(id, voters).build().unwrap();
        let transport = network.join(NodeId(id));
        let parts = (self.storage.clone(), transport, AsyncIoClock::new());
        block_on(open(raft, parts, machine, self.config.clone()))
    }

    fn run(self, rt: Rt, network: MemNetwork<Message>, id: u64, voters: &[u64]) -> One {
        let (run, handle) = self.open(&network, id, voters);
        One {
            handle,
            network,
            storage: self.storage,
            ledger: self.ledger,
            running: spawn(rt, run),
        }
    }
}

/// A running node, with the parts that tests use.
pub(crate) struct One {
    pub(crate) handle: Handle,
    pub(crate) network: MemNetwork<Message>,
    pub(crate) storage: MemStorage,
    pub(crate) ledger: Ledger,
    pub(crate) running: Running<Result<(), NodeError>>,
}

impl One {
    pub(crate) fn propose(&self, command: &'static str) -> ProposeResponse {
        block_on(self.handle.propose(command.into())).unwrap()
    }

    /// Proposes the commands `entry0`, `entry1` and so on.
    pub(crate) fn fill(&self, count: usize) {
        let commands = (0..count).map(|k| Bytes::from(format!("entry{k}")));
        for outcome in block_on(self.handle.propose_many(commands)) {
            outcome.unwrap();
        }
    }

    /// Returns all commands, by a linearizable read.
    pub(crate) fn read(&self) -> String {
        let read = self.handle.read(Bytes::new(), ReadLevel::Linearizable);
        text(&block_on(read).unwrap().response).to_owned()
    }

    pub(crate) fn reach(&self, condition: impl Fn(&Status) -> bool) -> Status {
        block_on(reach(&self.handle, &condition))
    }

    /// Shuts the node down, and returns its storage for the next start.
    pub(crate) fn stop(self) -> MemStorage {
        block_on(self.handle.shutdown());
        self.running.join().unwrap();
        self.storage.restart()
    }
}

/// Starts a single-node cluster and waits until it has a leader.
pub(crate) fn one(rt: Rt, config: Config) -> One {
    one_with(rt, config, MemStorage::new(), Ledger::default())
}

pub(crate) fn one_with(rt: Rt, config: Config, storage: MemStorage, ledger: Ledger) -> One {
    let setup = Setup {
        storage,
        ledger,
        ..Setup::of(config)
    };
    let node = setup.run(rt, MemNetwork::new(16), 1, &[1]);
    node.reach(|status| status.role == Role::Leader);
    node
}

/// Starts three voters, and does not wait for an election.
pub(crate) fn voters(rt: Rt, setup: &dyn Fn() -> Setup) -> [One; 3] {
    let network = MemNetwork::new(1024);
    [1, 2, 3].map(|id| setup().run(rt, network.clone(), id, &[1, 2, 3]))
}

/// Starts three voters. Returns them once all know a leader, which is the first.
pub(crate) fn three(rt: Rt, config: &Config) -> [One; 3] {
    let mut nodes = voters(rt, &|| Setup::of(config.clone()));
    let [status, ..] = nodes.each_ref().map(|it| it.reach(|s| s.leader.is_some()));
    nodes.sort_by_key(|node| Some(node.handle.node()) != status.leader);
    nodes
}

/// Waits until another thread has made a condition true.
#[track_caller]
pub(crate) fn until(condition: impl Fn() -> bool) {
    let started = std::time::Instant::now();
    while !condition() {
        assert!(started.elapsed() < SOON, "the condition is still false");
        std::thread::yield_now();
    }
}

/// Waits until the counters of the node have these values. They are published at the end of a turn,
/// which may be later than an answer.
#[track_caller]
pub(crate) fn counted(handle: &Handle, so: impl Fn(&Metrics) -> bool) -> Metrics {
    until(|| so(&handle.metrics()));
    handle.metrics()
}

pub(crate) fn text(bytes: &Bytes) -> &str {
    std::str::from_utf8(bytes).unwrap()
}
