//! The application of an explored replicated log, and the promises that every log makes to it.
//!
//! A command is one byte, from 1 to 254. A [`Host`] with [`LogApp`] and [`LogEffect`] gets further
//! methods on its [`Driver`].

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_core::machine::{Ghost, Ticket};
use synod_core::replicated_log::{
    Committed, Entries, Entry, EntryKind, LogDisposition, LogEvent, LogRecord, MemoryLog,
    SnapshotMeta, SnapshotSource,
};
use synod_core::{Change, LogIndex, NodeId, ReadLevel, ReplicatedLog};

use super::driver::{Driver, Host, Node};
use super::nodes::MAX_NODES;
use crate::invariant::{Violation, ensure};

/// The command of a blank entry.
pub const BLANK: u8 = 0;
/// The command of an entry that changes the configuration.
pub const CONFIG: u8 = u8::MAX;

const RESOLVED_ONCE: &str = "a ticket is resolved at most once";

/// Returns the command of an entry.
pub fn command(entry: &Entry) -> u8 {
    match entry.kind {
        EntryKind::Blank => BLANK,
        // The id of a named proposal follows its command.
        EntryKind::Command | EntryKind::Named => entry.payload[0],
        EntryKind::Config => CONFIG,
    }
}

/// The state of a log's application. It is in memory, so each start begins with the default.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct LogApp<X> {
    /// The index of the last entry that the state machine has applied.
    pub applied: u64,
    /// The tickets and commands of the unresolved proposals.
    pub proposals: Vec<(Ghost<Ticket>, u8)>,
    /// The ticket of the unresolved read.
    pub read: Option<Ghost<Ticket>>,
    /// The state that only the host of this protocol has.
    pub own: X,
}

/// An effect of a step of a log.
#[derive(Debug)]
pub enum LogEffect<E> {
    /// The node has delivered these entries.
    Delivered(Entries),
    /// The node has restored its state machine from a snapshot with this index and content.
    Restored(u64, Bytes),
    /// The node has answered its read at this index.
    Read(u64),
    /// The node has reported that this command is not committed and never will be.
    Disowned(u8),
    /// An effect that only this protocol has.
    Own(E),
}

impl<L: ReplicatedLog, A> Node<L, MemoryLog, A> {
    /// Returns the content of the disk if the pending write completes.
    pub fn shadow(&self) -> MemoryLog {
        let mut disk = self.disk.clone();
        for record in self.writing().into_iter().flat_map(|batch| batch.iter()) {
            // The driver reports an invalid record when it stores it.
            let _ = disk.apply(record.clone());
        }
        disk
    }
}

/// Returns the disk with which a node starts: a new one, or that of the node that has crashed.
pub fn disk_after<L: ReplicatedLog, A>(crashed: Option<&Node<L, MemoryLog, A>>) -> MemoryLog {
    let mut disk = crashed.map(|node| node.disk.clone()).unwrap_or_default();
    disk.restart();
    disk
}

