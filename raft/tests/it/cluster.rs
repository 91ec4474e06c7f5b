//! A cluster without threads: messages, writes and time advance only when a test says so.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use synod_core::machine::{Batch, Envelope, Link, LinkId, LoadId, Output, Ticket, WriteId};
use synod_core::replicated_log::{EntryKind, LogEvent, LogLoad, LogRecord, MemoryLog};
use synod_core::replication::IdentitySource;
use synod_core::{Instant, LogIndex, Machine, NodeId, ReadLevel, Rejected, ReplicatedLog, Role};
use synod_raft::{Config, ConfigBuilder, Event, Message, Raft};

/// A node with its disk.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) raft: Raft,
    pub(crate) image: MemoryLog,
    /// The writes that are under way, in order.
    pub(crate) writing: Vec<(WriteId, Batch<LogRecord>)>,
    pub(crate) loads: Vec<(LoadId, LogLoad)>,
    pub(crate) events: Vec<Event>,
    /// The entries that were delivered to the state machine: index and command.
    pub(crate) applied: Vec<(LogIndex, Bytes)>,
    pub(crate) up: bool,
    pub(crate) life: u64,
}

/// A cluster whose disks are fast and whose network loses nothing, unless a test says otherwise.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) now: Instant,
    pub(crate) servers: BTreeMap<NodeId, Server>,
    pub(crate) network: Vec<Envelope<Message>>,
    /// The directions in which every message is lost: from, to.
    pub(crate) cut: Vec<(NodeId, NodeId)>,
    /// The nodes whose disks hang: their writes stay under way.
    pub(crate) stuck: Vec<NodeId>,
    pub(crate) messages: u64,
    configure: Rc<dyn Fn(ConfigBuilder) -> ConfigBuilder>,
    /// The nodes that are started as founding voters.
    pub(crate) voters: Vec<NodeId>,
}

pub(crate) const fn n(id: u64) -> NodeId {
    NodeId(id)
}

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

impl Cluster {
    pub(crate) fn new(size: u64) -> Self {
        Self::with(size, |builder| builder)
    }

    pub(crate) fn with(
        size: u64,
        configure: impl Fn(ConfigBuilder) -> ConfigBuilder + 'static,
    ) -> Self {
        let voters: Vec<NodeId> = (1..=size).map(NodeId).collect();
        let mut cluster = Self {
            now: Instant::from_millis(1),
            servers: BTreeMap::new(),
            network: Vec::new(),
            cut: Vec::new(),
            stuck: Vec::new(),
            messages: 0,
            configure: Rc::new(configure),
            voters: voters.clone(),
        };
        for id in voters {
            cluster.start(id, MemoryLog::new(), 0);
        }
        cluster.connect();
        cluster
    }

    pub(crate) fn config(&self, id: NodeId, life: u64) -> Config {
        // Most tests need no identities; `identity.rs` tests them.
        let mut builder = Config::builder(id)
            .seed(id.0 * 1000 + life)
            .identities(IdentitySource::Silent);
        if self.voters.contains(&id) {
            builder = builder.voters(self.voters.iter().copied());
        }
        (self.configure)(builder).build().unwrap()
    }

    /// Starts a node with the content of `image`.
    pub(crate) fn start(&mut self, id: NodeId, image: MemoryLog, life: u64) {
        let config = self.config(id, life);
        let raft = Raft::new(config, image.restored(usize::MAX), self.now).unwrap();
        let server = Server {
            raft,
            image,
            writing: Vec::new(),
            loads: Vec::new(),
            events: Vec::new(),
            applied: Vec::new(),
            up: true,
            life,
        };
        self.servers.insert(id, server);
    }

    /// Brings up all links between running nodes.
    pub(crate) fn connect(&mut self) {
        let ids: Vec<NodeId> = self.servers.keys().copied().collect();
        for &a in &ids {
            for &b in &ids {
                if a != b && self.servers[&b].up {
                    self.link(a, b);
                }
            }
        }
    }

