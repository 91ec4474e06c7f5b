//! The whole loop around Raft, without a runtime: messages as bytes, links, a snapshot, a restart
//! and a change of the members. `raft/docs/own-loop.md` explains it.
//!
//! `cargo run -p synod-raft --example by_hand`
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use synod_core::machine::{Batch, Envelope, Link, LinkId, Output};
use synod_core::replicated_log::{LogEvent, LogLimits, LogRecord, MemoryLog, MemoryLogError};
use synod_core::{
    Change, Decode, Encode, Instant, LogIndex, Machine, NodeId, Rejected, ReplicatedLog, Role,
};
use synod_raft::{Config, Message, Raft};

type Result<T = (), E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

/// The bytes that are under way: sender, receiver and message.
type Wire = VecDeque<(NodeId, NodeId, Bytes)>;

const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A process: Raft, its disk, and a state machine that appends each command to a text.
struct Node {
    raft: Raft,
    disk: MemoryLog,
    text: Vec<u8>,
    applied: LogIndex,
    /// The number that this node has given to its present connection to each peer.
    links: BTreeMap<NodeId, LinkId>,
    last_link: u64,
}

impl Node {
    /// Starts a node from its disk. The settings are the same at every start.
    fn start(id: NodeId, disk: MemoryLog, now: Instant) -> Result<Self> {
        // A later node names no voters, and learns them from the leader.
        let voters = FOUNDERS.into_iter().filter(|_| FOUNDERS.contains(&id));
        // By default, 10,000 entries stay beside a snapshot, and this run would send none.
        let limits = LogLimits {
            retained_entries: 0,
            ..LogLimits::default()
        };
        let config = Config::builder(id).voters(voters).limits(limits).build()?;
        Ok(Self {
            raft: Raft::new(config, disk.restored(usize::MAX), now)?,
            disk,
            text: Vec::new(),
            applied: LogIndex::START,
            links: BTreeMap::new(),
            last_link: 0,
        })
    }

    /// Reports a new connection. Raft sends nothing to a peer without one.
    fn connect(&mut self, peer: NodeId, now: Instant) {
        self.last_link += 1;
        self.links.insert(peer, LinkId(self.last_link));
        self.raft.link(now, peer, Link::Up(LinkId(self.last_link)));
    }

    fn receive(&mut self, from: NodeId, to: NodeId, bytes: Bytes, now: Instant) -> Result {
        let envelope = Envelope {
            from,
            to,
            // The receiver's own number for the connection, and not that of the sender.
            link: self.links[&from],
            message: Message::decode_all(bytes)?,
        };
        self.raft.step(now, envelope);
        Ok(())
    }

    /// Fires the timer if it is due, and carries out all outputs.
    fn turn(&mut self, wire: &mut Wire, now: Instant) -> Result {
        if self.raft.deadline().is_some_and(|wake| wake.at <= now) {
            self.raft.tick(now);
        }
        while let Some(output) = self.raft.poll() {
            match output {
                Output::Send(it) if self.links.get(&it.to) == Some(&it.link) => {
                    wire.push_back((it.from, it.to, it.message.to_bytes()));
                }
                // Its connection has ended.
                Output::Send(_) => {}
                Output::Persist(id, records) => {
                    write(&mut self.disk, records)?;
                    self.raft.persisted(now, id);
                }
                Output::Load(id, load) => self.raft.loaded(now, id, self.disk.load(&load)),
                Output::Event(LogEvent::Committed(committed)) => {
                    for (_, command, _) in committed.commands() {
                        self.text.extend_from_slice(command);
                    }
                    self.applied = committed.last();
                    self.raft.applied(now, self.applied);
                }
                // This comes after a restart, and after the leader has sent its snapshot.
                Output::Event(LogEvent::Restore(snapshot)) => {
                    self.text = self.disk.snapshot_contents().ok_or("no snapshot")?.into();
                    self.applied = snapshot.index();
                    self.raft.applied(now, self.applied);
                }
                Output::Event(LogEvent::Stopped(why)) => return Err(why.to_string().into()),
                Output::Event(_) => {}
            }
        }
        Ok(())
    }

