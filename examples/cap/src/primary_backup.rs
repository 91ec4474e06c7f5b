//! Primary-backup replication in four modes, with a configuration master.
//!
//! The master is a node of its own. It numbers each list of members with an epoch, and the first
//! member is the primary. Every message carries the sender's configuration. A replica adopts a
//! later epoch and drops the messages of an earlier one, which fences a deposed primary.
//!
//! This is a model for the simulator. It has no limits and no encoding, never compacts its log,
//! and sends the whole log on each new link and in each new epoch. Links must keep order.

mod master;
mod message;
mod port;
mod replica;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use synod_core::machine::{Envelope, Link, LoadId, Outbox, Output, Ticket, Wake, WriteId};
use synod_core::{Instant, Machine, NodeId};

use crate::operation::Op;
use master::Master;
pub use message::{Body, Configuration, Entry, Epoch, Event, Log, Message, Position, Record};
use port::Port;
use replica::Replica;

/// The interval between the heartbeats of a replica, and between the decisions of the master.
const HEARTBEAT: Duration = Duration::from_millis(50);
/// The silence after which the master removes a member.
const FAILURE_TIMEOUT: Duration = Duration::from_millis(450);
/// The time for which a replica may serve reads, from the sending of a heartbeat that the master
/// has answered. It ends before [`FAILURE_TIMEOUT`] if no clock is more than 5 % fast or slow.
const LEASE: Duration = Duration::from_millis(400);
/// The time after which the outcome of an operation is unknown.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The rule by which the primary acknowledges a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// The write is durable on the primary, and leaves for the backups 50 to 100 ms later. Each
    /// replica answers reads from its own log.
    Asynchronous,
    /// The write is durable on the primary and on one backup. A primary without a backup waits,
    /// and never falls back to the asynchronous mode. Each replica answers reads from its own log.
    SemiSynchronous,
    /// The write is durable on all members. The primary answers reads, under a lease.
    Synchronous,
    /// The write has passed through all members in order, and the acknowledgement has come back
    /// (van Renesse and Schneider, OSDI 2004). The last member answers reads, under a lease.
    Chain,
}

/// A mistake that the tests plant, and that the simulator must find.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// A backup acknowledges entries before they are durable.
    AckBeforeDurable,
    /// A replica accepts the messages of an earlier epoch.
    NoFence,
    /// A replica answers linearizable reads after its lease has ended.
    ReadWithoutLease,
    /// The master promotes a member that has not received the log since it joined.
    PromoteNewMember,
}

/// The settings of a cluster, equal on all nodes.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The mode.
    pub mode: Mode,
    /// The configuration master, which stores no data.
    pub master: NodeId,
    /// The replicas, in the order of the first configuration.
    pub replicas: Vec<NodeId>,
    /// The planted bug, if there is one.
    pub bug: Option<Bug>,
}

/// A replica or the configuration master.
#[derive(Debug)]
pub struct Node {
    role: Role,
    port: Port,
    next_tick: Instant,
}

#[derive(Debug)]
enum Role {
    Master(Master),
    Replica(Replica),
}

impl Node {
    /// Starts a node from all records that it has written.
    #[must_use]
    pub fn new(id: NodeId, settings: Settings, records: Vec<Record>, now: Instant) -> Self {
        let mut port = Port {
            id,
            configuration: Configuration::default(),
            settings,
            log: Log::default(),
            links: BTreeMap::new(),
            lagging: Default::default(),
            outbox: Outbox::new(1),
        };
        port.configuration.members = port.settings.replicas.clone();
        records.into_iter().for_each(|record| port.apply(record));
        let role = if id == port.settings.master {
            Role::Master(Master::new(now))
        } else {
            Role::Replica(Replica::default())
        };
        Self {
            role,
            port,
            next_tick: now,
        }
    }

    /// Returns whether this node is the primary of the latest epoch that it knows.
    #[must_use]
    pub fn is_primary(&self) -> bool {
        self.port.primary() == self.port.id
    }

    /// Returns the log of this node.
    #[must_use]
    pub const fn log(&self) -> &Log {
        &self.port.log
    }
}

impl Machine for Node {
    type Command = Op;
    /// `None` on the master, which serves no clients.
    type Reply = Option<Ticket>;
    type Message = Message;
    type Record = Record;
    type Load = Infallible;
    type Loaded = Infallible;
    type Event = Event;

    fn call(&mut self, now: Instant, op: Op) -> Option<Ticket> {
        match &mut self.role {
            Role::Master(_) => None,
            Role::Replica(replica) => Some(replica.submit(&mut self.port, now, op)),
        }
    }

    fn step(&mut self, now: Instant, Envelope { from, message, .. }: Envelope<Message>) {
        match &mut self.role {
            Role::Master(master) => master.step(&mut self.port, now, from, message),
            Role::Replica(replica) => replica.step(&mut self.port, now, from, message),
        }
    }

    fn link(&mut self, _: Instant, peer: NodeId, link: Link) {
        self.port.purge(peer);
        match link {
            Link::Up(link) => self.port.links.insert(peer, link),
            Link::Down => self.port.links.remove(&peer),
        };
        if let Role::Replica(replica) = &mut self.role {
            replica.link(&mut self.port, peer);
        }
    }

    fn tick(&mut self, now: Instant) {
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + HEARTBEAT;
        self.port.send_lagging();
        match &mut self.role {
            Role::Master(master) => master.reconfigure(&mut self.port, now),
            Role::Replica(replica) => replica.tick(&mut self.port, now),
        }
    }

    fn persisted(&mut self, _: Instant, write: WriteId) {
        self.port.outbox.persisted(write);
    }

    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {}

    fn poll(&mut self) -> Option<Output<Message, Record, Event, Infallible>> {
        self.port.outbox.poll()
    }

    fn deadline(&self) -> Option<Wake> {
        Some(Wake {
            at: self.next_tick,
            why: "heartbeat",
        })
    }
}
