//! The messages between nodes. `wire.rs` has their header, and `codec.rs` their bytes.
//!
//! To add a message, add a variant and a row to `extension.rs`. The compiler then shows where a
//! node must check and handle it.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{Entries, SnapshotId, SnapshotMeta, Stamp};
pub use synod_core::replication::{ForwardOutcome, ForwardRefusal, Round};

use crate::{Extension, Position, Term};

/// A number greater than any cluster reaches, and far from an overflow.
pub(crate) const LIMIT: u64 = 1 << 62;

/// A message of Raft. Each travels with the term of its sender.
// The names for serde and the order of the variants and fields are part of a format.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename = "Body"))]
// With a tag of one byte, moves of a message would be unaligned.
#[repr(u64)]
pub enum Content {
    /// Requests a vote in the sender's term (Raft §5.2), or a pre-vote for the next term.
    #[cfg_attr(feature = "serde", serde(rename = "Vote"))]
    RequestVote {
        /// Whether the sender only asks if the receiver would vote for it. No node then changes its
        /// term (dissertation §9.6).
        pre: bool,
        /// The last position in the candidate's log.
        last: Position,
    },
    /// The answer to [`RequestVote`](Self::RequestVote).
    #[cfg_attr(feature = "serde", serde(rename = "Voted"))]
    RequestVoteReply {
        /// Whether this answers a request for a pre-vote.
        pre: bool,
        /// The term of the election. For a pre-vote, that is the candidate's next term.
        candidacy: Term,
        /// Whether the sender votes for the candidate, or would do so.
        granted: bool,
    },
    /// Entries to append, or none as a heartbeat (Raft §5.3).
    #[cfg_attr(feature = "serde", serde(rename = "Append"))]
    AppendEntries(Append),
    /// The answer to an [`AppendEntries`](Self::AppendEntries) that fits, or to the last chunk of a
    /// snapshot: the follower's log matches the leader's up to `matched`, and is durable up to
    /// there.
    #[cfg_attr(feature = "serde", serde(rename = "Appended"))]
    AppendAccepted {
        /// The last entry that matches and is durable.
        matched: LogIndex,
        /// The latest round of the leader that the follower has seen.
        round: Round,
    },
    /// The answer to an [`AppendEntries`](Self::AppendEntries) that does not fit the follower's
    /// log.
    #[cfg_attr(feature = "serde", serde(rename = "Conflict"))]
    AppendRejected {
        /// The index of the entry before the refused ones, as in the append.
        asked: LogIndex,
        /// The last position in the follower's log, up to `asked`, whose term is not later than the term in the append.
        /// The leader continues from there, and skips a whole term in one round trip (Raft §5.3, end).
        hint: Position,
        /// The latest round of the leader that the follower has seen.
        round: Round,
    },
    /// A chunk of a snapshot (Raft §7).
    ///
    /// Boxed, because it is rare and large, and every message is moved a few times.
    #[cfg_attr(feature = "serde", serde(rename = "Snapshot"))]
    InstallSnapshot(Box<SnapshotChunk>),
    /// The answer to a snapshot chunk: the follower has received the snapshot up to `offset`, and
    /// has room for more. A crash may lose these bytes.
    #[cfg_attr(feature = "serde", serde(rename = "SnapshotGot"))]
    SnapshotReceived {
        /// The snapshot.
        id: SnapshotId,
        /// The next byte that the follower needs.
        offset: u64,
        /// The latest round of the leader that the follower has seen.
        round: Round,
    },
    /// Commands that a follower forwards to the leader (Raft §8).
    Propose {
        /// The id of the sender's current start, which tells a repeated message from a new one.
        life: u64,
        /// The ticket of the first command. Each further command has the next ticket.
        first: Ticket,
        /// The commands.
        commands: Vec<Bytes>,
    },
    /// The answer to [`Propose`](Self::Propose).
    #[cfg_attr(feature = "serde", serde(rename = "Proposed"))]
    ProposeReply {
        /// The id of the follower's start, as in the request.
        life: u64,
        /// The ticket of the first command.
        first: Ticket,
        /// The number of commands.
        count: u32,
        /// The outcome of the commands.
        outcome: ForwardOutcome,
    },
    /// Asks the leader for the index that a linearizable read must see (dissertation §6.4).
    #[cfg_attr(feature = "serde", serde(rename = "Read"))]
    ReadIndex {
        /// The id of the sender's current start.
        life: u64,
        /// The ticket that the answer repeats.
        ticket: Ticket,
    },
    /// The answer to [`ReadIndex`](Self::ReadIndex).
    #[cfg_attr(feature = "serde", serde(rename = "ReadAt"))]
    ReadIndexReply {
        /// The id of the follower's start, as in the request.
        life: u64,
        /// The ticket, as in the request.
        ticket: Ticket,
        /// The index, or the reason for a refusal.
        index: Result<LogIndex, ForwardRefusal>,
    },
    /// Tells the receiver that the sender knows another storage under the receiver's id. The receiver must not take
    /// part in the cluster.
    #[cfg_attr(feature = "serde", serde(rename = "Stranger"))]
    WrongStorage {
        /// The id of the storage that the sender knows.
        known: StorageId,
    },
}

