//! One node of the explored cluster as one value: the real machine, its disk, the write in
//! progress, and the state machine.

use core::panic::AssertUnwindSafe;
use std::panic::catch_unwind;

use synod_core::machine::{
    Batch, Envelope, Ghost, Link, LinkId, Output, StorageId, Ticket, WriteId,
};
use synod_core::replicated_log::{Committed, Entry, EntryKind, LogEvent, LogRecord, MemoryLog};
use synod_core::replication::Round;
use synod_core::{Change, Instant, Machine, NodeId, ReadLevel, ReplicatedLog, Role};
use synod_paxos::Ballot;
use synod_paxos::log::{Body, Config, Epoch, Event, Message, MultiPaxos, PaxosEvent};

/// The incarnation of every link. It is the same after a restart, so that old messages still
/// arrive.
const LINK: LinkId = LinkId(1);
const NOW: Instant = Instant::START;

/// The number of a stop-sign in the rules.
pub(super) const STOP: u8 = u8::MAX;

/// Returns the content of an entry: a command by its number, and a blank as 0.
pub(super) fn what(entry: &Entry) -> u8 {
    says(entry.kind, &entry.payload)
}

fn says(kind: EntryKind, payload: &[u8]) -> u8 {
    match kind {
        EntryKind::Blank => 0,
        // The proposal id follows the command.
        EntryKind::Command | EntryKind::Named => payload[0],
        EntryKind::Config => STOP,
    }
}

/// An input of a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Deed {
    /// Ends election rounds in which another voter says that there is no leader.
    Stand,
    /// Ends an election round in which the node's quorum follows it, and makes a heartbeat due.
    Beat,
    /// Proposes this command.
    Propose(u8),
    /// Requests other voters.
    Change,
    /// Requests a read.
    Read,
    /// Delays the next write.
    Slow,
    /// Completes the write in progress.
    Finish,
}

/// An observable result of a step, in addition to messages.
#[derive(Clone, Debug)]
pub(super) enum Sight {
    /// A vote is durable.
    Voted(u64, Ballot, u8),
    /// A ballot begins among these voters.
    Prepares(Ballot, u8),
    /// These entries were delivered as committed, from this slot on.
    Handed(u64, Vec<u8>),
    /// The read is answered at this slot.
    Read(u64),
    /// This command was displaced or refused.
    Disowned(u8),
    /// The node has broken a rule by itself.
    Trouble(String),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Member {
    log: MultiPaxos,
    pub(super) disk: MemoryLog,
    /// The write in progress. Its id does not distinguish states, but the machine must get it back.
    pub(super) writing: Option<(Ghost<WriteId>, Batch<LogRecord>)>,
    pub(super) slow: bool,
    /// The last slot that the state machine has applied. It is in memory, and starts from 0 at each
    /// restart.
    pub(super) applied: u64,
    /// The proposals since the last restart that are not resolved.
    open: Vec<(Ghost<u64>, u8)>,
    pub(super) reading: Option<Ghost<u64>>,
    /// The last election round in which the node has sent a request.
    round: Round,
    // From the status of the machine.
    pub(super) leads: bool,
    pub(super) votes: bool,
    pub(super) era: u64,
    pub(super) committed: u64,
}

/// The parameters of a node, which all its starts share.
#[derive(Clone, Debug)]
pub(super) struct Home {
    pub(super) config: Config,
    /// The configuration after a restart.
    pub(super) again: Config,
    pub(super) peers: Vec<(NodeId, StorageId)>,
    /// The voters after a change.
    pub(super) next: Vec<NodeId>,
    /// Whether a bug is planted. It may break the machine's own checks.
    pub(super) planted: bool,
}

/// The result of a step.
pub(super) struct Told {
    pub(super) member: Member,
    pub(super) sent: Vec<Envelope<Message>>,
    pub(super) sights: Vec<Sight>,
    /// The number of records of the first write that a crash leaves.
    kept: Option<usize>,
    torn: bool,
}

/// Returns the id of a storage that is created with these settings.
pub(super) fn generation_of(config: &Config) -> StorageId {
    let log = MultiPaxos::new(config.clone(), MemoryLog::new().restored(0), NOW).unwrap();
    log.status().generation
}

impl Home {
    /// Creates a node that knows its peers' storage ids. Another test covers the first contact.
    pub(super) fn found(&self) -> Told {
        let mut told = self.start(MemoryLog::new(), &self.config);
        for (peer, _) in &self.peers {
            let ask = Body::Ask { round: Round(0) };
            told.step(&self.envelope(*peer, Epoch(0), ask));
        }
        told.sent.clear();
        told.member.look();
        told
    }

