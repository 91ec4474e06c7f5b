//! The header of a message, and the messages that travel inside others.
//!
//! Those are forwarded proposals with reserved tickets, which
//! `base/core/src/replication/reserved.rs` lists.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use synod_core::LogIndex;
use synod_core::machine::StorageId;
use synod_core::replication::{
    AppliedReports, Decoded, Introduction, ReplicaMessage, ReservedProposal,
};

use super::{Content, Epoch};
use crate::Ballot;

/// A message, with the state of its sender.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// The identity of the sender's storage. A node that returns with another storage has lost its promises.
    #[cfg_attr(feature = "serde", serde(rename = "generation"))]
    pub storage: StorageId,
    /// The ballot that the sender has promised. It takes part in no lower one.
    pub ballot: Ballot,
    /// The epoch of the sender. Its promises, proposals and votes count only for members of the same epoch.
    pub epoch: Epoch,
    /// The content.
    #[doc(hidden)]
    pub body: Content,
}

impl Content {
    /// Whether this is one of the two messages of normal operation.
    #[inline(always)]
    pub(crate) const fn is_frequent(&self) -> bool {
        matches!(self, Self::Accept(_) | Self::Accepted { .. })
    }

    /// Returns this message, or the one that it carries under a reserved ticket.
    #[inline(always)]
    pub(crate) fn unpack(self) -> Decoded<Self> {
        match self {
            Self::Propose {
                life,
                first,
                commands,
            } if ReservedProposal::is_reserved(first) => ReservedProposal {
                sender: life,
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
        Self::Propose {
            life: proposal.sender,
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
            Self::Propose {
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
        Self::Propose {
            life: applied.0,
            first: AppliedReports::TICKET,
            commands: Vec::new(),
        }
    }

    /// Returns the applied index in this message, if it is a report.
    #[must_use]
    pub const fn to_applied_report(&self) -> Option<LogIndex> {
        match self {
            Self::Propose {
                life,
                first: AppliedReports::TICKET,
                ..
            } => Some(LogIndex(*life)),
            _ => None,
        }
    }
}

/// Begins with the decoded message, so that traces show its real name.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            storage,
            ballot,
            epoch,
            body,
        } = self;
        let content = body.clone().unpack();
        write!(
            f,
            "{content:?} in {ballot:?} and {epoch:?}, from {storage:?}"
        )
    }
}
