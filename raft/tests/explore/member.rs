//! A node of the explored cluster as one value: the real machine, its disk, the current write and
//! the state machine.

use core::panic::AssertUnwindSafe;
use std::panic::catch_unwind;

use bytes::Bytes;
use synod_core::machine::{Batch, Envelope, Ghost, Link, LinkId, Output, Ticket, WriteId, mix};
use synod_core::replicated_log::{
    Committed, Entry, EntryKind, LogDisposition, LogEvent, LogLimits, LogRecord, MemoryLog,
    SnapshotMeta, Stamp,
};
use synod_core::{
    Change, Decode, Instant, LogIndex, Machine, NodeId, ReadLevel, ReplicatedLog, Role,
};
use synod_quorum::Quorum;
use synod_raft::planted::Bug;
use synod_raft::{Config, Membership, Message, Raft, RaftEvent};

/// Every link has this one incarnation forever. A message may therefore outlive its sender, and
/// reach the sender's next start. A transport permits less.
const LINK: LinkId = LinkId(1);
const NOW: Instant = Instant::START;

/// The settings of all nodes of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub(crate) nodes: u8,
    /// Whether followers forward proposals.
    pub(crate) forward: bool,
    /// The length of a snapshot chunk, in bytes. A snapshot has a byte for each entry.
    pub(crate) piece: usize,
    /// The number of entries before a snapshot that stay in the log.
    pub(crate) retained: u64,
    pub(crate) plant: Option<Bug>,
}

impl Setup {
    pub(crate) fn ids(self) -> impl Iterator<Item = NodeId> {
        (1..=u64::from(self.nodes)).map(NodeId)
    }

    fn config(self, id: NodeId, life: u8) -> Config {
        let builder = Config::builder(id)
            .voters(self.ids())
            .seed(mix(id.0, u64::from(life)))
            .forward_proposals(self.forward)
            .limits(LogLimits {
                retained_entries: self.retained,
                snapshot_chunk_bytes: self.piece,
                ..LogLimits::default()
            });
        let builder = match self.plant {
            Some(bug) => builder.danger_plant(bug),
            None => builder,
        };
        builder.for_exploration().expect("the settings are valid")
    }
}

/// The content of a log at an index: the term, and the payload of the entry as a number.
pub(crate) type Mark = (u64, u64);

/// The payload of a configuration in a [`Mark`].
pub(crate) const CONFIG: u64 = u64::MAX;

pub(crate) fn mark(stamp: Stamp, entry: &Entry) -> Mark {
    let what = match entry.kind {
        EntryKind::Blank => 0,
        EntryKind::Command | EntryKind::Named => {
            1 + u64::from(entry.payload.first().copied().unwrap_or(0))
        }
        EntryKind::Config => CONFIG,
    };
    (stamp.number, what)
}

/// A node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Member {
    pub(crate) raft: Raft,
    /// The durable content of the disk.
    pub(crate) disk: MemoryLog,
    /// The current write. Its id is irrelevant, except that the machine must receive it again.
    pub(crate) writing: Option<(Ghost<WriteId>, Batch<LogRecord>)>,
    /// The index of the last entry that the state machine has applied. The state machine is in
    /// memory and starts empty.
    applied: u64,
    /// The tickets and commands of the unresolved proposals since the last start.
    open: Vec<(u64, u8)>,
    /// The pending change of the voters.
    changing: Option<Ticket>,
    /// The pending read.
    pub(crate) reading: Option<u64>,
    /// The numbers of proposals and reads since the last start. They are part of the state, since
    /// tickets are numbered and occur in messages.
    asked: [u8; 2],
    life: u8,
}

/// An input of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Input<'a> {
    Deliver(&'a Envelope<Message>),
    Tick,
    Propose(u8),
    Read,
    /// The current write is durable.
    Finish,
    /// The node crashes with this number of records of the current write on its disk, and restarts.
    Crash(usize),
    /// The link to a peer is established again.
    Relink(NodeId),
    /// The application has taken a snapshot of all entries that it has applied.
    Snapshot,
    /// The operator asks for these voters, one bit each.
    Voters(u32),
}

