//! The released form of messages, and its translation to those of `message.rs`.
//!
//! Programs match on [`Body`], and nodes of all releases read it. So later messages travel as
//! forwarded requests with reserved tickets, which `base/core/src/replication/reserved.rs` lists.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{LogPosition, SnapshotId};
use synod_core::replication::{
    AppliedReports, Decoded, Introduction, ReplicaMessage, ReservedProposal,
};

use crate::message::{
    Content, ForwardOutcome, ForwardRefusal, History, Notification, Proposal, Round, SnapshotChunk,
};
use crate::{Epoch, Session};

/// A message between two nodes.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// The id of the sender's storage. A node that returns with another storage has lost its history and the epochs
    /// that it has accepted.
    pub generation: StorageId,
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
    Vote(Notification),
    Ask { round: u64 },
    Join { session: Session, accepted: Epoch },
    NewEpoch { session: Session, epoch: Epoch, before: Option<LogIndex>, committed: LogPosition },
    AckEpoch(Box<History>),
    Diff { session: Session, to: LogPosition },
    Snapshot(Box<SnapshotChunk>),
    SnapshotGot { session: Session, id: SnapshotId, offset: u64 },
    NewLeader { session: Session, base: LogIndex },
    AckLeader { session: Session },
    UpToDate { session: Session },
    Propose(Proposal),
    Ack { session: Session, last: LogIndex, round: Round },
    Leave { session: Session },
    Request { session: Session, first: Ticket, commands: Vec<Bytes> },
    Requested { session: Session, first: Ticket, count: u32, outcome: ForwardOutcome },
    Read { session: Session, ticket: Ticket },
    ReadAt { session: Session, ticket: Ticket, index: Result<LogIndex, ForwardRefusal> },
    Stranger { known: StorageId },
}

impl Body {
    /// Whether this is one of the two messages of normal operation.
    #[inline(always)]
    pub(crate) const fn is_frequent(&self) -> bool {
        matches!(self, Self::Propose(_) | Self::Ack { .. })
    }

    /// Returns the message that this body stands for.
    #[inline(always)]
    #[rustfmt::skip]
    pub(crate) fn decode(self) -> Decoded<Content> {
        Decoded::Protocol(match self {
            Self::Request { session, first, commands } if ReservedProposal::is_reserved(first) => {
                return ReservedProposal { sender: session.0, ticket: first, commands }.decode();
            }
            Self::Vote(vote) => Content::Vote(vote),
            Self::Ask { round } => Content::RequestVote { round },
            Self::Join { session, accepted } => Content::Join { session, accepted },
            Self::NewEpoch { session, epoch, before, committed } => Content::NewEpoch { session, epoch, before, committed },
            Self::AckEpoch(history) => Content::AckEpoch(history),
            Self::Diff { session, to } => Content::Diff { session, to },
            Self::Snapshot(chunk) => Content::Snapshot(chunk),
            Self::SnapshotGot { session, id, offset } => Content::SnapshotReceived { session, id, offset },
            Self::NewLeader { session, base } => Content::NewLeader { session, base },
            Self::AckLeader { session } => Content::AckLeader { session },
            Self::UpToDate { session } => Content::UpToDate { session },
            Self::Propose(proposal) => Content::Propose(proposal),
            Self::Ack { session, last, round } => Content::Ack { session, last, round },
            Self::Leave { session } => Content::Leave { session },
            Self::Request { session, first, commands } => Content::Request { session, first, commands },
            Self::Requested { session, first, count, outcome } => Content::RequestReply { session, first, count, outcome },
            Self::Read { session, ticket } => Content::ReadIndex { session, ticket },
            Self::ReadAt { session, ticket, index } => Content::ReadIndexReply { session, ticket, index },
            Self::Stranger { known } => Content::WrongStorage { known },
        })
    }

    /// Returns the body that stands for a message.
    #[inline(always)]
    #[rustfmt::skip]
    pub(crate) fn from_content(content: Content) -> Self {
        match content {
            Content::Vote(vote) => Self::Vote(vote),
            Content::RequestVote { round } => Self::Ask { round },
            Content::Join { session, accepted } => Self::Join { session, accepted },
            Content::NewEpoch { session, epoch, before, committed } => Self::NewEpoch { session, epoch, before, committed },
            Content::AckEpoch(history) => Self::AckEpoch(history),
            Content::Diff { session, to } => Self::Diff { session, to },
            Content::Snapshot(chunk) => Self::Snapshot(chunk),
            Content::SnapshotReceived { session, id, offset } => Self::SnapshotGot { session, id, offset },
            Content::NewLeader { session, base } => Self::NewLeader { session, base },
            Content::AckLeader { session } => Self::AckLeader { session },
            Content::UpToDate { session } => Self::UpToDate { session },
            Content::Propose(proposal) => Self::Propose(proposal),
            Content::Ack { session, last, round } => Self::Ack { session, last, round },
            Content::Leave { session } => Self::Leave { session },
            Content::Request { session, first, commands } => Self::Request { session, first, commands },
            Content::RequestReply { session, first, count, outcome } => Self::Requested { session, first, count, outcome },
            Content::ReadIndex { session, ticket } => Self::Read { session, ticket },
            Content::ReadIndexReply { session, ticket, index } => Self::ReadAt { session, ticket, index },
            Content::WrongStorage { known } => Self::Stranger { known },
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

    /// Returns the first version of the transport's protocol whose nodes read this message.
    pub(crate) const fn since_protocol(&self) -> u16 {
        match self {
            Self::Request { first, .. } => ReservedProposal::since_protocol(*first),
            _ => 1,
        }
    }
}

// Released functions for tests and tools that write or recognise single messages.
impl Body {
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
        let Self { generation, body } = self;
        let content = body.clone().decode();
        write!(f, "{content:?} from {generation:?}")
    }
}
