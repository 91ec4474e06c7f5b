//! The header of a message, and the messages that travel inside others.
//!
//! Those are forwarded proposals with reserved tickets, which
//! `base/core/src/replication/reserved.rs` lists, and [`Content::TIMEOUT_NOW`].

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use synod_core::LogIndex;
use synod_core::machine::StorageId;
use synod_core::replication::{
    AppliedReports, Decoded, Introduction, ReplicaMessage, ReservedProposal,
};

use crate::{Content, Extension, Term};

/// A message, with the storage and the term of its sender.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// The id of the sender's storage. A node that returns with another storage has lost its promises.
    #[cfg_attr(feature = "serde", serde(rename = "generation"))]
    pub storage: StorageId,
    /// The sender's current term.
    pub term: Term,
    /// The content.
    #[doc(hidden)]
    pub body: Content,
}

/// A received message of Raft.
pub(crate) enum Unpacked {
    Content(Content),
    /// The leader's request to start an election at once (dissertation §3.10).
    TimeoutNow,
    Extension(Extension),
}

impl Content {
    /// The form in which `TimeoutNow` travels: a granted pre-vote for term 0, which no candidate
    /// asks for.
    pub const TIMEOUT_NOW: Self = Self::RequestVoteReply {
        pre: true,
        candidacy: Term::START,
        granted: true,
    };

    /// Returns this message, or the one that it carries.
    #[inline(always)]
    pub(crate) fn unpack(self) -> Decoded<Unpacked> {
        if let Some(extension) = self.to_extension() {
            return Decoded::Protocol(Unpacked::Extension(extension));
        }
        match self {
            Self::TIMEOUT_NOW => Decoded::Protocol(Unpacked::TimeoutNow),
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
            content => Decoded::Protocol(Unpacked::Content(content)),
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

    /// Returns the extension in this message, if it is one.
    #[must_use]
    pub fn to_extension(&self) -> Option<Extension> {
        match self {
            Self::Propose {
                first: ReservedProposal::EXTENSION,
                commands,
                ..
            } => Extension::from_commands(commands).ok(),
            _ => None,
        }
    }
}

impl From<Extension> for Content {
    fn from(extension: Extension) -> Self {
        Self::Propose {
            life: 0,
            first: ReservedProposal::EXTENSION,
            commands: extension.into_commands(),
        }
    }
}

/// Begins with the decoded message, so that traces show its real name.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            storage,
            term,
            body,
        } = self;
        let content = body.clone().unpack();
        write!(f, "{content:?} in {term:?}, from {storage:?}")
    }
}

impl fmt::Debug for Unpacked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Content(content) => content.fmt(f),
            Self::TimeoutNow => f.write_str("TimeoutNow"),
            Self::Extension(extension) => write!(f, "Extension({extension:?})"),
        }
    }
}