/// A visible effect of a step.
#[derive(Clone, Debug)]
pub(crate) enum Sight {
    /// The node has delivered these entries, from this index on.
    Handed(u64, Vec<Mark>),
    /// The node has replaced its state machine by a snapshot at this index with this content.
    Restored(u64, Bytes),
    /// The node answers a read at this index.
    Read(u64),
    /// The node reports that this command was not and will not be committed.
    Disowned(u8),
    /// The node has removed all entries from this index on.
    Dropped(u64, u64),
    /// The machine or its records have violated an invariant of a single node.
    Breach(&'static str, String),
}

/// The result of a step.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) member: Member,
    pub(crate) sends: Vec<Envelope<Message>>,
    pub(crate) sights: Vec<Sight>,
}

impl Member {
    /// Creates a node with an empty disk, and completes its first write.
    pub(crate) fn found(setup: Setup, id: NodeId) -> Self {
        let disk = MemoryLog::new();
        let outcome = Self::start(setup, id, 0, disk).run(Input::Finish);
        outcome.member
    }

    fn start(setup: Setup, id: NodeId, life: u8, mut disk: MemoryLog) -> Outcome {
        disk.restart();
        let restored = disk.restored(usize::MAX);
        let raft = Raft::new(setup.config(id, life), restored, NOW);
        let mut raft = raft.expect("what was durable can be restored");
        for peer in setup.ids().filter(|peer| *peer != id) {
            raft.link(NOW, peer, Link::Up(LINK));
        }
        let member = Self {
            raft,
            disk,
            writing: None,
            applied: 0,
            open: Vec::new(),
            changing: None,
            reading: None,
            asked: [0; 2],
            life,
        };
        let mut outcome = Outcome::of(member);
        outcome.drain();
        outcome
    }

    /// Returns the term on the disk. No later start may have an earlier one.
    pub(crate) fn durable_term(&self, setup: Setup) -> u64 {
        let id = self.raft.status().node;
        let raft = Raft::new(setup.config(id, 0), self.disk.restored(usize::MAX), NOW);
        raft.expect("what is durable can be restored").status().era
    }

    /// Returns the election quorums of the last configuration on the disk. No start has both configurations and snapshots.
    pub(crate) fn durable_election(&self, setup: Setup) -> Quorum {
        let Some((_, bytes)) = self.disk.restored(0).configs.pop() else {
            return Quorum::majority(setup.ids()).expect("there are voters");
        };
        let membership = Membership::decode_all(bytes).expect("a configuration is readable");
        membership
            .phases()
            .expect("it has voters")
            .election()
            .clone()
    }

    /// Returns the content of the disk if the current write completes.
    pub(crate) fn shadow(&self) -> MemoryLog {
        let mut image = self.disk.clone();
        for record in self.writing.iter().flat_map(|(_, records)| records.iter()) {
            // An invalid record was reported when the machine requested the write.
            let _ = image.apply(record.clone());
        }
        image
    }

    /// Executes a step with `input`. A panic is a violation.
    pub(crate) fn step(&self, setup: Setup, input: Input<'_>) -> Outcome {
        let stepped = catch_unwind(AssertUnwindSafe(|| self.crash_or_run(setup, input)));
        stepped.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned()));
            let mut outcome = Outcome::of(self.clone());
            outcome.breach("the machine does not panic", text.unwrap_or_default());
            outcome
        })
    }

    fn crash_or_run(&self, setup: Setup, input: Input<'_>) -> Outcome {
        let Input::Crash(kept) = input else {
            return Outcome::of(self.clone()).run(input);
        };
        let mut disk = self.disk.clone();
        let torn = self.writing.iter().flat_map(|(_, records)| records.iter());
        for record in torn.take(kept) {
            let _ = disk.apply(record.clone());
        }
        Self::start(setup, self.raft.status().node, self.life + 1, disk)
    }
}

impl Outcome {
    const fn of(member: Member) -> Self {
        Self {
            member,
            sends: Vec::new(),
            sights: Vec::new(),
        }
    }

