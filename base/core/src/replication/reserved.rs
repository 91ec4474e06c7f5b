//! The messages that travel as forwarded proposals with reserved tickets.
//!
//! A node that cannot decode a message ends its link, but it only drops a proposal whose ticket is
//! above 2^62 and unknown. So a new message travels as such a proposal, and a cluster can be
//! upgraded node by node, also on a transport with its own encoding.
//!
//! | ticket | message | its content is in |
//! |---|---|---|
//! | `u64::MAX` | an introduction | one command |
//! | `u64::MAX - 1` | an extension, which only one of the logs has | its commands |
//! | `u64::MAX - 2` | an applied index | the field for the sender's start or session |
//! | `u64::MAX - 3` | a standing | one command |
//!
//! Each log unpacks its `Content` once, in its `wire.rs`. No other code sees these tickets.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use super::{AppliedReports, Introduction, Standing};
use crate::codec::Decode as _;
use crate::machine::{LogIndex, Ticket};

/// A received message of a log whose protocol has the messages `C`.
#[doc(hidden)]
pub enum Decoded<C> {
    /// A message of the protocol.
    Protocol(C),
    /// A message that all logs have.
    Replica(ReplicaMessage),
    /// A proposal with a reserved ticket that this release cannot read.
    Unreadable,
}

/// A message that all logs have. It does not depend on terms or roles.
#[doc(hidden)]
pub enum ReplicaMessage {
    /// The sender's storage and cluster. It is the first message on every link.
    Introduction(Box<Introduction>),
    /// The last entry that a follower has applied.
    Applied(LogIndex),
    /// An encoded [`Standing`].
    Standing(Vec<Bytes>),
}

/// The fields of a forwarded proposal that carries another message.
#[doc(hidden)]
#[derive(Debug)]
pub struct ReservedProposal {
    /// The field for the sender's start or session.
    pub sender: u64,
    /// The reserved ticket.
    pub ticket: Ticket,
    /// The commands.
    pub commands: Vec<Bytes>,
}

impl ReservedProposal {
    /// The ticket of an extension.
    pub const EXTENSION: Ticket = Ticket(u64::MAX - 1);

    /// Returns whether a proposal with this ticket carries another message.
    #[must_use]
    pub const fn is_reserved(ticket: Ticket) -> bool {
        ticket.0 > 1 << 62
    }

    /// Returns the proposal that carries a message.
    #[must_use]
    pub fn new(message: ReplicaMessage) -> Self {
        let (sender, ticket, commands) = match message {
            ReplicaMessage::Introduction(said) => (0, Introduction::TICKET, said.to_commands()),
            ReplicaMessage::Applied(index) => (index.0, AppliedReports::TICKET, Vec::new()),
            ReplicaMessage::Standing(commands) => (0, Standing::TICKET, commands),
        };
        Self {
            sender,
            ticket,
            commands,
        }
    }

    /// Returns the message in this proposal. A log with extensions reads them itself.
    #[must_use]
    pub fn decode<C>(self) -> Decoded<C> {
        let message = match self.ticket {
            Introduction::TICKET => Introduction::from_commands(&self.commands)
                .map(|said| ReplicaMessage::Introduction(Box::new(said))),
            AppliedReports::TICKET => Some(ReplicaMessage::Applied(LogIndex(self.sender))),
            Standing::TICKET => Some(ReplicaMessage::Standing(self.commands)),
            _ => None,
        };
        message.map_or(Decoded::Unreadable, Decoded::Replica)
    }
}

impl Introduction {
    /// The reserved ticket of an introduction.
    pub const TICKET: Ticket = Ticket(u64::MAX);
}

impl AppliedReports {
    /// The reserved ticket of a report.
    pub const TICKET: Ticket = Ticket(u64::MAX - 2);
}

impl Standing {
    /// The reserved ticket of a standing.
    pub const TICKET: Ticket = Ticket(u64::MAX - 3);
}

/// Shows only the message, so that traces have its name.
impl<C: fmt::Debug> fmt::Debug for Decoded<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Protocol(content) => content.fmt(f),
            Self::Replica(message) => message.fmt(f),
            Self::Unreadable => f.write_str("Unreadable"),
        }
    }
}

impl fmt::Debug for ReplicaMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Introduction(said) => said.fmt(f),
            Self::Applied(index) => write!(f, "Applied({index})"),
            Self::Standing(commands) => {
                match Standing::decode(&mut commands.first().cloned().unwrap_or_default()) {
                    Ok(standing) => standing.fmt(f),
                    Err(error) => write!(f, "Standing({error})"),
                }
            }
        }
    }
}
