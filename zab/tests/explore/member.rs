//! A node of the explored cluster as one value: the real machine, its disk, the current write and
//! the state machine.

use synod_core::machine::{Batch, Envelope, Ghost, Link, LinkId, Output, Ticket, WriteId};
use synod_core::replicated_log::{
    Committed, LogDisposition, LogEvent, LogPosition, LogRecord, MemoryLog, SnapshotMeta,
    SnapshotSource, Stamp,
};
use synod_core::{Change, Instant, LogIndex, Machine, NodeId, ReadLevel, ReplicatedLog, Role};
use synod_zab::{
    Body, Epoch, Event, Message, Notification, PeerState, Session, Vote, Zab, ZabEvent,
};

use crate::home::Home;
use crate::model::Word;
use crate::view::{Disk, Mark, VOTERS, View, mark, read_marks, says};

/// The incarnation of every link. The world distinguishes incarnations: messages of an earlier one
/// never arrive.
pub(crate) const LINK: LinkId = LinkId(1);
pub(crate) const NOW: Instant = Instant::START;

/// An event at a node other than the arrival of a message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Deed {
    /// The node wins an election.
    Stand,
    /// The given node wins an election.
    Follow(NodeId),
    /// The node abandons its leader, or its own leadership.
    Quit,
    /// The node leads, and sends heartbeats.
    Beat,
    /// The node receives a proposal of this command.
    Propose(u8),
    /// The node is asked to change the voters to the next set.
    Change(u8),
    /// The node is asked to transfer the leadership to the given node. Only scripts have this event.
    Transfer(NodeId),
    /// The node receives a read.
    Read,
    /// The node takes a snapshot of all entries that it has applied, and compacts its log.
    Compact,
    /// The next write of the node stays pending.
    Slow,
    /// The pending write is durable.
    Finish,
    /// The link to the given node breaks.
    Break(NodeId),
}

/// A visible effect of a step, besides messages.
#[derive(Clone, Debug)]
pub(crate) enum Sight {
    /// The node has told peers that it has accepted this epoch.
    Said(u64),
    /// The node has delivered these entries, from this index on.
    Handed(u64, Vec<Mark>),
    /// The node answers a read at this index.
    Read(u64),
    /// The node reports that this command was not and will not be committed.
    Disowned(u8),
    /// The node has violated an invariant of a single node.
    Trouble(String),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Member {
    pub(crate) zab: Zab,
    pub(crate) disk: MemoryLog,
    /// The current write. Its id is irrelevant, except that the machine must receive it again.
    pub(crate) writing: Option<(Ghost<WriteId>, Batch<LogRecord>)>,
    pub(crate) slow: bool,
    /// The index of the last entry that the state machine has applied. The state machine is in
    /// memory and starts empty.
    pub(crate) applied: u64,
    /// The unresolved proposals since the last start.
    pub(crate) open: Vec<(Ghost<u64>, u8)>,
    pub(crate) reading: Option<Ghost<u64>>,
    /// The round of the node's election.
    pub(crate) round: u64,
    /// Whether a leader has nominated this node since its last election.
    pub(crate) is_nominated: bool,
    pub(crate) view: View,
}

impl Member {
    pub(crate) const fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    pub(crate) const fn is_reading(&self) -> bool {
        self.reading.is_some()
    }

    /// Returns whether all requests to the node are resolved.
    pub(crate) const fn is_settled(&self) -> bool {
        self.open.is_empty() && self.reading.is_none()
    }
}

/// The result of a step.
pub(crate) struct Told {
    pub(crate) member: Member,
    pub(crate) before: Vec<Envelope<Message>>,
    pub(crate) sent: Vec<Envelope<Message>>,
    pub(crate) sights: Vec<Sight>,
    /// The number of records that may still be written until the node crashes.
    pub(crate) kept: Option<usize>,
    pub(crate) torn: bool,
}

/// An input of a node.
pub(crate) enum Do<'a> {
    Word(&'a Envelope<Word<Message>>),
    Deed(Deed),
    Nothing,
}

impl Told {
    pub(crate) const fn of(member: Member) -> Self {
        Self {
            member,
            before: Vec::new(),
            sent: Vec::new(),
            sights: Vec::new(),
            kept: None,
            torn: false,
        }
    }

