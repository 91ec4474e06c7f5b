//! Our own machines, `synod-raft`, `synod-paxos` and `synod-zab`.

use bytes::Bytes;
use synod_core::machine::{Batch, Envelope, Link, LinkId, LoadId, OutputSink, WriteId};
use synod_core::replicated_log::{Entries, EntryKind, LogEvent, LogLoad, LogRecord, Restored};
use synod_core::{Encode, Instant, NodeId, ReplicatedLog, Role};
use synod_paxos::log::MultiPaxos;
use synod_raft::Raft;
use synod_zab::Zab;

use crate::payload::{self, Digest};
use crate::subject::{LEADER, Network, Subject};
use crate::work::Work;

/// Starts a node of a cluster with the default settings.
pub(super) type Start<L> = fn(NodeId, &[NodeId]) -> L;

pub(super) fn raft(id: NodeId, ids: &[NodeId]) -> Raft {
    let config = synod_raft::Config::builder(id)
        .voters(ids.iter().copied())
        .seed(id.0)
        .build()
        .expect("the defaults are valid");
    Raft::new(config, Restored::default(), Instant::START).expect("an empty storage")
}

pub(super) fn multi_paxos(id: NodeId, ids: &[NodeId]) -> MultiPaxos {
    let config = synod_paxos::log::Config::builder(id)
        .voters(ids.iter().copied())
        .seed(id.0)
        .build()
        .expect("the defaults are valid");
    MultiPaxos::new(config, Restored::default(), Instant::START).expect("an empty storage")
}

pub(super) fn zab(id: NodeId, ids: &[NodeId]) -> Zab {
    let config = synod_zab::Config::builder(id)
        .voters(ids.iter().copied())
        .seed(id.0)
        .build()
        .expect("the defaults are valid");
    Zab::new(config, Restored::default(), Instant::START).expect("an empty storage")
}

/// A cluster with the default limits. The first node here has the greatest id there: among equals ZAB elects that.
pub(super) struct Synod<L: ReplicatedLog> {
    nodes: Vec<L>,
    network: Network<Envelope<L::Message>>,
    now: Instant,
    /// What each node has handed out: the runs themselves, which are shared and not copied.
    handed: Vec<Vec<Entries>>,
    committed: Vec<u64>,
}

impl<L: ReplicatedLog<Message: Encode>> Synod<L> {
    pub(super) fn new(work: &Work, start: Start<L>) -> Self {
        let ids: Vec<NodeId> = (1..=work.nodes as u64).rev().map(NodeId).collect();
        // One run for each window, and a few for the election and the windows that are not full.
        let runs = (work.warm_up() + work.entries) / work.window + 8;
        let runs = usize::try_from(runs).expect("the entries fit into memory");
        let mut cluster = Self {
            nodes: ids.iter().map(|id| start(*id, &ids)).collect(),
            network: Network::new(work.nodes),
            now: Instant::START,
            handed: ids.iter().map(|_| Vec::with_capacity(runs)).collect(),
            committed: vec![0; work.nodes],
        };
        for (at, id) in ids.iter().enumerate() {
            for peer in ids.iter().filter(|peer| *peer != id) {
                cluster.nodes[at].link(cluster.now, *peer, Link::Up(LinkId(1)));
            }
        }
        // ZAB elects as soon as the links are up. With the jump in time first, five nodes would elect another one.
        while cluster.turn() {}
        // The first node times out first: nobody else is told the time.
        cluster.now = Instant::from_millis(10_000);
        cluster.nodes[LEADER].tick(cluster.now);
        while cluster.turn() {}
        for _ in 0..4 {
            cluster.idle();
            while cluster.turn() {}
        }
        assert_eq!(cluster.nodes[LEADER].status().role, Role::Leader);
        cluster
    }

    /// Carries out what a node asks for. A write is durable at once: the handed out records are the storage, and
    /// the log that the bench reads at the end is what was handed out to the state machine.
    fn act(&mut self, at: usize) {
        let mut sink = Sink {
            nodes: self.nodes.len(),
            now: self.now,
            network: &mut self.network,
            handed: &mut self.handed[at],
            committed: &mut self.committed[at],
        };
        self.nodes[at].drain(&mut sink);
    }

    fn handle_all(&mut self, at: usize) -> bool {
        let node = &mut self.nodes[at];
        let mut any = false;
        while let Some(envelope) = self.network.receive(at) {
            node.step(self.now, envelope);
            any = true;
        }
        any
    }
}

/// The network, the storage and the state machine of one node.
struct Sink<'a, M> {
    nodes: usize,
    now: Instant,
    network: &'a mut Network<Envelope<M>>,
    handed: &'a mut Vec<Entries>,
    committed: &'a mut u64,
}

impl<L: ReplicatedLog> OutputSink<L> for Sink<'_, L::Message> {
    #[inline(always)]
    fn send(&mut self, envelope: Envelope<L::Message>) {
        self.network
            .send(position(envelope.to, self.nodes), envelope);
    }

    #[inline(always)]
    fn persist(&mut self, node: &mut L, write: WriteId, _records: Batch<LogRecord>) {
        node.persisted(self.now, write);
    }

    fn load(&mut self, _: &mut L, _: LoadId, _: LogLoad) {
        unreachable!("nothing has left memory");
    }

    #[inline(always)]
    fn event(&mut self, node: &mut L, event: L::Event) {
        if let LogEvent::Committed(committed) = event {
            let commands = committed
                .iter()
                .filter(|(_, kind, ..)| *kind == EntryKind::Command);
            *self.committed += commands.count() as u64;
            node.applied(self.now, committed.last());
            self.handed.push(committed.entries);
        }
    }
}

fn position(id: NodeId, nodes: usize) -> usize {
    nodes - usize::try_from(id.0).expect("as many nodes as fit into memory")
}

impl<L: ReplicatedLog<Message: Encode>> Subject for Synod<L> {
    type Command = Bytes;

    fn command(payload: &[u8]) -> Bytes {
        payload::shared(payload)
    }

    fn propose(&mut self, command: Bytes) {
        self.nodes[LEADER]
            .propose(self.now, command)
            .expect("the window is below the limits");
    }

    fn turn(&mut self) -> bool {
        self.act(LEADER);
        let mut any = false;
        for follower in LEADER + 1..self.nodes.len() {
            any |= self.handle_all(follower);
            self.act(follower);
        }
        any |= self.handle_all(LEADER);
        self.act(LEADER);
        any
    }

    fn idle(&mut self) {
        if let Some(wake) = self.nodes[LEADER].deadline() {
            self.now = self.now.max(wake.at);
            self.nodes[LEADER].tick(self.now);
        }
    }

    fn committed(&self, node: usize) -> u64 {
        self.committed[node]
    }

    fn messages(&self) -> u64 {
        self.network.sent()
    }

    fn weigh(&mut self) {
        self.network.weigh(|envelope, buffer| {
            envelope.message.encode(buffer);
            buffer.len()
        });
    }

    fn wire_bytes(&self) -> Option<u64> {
        self.network.bytes()
    }

    fn digest(&self, node: usize) -> Option<Digest> {
        let mut digest = Digest::default();
        for (_, entry) in self.handed[node].iter().flat_map(Entries::iter) {
            if entry.kind == EntryKind::Command {
                digest.add(&entry.payload);
            }
        }
        Some(digest)
    }
}