impl Content {
    /// An acknowledgement of nothing. It only tells the receiver the term of the sender.
    pub(crate) const TERM: Self = Self::AppendAccepted {
        matched: LogIndex::START,
        round: Round(0),
    };

    /// Whether a correct peer could have sent this message in `term`.
    ///
    /// All numbers must leave room to count on from them, or this node would overflow later, in an
    /// election or at the end of the log. Terms must rise along the log, and none may be later than
    /// the sender's (Raft §5.3).
    #[inline(always)]
    pub(crate) fn is_plausible(&self, term: Term) -> bool {
        let fit = |numbers: &[u64]| numbers.iter().all(|number| *number <= LIMIT);
        let is_known = |at: &Position| at.term <= term && at.index.0 <= LIMIT;
        let is_sound = match self {
            Self::RequestVote { last, .. } => is_known(last),
            Self::RequestVoteReply { candidacy, .. } => fit(&[candidacy.0]),
            Self::AppendEntries(append) => append.is_plausible(term),
            Self::AppendAccepted { matched, round } => matched.0.max(round.0) <= LIMIT,
            Self::AppendRejected { asked, hint, round } => {
                is_known(hint) && fit(&[asked.0, round.0])
            }
            Self::InstallSnapshot(chunk) => {
                is_plausible_chunk(&chunk.meta, chunk.offset, term) && fit(&[chunk.round.0])
            }
            Self::SnapshotReceived { id, offset, round } => fit(&[id.index.0, *offset, round.0]),
            Self::Propose { first, .. } => fit(&[first.0]),
            Self::ProposeReply { first, outcome, .. } => match outcome {
                ForwardOutcome::Accepted(index) => fit(&[first.0, index.0]),
                ForwardOutcome::Refused(_) | ForwardOutcome::Unknown => fit(&[first.0]),
            },
            // The ticket of a read is only compared.
            Self::ReadIndexReply { index, .. } => fit(&[index.map_or(0, |at| at.0)]),
            Self::ReadIndex { .. } | Self::WrongStorage { .. } => true,
        };
        is_sound && term.0 <= LIMIT
    }
}

impl Extension {
    /// Whether a correct peer could have sent this message in `term`.
    pub(crate) fn is_plausible(&self, term: Term) -> bool {
        let is_sound = match self {
            Self::Release { term: released, .. } => *released <= term,
            Self::Chunk { meta, offset, .. } => is_plausible_chunk(meta, *offset, term),
            // These numbers are only compared, or added with saturation.
            Self::Lease { .. }
            | Self::Granted { .. }
            | Self::Profile(_)
            | Self::SendChunk { .. }
            | Self::Quiesce { .. }
            | Self::Quiesced(_)
            | Self::Wake => true,
        };
        is_sound && term.0 <= LIMIT
    }
}

/// Entries to append to a follower's log, or none.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Append {
    /// The term of the entry before the first one. The follower must have that entry (Raft §5.3).
    pub before: Term,
    /// The entries, all of one term. Without entries, the index at which they would begin.
    pub entries: Entries,
    /// The last entry that the leader knows to be committed.
    pub commit: LogIndex,
    /// The leader's round. An answer that names it confirms that the sender still led after the round began.
    pub round: Round,
}

/// A chunk of a snapshot.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotChunk {
    /// The description of the snapshot.
    pub meta: SnapshotMeta,
    /// The offset of the chunk, in bytes.
    pub offset: u64,
    /// The content.
    pub chunk: Bytes,
    /// The leader's round.
    pub round: Round,
}

impl Append {
    #[inline(always)]
    pub(crate) fn is_plausible(&self, term: Term) -> bool {
        let entries = &self.entries;
        let stamp = entries.stamp();
        let indices = entries.last().0.max(entries.first().0).max(self.commit.0);
        let terms_rise =
            entries.is_empty() || is_of_term(stamp, term) && stamp.number >= self.before.0;
        self.before <= term && terms_rise && indices.max(stamp.number).max(self.round.0) <= LIMIT
    }
}

fn is_plausible_chunk(meta: &SnapshotMeta, offset: u64, term: Term) -> bool {
    is_of_term(meta.stamp, term) && meta.index().0.max(meta.size).max(offset) <= LIMIT
}

/// Whether a leader of `term` or of an earlier term can have written an entry with this stamp.
#[inline(always)]
const fn is_of_term(stamp: Stamp, term: Term) -> bool {
    stamp.node == 0 && stamp.number <= term.0
}