    fn breach(&mut self, rule: &'static str, text: impl Into<String>) {
        self.sights.push(Sight::Breach(rule, text.into()));
    }

    fn run(mut self, input: Input<'_>) -> Self {
        let member = &mut self.member;
        match input {
            Input::Deliver(envelope) => member.raft.step(NOW, envelope.clone()),
            Input::Tick => member.raft.tick(NOW),
            Input::Propose(command) => {
                if let Ok(ticket) = member.raft.propose(NOW, vec![command].into()) {
                    member.asked[0] += 1;
                    member.open.push((ticket.0, command));
                }
            }
            Input::Read => {
                if let Ok(ticket) = member.raft.read(NOW, ReadLevel::Linearizable) {
                    member.asked[1] += 1;
                    member.reading = Some(ticket.0);
                }
            }
            Input::Finish => {
                if let Some((write, records)) = member.writing.take() {
                    for record in records {
                        let _ = member.disk.apply(record);
                    }
                    member.raft.persisted(NOW, write.0);
                }
            }
            Input::Relink(peer) => member.raft.link(NOW, peer, Link::Up(LINK)),
            Input::Voters(bits) => {
                let voters = (1..=3).filter(|id| bits >> (id - 1) & 1 == 1).map(NodeId);
                let ticket = member
                    .raft
                    .reconfigure(NOW, Change::Voters(voters.collect()));
                member.changing = Some(ticket.expect("a script asks for possible changes"));
            }
            Input::Snapshot => member.take_snapshot(),
            Input::Crash(_) => unreachable!("a crash is not given to the machine"),
        }
        self.drain();
        self.member.raft.check();
        self
    }

    /// Carries out the outputs of the machine until there are none.
    fn drain(&mut self) {
        while let Some(output) = self.member.raft.poll() {
            match output {
                Output::Send(envelope) => self.sends.push(envelope),
                Output::Persist(write, records) => {
                    self.look_at(&records);
                    self.member.writing = Some((Ghost(write), records));
                }
                Output::Load(load, what) => {
                    let answer = self.member.disk.load(&what);
                    self.member.raft.loaded(NOW, load, answer);
                }
                Output::Event(event) => self.hear(event),
            }
        }
    }

    /// Checks the records against the contract of the disk and the rules of figure 2.
    fn look_at(&mut self, records: &Batch<LogRecord>) {
        let status = self.member.raft.status();
        let leads = status.role == Role::Leader;
        let mut log = self.member.disk.clone();
        let mut records = records.iter().peekable();
        while let Some(record) = records.next() {
            match record {
                LogRecord::Put(entries) => {
                    let before = log.stamp_at(log.last()).unwrap_or_default();
                    if entries.first() != log.last().next() || before > entries.stamp() {
                        let text = format!("{entries:?} behind {} {before:?}", log.last());
                        self.breach("entries are appended, and terms rise (Raft §5.3)", text);
                    }
                }
                LogRecord::Truncate { from } => {
                    let dropped = log.stamp_at(*from);
                    let instead = match records.peek() {
                        Some(LogRecord::Put(new)) if new.first() == *from => Some(new.stamp()),
                        _ => None,
                    };
                    if leads || dropped.is_none() || instead.is_none() || dropped == instead {
                        let text = format!("drops {from} {dropped:?} and puts {instead:?}");
                        self.breach(
                            "only a follower drops entries, and for others in their place",
                            text,
                        );
                    }
                    let term = dropped.unwrap_or_default().number;
                    self.sights.push(Sight::Dropped(from.0, term));
                }
                LogRecord::Activate {
                    meta,
                    log: LogDisposition::Replace,
                } => {
                    let agrees = log.stamp_at(meta.index()) == Some(meta.stamp);
                    if leads || agrees && log.last() > meta.index() {
                        let text = format!("has {} and installs {}", log.last(), meta.id);
                        self.breach(
                            "a snapshot takes the place of no longer log that agrees (Raft §7)",
                            text,
                        );
                    }
                }
                LogRecord::State(_)
                | LogRecord::Stage { .. }
                | LogRecord::Activate { .. }
                | LogRecord::Compact { .. } => {}
            }
            if let Err(error) = log.apply(record.clone()) {
                self.breach("records keep the contract of the disk", error.to_string());
            }
        }
    }

