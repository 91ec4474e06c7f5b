//! The messages between nodes.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{Entries, SnapshotId, SnapshotMeta, Stamp};
use synod_core::replication::{AppliedReports, Introduction};
pub use synod_core::replication::{ForwardOutcome, ForwardRefusal, Round};

use crate::{Extension, Position, Term};

/// A number greater than any cluster reaches, and far from an overflow.
const LIMIT: u64 = 1 << 62;

/// A message, with the storage and the term of its sender.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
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

impl Message {
    /// Whether a correct peer could have sent this message.
    #[inline]
    pub(crate) fn is_plausible(&self) -> bool {
        // A match of all messages is an indirect jump. For the two of normal operation, the compiler reduces it to a
        // comparison here.
        if matches!(self.body, Body::Append(_) | Body::Appended { .. }) {
            self.passes_checks()
        } else {
            self.passes_checks_out_of_line()
        }
    }

    #[inline(never)]
    fn passes_checks_out_of_line(&self) -> bool {
        self.passes_checks()
    }

    #[inline(always)]
    fn passes_checks(&self) -> bool {
        self.is_in_range() && self.has_rising_terms()
    }

    /// Whether terms rise along the log, and none is later than the sender's (Raft §5.3).
    #[inline(always)]
    fn has_rising_terms(&self) -> bool {
        let of_term = |stamp: Stamp| stamp.node == 0 && stamp.number <= self.term.0;
        match &self.body {
            Body::Append(append) => {
                let stamp = append.entries.stamp();
                append.before <= self.term
                    && (append.entries.is_empty()
                        || of_term(stamp) && stamp.number >= append.before.0)
            }
            Body::Snapshot(snapshot) => of_term(snapshot.meta.stamp),
            Body::Vote { last, .. } => last.term <= self.term,
            // The hint is a position in the sender's log. The other messages name no entries.
            Body::Conflict { hint, .. } => hint.term <= self.term,
            Body::Voted { .. }
            | Body::Appended { .. }
            | Body::SnapshotGot { .. }
            | Body::Propose { .. }
            | Body::Proposed { .. }
            | Body::Read { .. }
            | Body::ReadAt { .. }
            | Body::Stranger { .. } => true,
        }
    }

    /// Whether all numbers leave room to count on from them. No cluster reaches greater ones in its lifetime, and a
    /// node that accepted one would overflow later, in an election or at the end of the log.
    #[inline(always)]
    fn is_in_range(&self) -> bool {
        let position = |at: &Position| at.term.0.max(at.index.0);
        let greatest = match &self.body {
            Body::Vote { last, .. } => position(last),
            Body::Voted { candidacy, .. } => candidacy.0,
            Body::Append(append) => {
                let entries = &append.entries;
                let indices = entries.last().0.max(entries.first().0).max(append.commit.0);
                let terms = append.before.0.max(entries.stamp().number);
                indices.max(terms).max(append.round.0)
            }
            Body::Appended { matched, round } => matched.0.max(round.0),
            Body::Conflict { asked, hint, round } => asked.0.max(position(hint)).max(round.0),
            Body::Snapshot(snapshot) => {
                let end = snapshot
                    .offset
                    .max(snapshot.meta.size)
                    .max(snapshot.round.0);
                end.max(snapshot.meta.index().0)
                    .max(snapshot.meta.stamp.number)
            }
            Body::SnapshotGot { id, offset, round } => id.index.0.max(*offset).max(round.0),
            Body::Propose {
                first: Extension::TICKET,
                ..
            } => 0,
            Body::Propose { first, .. } => first.0,
            Body::Proposed { first, outcome, .. } => match outcome {
                ForwardOutcome::Accepted(index) => index.0.max(first.0),
                ForwardOutcome::Refused(_) | ForwardOutcome::Unknown => first.0,
            },
            // The ticket of a read is only compared.
            Body::ReadAt { index, .. } => index.map_or(0, |at| at.0),
            Body::Read { .. } | Body::Stranger { .. } => 0,
        };
        self.term.0.max(greatest) <= LIMIT
    }
}