    fn link(&mut self, at: NodeId, peer: NodeId) {
        let link = LinkId(self.servers[&at].life.max(self.servers[&peer].life) + 1);
        let now = self.now;
        let server = self.servers.get_mut(&at).unwrap();
        if server.up {
            server.raft.link(now, peer, Link::Up(link));
        }
    }

    pub(crate) fn server(&mut self, id: u64) -> &mut Server {
        self.servers.get_mut(&NodeId(id)).unwrap()
    }

    pub(crate) fn raft(&mut self, id: u64) -> &mut Raft {
        &mut self.server(id).raft
    }

    /// Handles the outputs of a node. Writes and loads wait for [`sync`](Self::sync).
    pub(crate) fn pump(&mut self, id: NodeId) {
        let server = self.servers.get_mut(&id).unwrap();
        while server.up
            && let Some(output) = server.raft.poll()
        {
            server.raft.check();
            match output {
                Output::Send(envelope) => {
                    self.messages += 1;
                    self.network.push(envelope);
                }
                Output::Persist(write, records) => server.writing.push((write, records)),
                Output::Load(load, what) => server.loads.push((load, what)),
                Output::Event(event) => {
                    if let LogEvent::Committed(committed) = &event {
                        let commands = committed.iter().filter(|c| c.1 != EntryKind::Config);
                        for (index, _, command, _) in commands {
                            server.applied.push((index, command.clone()));
                        }
                        server.raft.applied(self.now, committed.last());
                    }
                    server.events.push(event);
                }
            }
        }
    }

    /// Finishes the writes and loads of a node. Returns whether there were any.
    pub(crate) fn sync(&mut self, id: NodeId) -> bool {
        let server = self.servers.get_mut(&id).unwrap();
        let mut any = false;
        for (write, records) in std::mem::take(&mut server.writing) {
            for record in records {
                server.image.apply(record).unwrap();
            }
            server.raft.persisted(self.now, write);
            any = true;
        }
        for (load, what) in std::mem::take(&mut server.loads) {
            let answer = server.image.load(&what);
            server.raft.loaded(self.now, load, answer);
            any = true;
        }
        any
    }

    /// Delivers one message.
    pub(crate) fn deliver(&mut self, envelope: Envelope<Message>) {
        let (from, to) = (envelope.from, envelope.to);
        let now = self.now;
        if self.cut.contains(&(from, to)) {
            return;
        }
        if let Some(server) = self.servers.get_mut(&to)
            && server.up
        {
            server.raft.step(now, envelope);
            server.raft.check();
        }
    }

    /// Delivers messages and finishes writes until none are left. Time stands still.
    pub(crate) fn settle(&mut self) {
        for _ in 0..10_000 {
            let ids: Vec<NodeId> = self.servers.keys().copied().collect();
            let mut moved = false;
            for id in ids {
                self.pump(id);
                if !self.stuck.contains(&id) && self.servers[&id].up {
                    moved |= self.sync(id);
                    self.pump(id);
                }
            }
            for envelope in std::mem::take(&mut self.network) {
                moved = true;
                self.deliver(envelope);
            }
            if !moved {
                return;
            }
        }
        panic!("the cluster does not come to rest");
    }

    /// Finishes the writes of all nodes, and delivers the messages that they have sent: one hop.
    pub(crate) fn hop(&mut self) {
        for id in Vec::from_iter(self.servers.keys().copied()) {
            self.pump(id);
            if self.servers[&id].up {
                self.sync(id);
                self.pump(id);
            }
        }
        for envelope in std::mem::take(&mut self.network) {
            self.deliver(envelope);
        }
    }