    fn start(&self, mut disk: MemoryLog, config: &Config) -> Told {
        disk.restart();
        let log = MultiPaxos::new(config.clone(), disk.restored(usize::MAX), NOW).unwrap();
        let mut told = Told::of(Member {
            log,
            disk,
            writing: None,
            slow: false,
            applied: 0,
            open: Vec::new(),
            reading: None,
            round: Round(0),
            leads: false,
            votes: false,
            era: 0,
            committed: 0,
        });
        for (peer, _) in &self.peers {
            told.member.log.link(NOW, *peer, Link::Up(LINK));
        }
        told.drain();
        told.member.look();
        told
    }

    /// Creates an election message. It contains no promise, so any node may send any of them at any
    /// time.
    fn envelope(&self, from: NodeId, epoch: Epoch, body: Body) -> Envelope<Message> {
        let known = self.peers.iter().find(|(peer, _)| *peer == from).unwrap();
        Envelope {
            from,
            to: self.config.id(),
            link: LINK,
            message: Message {
                generation: known.1,
                ballot: Ballot::START,
                epoch,
                body,
            },
        }
    }

    /// Returns a node's answer in an election round.
    fn beat(
        &self,
        from: NodeId,
        member: &Member,
        follows: Ballot,
        content: bool,
    ) -> Envelope<Message> {
        let stands = Ballot {
            round: 0,
            proposer: from,
        };
        let beat = Body::Beat {
            round: member.round,
            stands,
            follows,
            content,
            priority: 0,
        };
        let changed = member.log.status().voters == self.next;
        self.envelope(from, Epoch(u64::from(changed)), beat)
    }

    /// Gives an input to a node. A panic is a violation like any other.
    pub(super) fn run(&self, member: &Member, given: &Do<'_>, kept: Option<usize>) -> Option<Told> {
        let mut told = Told::of(member.clone());
        told.kept = kept;
        let ran = catch_unwind(AssertUnwindSafe(|| {
            told.give(self, given);
            if !self.planted {
                told.member.log.check();
            }
            let crashed = kept.is_some() || matches!(given, Do::Crash(_));
            if !crashed {
                told.member.look();
                return Some(told);
            }
            if kept.is_some() && !told.torn {
                return None;
            }
            let mut next = self.start(told.member.disk.clone(), &self.again);
            told.sent.append(&mut next.sent);
            told.sights.append(&mut next.sights);
            next.sent = told.sent;
            next.sights = told.sights;
            Some(next)
        }));
        ran.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned()));
            let mut told = Told::of(member.clone());
            told.trouble(format!("the machine panics: {}", text.unwrap_or_default()));
            Some(told)
        })
    }
}

/// An input for a node, with its content.
pub(super) enum Do<'a> {
    Message(&'a Envelope<Message>),
    Deed(Deed),
    /// A crash that leaves so many records of the write in progress.
    Crash(usize),
}

impl Member {
    /// Updates the fields from the status of the machine.
    fn look(&mut self) {
        let status = self.log.status();
        self.leads = status.role == Role::Leader;
        self.votes = status.voters.contains(&status.node);
        self.era = status.era;
        self.committed = status.committed.0;
    }

    /// Whether a write in progress has so many records.
    pub(super) fn may_keep(&self, kept: usize) -> bool {
        let under_way = self.writing.as_ref().map_or(0, |(_, batch)| batch.len());
        kept <= under_way
    }
}

impl Told {
    const fn of(member: Member) -> Self {
        Self {
            member,
            sent: Vec::new(),
            sights: Vec::new(),
            kept: None,
            torn: false,
        }
    }

    fn trouble(&mut self, what: String) {
        self.sights.push(Sight::Trouble(what));
    }

