//! The released form of messages, and its translation to those of `message.rs`.
//!
//! Programs match on [`Body`], and nodes of all releases read it, so later messages travel in its
//! variants. `TimeoutNow` is a granted pre-vote for term 0, which no candidate asks for and an old
//! node ignores. All others are proposals with reserved tickets, which
//! `base/core/src/replication/reserved.rs` lists.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::SnapshotId;
use synod_core::replication::{
    AppliedReports, Decoded, Introduction, ReplicaMessage, ReservedProposal,
};

use crate::message::{Append, Content, ForwardOutcome, ForwardRefusal, Round, SnapshotChunk};
use crate::{Extension, Position, Term};

/// A message, with the storage and the term of its sender.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// The id of the sender's storage. A node that returns with another storage has lost its promises.
    pub generation: StorageId,
    /// The sender's current term.
    pub term: Term,
    /// The content.
    #[doc(hidden)]
    pub body: Body,
}

/// The content of a message in the form of the first release, which can gain no variant.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[doc(hidden)]
// With a tag of one byte, moves of a message would be unaligned.
#[repr(u64)]
#[rustfmt::skip]
pub enum Body {
    Vote { pre: bool, last: Position },
    Voted { pre: bool, candidacy: Term, granted: bool },
    Append(Append),
    Appended { matched: LogIndex, round: Round },
    Conflict { asked: LogIndex, hint: Position, round: Round },
    Snapshot(Box<SnapshotChunk>),
    SnapshotGot { id: SnapshotId, offset: u64, round: Round },
    Propose { life: u64, first: Ticket, commands: Vec<Bytes> },
    Proposed { life: u64, first: Ticket, count: u32, outcome: ForwardOutcome },
    Read { life: u64, ticket: Ticket },
    ReadAt { life: u64, ticket: Ticket, index: Result<LogIndex, ForwardRefusal> },
    Stranger { known: StorageId },
}

impl Body {
    /// Returns the message that this body stands for.
    #[inline(always)]
    #[rustfmt::skip]
    pub(crate) fn decode(self) -> Decoded<Content> {
        Decoded::Protocol(match self {
            Self::Propose { life, first, commands } if ReservedProposal::is_reserved(first) => {
                return decode_reserved(ReservedProposal { sender: life, ticket: first, commands });
            }
            Self::TIMEOUT_NOW => Content::TimeoutNow,
            Self::Vote { pre: false, last } => Content::RequestVote { last },
            Self::Vote { pre: true, last } => Content::PreVote { last },
            Self::Voted { pre: false, candidacy, granted } => Content::RequestVoteReply { candidacy, granted },
            Self::Voted { pre: true, candidacy, granted } => Content::PreVoteReply { candidacy, granted },
            Self::Append(append) => Content::AppendEntries(append),
            Self::Appended { matched, round } => Content::AppendAccepted { matched, round },
            Self::Conflict { asked, hint, round } => Content::AppendRejected { asked, hint, round },
            Self::Snapshot(chunk) => Content::InstallSnapshot(chunk),
            Self::SnapshotGot { id, offset, round } => Content::SnapshotReceived { id, offset, round },
            Self::Propose { life, first, commands } => Content::Propose { life, first, commands },
            Self::Proposed { life, first, count, outcome } => Content::ProposeReply { life, first, count, outcome },
            Self::Read { life, ticket } => Content::ReadIndex { life, ticket },
            Self::ReadAt { life, ticket, index } => Content::ReadIndexReply { life, ticket, index },
            Self::Stranger { known } => Content::WrongStorage { known },
        })
    }

    /// Returns the body that stands for a message.
    #[inline(always)]
    #[rustfmt::skip]
    pub(crate) fn from_content(content: Content) -> Self {
        match content {
            Content::Extension(extension) => Self::from(*extension),
            Content::TimeoutNow => Self::TIMEOUT_NOW,
            Content::RequestVote { last } => Self::Vote { pre: false, last },
            Content::PreVote { last } => Self::Vote { pre: true, last },
            Content::RequestVoteReply { candidacy, granted } => Self::Voted { pre: false, candidacy, granted },
            Content::PreVoteReply { candidacy, granted } => Self::Voted { pre: true, candidacy, granted },
            Content::AppendEntries(append) => Self::Append(append),
            Content::AppendAccepted { matched, round } => Self::Appended { matched, round },
            Content::AppendRejected { asked, hint, round } => Self::Conflict { asked, hint, round },
            Content::InstallSnapshot(chunk) => Self::Snapshot(chunk),
            Content::SnapshotReceived { id, offset, round } => Self::SnapshotGot { id, offset, round },
            Content::Propose { life, first, commands } => Self::Propose { life, first, commands },
            Content::ProposeReply { life, first, count, outcome } => Self::Proposed { life, first, count, outcome },
            Content::ReadIndex { life, ticket } => Self::Read { life, ticket },
            Content::ReadIndexReply { life, ticket, index } => Self::ReadAt { life, ticket, index },
            Content::WrongStorage { known } => Self::Stranger { known },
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

    /// Returns the first version of the transport's protocol whose nodes read this message.
    pub(crate) const fn since_protocol(&self) -> u16 {
        match self {
            Self::Propose { first, .. } => ReservedProposal::since_protocol(*first),
            _ => 1,
        }
    }
}

// Released functions for tests and tools that write or recognise single messages.
impl Body {
    /// The leader's request to start an election at once (dissertation §3.10, `TimeoutNow`).
    pub const TIMEOUT_NOW: Self = Self::Voted {
        pre: true,
        candidacy: Term::START,
        granted: true,
    };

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

#[inline(never)]
fn decode_reserved(proposal: ReservedProposal) -> Decoded<Content> {
    if proposal.ticket != ReservedProposal::EXTENSION {
        return proposal.decode();
    }
    match Extension::from_commands(&proposal.commands) {
        Ok(extension) => Decoded::Protocol(extension.into()),
        Err(_) => Decoded::Unreadable,
    }
}

impl From<Extension> for Body {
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
            generation,
            term,
            body,
        } = self;
        let content = body.clone().decode();
        write!(f, "{content:?} in {term:?}, from {generation:?}")
    }
}