impl<H, X, E> Driver<'_, H>
where
    H: Host<Machine: ReplicatedLog, Disk = MemoryLog, App = LogApp<X>, Effect = LogEffect<E>>,
{
    /// Proposes a command. Returns whether the log has accepted it.
    pub fn propose(&mut self, command: u8) -> bool {
        let node = &mut self.node;
        let ticket = node.machine.propose(node.now, vec![command].into()).ok();
        let proposal = ticket.map(|ticket| (Ghost(ticket), command));
        node.app.proposals.extend(proposal);
        ticket.is_some()
    }

    /// Proposes other voters. Returns whether the log has accepted the change.
    pub fn change_voters(&mut self, voters: Vec<NodeId>) -> bool {
        let node = &mut self.node;
        let ticket = node.machine.reconfigure(node.now, Change::Voters(voters));
        let proposal = ticket.ok().map(|ticket| (Ghost(ticket), CONFIG));
        node.app.proposals.extend(proposal);
        proposal.is_some()
    }

    /// Requests a linearizable read, while no other is pending. Returns whether the log has
    /// accepted it.
    pub fn read(&mut self) -> bool {
        let node = &mut self.node;
        let ticket = node.machine.read(node.now, ReadLevel::Linearizable);
        node.app.read = ticket.ok().map(Ghost);
        node.app.read.is_some()
    }

    /// Takes a snapshot of the applied entries, unless the log has compacted them already.
    pub fn take_snapshot(&mut self, contents: Bytes) {
        let Some(mut meta) = self.node.machine.describe(LogIndex(self.node.app.applied)) else {
            return;
        };
        meta.size = contents.len() as u64;
        self.store_record(LogRecord::Stage {
            lane: SnapshotSource::Taken,
            id: meta.id,
            offset: 0,
            chunk: contents,
        });
        self.store_record(LogRecord::Activate {
            meta: meta.clone(),
            log: LogDisposition::Keep,
        });
        self.node.machine.compact(self.node.now, meta);
    }

    /// Applies a durable record to the disk.
    pub fn store_record(&mut self, record: LogRecord) {
        if let Err(error) = self.node.disk.apply(record) {
            self.violate("records keep the contract of the disk", error);
        }
    }

    /// Handles an event as the application of every log does. Returns the event that only this
    /// protocol has, if it is one.
    pub fn on_log_event<D>(&mut self, event: LogEvent<D>) -> Option<D> {
        match event {
            LogEvent::Committed(committed) => self.apply(committed),
            LogEvent::Restore(meta) => self.restore(&meta),
            LogEvent::Read { ticket, index } => self.answer_read(ticket, index),
            LogEvent::Displaced(ticket) | LogEvent::Refused(ticket, _) => {
                let command = self.resolve(ticket);
                self.effects.extend(command.map(LogEffect::Disowned));
            }
            LogEvent::Unknown(ticket) => _ = self.resolve(ticket),
            LogEvent::Stopped(stop) => self.violate("no node stops among correct peers", stop),
            LogEvent::Role(_) => {}
            LogEvent::Detail(detail) => return Some(detail),
        }
        None
    }

    fn apply(&mut self, committed: Committed) {
        let entries = &committed.entries;
        let applied = self.node.app.applied;
        if entries.first().0 != applied + 1 {
            let evidence = format!("{entries:?} after {applied}");
            self.violate("entries are delivered in order and once", evidence);
        }
        for ((index, .., ticket), entry) in committed.iter().zip(entries.as_slice()) {
            if let Some(ticket) = ticket
                && self.resolve(ticket) != Some(command(entry))
            {
                self.violate("a ticket is resolved with its own command", ticket);
            }
            if self.node.disk.stamp_at(index) != Some(entries.stamp()) {
                self.violate("a delivered entry is durable on its node", index);
            }
        }
        self.set_applied(entries.last());
        self.effects.push(LogEffect::Delivered(committed.entries));
    }

    fn restore(&mut self, meta: &SnapshotMeta) {
        self.set_applied(meta.index());
        let contents = self.node.disk.snapshot_contents().unwrap_or_default();
        let restored = LogEffect::Restored(meta.index().0, contents);
        self.effects.push(restored);
    }

    fn set_applied(&mut self, index: LogIndex) {
        self.node.app.applied = index.0;
        self.node.machine.applied(self.node.now, index);
    }

    fn answer_read(&mut self, ticket: Ticket, index: LogIndex) {
        if self.node.app.read.take().map(|read| read.0) != Some(ticket) {
            self.violate(RESOLVED_ONCE, ticket);
        }
        if index.0 > self.node.app.applied {
            self.violate("a read follows the entries that it waits for", index);
        }
        self.effects.push(LogEffect::Read(index.0));
    }

    /// Removes a ticket. Returns its command, or `None` for a read.
    fn resolve(&mut self, ticket: Ticket) -> Option<u8> {
        let app = &mut self.node.app;
        if app.read.take_if(|read| read.0 == ticket).is_some() {
            return None;
        }
        let Some(index) = app.proposals.iter().position(|(open, _)| open.0 == ticket) else {
            self.violate(RESOLVED_ONCE, ticket);
            return None;
        };
        Some(app.proposals.remove(index).1)
    }
}

/// The part of a history that judges the answers to the clients of all nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Answers {
    /// The number of entries that the pending read of each node must see.
    floors: [u8; MAX_NODES],
    disowned: BTreeSet<u8>,
}

impl Answers {
    /// Records that a node has got a read when so many entries were committed.
    pub const fn begin_read(&mut self, place: usize, committed: usize) {
        self.floors[place] = committed as u8;
    }

    /// Checks the index at which a node has answered its read.
    pub fn check_read(&self, place: usize, index: u64) -> Result<(), Violation> {
        let floor = self.floors[place];
        ensure(
            index >= floor.into(),
            "a read sees what was committed before it was asked",
            || format!("n{} reads at {index}, committed was {floor}", place + 1),
        )
    }

    /// Forgets the read of a node unless it is pending, so that it distinguishes no states.
    pub const fn end_step(&mut self, place: usize, is_reading: bool) {
        if !is_reading {
            self.floors[place] = 0;
        }
    }

    /// Records a [`LogEffect::Disowned`].
    pub fn disown(&mut self, command: u8) {
        self.disowned.insert(command);
    }

    /// Checks that no node has disowned one of these committed commands.
    pub fn check_committed(&self, commands: impl IntoIterator<Item = u8>) -> Result<(), Violation> {
        let mut commands = commands.into_iter();
        let disowned = commands.find(|command| self.disowned.contains(command));
        ensure(
            disowned.is_none(),
            "a displaced or refused command is never committed",
            || format!("command {disowned:?}"),
        )
    }
}
