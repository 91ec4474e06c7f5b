//! A small cluster in which a test decides every step. Links keep order, and disks can hang.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use synod_core::machine::{Batch, Envelope, Link, LinkId, Output, Rng, Ticket, WriteId};
use synod_core::replicated_log::{LogEvent, LogRecord, MemoryLog};
use synod_core::{Change, Instant, LogIndex, Machine, NodeId, ReplicatedLog, Role};
use synod_zab::{Body, Config, ConfigBuilder, Event, Message, Zab};

/// The most steps without a pause in time. More would mean that the nodes exchange messages
/// forever.
const TALK: usize = 20_000;

type Give = fn(ConfigBuilder) -> ConfigBuilder;

pub(crate) struct Peer {
    pub(crate) zab: Zab,
    pub(crate) disk: MemoryLog,
    /// Whether the disk hangs. Its writes stay pending.
    pub(crate) hangs: bool,
    /// Whether the node takes no more steps. Messages that it has sent still arrive.
    pub(crate) halted: bool,
    waiting: VecDeque<(WriteId, Batch<LogRecord>)>,
    pub(crate) told: Vec<Event>,
    /// The index that the state machine, which is durable, has applied.
    pub(crate) applied: LogIndex,
}

/// A possible next step.
#[derive(Clone, Copy)]
enum Can {
    /// The disk of a node completes a write.
    Write(u64),
    /// A node has outputs to carry out.
    Go(u64),
    /// A message arrives, by sender and receiver.
    Arrive((u64, u64)),
}

pub(crate) struct Cluster {
    pub(crate) now: Instant,
    pub(crate) peers: BTreeMap<u64, Peer>,
    wires: BTreeMap<(u64, u64), VecDeque<Envelope<Message>>>,
    incarnations: u64,
    lives: u64,
    voters: Vec<u64>,
    learners: Vec<u64>,
    give: Give,
}

impl Peer {
    /// Returns whether the disk has a pending write.
    pub(crate) fn is_writing(&self) -> bool {
        !self.waiting.is_empty()
    }
}

impl Cluster {
    /// Creates a cluster in which all nodes have links to each other.
    pub(crate) fn new(voters: &[u64], learners: &[u64], give: Give) -> Self {
        let mut cluster = Self {
            now: Instant::from_millis(1_000),
            peers: BTreeMap::new(),
            wires: BTreeMap::new(),
            incarnations: 0,
            lives: 0,
            voters: voters.to_vec(),
            learners: learners.to_vec(),
            give,
        };
        for id in voters.iter().chain(learners) {
            cluster.start(*id, MemoryLog::new());
        }
        cluster
    }

    /// Starts a node from a disk, with links to all others.
    pub(crate) fn start(&mut self, id: u64, disk: MemoryLog) {
        let config = Config::builder(NodeId(id))
            .identities(synod_core::replication::IdentitySource::Silent)
            .voters(self.voters.iter().copied().map(NodeId))
            .learners(self.learners.iter().copied().map(NodeId));
        self.start_as(id, disk, config);
    }

    /// Starts a node with an empty disk that knows no cluster.
    pub(crate) fn join(&mut self, id: u64) {
        let joins =
            Config::builder(NodeId(id)).identities(synod_core::replication::IdentitySource::Silent);
        self.start_as(id, MemoryLog::new(), joins);
    }

    fn start_as(&mut self, id: u64, mut disk: MemoryLog, config: ConfigBuilder) {
        self.lives += 1;
        let config = config.seed(self.lives);
        let config = (self.give)(config).build().expect("settings are valid");
        disk.restart();
        let zab = Zab::new(config, disk.restored(1 << 20), self.now)
            .expect("what was durable can be restored");
        let peer = Peer {
            zab,
            disk,
            hangs: false,
            halted: false,
            waiting: VecDeque::new(),
            told: Vec::new(),
            applied: LogIndex::START,
        };
        self.peers.insert(id, peer);
        let others: Vec<u64> = self.peers.keys().copied().filter(|it| *it != id).collect();
        for other in others {
            self.link(id, other, true);
        }
    }