/// The content of a message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
// With a tag of one byte, moves of a message would be unaligned.
#[doc(hidden)]
#[repr(u64)]
pub enum Body {
    /// Requests a vote in the message's term (Raft §5.2, `RequestVote`). A pre-vote asks whether the voter would vote
    /// for the sender in the next term, and no node changes its term (dissertation §9.6).
    Vote {
        /// Whether this is a pre-vote.
        pre: bool,
        /// The last position in the candidate's log.
        last: Position,
    },
    /// The answer to [`Vote`](Self::Vote).
    Voted {
        /// Whether this answers a pre-vote.
        pre: bool,
        /// The term of the election. For a pre-vote, this is the candidate's next term.
        candidacy: Term,
        /// Whether the sender votes for the candidate.
        granted: bool,
    },
    /// Entries to append, or none as a heartbeat (Raft §5.3, `AppendEntries`).
    Append(Append),
    /// The answer to an [`Append`](Self::Append) that fits, or to the last chunk of a snapshot: the follower's log
    /// matches the leader's up to `matched`, and is durable up to there.
    Appended {
        /// The last entry that matches and is durable.
        matched: LogIndex,
        /// The latest round of the leader that the follower has seen.
        round: Round,
    },
    /// The answer to an [`Append`](Self::Append) that does not fit the follower's log.
    Conflict {
        /// The index of the entry before the refused ones, as in the append.
        asked: LogIndex,
        /// The last position in the follower's log, up to `asked`, whose term is not later than the term in the append.
        /// The leader continues from there, and skips a whole term in one round trip (Raft §5.3, end).
        hint: Position,
        /// The latest round of the leader that the follower has seen.
        round: Round,
    },
    /// A chunk of a snapshot (Raft §7, `InstallSnapshot`).
    ///
    /// Boxed, because it is rare and large, and every message is moved a few times.
    Snapshot(Box<SnapshotChunk>),
    /// The answer to a snapshot chunk: the follower has received the snapshot up to `offset`, and
    /// has room for more. A crash may lose these bytes.
    SnapshotGot {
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
    Proposed {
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
    Read {
        /// The id of the sender's current start.
        life: u64,
        /// The ticket that the answer repeats.
        ticket: Ticket,
    },
    /// The answer to [`Read`](Self::Read).
    ReadAt {
        /// The id of the follower's start, as in the request.
        life: u64,
        /// The ticket, as in the request.
        ticket: Ticket,
        /// The index, or the reason for a refusal.
        index: Result<LogIndex, ForwardRefusal>,
    },
    /// Tells the receiver that the sender knows another storage under the receiver's id. The receiver must not take
    /// part in the cluster.
    Stranger {
        /// The id of the storage that the sender knows.
        known: StorageId,
    },
}

impl Body {
    /// The leader's request to start an election at once (dissertation §3.10, `TimeoutNow`): a pre-vote for a term that
    /// no candidate asks for. A node of a version without transfers ignores it.
    pub const TIMEOUT_NOW: Self = Self::Voted {
        pre: true,
        candidacy: Term::START,
        granted: true,
    };

    /// An acknowledgement of nothing. It only tells the receiver the term of the sender.
    pub(crate) const TERM: Self = Self::Appended {
        matched: LogIndex::START,
        round: Round(0),
    };

    /// Returns a proposal whose reserved `ticket` says that `commands` encode another message.
    pub(crate) const fn reserved(ticket: Ticket, commands: Vec<Bytes>) -> Self {
        Self::Propose {
            life: 0,
            first: ticket,
            commands,
        }
    }

    /// Returns the commands of this message, if it is a proposal with the reserved `ticket`.
    #[inline]
    pub(crate) fn to_reserved(&self, ticket: Ticket) -> Option<&[Bytes]> {
        let Self::Propose {
            first, commands, ..
        } = self
        else {
            return None;
        };
        (*first == ticket).then_some(commands)
    }

    /// Returns the message in which a node introduces itself, the first on every link: a [`Propose`](Self::Propose) with
    /// [`Introduction::TICKET`].
    #[must_use]
    pub fn introduction(said: &Introduction) -> Self {
        Self::reserved(Introduction::TICKET, said.to_commands())
    }

    /// Returns the introduction in this message, if it is one.
    #[inline]
    #[must_use]
    pub fn to_introduction(&self) -> Option<Introduction> {
        Introduction::from_commands(self.to_reserved(Introduction::TICKET)?)
    }

    /// Returns the message in which a follower reports its applied index: a [`Propose`](Self::Propose) with
    /// [`AppliedReports::TICKET`], no commands, and the index in place of `life`.
    #[must_use]
    pub const fn applied_report(applied: LogIndex) -> Self {
        Self::Propose {
            life: applied.0,
            first: AppliedReports::TICKET,
            commands: Vec::new(),
        }
    }

    /// Returns the applied index in this message, if it is a report.
    #[inline]
    #[must_use]
    pub const fn to_applied_report(&self) -> Option<LogIndex> {
        if let Self::Propose {
            life,
            first: AppliedReports::TICKET,
            ..
        } = self
        {
            return Some(LogIndex(*life));
        }
        None
    }

    /// Returns the extension in this message, if it is one.
    #[must_use]
    pub fn to_extension(&self) -> Option<Extension> {
        Extension::from_commands(self.to_reserved(Extension::TICKET)?).ok()
    }
}

impl From<Extension> for Body {
    fn from(extension: Extension) -> Self {
        Self::reserved(Extension::TICKET, extension.into_commands())
    }
}

impl Extension {
    /// Whether a correct peer could have sent this message in `term`.
    pub(crate) fn is_plausible(&self, term: Term) -> bool {
        match self {
            Self::Release { term: released, .. } => *released <= term,
            Self::Chunk { meta, offset, .. } => {
                meta.stamp.node == 0
                    && meta.stamp.number <= term.0
                    && meta.index().0.max(meta.size).max(*offset) <= LIMIT
            }
            // These numbers are only compared, or added with saturation.
            Self::Lease { .. }
            | Self::Granted { .. }
            | Self::Profile(_)
            | Self::SendChunk { .. }
            | Self::Quiesce { .. }
            | Self::Quiesced(_)
            | Self::Wake => true,
        }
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
