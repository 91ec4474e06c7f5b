//! The header of a message, and the messages that travel inside others.
//!
//! Those are forwarded requests with reserved tickets, which
//! `base/core/src/replication/reserved.rs` lists.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use synod_core::LogIndex;
use synod_core::machine::StorageId;
use synod_core::replication::{
    AppliedReports, Decoded, Introduction, ReplicaMessage, ReservedProposal,
};

use crate::{Content, Session};

/// A message between two nodes.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// The id of the sender's storage. A node that returns with another storage has lost its history and the epochs
    /// that it has accepted.
    #[cfg_attr(feature = "serde", serde(rename = "generation"))]
    pub storage: StorageId,
    /// The content.
    #[doc(hidden)]
    pub body: Content,
}

impl Content {
    /// Whether this is one of the two messages of normal operation.
    #[inline(always)]
    pub(crate) const fn is_frequent(&self) -> bool {
        matches!(self, Self::Propose(_) | Self::Ack { .. })
    }

    /// Returns this message, or the one that it carries under a reserved ticket.
    #[inline(always)]
    pub(crate) fn unpack(self) -> Decoded<Self> {
        match self {
            Self::Request {
                session,
                first,
                commands,
            } if ReservedProposal::is_reserved(first) => ReservedProposal {
                sender: session.0,
                ticket: first,
                commands,
            }
            .decode(),
            content => Decoded::Protocol(content),
        }
    }

    /// Returns the proposal that carries a message of all logs.
    pub(crate) fn from_replica(message: ReplicaMessage) -> Self {
        let proposal = ReservedProposal::new(message);
        Self::Request {
            session: Session(proposal.sender),
            first: proposal.ticket,
            commands: proposal.commands,
        }
    }
}

// Functions for tests and tools that write or recognise single messages.
impl Content {
    /// Returns the message in which a node introduces itself.
    #[must_use]
    pub fn introduction(said: &Introduction) -> Self {
        Self::from_replica(ReplicaMessage::Introduction(Box::new(said.clone())))
    }

    /// Returns the introduction in this message, if it is one.
    #[must_use]
    pub fn to_introduction(&self) -> Option<Introduction> {
        match self {
            Self::Request {
                first: Introduction::TICKET,
                commands,
                ..
            } => Introduction::from_commands(commands),
            _ => None,
        }
    }

    /// Returns the message in which a follower reports its applied index.
    #[must_use]
    pub const fn applied_report(applied: LogIndex) -> Self {
        Self::Request {
            session: Session(applied.0),
            first: AppliedReports::TICKET,
            commands: Vec::new(),
        }
    }

    /// Returns the applied index in this message, if it is a report.
    #[must_use]
    pub const fn to_applied_report(&self) -> Option<LogIndex> {
        match self {
            Self::Request {
                session,
                first: AppliedReports::TICKET,
                ..
            } => Some(LogIndex(session.0)),
            _ => None,
        }
    }
}

/// Begins with the decoded message, so that traces show its real name.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { storage, body } = self;
        let content = body.clone().unpack();
        write!(f, "{content:?} from {storage:?}")
    }
}
