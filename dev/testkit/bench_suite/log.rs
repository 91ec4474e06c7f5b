//! The bench of Raft, Multi-Paxos and ZAB, as machines alone: all nodes in one thread, disks
//! without latency, and messages that are moved without encoding.

#[path = "mod.rs"]
mod suite;

use std::collections::VecDeque;
use std::hint::black_box;

use bytes::Bytes;
use suite::{Suite, scaled};
use synod_core::machine::{Envelope, Link, LinkId, Output};
use synod_core::replicated_log::{LogConfig, LogEvent, ReadLevel, Restored};
use synod_core::{Instant, LogIndex, NodeId, ReplicatedLog, Role};

/// The commands between two compactions.
const BATCH: u64 = 1024;

/// Measures a log. `config` gets the id of a node and those of all voters.
pub(crate) fn run<C: LogConfig>(name: &'static str, config: fn(NodeId, Vec<NodeId>) -> C) {
    let mut suite = Suite::new(name);
    for (nodes, bytes) in [(3, 16), (3, 4096), (5, 16)] {
        for window in [1, 64, 1024] {
            let name = format!("commit/{nodes} nodes/{bytes} B/{window} in flight");
            suite.case(name, BATCH, || {
                let mut cluster = Cluster::elect(nodes, config);
                let command = Bytes::from(vec![7; bytes]);
                move || {
                    cluster.commit(BATCH, window, &command);
                    cluster.compact(0);
                }
            });
        }
    }

    // The cost of an entry must not depend on the length of the log.
    for length in [1_000, scaled(1_000_000)] {
        suite.case(format!("log length/{length}"), BATCH, || {
            let mut cluster = Cluster::elect(3, config);
            let command = Bytes::from(vec![7; 16]);
            cluster.commit(length, 64, &command);
            move || {
                cluster.commit(BATCH, 64, &command);
                cluster.compact(length);
            }
        });
    }

    for window in [1, 64] {
        suite.case(format!("read/{window} in flight"), window, || {
            let mut cluster = Cluster::elect(3, config);
            move || cluster.read(window)
        });
    }
    suite.case("start and elect/5 nodes", 1, || {
        || Cluster::elect(5, config)
    });
}

/// A cluster in one thread. Node `k` has the index `k - 1`.
struct Cluster<L: ReplicatedLog> {
    nodes: Vec<L>,
    inbox: Vec<VecDeque<Envelope<L::Message>>>,
    now: Instant,
    leader: usize,
    /// The proposals that the leader has delivered.
    committed: u64,
    /// The reads that the leader may answer.
    confirmed: u64,
}

impl<L: ReplicatedLog> Cluster<L> {
    /// Starts the nodes, and lets the last one win: among equal nodes, ZAB elects that one.
    fn elect<C: LogConfig<Log = L>>(size: u64, config: fn(NodeId, Vec<NodeId>) -> C) -> Self {
        let ids = Vec::from_iter((1..=size).map(NodeId));
        let start = |id: &NodeId| {
            let node = config(*id, ids.clone()).start(Restored::default(), Instant::START);
            let mut node = node.expect("the storage is empty");
            for peer in ids.iter().filter(|peer| *peer != id) {
                node.link(Instant::START, *peer, Link::Up(LinkId(1)));
            }
            node
        };
        let mut cluster = Self {
            nodes: ids.iter().map(start).collect(),
            inbox: ids.iter().map(|_| VecDeque::new()).collect(),
            now: Instant::START,
            leader: ids.len() - 1,
            committed: 0,
            confirmed: 0,
        };

        for _ in 0..100 {
            while cluster.step() {}
            let candidate = &mut cluster.nodes[cluster.leader];
            if candidate.status().role == Role::Leader {
                return cluster;
            }
            cluster.now = candidate.deadline().expect("an election is due").at;
            candidate.tick(cluster.now);
        }
        panic!("the last node has won no election");
    }

    /// Commits `count` commands, with `window` of them in flight at a time.
    fn commit(&mut self, count: u64, window: u64, command: &Bytes) {
        let goal = self.committed + count;
        let mut proposed = self.committed;
        while self.committed < goal {
            while proposed < goal && proposed - self.committed < window {
                let ticket = self.nodes[self.leader].propose(self.now, command.clone());
                ticket.expect("the window is below the limits");
                proposed += 1;
            }
            assert!(self.step(), "the log has stalled");
        }
        while self.step() {}
        assert_eq!(self.committed, goal, "each command is delivered once");
    }

    /// Confirms `count` linearizable reads that arrive together.
    fn read(&mut self, count: u64) {
        self.confirmed = 0;
        for _ in 0..count {
            let ticket = self.nodes[self.leader].read(self.now, ReadLevel::Linearizable);
            ticket.expect("the window is below the limits");
        }
        while self.step() {}
        assert_eq!(self.confirmed, count, "each read is confirmed once");
    }

    /// Compacts all logs but for their last `kept` entries, as a driver does after a snapshot.
    fn compact(&mut self, kept: u64) {
        for node in &mut self.nodes {
            let through = LogIndex(node.status().applied.0.saturating_sub(kept));
            if through > LogIndex::START
                && let Some(snapshot) = node.describe(through)
            {
                node.compact(self.now, snapshot);
            }
        }
        while self.step() {}
    }

    /// Lets every node handle its messages and outputs. Returns whether there were any outputs.
    fn step(&mut self) -> bool {
        let mut has_moved = false;
        for (index, node) in self.nodes.iter_mut().enumerate() {
            while let Some(envelope) = self.inbox[index].pop_front() {
                node.step(self.now, envelope);
            }
            while let Some(output) = node.poll() {
                has_moved = true;
                match output {
                    Output::Send(envelope) => {
                        self.inbox[envelope.to.0 as usize - 1].push_back(envelope);
                    }
                    Output::Persist(write, records) => {
                        drop(black_box(records));
                        node.persisted(self.now, write);
                    }
                    Output::Event(LogEvent::Committed(committed)) => {
                        if committed.ticket.is_some() {
                            self.committed += committed.entries.len() as u64;
                        }
                        node.applied(self.now, committed.last());
                    }
                    Output::Event(LogEvent::Read { .. }) => self.confirmed += 1,
                    Output::Event(_) => {}
                    Output::Load(..) => panic!("no node lags, so none needs the storage"),
                }
            }
        }
        has_moved
    }
}