    fn snapshot(&mut self, now: Instant) -> Result {
        let state = Bytes::copy_from_slice(&self.text);
        let write = |records| write(&mut self.disk, records);
        self.raft.take_snapshot(now, self.applied, state, write)?;
        Ok(())
    }
}

/// Stores records in their order. A real disk then syncs once.
fn write(disk: &mut MemoryLog, records: Batch<LogRecord>) -> Result<(), MemoryLogError> {
    records.into_iter().try_for_each(|it| disk.apply(it))
}

/// The nodes, with a network and a clock in memory.
struct World {
    nodes: BTreeMap<NodeId, Node>,
    wire: Wire,
    now: Instant,
}

impl World {
    fn start(&mut self, id: NodeId, disk: MemoryLog) -> Result {
        let mut node = Node::start(id, disk, self.now)?;
        for (peer, other) in &mut self.nodes {
            node.connect(*peer, self.now);
            other.connect(id, self.now);
        }
        self.nodes.insert(id, node);
        self.run()
    }

    /// Ends a node and its connections, and returns its disk.
    fn crash(&mut self, id: NodeId) -> Result<MemoryLog> {
        let node = self.nodes.remove(&id).ok_or("no such node")?;
        self.wire.retain(|(from, to, _)| *from != id && *to != id);
        for other in self.nodes.values_mut() {
            other.links.remove(&id);
            other.raft.link(self.now, id, Link::Down);
        }
        self.run()?;
        Ok(node.disk)
    }

    /// Lets five seconds pass.
    fn run(&mut self) -> Result {
        let end = self.now + Duration::from_secs(5);
        while self.now < end {
            for node in self.nodes.values_mut() {
                node.turn(&mut self.wire, self.now)?;
            }
            if let Some((from, to, bytes)) = self.wire.pop_front() {
                let node = self.nodes.get_mut(&to).ok_or("no such node")?;
                node.receive(from, to, bytes, self.now)?;
            } else {
                self.now = self.now + Duration::from_millis(5);
            }
        }
        Ok(())
    }

    /// Makes a request at the leader, and lets time pass.
    fn ask<T>(
        &mut self,
        request: impl FnOnce(&mut Raft, Instant) -> Result<T, Rejected>,
    ) -> Result {
        let mut all = self.nodes.values_mut().map(|node| &mut node.raft);
        let leader = all.find(|raft| raft.status().role == Role::Leader);
        request(leader.ok_or("no leader")?, self.now)?;
        self.run()
    }
}

fn story() -> Result<World> {
    let mut world = World {
        nodes: BTreeMap::new(),
        wire: Wire::new(),
        now: Instant::START,
    };
    for id in FOUNDERS {
        world.start(id, MemoryLog::new())?;
    }
    world.ask(|raft, now| raft.propose(now, "a".into()))?;

    for node in world.nodes.values_mut() {
        node.snapshot(world.now)?;
    }
    let disk = world.crash(NodeId(3))?;
    world.ask(|raft, now| raft.propose(now, "b".into()))?;
    world.start(NodeId(3), disk)?;

    // Node 4 gets the snapshot as a learner, and then votes in place of node 1.
    world.start(NodeId(4), MemoryLog::new())?;
    world.ask(|raft, now| raft.reconfigure(now, Change::AddLearner(NodeId(4))))?;
    let voters = Change::Voters([2, 3, 4].map(NodeId).into());
    world.ask(|raft, now| raft.reconfigure(now, voters))?;
    world.ask(|raft, now| raft.propose(now, "c".into()))?;
    Ok(world)
}

fn main() -> Result {
    for (id, node) in story()?.nodes {
        let text = String::from_utf8(node.text)?;
        println!("{id} is {:?}, and has {text:?}", node.raft.status().role);
    }
    Ok(())
}

#[test]
fn all_nodes_end_with_the_same_state_and_voters() -> Result {
    let nodes = story()?.nodes;
    assert_eq!(nodes.len(), 4);
    for node in nodes.values() {
        assert_eq!(node.text, b"abc");
        assert_eq!(node.raft.status().voters, [2, 3, 4].map(NodeId));
        assert_eq!(node.disk.snapshot_contents(), Some("a".into()));
    }
    Ok(())
}