    /// Stops a node. Its pending writes are lost.
    pub(crate) fn stop(&mut self, id: u64) -> Peer {
        let peer = self.peers.remove(&id).expect("it is up");
        let others: Vec<u64> = self.peers.keys().copied().collect();
        for other in others {
            self.link(id, other, false);
        }
        peer
    }

    /// Crashes a node during a write, of which this number of records is durable, and returns the
    /// disk.
    pub(crate) fn crash(&mut self, id: u64, kept: usize) -> MemoryLog {
        let Peer {
            mut disk, waiting, ..
        } = self.stop(id);
        let under_way = waiting.into_iter().flat_map(|(_, records)| records);
        for record in under_way.take(kept) {
            disk.apply(record).expect("records keep the contract");
        }
        disk
    }

    /// Shuts a node down: messages that it has sent still arrive, and no others follow.
    pub(crate) fn switch_off(&mut self, id: u64) {
        self.peer(id).halted = true;
        self.run();
        self.stop(id);
    }

    /// Replaces the link between two nodes, or takes it down.
    pub(crate) fn link(&mut self, one: u64, other: u64, up: bool) {
        self.incarnations += 1;
        let link = if up {
            Link::Up(LinkId(self.incarnations))
        } else {
            Link::Down
        };
        for (from, to) in [(one, other), (other, one)] {
            self.wires.remove(&(from, to));
            if let Some(peer) = self.peers.get_mut(&from) {
                peer.zab.link(self.now, NodeId(to), link);
            }
        }
    }

    /// Executes one possible step; `false` if there is none.
    pub(crate) fn step(&mut self) -> bool {
        let nodes: Vec<u64> = self.peers.keys().copied().collect();
        let goes_on = |id: &u64| self.act(Can::Write(*id)) || self.act(Can::Go(*id));
        if nodes.iter().any(goes_on) {
            return true;
        }
        let ways: Vec<(u64, u64)> = self.wires.keys().copied().collect();
        ways.iter().any(|way| self.act(Can::Arrive(*way)))
    }

    /// Executes this step if it is possible.
    fn act(&mut self, can: Can) -> bool {
        let now = self.now;
        let (Can::Write(id) | Can::Go(id) | Can::Arrive((_, id))) = can;
        let Some(peer) = self.peers.get_mut(&id) else {
            return false;
        };
        match can {
            Can::Write(_) | Can::Go(_) if peer.halted => return false,
            Can::Write(_) if peer.hangs => return false,
            Can::Write(_) => {
                let Some((write, records)) = peer.waiting.pop_front() else {
                    return false;
                };
                for record in records {
                    let written = peer.disk.apply(record);
                    written.expect("records keep the contract");
                }
                peer.zab.persisted(now, write);
            }
            Can::Go(_) => match peer.zab.poll() {
                None => return false,
                Some(Output::Send(envelope)) => {
                    let wire = self.wires.entry((id, envelope.to.0)).or_default();
                    wire.push_back(envelope);
                }
                Some(Output::Persist(write, records)) => peer.waiting.push_back((write, records)),
                Some(Output::Load(load, what)) => {
                    let answer = peer.disk.load(&what);
                    peer.zab.loaded(now, load, answer);
                }
                Some(Output::Event(event)) => {
                    if let LogEvent::Committed(committed) = &event {
                        peer.applied = committed.entries.last();
                        peer.zab.applied(now, peer.applied);
                    }
                    peer.told.push(event);
                }
            },
            Can::Arrive(way) => {
                let Some(envelope) = self.wires.get_mut(&way).and_then(VecDeque::pop_front) else {
                    return false;
                };
                if !peer.halted {
                    peer.zab.step(now, envelope);
                }
            }
        }
        peer.zab.check();
        true
    }

