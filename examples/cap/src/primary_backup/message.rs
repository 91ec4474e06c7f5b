//! The messages, records and events of a node.

use std::collections::BTreeMap;

use synod_core::machine::Ticket;
use synod_core::{Instant, NodeId};

use crate::operation::{Answer, Item, Key, Op};

/// The number of a configuration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Epoch(pub u64);

/// The members of one epoch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Configuration {
    /// The epoch.
    pub epoch: Epoch,
    /// The members, from the primary to the tail of the chain. The list is never empty.
    pub members: Vec<NodeId>,
    /// The epoch in which each replica last joined, if it was ever removed.
    pub joined: BTreeMap<NodeId, Epoch>,
}

/// A prefix of the log of one primary.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Log {
    /// The epoch of that primary.
    pub epoch: Epoch,
    /// The writes, in order.
    pub entries: Vec<Entry>,
}

/// A write in a log.
pub type Entry = (Key, Item);

/// The epoch and the length of a log. Of two logs, the later one has the greater position.
pub type Position = (Epoch, usize);

/// A message between two nodes, with the configuration of its sender.
pub type Message = (Configuration, Body);

/// The content of a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// A replica reports the time on its clock and the end of its log to the master.
    Heartbeat(Instant, Position),
    /// The master answers the heartbeat with this time.
    Lease(Instant),
    /// A replica forwards the operation of its client.
    Request(Ticket, Op),
    /// The answer to a request.
    Response(Event),
    /// The receiver must change its log as the sender has.
    Replicate(Record),
    /// This number of entries is durable on the sender, and on all later members of a chain.
    Ack(usize),
}

/// A change of the durable state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    /// The node adopts a configuration.
    Configuration(Configuration),
    /// The node replaces its log.
    Log(Log),
    /// The node appends an entry.
    Entry(Entry),
}

/// The end of an operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// The ticket of the operation.
    pub ticket: Ticket,
    /// The answer; `None` if the outcome is unknown.
    pub answer: Option<Answer>,
}
