//! The messages between nodes. `wire.rs` has their header, and `codec.rs` their bytes.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{Entries, SnapshotId, SnapshotMeta};
use synod_core::replication::{ForwardOutcome, ForwardRefusal, Round};

use super::{Epoch, ProposalId, SlotSet, Votes};
use crate::Ballot;

/// A message of Multi-Paxos. Each travels with the ballot and the epoch of its sender.
// The names for serde and the order of the variants and fields are part of a format.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename = "Body"))]
pub enum Content {
    /// Asks a voter in each election round whether it is alive and content (ballot leader election of Omni-Paxos).
    #[cfg_attr(feature = "serde", serde(rename = "Ask"))]
    HeartbeatRequest {
        /// The round of the node that asks.
        round: Round,
    },
    /// The answer to [`HeartbeatRequest`](Self::HeartbeatRequest).
    #[cfg_attr(feature = "serde", serde(rename = "Beat"))]
    HeartbeatReply {
        /// The round of the question, or 0 if the question waits for a long message that is arriving.
        round: Round,
        /// The sender's own ballot.
        stands: Ballot,
        /// The ballot whose proposer the sender takes for the leader.
        follows: Ballot,
        /// Whether the sender is content: it hears that leader, or leads with a quorum.
        content: bool,
        /// The sender's priority as a leader.
        priority: u32,
    },
    /// Asks a voter to take over from the leader, which sends this (`TimeoutNow` in Raft).
    TakeOver,
    /// Phase 1a: asks for a promise of the sender's ballot, for all slots after `after`.
    Prepare {
        /// The last slot of those that the sender knows to be chosen without a gap.
        after: LogIndex,
    },
    /// Phase 1b: the sender has durably promised the ballot. Contains a first range of its votes.
    Promise(SlotRange),
    /// The sender has promised a higher ballot.
    Nack,
    /// Phase 2a: entries to accept in the sender's ballot, or a heartbeat without entries.
    Accept(Accept),
    /// Phase 2b: the entries that the sender holds durably. Each message contains all of them.
    Accepted {
        /// The slots that are chosen, or accepted in this ballot.
        held: SlotSet,
        /// The latest round of the leader that the sender has seen.
        round: Round,
    },
    /// Asks for the entries after `after`.
    Fetch {
        /// The last slot that the sender does not need.
        after: LogIndex,
        /// The last slot that the sender needs. With it, the answer is never a snapshot.
        through: Option<LogIndex>,
        /// Whether the sender also needs votes that are not known to be chosen. It must have promised this ballot.
        votes: bool,
        /// The snapshot that the sender is receiving, and how many bytes of it are staged.
        staged: Option<(SnapshotId, u64)>,
    },
    /// The answer to [`Fetch`](Self::Fetch), with entries.
    #[cfg_attr(feature = "serde", serde(rename = "Page"))]
    Fetched(SlotRange),
    /// The answer to [`Fetch`](Self::Fetch) if the slots are compacted: a chunk of the snapshot that covers them.
    /// Boxed, because it is rare and large.
    #[cfg_attr(feature = "serde", serde(rename = "Piece"))]
    Snapshot(Box<SnapshotChunk>),
    /// Forwards commands to the leader.
    Propose {
        /// The start of the sender's machine, which tells repeated messages from new ones.
        life: u64,
        /// The ticket of the first command. Each further command has the next ticket.
        first: Ticket,
        /// The commands.
        commands: Vec<Bytes>,
    },
    /// The answer to [`Propose`](Self::Propose).
    #[cfg_attr(feature = "serde", serde(rename = "Proposed"))]
    ProposeReply {
        /// The life in the request.
        life: u64,
        /// The ticket of the first command.
        first: Ticket,
        /// The number of commands.
        count: u32,
        /// The outcome, with slots of the message's ballot. Slot 0 means that the leader offers the commands in open
        /// slots, under the life and tickets of their proposer, and that the slots are not known yet.
        outcome: ForwardOutcome,
    },
    /// Asks the leader for the index of a linearizable read.
    #[cfg_attr(feature = "serde", serde(rename = "Read"))]
    ReadIndex {
        /// The start of the sender's machine.
        life: u64,
        /// The ticket of the read.
        ticket: Ticket,
    },
    /// The answer to [`ReadIndex`](Self::ReadIndex).
    #[cfg_attr(feature = "serde", serde(rename = "ReadAt"))]
    ReadIndexReply {
        /// The life in the request.
        life: u64,
        /// The ticket in the request.
        ticket: Ticket,
        /// The index, or the reason for a refusal.
        index: Result<LogIndex, ForwardRefusal>,
    },
    /// Offers values for open slots, with the fast ballot of the leadership (*Fast Paxos*, 2006). A voter that has
    /// not voted in a slot may vote for the value that is offered there. A leader without open slots proposes the
    /// values in these slots.
    Offer(Entries),
    /// Durable votes of the sender in the fast ballot of the leadership.
    #[cfg_attr(feature = "serde", serde(rename = "Voted"))]
    FastVotes(Vec<Votes>),
    /// Asks for the last slot in which the receiver has voted: a Paxos quorum read.
    QuorumRead {
        /// The start of the sender's machine.
        life: u64,
        /// The round of the reader.
        round: Round,
    },
    /// The answer to [`QuorumRead`](Self::QuorumRead).
    #[cfg_attr(feature = "serde", serde(rename = "QuorumReadAt"))]
    QuorumReadReply {
        /// The life in the request.
        life: u64,
        /// The round in the request.
        round: Round,
        /// The last slot in which the sender has voted, in any ballot, or that it knows to be chosen.
        last: LogIndex,
        /// The last slot of those that the sender knows to be chosen without a gap.
        chosen: LogIndex,
    },
    /// Asks for a leader lease: the receiver lets no other node prepare for a while.
    #[cfg_attr(feature = "serde", serde(rename = "Lease"))]
    LeaseRequest {
        /// The leader's round of requests.
        round: Round,
        /// The length of the lease in nanoseconds, from the arrival of this message; 0 if the leader gives the lease
        /// up.
        nanos: u64,
    },
    /// The answer to [`LeaseRequest`](Self::LeaseRequest).
    #[cfg_attr(feature = "serde", serde(rename = "Granted"))]
    LeaseGranted {
        /// The round in the request.
        round: Round,
        /// The length of the lease in nanoseconds, at most as long as requested.
        nanos: u64,
    },
    /// Asks the leader to propose blanks in the free slots up to `through`, because a reader waits for slots that
    /// have votes and stay open.
    Fill {
        /// The last of these slots.
        through: LogIndex,
    },
    /// Tells the receiver that its storage is not the one that the sender knows. The receiver must not take part.
    #[cfg_attr(feature = "serde", serde(rename = "Stranger"))]
    WrongStorage {
        /// The identity of the known storage.
        known: StorageId,
    },
}