    fn give(&mut self, home: &Home, given: &Do<'_>) {
        let member = &mut self.member;
        match given {
            Do::Message(envelope) => return self.step(envelope),
            Do::Deed(Deed::Stand) => return self.stand(home),
            Do::Deed(Deed::Beat) => return self.beat(home),
            Do::Deed(Deed::Propose(command)) => {
                match member.log.propose(NOW, vec![*command].into()) {
                    Ok(ticket) => member.open.push((Ghost(ticket.0), *command)),
                    Err(_) => self.sights.push(Sight::Disowned(*command)),
                }
            }
            Do::Deed(Deed::Change) => {
                let next = Change::Voters(home.next.clone());
                if let Ok(ticket) = member.log.reconfigure(NOW, next) {
                    member.open.push((Ghost(ticket.0), STOP));
                }
            }
            Do::Deed(Deed::Read) => {
                if let Ok(ticket) = member.log.read(NOW, ReadLevel::Linearizable) {
                    member.reading = Some(Ghost(ticket.0));
                }
            }
            Do::Deed(Deed::Slow) => member.slow = true,
            Do::Deed(Deed::Finish) => {
                member.slow = false;
                if let Some((write, records)) = member.writing.take() {
                    self.store(records.into_iter());
                    self.member.log.persisted(NOW, write.0);
                }
            }
            Do::Crash(kept) => {
                if let Some((_, records)) = member.writing.take() {
                    self.store(records.into_iter().take(*kept));
                }
                return;
            }
        }
        self.drain();
    }

    fn step(&mut self, envelope: &Envelope<Message>) {
        self.member.log.step(NOW, envelope.clone());
        self.drain();
    }

    fn tick(&mut self) {
        self.member.log.tick(NOW);
        self.drain();
    }

    /// Ends at most three election rounds: one in which the node still gives another ballot time,
    /// one in which it learns that it has no followers, and the one in which it takes over.
    fn stand(&mut self, home: &Home) {
        let status = self.member.log.status();
        let before = status.era;
        // Together with the node itself, they are a quorum.
        let most = status.voters.len() / 2;
        let others = status.voters.into_iter().filter(|id| *id != status.node);
        let peers: Vec<_> = others.take(most).collect();
        for turn in 0..4 {
            for peer in peers.iter().filter(|_| turn > 0) {
                let (round, proposer) = (1 << 40, peers[0]);
                let nobody = Ballot { round, proposer };
                self.step(&home.beat(*peer, &self.member, nobody, false));
            }
            self.tick();
            let status = self.member.log.status();
            if self.torn || status.era > before {
                return;
            }
        }
        // A single voter that leads gets no answers from nodes that do not follow it.
        if !peers.is_empty() {
            self.trouble("who hears of no leader does not stand".into());
        }
    }

    fn beat(&mut self, home: &Home) {
        for (peer, _) in &home.peers {
            self.step(&home.beat(*peer, &self.member, Ballot::START, true));
        }
        self.tick();
    }

    /// Stores durable records.
    fn store(&mut self, records: impl Iterator<Item = LogRecord>) {
        for record in records {
            if let LogRecord::Put(entries) = &record {
                for (slot, entry) in entries.iter() {
                    let ballot = Ballot::from(entries.stamp());
                    self.sights.push(Sight::Voted(slot.0, ballot, what(entry)));
                }
            }
            if let Err(error) = self.member.disk.apply(record) {
                self.trouble(format!("records break the contract of the disk: {error}"));
            }
        }
    }

    /// Carries out the machine's outputs until there are none.
    fn drain(&mut self) {
        while let Some(output) = (!self.torn).then(|| self.member.log.poll()).flatten() {
            match output {
                Output::Send(envelope) => self.send(envelope),
                Output::Persist(_, records) if self.kept.is_some() => {
                    let kept = self.kept.take().unwrap_or(0);
                    // A write of which all records are durable is not torn. The messages that it
                    // releases may still be lost.
                    self.torn = kept < records.len();
                    self.kept = Some(kept);
                    self.store(records.into_iter().take(kept));
                    if !self.torn {
                        return;
                    }
                }
                Output::Persist(write, records) if self.member.slow => {
                    self.member.writing = Some((Ghost(write), records));
                }
                Output::Persist(write, records) => {
                    self.store(records.into_iter());
                    self.member.log.persisted(NOW, write);
                }
                Output::Load(load, what) => {
                    let answer = self.member.disk.load(&what);
                    self.member.log.loaded(NOW, load, answer);
                }
                Output::Event(event) => self.hear(event),
            }
        }
    }

