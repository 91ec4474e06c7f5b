//! A cluster of a replicated log: its founders, its leader, and the requests of clients.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;
use std::time::Duration;

use synod_core::machine::Ticket;
use synod_core::replicated_log::MemoryLog;
use synod_core::{Change, LogIndex, NodeId, ReadLevel, Rejected, ReplicatedLog, Role, Status};

use super::log::{Log, Logs};
use super::node::Node;
use super::protocol::Id;
use super::{Cluster, ms};

/// A [`Cluster`] of a replicated log.
#[derive(Clone)]
pub struct LogCluster<L: Log>(pub Cluster<Logs<L>>);

impl<L: Log> LogCluster<L> {
    /// Starts the voters 1 to `size`.
    pub fn new(size: u64) -> Self {
        Self::with(size, |builder| builder)
    }

    /// Starts the voters 1 to `size` with further settings.
    pub fn with(size: u64, configure: impl Fn(L::Builder) -> L::Builder + 'static) -> Self {
        Self::off(1..=size, [], configure).started()
    }

    /// Creates a cluster with these founders, none of which has started.
    pub fn off(
        voters: impl IntoIterator<Item = u64>,
        learners: impl IntoIterator<Item = u64>,
        configure: impl Fn(L::Builder) -> L::Builder + 'static,
    ) -> Self {
        let logs = Logs {
            voters: voters.into_iter().map(NodeId).collect(),
            learners: learners.into_iter().map(NodeId).collect(),
            configure: Rc::new(configure),
            seed: Rc::new(|id, life| id.0.wrapping_mul(1000) + life),
            may_stop: false,
            committed: BTreeMap::new(),
        };
        let mut cluster = Cluster::empty(logs, L::POLLING);
        cluster.latency = L::LATENCY;
        Self(cluster)
    }

    /// Starts all founders with empty disks.
    #[must_use]
    pub fn started(mut self) -> Self {
        for id in [&self.protocol.voters[..], &self.protocol.learners].concat() {
            self.join(id);
        }
        self
    }

    /// Starts a node with an empty disk.
    pub fn join(&mut self, id: impl Id) {
        self.start(id, MemoryLog::new());
    }

    /// Crashes a node, and restarts it with further settings, which last until its next start.
    pub fn restart_with(
        &mut self,
        id: impl Id,
        configure: impl Fn(L::Builder) -> L::Builder + 'static,
    ) {
        let common = Rc::clone(&self.protocol.configure);
        let first = Rc::clone(&common);
        self.protocol.configure = Rc::new(move |builder| configure(first(builder)));
        self.crash(id);
        self.restart(id);
        self.protocol.configure = common;
    }

    /// Runs in steps of 1 ms until a node leads, and returns it.
    pub fn elect(&mut self) -> NodeId {
        self.elect_within(ms(3_000))
    }

    /// Like [`elect`](Self::elect), with another limit than 3 s.
    pub fn elect_within(&mut self, limit: Duration) -> NodeId {
        let leader = (0..limit.as_millis()).find_map(|_| {
            self.run(ms(1));
            self.leader()
        });
        leader.expect("a leader is elected")
    }

    /// Returns the leader of the highest era among the nodes that take steps.
    pub fn leader(&self) -> Option<NodeId> {
        let active = self.nodes.values().filter(|node| self.is_active(node.id));
        let leaders = active
            .map(Node::status)
            .filter(|it| it.role == Role::Leader);
        leaders.max_by_key(|it| it.era).map(|it| it.node)
    }

    /// Proposes a command at a node.
    pub fn propose(&mut self, id: impl Id, command: &str) -> Result<Ticket, Rejected> {
        self.input(id, |log, now| log.propose(now, command.to_owned().into()))
    }

    /// Requests a read at a node.
    pub fn read(&mut self, id: impl Id, level: ReadLevel) -> Result<Ticket, Rejected> {
        self.input(id, |log, now| log.read(now, level))
    }

    /// Proposes a change of the membership at a node.
    pub fn reconfigure(&mut self, id: impl Id, change: Change) -> Result<Ticket, Rejected> {
        self.input(id, |log, now| log.reconfigure(now, change))
    }

    /// Asks a leader to transfer its leadership.
    pub fn transfer(&mut self, id: impl Id, to: impl Id) -> Result<(), Rejected> {
        self.input(id, |log, now| log.transfer(now, to.node()))
    }

    /// Takes a snapshot on a node, and settles.
    pub fn snapshot(&mut self, id: impl Id, through: LogIndex, contents: &[u8]) {
        self.node_mut(id).snapshot(through, contents);
        self.settle();
    }

    /// Returns the status of a node.
    pub fn status(&self, id: impl Id) -> Status {
        self.node(id).status()
    }

    /// Returns the commands that a node has delivered since its start.
    pub fn commands(&self, id: impl Id) -> Vec<String> {
        let commands = self.node(id).application.commands.iter();
        commands.map(|(_, command)| command.clone()).collect()
    }

    /// Returns the [result of a ticket](Node::outcome) at a node.
    pub fn outcome(&self, id: impl Id, ticket: Ticket) -> String {
        self.node(id).outcome(ticket)
    }
}

impl<L: Log> Deref for LogCluster<L> {
    type Target = Cluster<Logs<L>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<L: Log> DerefMut for LogCluster<L> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