/// Entries for a follower to accept, or none.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Accept {
    /// The entries, with the leader's ballot.
    pub entries: Entries,
    /// The last slot of those that the leader knows to be chosen without a gap. A follower that holds less fetches
    /// the entries below `pushed`.
    pub chosen: LogIndex,
    /// The first slot that the leader sends by itself.
    pub pushed: LogIndex,
    /// The leader's round. An answer with this round confirms the leadership at a time after the round began.
    pub round: Round,
    /// The first open slot, if there is one. From there on voters vote for offered values. It does not change until
    /// the leadership ends.
    pub fast: Option<LogIndex>,
}

/// The entries of a node in `after < slot <= through`: all votes, or only the chosen ones, as requested.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SlotRange {
    /// The last slot below the range.
    pub after: LogIndex,
    /// The last slot of the range.
    pub through: LogIndex,
    /// The entries. Each run has the ballot in which its votes were cast. Slots outside of the runs are empty at the
    /// sender.
    pub runs: Vec<Entries>,
    /// The last slot of those that the sender knows to be chosen without a gap.
    pub chosen: LogIndex,
    /// The last slot in which the sender has an entry.
    pub last: LogIndex,
}

/// A chunk of a snapshot.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotChunk {
    /// The snapshot.
    pub meta: SnapshotMeta,
    /// The position of the chunk in the snapshot, in bytes.
    pub offset: u64,
    /// The bytes.
    pub chunk: Bytes,
}