    /// Lets `duration` pass in steps of 1 ms.
    pub(crate) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now = self.now + ms(1);
            self.tick();
            self.settle();
        }
    }

    /// Ticks every node whose deadline has come.
    pub(crate) fn tick(&mut self) {
        let now = self.now;
        for server in self.servers.values_mut().filter(|server| server.up) {
            if server.raft.deadline().is_some_and(|wake| wake.at <= now) {
                server.raft.tick(now);
                server.raft.check();
            }
        }
    }

    /// Lets time pass until a node leads.
    pub(crate) fn elect(&mut self) -> NodeId {
        for _ in 0..10_000 {
            self.run(ms(1));
            if let Some(leader) = self.leader() {
                return leader;
            }
        }
        panic!("no leader");
    }

    /// Returns the leader of the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let up = self.servers.iter().filter(|(_, server)| server.up);
        up.filter(|(_, server)| server.raft.status().role == Role::Leader)
            .max_by_key(|(_, server)| server.raft.status().era)
            .map(|(id, _)| *id)
    }

    pub(crate) fn propose(&mut self, id: NodeId, command: &str) -> Result<Ticket, Rejected> {
        let now = self.now;
        let command = Bytes::copy_from_slice(command.as_bytes());
        self.servers
            .get_mut(&id)
            .unwrap()
            .raft
            .propose(now, command)
    }

    pub(crate) fn read(&mut self, id: NodeId, level: ReadLevel) -> Result<Ticket, Rejected> {
        let now = self.now;
        self.servers.get_mut(&id).unwrap().raft.read(now, level)
    }

    /// Loses all messages from and to a node. Its links stay up.
    pub(crate) fn isolate(&mut self, id: NodeId) {
        for other in self.servers.keys().copied().filter(|other| *other != id) {
            self.cut.push((id, other));
            self.cut.push((other, id));
        }
    }

    /// Delivers all messages again.
    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    /// Stops a node. Writes that are under way are lost.
    pub(crate) fn crash(&mut self, id: NodeId) {
        let now = self.now;
        self.servers.get_mut(&id).unwrap().up = false;
        self.network
            .retain(|envelope| envelope.from != id && envelope.to != id);
        for (_, server) in self.servers.iter_mut().filter(|(other, _)| **other != id) {
            if server.up {
                server.raft.link(now, id, Link::Down);
            }
        }
    }

    /// Starts a node again with the content of its disk.
    pub(crate) fn restart(&mut self, id: NodeId) {
        let server = self.servers.remove(&id).unwrap();
        self.start(id, server.image, server.life + 1);
        let others: Vec<NodeId> = self.servers.keys().copied().collect();
        for other in others {
            if other != id && self.servers[&other].up {
                self.link(id, other);
                self.link(other, id);
            }
        }
    }

    /// Restarts a node with further settings, which last until its next restart.
    pub(crate) fn restart_with(
        &mut self,
        id: NodeId,
        configure: impl Fn(ConfigBuilder) -> ConfigBuilder + 'static,
    ) {
        let common = Rc::clone(&self.configure);
        let own = Rc::new(move |builder| configure(common(builder)));
        let common = std::mem::replace(&mut self.configure, own);
        self.crash(id);
        self.restart(id);
        self.configure = common;
    }

    /// Returns the commands that were delivered to a node's state machine.
    pub(crate) fn commands(&self, id: u64) -> Vec<String> {
        let server = &self.servers[&NodeId(id)];
        let text = |command: &Bytes| String::from_utf8_lossy(command).into_owned();
        server
            .applied
            .iter()
            .map(|(_, command)| text(command))
            .filter(|c| !c.is_empty())
            .collect()
    }

    /// Returns the outcome of a ticket at a node, as text.
    pub(crate) fn outcome(&self, id: NodeId, ticket: Ticket) -> Vec<String> {
        let mut found = Vec::new();
        for event in &self.servers[&id].events {
            match event {
                LogEvent::Committed(committed) => {
                    let hit = committed.iter().find(|(_, _, _, t)| *t == Some(ticket));
                    found.extend(hit.map(|(index, ..)| format!("committed {index}")));
                }
                LogEvent::Displaced(t) if *t == ticket => found.push("displaced".into()),
                LogEvent::Unknown(t) if *t == ticket => found.push("unknown".into()),
                LogEvent::Refused(t, why) if *t == ticket => found.push(format!("refused: {why}")),
                LogEvent::Read { ticket: t, index } if *t == ticket => {
                    found.push(format!("read {index}"));
                }
                _ => {}
            }
        }
        found
    }
}