    pub(crate) fn trouble(&mut self, what: String) {
        self.sights.push(Sight::Trouble(what));
    }

    pub(crate) fn give(&mut self, home: &Home, given: &Do<'_>) {
        let member = &mut self.member;
        let deed = match given {
            Do::Word(envelope) => {
                match &envelope.message {
                    Word::Up => member.zab.link(NOW, envelope.from, Link::Up(LINK)),
                    Word::Says(message) => {
                        let Envelope { from, to, link, .. } = **envelope;
                        member.is_nominated |= nominee(&message.body) == Some(to);
                        let message = message.clone();
                        let envelope = Envelope {
                            from,
                            to,
                            link,
                            message,
                        };
                        member.zab.step(NOW, envelope);
                    }
                }
                return self.drain();
            }
            Do::Deed(deed) => *deed,
            Do::Nothing => return,
        };
        match deed {
            Deed::Stand => {
                // As many peers vote for the node as it needs.
                let vote = home.ask(&member.zab).and_then(|said| said.vote);
                for (peer, _) in &home.peers {
                    self.hear_vote(home, *peer, vote, PeerState::Looking);
                }
            }
            Deed::Follow(leader) => {
                // The node has waited so long that the leader's own message is enough.
                self.tick();
                let start = LogPosition {
                    stamp: Stamp::START,
                    index: LogIndex::START,
                };
                let vote = Vote {
                    epoch: Epoch::START,
                    last: start,
                    leader,
                };
                self.hear_vote(home, leader, Some(vote), PeerState::Leading);
            }
            Deed::Quit if member.view.standing == PeerState::Leading => {
                // The leader receives a message from a peer that has accepted a later epoch.
                let join = Body::Join {
                    session: Session(u64::MAX),
                    accepted: Epoch::LAST,
                };
                self.step(&home.envelope(home.peers[0].0, join));
            }
            Deed::Quit | Deed::Beat => self.tick(),
            Deed::Propose(command) => match member.zab.propose(NOW, vec![command].into()) {
                Ok(ticket) => member.open.push((Ghost(ticket.0), command)),
                Err(_) => self.sights.push(Sight::Disowned(command)),
            },
            Deed::Change(which) => {
                let next = Change::Voters(home.next[usize::from(which)].clone());
                if let Ok(ticket) = member.zab.reconfigure(NOW, next) {
                    member.open.push((Ghost(ticket.0), VOTERS));
                }
            }
            Deed::Transfer(to) => member.zab.transfer(NOW, to).unwrap(),
            Deed::Read => {
                if let Ok(ticket) = member.zab.read(NOW, ReadLevel::Linearizable) {
                    member.reading = Some(Ghost(ticket.0));
                }
            }
            Deed::Compact => self.compact(),
            Deed::Slow => member.slow = true,
            Deed::Finish => {
                member.slow = false;
                if let Some((write, records)) = member.writing.take() {
                    self.store(records.into_iter());
                    self.member.zab.persisted(NOW, write.0);
                }
            }
            Deed::Break(_) => {}
        }
        self.drain();
    }

    fn tick(&mut self) {
        self.member.zab.tick(NOW);
        self.drain();
    }

    fn hear_vote(&mut self, home: &Home, from: NodeId, vote: Option<Vote>, standing: PeerState) {
        let heard = Notification {
            round: self.member.round,
            vote,
            standing,
        };
        self.step(&home.envelope(from, Body::Vote(heard)));
    }

    pub(crate) fn step(&mut self, envelope: &Envelope<Message>) {
        self.member.zab.step(NOW, envelope.clone());
        self.drain();
    }

    fn compact(&mut self) {
        let member = &mut self.member;
        let Some(meta) = member.zab.describe(LogIndex(member.applied)) else {
            return;
        };
        let log = Disk::of(&member.disk).log.into_iter();
        let log = log.take(member.applied as usize);
        let contents: Vec<u8> = log
            .flat_map(|(epoch, base, what)| [epoch as u8, base as u8, what])
            .collect();
        let meta = SnapshotMeta {
            size: contents.len() as u64,
            ..meta
        };
        let stage = LogRecord::Stage {
            lane: SnapshotSource::Taken,
            id: meta.id,
            offset: 0,
            chunk: contents.into(),
        };
        let activate = LogRecord::Activate {
            meta: meta.clone(),
            log: LogDisposition::Keep,
        };
        self.store([stage, activate].into_iter());
        self.member.zab.compact(NOW, meta);
    }

