//! A cluster without faults other than missing links. Writes take no time, messages a millisecond.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use bytes::Bytes;
use synod_core::machine::{Envelope, Link, LinkId, Output};
use synod_core::replicated_log::{EntryKind, LogEvent, MemoryLog};
use synod_core::{Instant, NodeId, ReplicatedLog, Role};

use super::{Topology, pairs};

const LATENCY: Duration = Duration::from_millis(1);

#[derive(Clone)]
struct Member<L> {
    id: NodeId,
    log: L,
    disk: MemoryLog,
    leads: bool,
    /// The last command that the node has delivered.
    committed: Option<Bytes>,
}

#[derive(Clone)]
pub(super) struct Cluster<L, M> {
    pub(super) now: Instant,
    members: Vec<Member<L>>,
    /// The messages in flight, ordered by their time of arrival.
    network: VecDeque<(Instant, Envelope<M>)>,
    /// The links on which messages arrive.
    topology: Topology,
    incarnations: u64,
    commands: u64,
    /// The number of times that a node has become the leader.
    pub(super) leaders: u32,
}

impl<L: ReplicatedLog<Message = M>, M> Cluster<L, M> {
    /// Starts all nodes on empty disks, without links.
    pub(super) fn new(nodes: u64, start: impl Fn(NodeId, Instant) -> L) -> Self {
        let now = Instant::from_millis(1);
        let topology = Topology::new(nodes, []);
        let member = |id| Member {
            id,
            log: start(id, now),
            disk: MemoryLog::new(),
            leads: false,
            committed: None,
        };
        let mut cluster = Self {
            now,
            members: topology.nodes().map(member).collect(),
            network: VecDeque::new(),
            topology,
            incarnations: 0,
            commands: 0,
            leaders: 0,
        };
        cluster.settle();
        cluster
    }

    /// Replaces the links of the cluster. Links that stay are new incarnations, since messages may
    /// have been lost on them. Other pairs have no link, or a `silent` one, which is up and loses
    /// all messages.
    pub(super) fn connect(&mut self, topology: Topology, silent: bool) {
        self.topology = topology;
        self.network.clear();
        for (a, b) in pairs(self.members.len() as u64) {
            let linked = topology.is_linked(a, b);
            self.incarnations += 1;
            for (at, peer) in [(a, b), (b, a)] {
                let link = if linked || silent {
                    Link::Up(LinkId(self.incarnations))
                } else {
                    Link::Down
                };
                let now = self.now;
                self.member(at).log.link(now, peer, link);
            }
        }
        self.settle();
    }

    /// Loses all messages from now on, while all links stay up.
    pub(super) fn cut(&mut self) {
        self.topology = Topology::new(self.members.len() as u64, []);
        self.network.clear();
    }

    fn member(&mut self, id: NodeId) -> &mut Member<L> {
        &mut self.members[(id.0 - 1) as usize]
    }

    /// Returns the leaders. If there are several, all but one do not know yet that they are
    /// deposed.
    pub(super) fn leading(&self) -> Vec<NodeId> {
        let leading = self.members.iter().filter(|member| member.leads);
        leading.map(|member| member.id).collect()
    }

    /// Proposes a new command at a node; `None` if the node rejects it.
    pub(super) fn propose(&mut self, at: NodeId) -> Option<Bytes> {
        self.commands += 1;
        let command = Bytes::from(self.commands.to_string());
        let now = self.now;
        let accepted = self.member(at).log.propose(now, command.clone());
        self.settle();
        accepted.is_ok().then_some(command)
    }

    fn has_committed(&self, at: NodeId, command: &Bytes) -> bool {
        self.members[(at.0 - 1) as usize].committed.as_ref() == Some(command)
    }

    /// Carries out the outputs of all nodes without advancing the time.
    fn settle(&mut self) {
        for place in 0..self.members.len() {
            self.pump(place);
        }
    }

    fn pump(&mut self, place: usize) {
        let now = self.now;
        let member = &mut self.members[place];
        while let Some(output) = member.log.poll() {
            match output {
                Output::Send(envelope) => {
                    if self.topology.is_linked(envelope.from, envelope.to) {
                        self.network.push_back((now + LATENCY, envelope));
                    }
                }
                Output::Persist(write, records) => {
                    for record in records {
                        let applied = member.disk.apply(record);
                        applied.expect("a machine writes what its storage accepts");
                    }
                    member.log.persisted(now, write);
                }
                Output::Load(load, what) => {
                    let answer = member.disk.load(&what);
                    member.log.loaded(now, load, answer);
                }
                Output::Event(LogEvent::Committed(committed)) => {
                    let commands = committed.entries.as_slice().iter();
                    let mut commands = commands.filter(|entry| entry.kind == EntryKind::Command);
                    if let Some(last) = commands.next_back() {
                        member.committed = Some(last.payload.clone());
                    }
                    member.log.applied(now, committed.last());
                }
                Output::Event(LogEvent::Role(change)) => {
                    member.leads = change.role == Role::Leader;
                    self.leaders += u32::from(member.leads);
                }
                Output::Event(LogEvent::Stopped(why)) => panic!("{} has stopped: {why}", member.id),
                Output::Event(_) => {}
            }
        }
    }

    /// Advances to the next arrival of a message or the next timer, but not beyond `end`. Returns
    /// whether there was one.
    pub(super) fn advance(&mut self, end: Instant) -> bool {
        let logs = self.members.iter().map(|member| &member.log);
        let deadlines = logs.filter_map(L::deadline);
        let arrives = self.network.front().map(|(at, _)| *at);
        let next = deadlines.map(|wake| wake.at).chain(arrives).min();
        let Some(next) = next.filter(|next| *next < end) else {
            self.now = end;
            return false;
        };
        // A timer that stays due must not stop the time.
        self.now = next.max(self.now + Duration::from_nanos(1));
        let now = self.now;
        while self.network.front().is_some_and(|(at, _)| *at <= now)
            && let Some((_, envelope)) = self.network.pop_front()
        {
            let place = (envelope.to.0 - 1) as usize;
            self.members[place].log.step(now, envelope);
            self.pump(place);
        }
        for place in 0..self.members.len() {
            let member = &mut self.members[place];
            if member.log.deadline().is_some_and(|wake| wake.at <= now) {
                member.log.tick(now);
                self.pump(place);
            }
        }
        true
    }

    /// Runs the cluster until a leader has committed a new command, and returns the time this took;
    /// `None` if it is longer than `limit`.
    pub(super) fn lead(&mut self, limit: Duration) -> Option<Duration> {
        let start = self.now;
        let mut proposed: BTreeMap<NodeId, Bytes> = BTreeMap::new();
        loop {
            let leading = self.leading();
            proposed.retain(|leader, _| leading.contains(leader));
            for leader in leading {
                match proposed.get(&leader) {
                    Some(command) if self.has_committed(leader, command) => {
                        return Some(self.now.since(start));
                    }
                    Some(_) => {}
                    None => proposed.extend(self.propose(leader).map(|command| (leader, command))),
                }
            }
            if !self.advance(start + limit) {
                return None;
            }
        }
    }
}