    fn hear(&mut self, event: LogEvent<RaftEvent>) {
        match event {
            LogEvent::Committed(committed) => self.apply(&committed),
            LogEvent::Restore(meta) => {
                let contents = self.member.disk.snapshot_contents();
                self.member.applied = meta.index().0;
                self.member.raft.applied(NOW, meta.index());
                let contents = contents.unwrap_or_default();
                self.sights.push(Sight::Restored(meta.index().0, contents));
            }
            LogEvent::Read { ticket, index } => {
                if self.member.reading.take() != Some(ticket.0) {
                    self.breach("a ticket is settled at most once", format!("{ticket}"));
                }
                if index.0 > self.member.applied {
                    let text = format!("{index}, applied is {}", self.member.applied);
                    self.breach("a read comes after what it waits for", text);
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
            LogEvent::Stopped(stop) => {
                self.breach("no node stops where all keep the rules", stop.to_string());
            }
            LogEvent::Role(_) | LogEvent::Detail(_) => {}
        }
    }

    /// Removes a resolved ticket and returns its command; `None` for a read or a change.
    fn settle(&mut self, ticket: Ticket) -> Option<u8> {
        if self.member.reading == Some(ticket.0) {
            self.member.reading = None;
            return None;
        }
        if self
            .member
            .changing
            .take_if(|open| *open == ticket)
            .is_some()
        {
            return None;
        }
        let open = &mut self.member.open;
        let Some(place) = open.iter().position(|(open, _)| *open == ticket.0) else {
            self.breach("a ticket is settled at most once", format!("{ticket}"));
            return None;
        };
        Some(open.remove(place).1)
    }

    fn apply(&mut self, committed: &Committed) {
        let first = committed.entries.first();
        if first.0 != self.member.applied + 1 {
            let text = format!("{first}, applied is {}", self.member.applied);
            self.breach("what is handed out follows what was handed out", text);
        }
        let mut marks = Vec::new();
        for (index, kind, command, ticket) in committed.iter() {
            if let Some(ticket) = ticket
                && self.settle(ticket)
                    != command
                        .first()
                        .copied()
                        .filter(|_| kind != EntryKind::Config)
            {
                self.breach(
                    "a ticket is settled with its own command",
                    ticket.to_string(),
                );
            }
            if let Some(entry) = committed.entries.get(index) {
                marks.push(mark(committed.entries.stamp(), entry));
            }
            let durable = self.member.disk.stamp_at(index);
            if durable != Some(committed.entries.stamp()) {
                let text = format!("{index}, on disk is {durable:?}");
                self.breach("what is handed out is durable here", text);
            }
        }
        self.sights.push(Sight::Handed(first.0, marks));
        self.member.applied = committed.last().0;
        self.member.raft.applied(NOW, committed.last());
    }
}

impl Member {
    /// Takes a snapshot. Its content has a byte for each covered entry, so that the explorer can
    /// check a node that restores it.
    fn take_snapshot(&mut self) {
        let applied = LogIndex(self.applied);
        let meta = self.raft.describe(applied).expect("it is committed");
        let contents: Bytes = (1..=applied.0)
            .filter_map(|index| self.disk.get(LogIndex(index)))
            .map(|(stamp, entry)| mark(stamp, entry).1 as u8)
            .collect();
        let meta = SnapshotMeta {
            size: contents.len() as u64,
            ..meta
        };
        let staged = self.disk.apply(LogRecord::Stage {
            lane: synod_core::replicated_log::SnapshotSource::Taken,
            id: meta.id,
            offset: 0,
            chunk: contents,
        });
        staged.expect("a snapshot can be staged");
        let activated = self.disk.apply(LogRecord::Activate {
            meta: meta.clone(),
            log: LogDisposition::Keep,
        });
        activated.expect("a snapshot can be activated");
        self.raft.compact(NOW, meta);
    }
}