    /// Election messages are not sent. A node receives the necessary ones when it is to become a
    /// candidate or to continue as the leader.
    fn send(&mut self, envelope: Envelope<Message>) {
        match &envelope.message.body {
            Body::Ask { round } => self.member.round = *round,
            Body::Beat { .. } => {}
            Body::TakeOver
            | Body::Prepare { .. }
            | Body::Promise(_)
            | Body::Nack
            | Body::Accept(_)
            | Body::Accepted { .. }
            | Body::Fetch { .. }
            | Body::Page(_)
            | Body::Piece(_)
            | Body::Propose { .. }
            | Body::Proposed { .. }
            | Body::Read { .. }
            | Body::ReadAt { .. }
            | Body::Offer(_)
            | Body::Voted(_)
            | Body::QuorumRead { .. }
            | Body::QuorumReadAt { .. }
            | Body::Fill { .. }
            | Body::Lease { .. }
            | Body::Granted { .. }
            | Body::Stranger { .. } => self.sent.push(envelope),
        }
    }

    fn hear(&mut self, event: Event) {
        match event {
            LogEvent::Committed(committed) => self.apply(&committed),
            LogEvent::Read { ticket, index } => {
                if self.member.reading.take().map(|read| read.0) != Some(ticket.0) {
                    self.trouble(format!("{ticket} is settled twice"));
                }
                if index.0 > self.member.applied {
                    self.trouble(format!("a read at {index} comes before what it waits for"));
                }
                self.sights.push(Sight::Read(index.0));
            }
            LogEvent::Displaced(ticket) | LogEvent::Refused(ticket, _) => {
                if let Some(command) = self.settle(ticket) {
                    self.sights.push(Sight::Disowned(command));
                }
            }
            LogEvent::Unknown(ticket) => {
                self.settle(ticket);
            }
            LogEvent::Stopped(stop) => self.trouble(format!("a node stops: {stop}")),
            LogEvent::Restore(meta) => self.trouble(format!("no snapshot was taken: {meta:?}")),
            LogEvent::Detail(PaxosEvent::Preparing { ballot, .. }) => {
                let voters = self.member.log.status().voters;
                let voters = voters.iter().fold(0, |all, id| all | 1 << (id.0 - 1));
                self.sights.push(Sight::Prepares(ballot, voters));
            }
            LogEvent::Role(_) | LogEvent::Detail(_) => {}
        }
    }

    /// Returns the command of a proposal's ticket, or `None` for a read.
    fn settle(&mut self, ticket: Ticket) -> Option<u8> {
        let member = &mut self.member;
        if member.reading.map(|read| read.0) == Some(ticket.0) {
            member.reading = None;
            return None;
        }
        let place = member.open.iter().position(|(open, _)| open.0 == ticket.0);
        let Some(place) = place else {
            self.trouble(format!("{ticket} is settled twice"));
            return None;
        };
        Some(member.open.remove(place).1)
    }

    fn apply(&mut self, committed: &Committed) {
        let entries = &committed.entries;
        if entries.first().0 != self.member.applied + 1 {
            let applied = self.member.applied;
            self.trouble(format!("{entries:?} is handed out behind {applied}"));
        }
        for (index, kind, payload, ticket) in committed.iter() {
            if let Some(ticket) = ticket
                && self.settle(ticket) != Some(says(kind, payload))
            {
                self.trouble(format!("{ticket} is settled with another command"));
            }
            if self.member.disk.stamp_at(index) != Some(entries.stamp()) {
                self.trouble(format!("{index} is handed out and not durable here"));
            }
        }
        let handed = entries.iter().map(|(_, entry)| what(entry)).collect();
        self.sights.push(Sight::Handed(entries.first().0, handed));
        self.member.applied = entries.last().0;
        self.member.log.applied(NOW, entries.last());
    }
}