impl Content {
    /// Returns whether a correct node could send this message with this promise and epoch: its
    /// numbers leave room to count on, and no vote has a later ballot than the promised one.
    #[inline(always)]
    pub(crate) fn is_plausible(&self, promised: Ballot, epoch: Epoch) -> bool {
        /// Greater than any number in practice, and far below the greatest `u64`.
        const LIMIT: u64 = Ballot::LAST_ROUND;
        let ballots = match self {
            Self::HeartbeatReply {
                stands, follows, ..
            } => stands.round.max(follows.round),
            Self::Accept(accept) => {
                let own =
                    accept.entries.is_empty() || Ballot::from(accept.entries.stamp()) == promised;
                if !own {
                    return false;
                }
                0
            }
            Self::Promise(range) | Self::Fetched(range) => {
                if !range.is_plausible(promised) {
                    return false;
                }
                0
            }
            Self::Offer(entries) => {
                let own = Ballot::from(entries.stamp()) == promised.as_fast();
                if !own || entries.is_empty() || !are_named(entries) {
                    return false;
                }
                0
            }
            Self::HeartbeatRequest { .. }
            | Self::TakeOver
            | Self::Prepare { .. }
            | Self::Nack
            | Self::Accepted { .. }
            | Self::Fetch { .. }
            | Self::Snapshot(_)
            | Self::Propose { .. }
            | Self::ProposeReply { .. }
            | Self::ReadIndex { .. }
            | Self::ReadIndexReply { .. }
            | Self::FastVotes(_)
            | Self::QuorumRead { .. }
            | Self::QuorumReadReply { .. }
            | Self::LeaseRequest { .. }
            | Self::LeaseGranted { .. }
            | Self::Fill { .. }
            | Self::WrongStorage { .. } => 0,
        };
        let greatest = self.greatest().max(epoch.0);
        // Only classic ballots are promised by themselves.
        !promised.is_fast() && promised.round.max(ballots).max(greatest) <= LIMIT
    }

    /// Returns the greatest slot or counter in the message.
    #[inline(always)]
    fn greatest(&self) -> u64 {
        match self {
            Self::HeartbeatRequest { round } | Self::HeartbeatReply { round, .. } => round.0,
            Self::Prepare { after } => after.0,
            Self::Promise(range) | Self::Fetched(range) => {
                range.through.0.max(range.chosen.0).max(range.last.0)
            }
            Self::Accept(accept) => {
                let entries = &accept.entries;
                let slots = entries.last().0.max(entries.first().0);
                let slots = slots.max(accept.chosen.0).max(accept.pushed.0);
                let slots = slots.max(accept.fast.map_or(0, |first| first.0));
                slots.max(accept.round.0)
            }
            Self::Offer(entries) => entries.last().0.max(entries.first().0),
            Self::FastVotes(votes) => votes
                .iter()
                .map(|run| run.last().0.max(run.first.0))
                .max()
                .unwrap_or(0),
            Self::Accepted { held, round } => held.last().0.max(round.0),
            Self::Fetch {
                after,
                through,
                staged,
                ..
            } => {
                let staged = staged.map_or(0, |(id, bytes)| id.index.0.max(bytes));
                let through = through.map_or(0, |through| through.0);
                after.0.max(through).max(staged)
            }
            Self::Snapshot(chunk) => {
                let end = chunk.offset.max(chunk.meta.size);
                end.max(chunk.meta.index().0).max(chunk.meta.stamp.number)
            }
            Self::Propose { first, .. } => first.0,
            Self::ProposeReply { first, outcome, .. } => match outcome {
                ForwardOutcome::Accepted(index) => index.0.max(first.0),
                ForwardOutcome::Refused(_) | ForwardOutcome::Unknown => first.0,
            },
            // Tickets of reads are only compared.
            Self::ReadIndexReply { index, .. } => index.map_or(0, |at| at.0),
            Self::QuorumRead { round, .. } => round.0,
            Self::QuorumReadReply {
                round,
                last,
                chosen,
                ..
            } => round.0.max(last.0).max(chosen.0),
            Self::LeaseRequest { round, nanos } | Self::LeaseGranted { round, nanos } => {
                round.0.max(*nanos)
            }
            Self::Fill { through } => through.0,
            Self::TakeOver | Self::Nack | Self::ReadIndex { .. } | Self::WrongStorage { .. } => 0,
        }
    }
}

impl SlotRange {
    /// Returns whether the runs are in order, within the range, and of no later ballot than `promised`.
    fn is_plausible(&self, promised: Ballot) -> bool {
        let mut end = self.after;
        let in_order = self.runs.iter().all(|run| {
            let follows = !run.is_empty() && run.first() > end;
            end = run.last();
            let ballot = Ballot::from(run.stamp());
            let named = !ballot.is_fast() || are_named(run);
            follows && named && ballot.rank() <= promised.rank()
        });
        in_order && end <= self.through && self.through.0 <= Ballot::LAST_ROUND
    }
}

/// Returns whether all of these entries have an identity, as every offered value does.
fn are_named(entries: &Entries) -> bool {
    entries
        .as_slice()
        .iter()
        .all(|entry| ProposalId::of(entry).is_some())
}
