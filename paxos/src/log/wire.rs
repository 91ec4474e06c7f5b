//! The released form of messages, and its translation to those of `message.rs`.
//!
//! Programs match on [`Body`], and nodes of all releases read it. So later messages travel as
//! proposals with reserved tickets, which `base/core/src/replication/reserved.rs` lists.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{Entries, SnapshotId};
use synod_core::replication::{
    AppliedReports, Decoded, ForwardOutcome, ForwardRefusal, Introduction, ReplicaMessage,
    ReservedProposal, Round,
};

use super::message::{Accept, Content, SlotRange, SnapshotChunk};
use super::{Epoch, SlotSet, Votes};
use crate::Ballot;

/// A message, with the state of its sender.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// The identity of the sender's storage. A node that returns with another storage has lost its promises.
    pub generation: StorageId,
    /// The ballot that the sender has promised. It takes part in no lower one.
    pub ballot: Ballot,
    /// The epoch of the sender. Its promises, proposals and votes count only for members of the same epoch.
    pub epoch: Epoch,
    /// The content.
    #[doc(hidden)]
    pub body: Body,
}

/// The content of a message in the form of the first release, which can gain no variant.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[doc(hidden)]
#[rustfmt::skip]
pub enum Body {
    Ask { round: Round },
    Beat { round: Round, stands: Ballot, follows: Ballot, content: bool, priority: u32 },
    TakeOver,
    Prepare { after: LogIndex },
    Promise(SlotRange),
    Nack,
    Accept(Accept),
    Accepted { held: SlotSet, round: Round },
    Fetch { after: LogIndex, through: Option<LogIndex>, votes: bool, staged: Option<(SnapshotId, u64)> },
    Page(SlotRange),
    Piece(Box<SnapshotChunk>),
    Propose { life: u64, first: Ticket, commands: Vec<Bytes> },
    Proposed { life: u64, first: Ticket, count: u32, outcome: ForwardOutcome },
    Read { life: u64, ticket: Ticket },
    ReadAt { life: u64, ticket: Ticket, index: Result<LogIndex, ForwardRefusal> },
    Offer(Entries),
    Voted(Vec<Votes>),
    QuorumRead { life: u64, round: Round },
    QuorumReadAt { life: u64, round: Round, last: LogIndex, chosen: LogIndex },
    Lease { round: Round, nanos: u64 },
    Granted { round: Round, nanos: u64 },
    Fill { through: LogIndex },
    Stranger { known: StorageId },
}

impl Body {
    /// Whether this is one of the two messages of normal operation.
    #[inline(always)]
    pub(crate) const fn is_frequent(&self) -> bool {
        matches!(self, Self::Accept(_) | Self::Accepted { .. })
    }

    /// Returns the message that this body stands for.
    #[inline(always)]
    #[rustfmt::skip]
    pub(crate) fn decode(self) -> Decoded<Content> {
        Decoded::Protocol(match self {
            Self::Propose { life, first, commands } if ReservedProposal::is_reserved(first) => {
                return ReservedProposal { sender: life, ticket: first, commands }.decode();
            }
            Self::Ask { round } => Content::HeartbeatRequest { round },
            Self::Beat { round, stands, follows, content, priority } => Content::HeartbeatReply { round, stands, follows, content, priority },
            Self::TakeOver => Content::TakeOver,
            Self::Prepare { after } => Content::Prepare { after },
            Self::Promise(range) => Content::Promise(range),
            Self::Nack => Content::Nack,
            Self::Accept(accept) => Content::Accept(accept),
            Self::Accepted { held, round } => Content::Accepted { held, round },
            Self::Fetch { after, through, votes, staged } => Content::Fetch { after, through, votes, staged },
            Self::Page(range) => Content::Fetched(range),
            Self::Piece(chunk) => Content::Snapshot(chunk),
            Self::Propose { life, first, commands } => Content::Propose { life, first, commands },
            Self::Proposed { life, first, count, outcome } => Content::ProposeReply { life, first, count, outcome },
            Self::Read { life, ticket } => Content::ReadIndex { life, ticket },
            Self::ReadAt { life, ticket, index } => Content::ReadIndexReply { life, ticket, index },
            Self::Offer(entries) => Content::Offer(entries),
            Self::Voted(votes) => Content::FastVotes(votes),
            Self::QuorumRead { life, round } => Content::QuorumRead { life, round },
            Self::QuorumReadAt { life, round, last, chosen } => Content::QuorumReadReply { life, round, last, chosen },
            Self::Lease { round, nanos } => Content::LeaseRequest { round, nanos },
            Self::Granted { round, nanos } => Content::LeaseGranted { round, nanos },
            Self::Fill { through } => Content::Fill { through },
            Self::Stranger { known } => Content::WrongStorage { known },
        })
    }

    /// Returns the body that stands for a message.
    #[inline(always)]
    #[rustfmt::skip]
    pub(crate) fn from_content(content: Content) -> Self {
        match content {
            Content::HeartbeatRequest { round } => Self::Ask { round },
            Content::HeartbeatReply { round, stands, follows, content, priority } => Self::Beat { round, stands, follows, content, priority },
            Content::TakeOver => Self::TakeOver,
            Content::Prepare { after } => Self::Prepare { after },
            Content::Promise(range) => Self::Promise(range),
            Content::Nack => Self::Nack,
            Content::Accept(accept) => Self::Accept(accept),
            Content::Accepted { held, round } => Self::Accepted { held, round },
            Content::Fetch { after, through, votes, staged } => Self::Fetch { after, through, votes, staged },
            Content::Fetched(range) => Self::Page(range),
            Content::Snapshot(chunk) => Self::Piece(chunk),
            Content::Propose { life, first, commands } => Self::Propose { life, first, commands },
            Content::ProposeReply { life, first, count, outcome } => Self::Proposed { life, first, count, outcome },
            Content::ReadIndex { life, ticket } => Self::Read { life, ticket },
            Content::ReadIndexReply { life, ticket, index } => Self::ReadAt { life, ticket, index },
            Content::Offer(entries) => Self::Offer(entries),
            Content::FastVotes(votes) => Self::Voted(votes),
            Content::QuorumRead { life, round } => Self::QuorumRead { life, round },
            Content::QuorumReadReply { life, round, last, chosen } => Self::QuorumReadAt { life, round, last, chosen },
            Content::LeaseRequest { round, nanos } => Self::Lease { round, nanos },
            Content::LeaseGranted { round, nanos } => Self::Granted { round, nanos },
            Content::Fill { through } => Self::Fill { through },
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
            generation,
            ballot,
            epoch,
            body,
        } = self;
        let content = body.clone().decode();
        write!(
            f,
            "{content:?} in {ballot:?} and {epoch:?}, from {generation:?}"
        )
    }
}