    /// Makes these records durable.
    pub(crate) fn store(&mut self, records: impl Iterator<Item = LogRecord>) {
        for record in records {
            if let Err(error) = self.member.disk.apply(record) {
                self.trouble(format!("records break the contract of the disk: {error}"));
            }
        }
    }

    /// Checks that a follower knows an entry to be committed once the leader has told it so, if it
    /// has the entry. Messages that the leader sent before the node followed it have arrived
    /// earlier.
    pub(crate) fn learns(&mut self, leader: NodeId, commit: LogIndex) {
        let status = self.member.zab.status();
        let follows = status.role == Role::Follower && status.leader == Some(leader);
        if follows && status.committed < commit.min(status.last) {
            let known = status.committed;
            self.trouble(format!(
                "is told that {commit} is committed, and knows {known}"
            ));
        }
    }

    /// Carries out the outputs of the machine until there are none.
    pub(crate) fn drain(&mut self) {
        while let Some(output) = (!self.torn).then(|| self.member.zab.poll()).flatten() {
            match output {
                Output::Send(envelope) => self.send(envelope),
                Output::Persist(write, records) if self.member.slow => {
                    self.member.writing = Some((Ghost(write), records));
                }
                Output::Persist(write, records) => {
                    let most = self.kept.unwrap_or(usize::MAX);
                    self.torn = most < records.len();
                    self.kept = self.kept.map(|kept| kept.saturating_sub(records.len()));
                    self.store(records.into_iter().take(most));
                    if !self.torn {
                        self.member.zab.persisted(NOW, write);
                    }
                }
                Output::Load(load, what) => {
                    let answer = self.member.disk.load(&what);
                    self.member.zab.loaded(NOW, load, answer);
                }
                Output::Event(event) => self.hear(event),
            }
        }
    }

    /// Sends a message, unless it belongs to an election, of which only the outcome is explored.
    fn send(&mut self, envelope: Envelope<Message>) {
        match &envelope.message.body {
            body if nominee(body).is_some() => {}
            // The node accepts its nomination.
            Body::Vote(vote) if self.member.is_nominated && vote.standing == PeerState::Leading => {
            }
            Body::Vote(_) | Body::Ask { .. } => return,
            Body::NewEpoch { epoch, .. } => self.sights.push(Sight::Said(epoch.0)),
            Body::AckEpoch(history) => self.sights.push(Sight::Said(history.epoch.0)),
            _ => {}
        }
        self.sent.push(envelope);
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
            LogEvent::Restore(meta) => {
                let contents = self.member.disk.snapshot_contents().unwrap_or_default();
                let handed: Vec<_> = read_marks(&contents).collect();
                if handed.len() as u64 != meta.index().0 {
                    self.trouble(format!("{} holds {handed:?}", meta.id));
                }
                self.sights.push(Sight::Handed(1, handed));
                self.member.applied = meta.index().0;
                self.member.zab.applied(NOW, meta.index());
            }
            LogEvent::Detail(ZabEvent::Election { round }) => {
                self.member.round = round;
                self.member.is_nominated = false;
            }
            LogEvent::Role(_) | LogEvent::Detail(_) => {}
        }
    }

    /// Removes a resolved ticket and returns its command; `None` for a read.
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
        let handed = entries
            .iter()
            .map(|(_, entry)| mark(entries.stamp(), says(entry.kind, &entry.payload)));
        let handed = handed.collect();
        self.sights.push(Sight::Handed(entries.first().0, handed));
        self.member.applied = entries.last().0;
        self.member.zab.applied(NOW, entries.last());
    }
}

/// Returns the successor, if the message is a nomination.
fn nominee(body: &Body) -> Option<NodeId> {
    let Body::Vote(heard) = body else {
        return None;
    };
    let is_nomination = heard.round == 0 && heard.standing == PeerState::Following;
    heard.vote.filter(|_| is_nomination).map(|vote| vote.leader)
}
