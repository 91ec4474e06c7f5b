//! The `omnipaxos` crate.

use core::fmt::Debug;
use core::hint::black_box;

use omnipaxos::messages::Message;
use omnipaxos::storage::{Entry, NoSnapshot};
use omnipaxos::util::LogEntry;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;

use crate::run::{Sample, run};
use crate::subject::{LEADER, Network, Subject};
use crate::work::Work;

/// The contents of an entry. A clone of `Box` copies them, and one of `Bytes` counts a reference.
pub(super) trait Payload: From<Vec<u8>> + Into<Vec<u8>> + Clone + Debug {}

impl Payload for Box<[u8]> {}
impl Payload for bytes::Bytes {}

/// What the log holds: the crate asks for a type of the user's own.
#[derive(Clone, Debug)]
pub(super) struct Command<P>(P);

impl<P: Payload> Entry for Command<P> {
    type Snapshot = NoSnapshot;
}

type Node<P> = OmniPaxos<Command<P>, MemoryStorage<Command<P>>>;

/// A cluster of servers; node `i` here has id `i + 1` there.
pub(super) struct Omni<P: Payload> {
    nodes: Vec<Node<P>>,
    outgoing: Vec<Message<Command<P>>>,
    /// The number of entries that the application of each node has fetched, if it fetches them.
    read: Option<Vec<usize>>,
}

impl<P: Payload> Omni<P> {
    pub(super) fn unbatched(work: &Work) -> Sample {
        run(work, Self::new(work, 1))
    }

    /// Each node also fetches its decided entries, as an application must.
    pub(super) fn reading(work: &Work) -> Sample {
        let mut cluster = Self::new(work, 1);
        cluster.read = Some(vec![0; work.nodes]);
        run(work, cluster)
    }

    pub(super) fn batched(work: &Work) -> Sample {
        run(work, Self::new(work, work.window as usize))
    }

    fn new(work: &Work, batch_size: usize) -> Self {
        let ids: Vec<u64> = (1..=work.nodes as u64).collect();
        let cluster = ClusterConfig {
            configuration_id: 1,
            nodes: ids.clone(),
            flexible_quorum: None,
        };
        let node = |&pid: &u64| {
            let server = ServerConfig {
                pid,
                batch_size,
                // A batch that is not full leaves at the first tick; no other timer has anything to do here.
                flush_batch_tick_timeout: 1,
                election_tick_timeout: u64::MAX,
                ..ServerConfig::default()
            };
            cluster
                .clone()
                .build_for_server(server, MemoryStorage::default())
                .expect("the settings are valid")
        };
        let mut nodes = Vec::from_iter(ids.iter().map(node));
        nodes[LEADER].try_become_leader();
        Self {
            nodes,
            outgoing: Vec::new(),
            read: None,
        }
    }
}

impl<P: Payload> Subject for Omni<P> {
    type Command = P;
    type Message = Message<Command<P>>;

    fn is_elected(&self) -> bool {
        let follows = |node: &Node<P>| node.get_current_leader() == Some((1, true));
        self.nodes.iter().all(follows)
    }

    fn propose(&mut self, command: P) {
        let result = self.nodes[LEADER].append(Command(command));
        result.expect("the leader takes proposals");
    }

    #[inline(always)]
    fn step(&mut self, at: usize, message: Self::Message) {
        self.nodes[at].handle_incoming(message);
    }

    fn flush(&mut self, at: usize, network: &mut Network<Self::Message>) {
        self.nodes[at].take_outgoing_messages(&mut self.outgoing);
        for message in self.outgoing.drain(..) {
            network.send(message.get_receiver() as usize - 1, message);
        }
        if let Some(read) = &mut self.read
            && read[at] < self.nodes[at].get_decided_idx()
        {
            let entries = black_box(self.nodes[at].read_decided_suffix(read[at]));
            read[at] += entries.map_or(0, |entries| entries.len());
        }
    }

    fn idle(&mut self) {
        self.nodes[LEADER].tick();
    }

    fn committed(&self, node: usize) -> u64 {
        self.nodes[node].get_decided_idx() as u64
    }

    fn log(&self, node: usize) -> Option<Vec<Vec<u8>>> {
        let entries = self.nodes[node].read_decided_suffix(0).unwrap_or_default();
        Some(Vec::from_iter(entries.into_iter().map(
            |entry| match entry {
                LogEntry::Decided(Command(payload)) => payload.into(),
                _ => panic!("node {node} holds something else than a decided command"),
            },
        )))
    }
}
