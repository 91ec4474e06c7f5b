//! The messages between nodes.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{Entries, SnapshotId, SnapshotMeta};
use synod_core::replication::{
    AppliedReports, ForwardOutcome, ForwardRefusal, Introduction, Round,
};

use super::{Epoch, ProposalId, SlotSet, Votes};
use crate::Ballot;

/// A message, with the state of its sender.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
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

/// The content of a message.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Body {
    /// Asks a voter in each election round whether it is alive and content (ballot leader election of Omni-Paxos).
    Ask {
        /// The round of the node that asks.
        round: Round,
    },
    /// The answer to [`Ask`](Self::Ask).
    Beat {
        /// The round of the question.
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
    Page(SlotRange),
    /// The answer to [`Fetch`](Self::Fetch) if the slots are compacted: a chunk of the snapshot that covers them.
    /// Boxed, because it is rare and large.
    Piece(Box<SnapshotChunk>),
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
    Proposed {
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
    Read {
        /// The start of the sender's machine.
        life: u64,
        /// The ticket of the read.
        ticket: Ticket,
    },
    /// The answer to [`Read`](Self::Read).
    ReadAt {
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
    Voted(Vec<Votes>),
    /// Asks for the last slot in which the receiver has voted: a Paxos quorum read.
    QuorumRead {
        /// The start of the sender's machine.
        life: u64,
        /// The round of the reader.
        round: Round,
    },
    /// The answer to [`QuorumRead`](Self::QuorumRead).
    QuorumReadAt {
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
    Lease {
        /// The leader's round of requests.
        round: Round,
        /// The length of the lease in nanoseconds, from the arrival of this message; 0 if the leader gives the lease
        /// up.
        nanos: u64,
    },
    /// The answer to [`Lease`](Self::Lease).
    Granted {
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
    Stranger {
        /// The identity of the known storage.
        known: StorageId,
    },
}

impl Body {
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

impl Message {
    /// Returns whether a correct node could send this message: its numbers leave room to count on, and no vote has a
    /// later ballot than the promised one.
    #[inline]
    pub(crate) fn is_plausible(&self) -> bool {
        // A match of all messages is an indirect jump. For the two of normal operation, the compiler reduces it to a
        // comparison here.
        if matches!(self.body, Body::Accept(_) | Body::Accepted { .. }) {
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
        /// Greater than any number in practice, and far below the greatest `u64`.
        const LIMIT: u64 = Ballot::LAST_ROUND;
        let ballots = match &self.body {
            Body::Beat {
                stands, follows, ..
            } => stands.round.max(follows.round),
            Body::Accept(accept) => {
                let own = accept.entries.is_empty()
                    || Ballot::from(accept.entries.stamp()) == self.ballot;
                if !own {
                    return false;
                }
                0
            }
            Body::Promise(range) | Body::Page(range) => {
                if !range.is_plausible(self.ballot) {
                    return false;
                }
                0
            }
            Body::Offer(entries) => {
                let own = Ballot::from(entries.stamp()) == self.ballot.as_fast();
                if !own || entries.is_empty() || !are_named(entries) {
                    return false;
                }
                0
            }
            Body::Ask { .. }
            | Body::TakeOver
            | Body::Prepare { .. }
            | Body::Nack
            | Body::Accepted { .. }
            | Body::Fetch { .. }
            | Body::Piece(_)
            | Body::Propose { .. }
            | Body::Proposed { .. }
            | Body::Read { .. }
            | Body::ReadAt { .. }
            | Body::Voted(_)
            | Body::QuorumRead { .. }
            | Body::QuorumReadAt { .. }
            | Body::Lease { .. }
            | Body::Granted { .. }
            | Body::Fill { .. }
            | Body::Stranger { .. } => 0,
        };
        let greatest = self.greatest().max(self.epoch.0);
        // Only classic ballots are promised by themselves.
        !self.ballot.is_fast() && self.ballot.round.max(ballots).max(greatest) <= LIMIT
    }

    /// Returns the greatest slot or counter in the message.
    #[inline(always)]
    fn greatest(&self) -> u64 {
        match &self.body {
            Body::Ask { round } | Body::Beat { round, .. } => round.0,
            Body::Prepare { after } => after.0,
            Body::Promise(range) | Body::Page(range) => {
                range.through.0.max(range.chosen.0).max(range.last.0)
            }
            Body::Accept(accept) => {
                let entries = &accept.entries;
                let slots = entries.last().0.max(entries.first().0);
                let slots = slots.max(accept.chosen.0).max(accept.pushed.0);
                let slots = slots.max(accept.fast.map_or(0, |first| first.0));
                slots.max(accept.round.0)
            }
            Body::Offer(entries) => entries.last().0.max(entries.first().0),
            Body::Voted(votes) => votes
                .iter()
                .map(|run| run.last().0.max(run.first.0))
                .max()
                .unwrap_or(0),
            Body::Accepted { held, round } => held.last().0.max(round.0),
            Body::Fetch {
                after,
                through,
                staged,
                ..
            } => {
                let staged = staged.map_or(0, |(id, bytes)| id.index.0.max(bytes));
                let through = through.map_or(0, |through| through.0);
                after.0.max(through).max(staged)
            }
            Body::Piece(chunk) => {
                let end = chunk.offset.max(chunk.meta.size);
                end.max(chunk.meta.index().0).max(chunk.meta.stamp.number)
            }
            Body::Propose { first, .. } => first.0,
            Body::Proposed { first, outcome, .. } => match outcome {
                ForwardOutcome::Accepted(index) => index.0.max(first.0),
                ForwardOutcome::Refused(_) | ForwardOutcome::Unknown => first.0,
            },
            // Tickets of reads are only compared.
            Body::ReadAt { index, .. } => index.map_or(0, |at| at.0),
            Body::QuorumRead { round, .. } => round.0,
            Body::QuorumReadAt {
                round,
                last,
                chosen,
                ..
            } => round.0.max(last.0).max(chosen.0),
            Body::Lease { round, nanos } | Body::Granted { round, nanos } => round.0.max(*nanos),
            Body::Fill { through } => through.0,
            Body::TakeOver | Body::Nack | Body::Read { .. } | Body::Stranger { .. } => 0,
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