    /// Executes a random possible step: a write completes, a node carries out outputs, or a message
    /// arrives.
    pub(crate) fn stir(&mut self, rng: &mut Rng) -> bool {
        let writes = |peer: &&Peer| !peer.waiting.is_empty();
        let disks = self.peers.iter().filter(|(_, peer)| writes(peer));
        let mut can: Vec<Can> = disks.map(|(id, _)| Can::Write(*id)).collect();
        can.extend(self.peers.keys().map(|id| Can::Go(*id)));
        let under_way = self.wires.iter().filter(|(_, wire)| !wire.is_empty());
        can.extend(under_way.map(|(way, _)| Can::Arrive(*way)));
        while !can.is_empty() {
            let chosen = can.swap_remove(rng.below(can.len() as u64) as usize);
            if self.act(chosen) {
                return true;
            }
        }
        false
    }

    /// Executes all steps that are possible without an advance of time.
    pub(crate) fn run(&mut self) {
        let mut left = TALK;
        while self.step() {
            left -= 1;
            assert!(left > 0, "they talk without end");
        }
    }

    /// Executes single steps until `is_done` holds. Advances the time when no step is possible.
    pub(crate) fn until(&mut self, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..TALK {
            if is_done(self) {
                return;
            }
            if !self.step() {
                self.tick();
            }
        }
        panic!("the condition never holds");
    }

    /// Advances the time.
    pub(crate) fn pass(&mut self, ms: u64) {
        let end = self.now + Duration::from_millis(ms);
        self.run();
        while self.now < end {
            self.tick();
            self.run();
        }
    }

    /// Advances the time by 5 ms, and fires the timers that are due.
    pub(crate) fn tick(&mut self) {
        self.now = self.now + Duration::from_millis(5);
        for peer in self.peers.values_mut() {
            if peer.zab.deadline().is_some_and(|wake| wake.at <= self.now) {
                peer.zab.tick(self.now);
            }
        }
    }

    /// Delivers only the node's answers to forwarded proposals.
    pub(crate) fn deliver_answers(&mut self, from: u64) {
        let now = self.now;
        while let Some(output) = self.zab(from).poll() {
            let Output::Send(envelope) = output else {
                continue;
            };
            let answers = matches!(envelope.message.body, Body::Requested { .. });
            if answers && let Some(peer) = self.peers.get_mut(&envelope.to.0) {
                peer.zab.step(now, envelope);
            }
        }
    }

    /// Returns the leader, if there is one.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leads = |peer: &Peer| peer.zab.status().role == Role::Leader;
        let mut leaders = self.peers.iter().filter(|(_, peer)| leads(peer));
        leaders.next().map(|(id, _)| *id)
    }

    pub(crate) fn peer(&mut self, id: u64) -> &mut Peer {
        self.peers.get_mut(&id).expect("it is up")
    }

    pub(crate) fn zab(&mut self, id: u64) -> &mut Zab {
        &mut self.peer(id).zab
    }

    pub(crate) fn propose(&mut self, id: u64, command: &'static str) -> Ticket {
        let now = self.now;
        let command = Bytes::from_static(command.as_bytes());
        let ticket = self.zab(id).propose(now, command);
        ticket.expect("it is taken on")
    }

    pub(crate) fn let_vote(&mut self, id: u64, voters: &[u64]) -> Ticket {
        let now = self.now;
        let voters = voters.iter().copied().map(NodeId).collect();
        let ticket = self.zab(id).reconfigure(now, Change::Voters(voters));
        ticket.expect("it is taken on")
    }

    /// Returns the result that a node has reported for a proposal.
    pub(crate) fn fate(&self, id: u64, ticket: Ticket) -> Option<&'static str> {
        self.peers[&id].told.iter().find_map(|event| match event {
            LogEvent::Committed(committed) => {
                let first = committed.ticket?;
                let end = first.0 + committed.entries.len() as u64;
                (first.0..end).contains(&ticket.0).then_some("committed")
            }
            LogEvent::Displaced(told) if *told == ticket => Some("displaced"),
            LogEvent::Refused(told, _) if *told == ticket => Some("refused"),
            LogEvent::Unknown(told) if *told == ticket => Some("unknown"),
            _ => None,
        })
    }
}
