//! The messages between the nodes of a cluster, with ZooKeeper's names for them in brackets.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{Entries, LogPosition, SnapshotId, SnapshotMeta, Stamp};
use synod_core::replication::{AppliedReports, Introduction};
pub use synod_core::replication::{ForwardOutcome, ForwardRefusal, Round};
use synod_core::{LogIndex, NodeId};

use crate::{Epoch, Session};

/// A message between two nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// The id of the sender's storage. A node that returns with another storage has lost its history and the epochs
    /// that it has accepted.
    pub generation: StorageId,
    /// The content.
    #[doc(hidden)]
    pub body: Body,
}

/// The content of a message.
///
/// | ZooKeeper | the paper | here | difference |
/// |---|---|---|---|
/// | notification of `FastLeaderElection` | (phase 0) | [`Vote`](Self::Vote) | sent when it changes and when a link comes up, rarely by a timer |
/// | request of `LeaderElection` | | [`Ask`](Self::Ask) | with [`ElectionKind::AskAll`](crate::ElectionKind::AskAll) only |
/// | `FOLLOWERINFO`, `OBSERVERINFO` | `CEPOCH` | [`Join`](Self::Join) | opens a session, which every message between the two names |
/// | `LEADERINFO` | `NEWEPOCH` | [`NewEpoch`](Self::NewEpoch) | |
/// | `ACKEPOCH` | `ACK-E` | [`AckEpoch`](Self::AckEpoch) | has the end of each epoch in the log, so the leader finds the common part at once |
/// | `DIFF`, `TRUNC` | `NEWLEADER` | [`Diff`](Self::Diff) | one message: the log is correct up to here, the rest is dropped |
/// | `SNAP` | | [`Snapshot`](Self::Snapshot), [`SnapshotGot`](Self::SnapshotGot) | in chunks |
/// | `NEWLEADER` | `NEWLEADER` | [`NewLeader`](Self::NewLeader) | |
/// | `ACK` of it | `ACK-LD` | [`AckLeader`](Self::AckLeader) | |
/// | `UPTODATE` | `COMMIT-LD` | [`UpToDate`](Self::UpToDate) | |
/// | `PROPOSAL`, `COMMIT`, `INFORM`, `PING` | `PROPOSE`, `COMMIT` | [`Propose`](Self::Propose) | entries and the commit index; without entries it is a ping |
/// | `ACK`, `PING` | `ACK` | [`Ack`](Self::Ack) | names the last durable entry, for all earlier ones |
/// | `REQUEST` | | [`Request`](Self::Request), [`Requested`](Self::Requested) | several commands at once |
/// | `SYNC` | | [`Read`](Self::Read), [`ReadAt`](Self::ReadAt) | confirmed by a quorum |
/// | (the connection ends) | | [`Leave`](Self::Leave) | |
/// | `REVALIDATE` | | none | sessions of clients are part of the replicated state ([`synod_core::Sessions`]), so every node knows them |
///
/// There is no `AuthFastLeaderElection`, which authenticated datagrams. Votes use the same links as all other
/// messages, and the transport authenticates both ends. A false vote would cost time only: discovery verifies the
/// leader's log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
// With a tag of one byte, moves of a message would be unaligned.
#[doc(hidden)]
#[repr(u64)]
pub enum Body {
    /// The sender's vote, or its leader (a notification of `FastLeaderElection`). A leader that tells a learner that
    /// it follows another node nominates that node as its successor.
    Vote(Notification),
    /// Asks the receiver for its vote (the request of `LeaderElection`).
    Ask {
        /// The round of the election. The answer carries it.
        round: u64,
    },

    /// Asks to follow the receiver (`FOLLOWERINFO`, `OBSERVERINFO`; the paper's `CEPOCH`).
    Join {
        /// The session that the sender opens.
        session: Session,
        /// The last epoch that the sender has accepted.
        accepted: Epoch,
    },
    /// Proposes the leader's epoch (`LEADERINFO`, `NEWEPOCH`).
    NewEpoch {
        /// The receiver's session.
        session: Session,
        /// The epoch, greater than all epochs that a quorum has accepted.
        epoch: Epoch,
        /// Asks for the part of the receiver's history before this index. The ends that it has sent so far are not in
        /// the leader's log.
        before: Option<LogIndex>,
        /// The last position that the leader knows to be committed. A receiver that has it may learn from it which
        /// voters decide.
        committed: LogPosition,
    },
    /// Accepts the epoch. The sender follows no leader of an earlier one again (`ACKEPOCH`).
    AckEpoch(Box<History>),
    /// Names the last position that the receiver's log has in common with the leader's. The receiver drops all entries
    /// after it (`DIFF`, `TRUNC`).
    Diff {
        /// The receiver's session.
        session: Session,
        /// The position.
        to: LogPosition,
    },
    /// A chunk of a snapshot that replaces the receiver's log (`SNAP`).
    Snapshot(Box<SnapshotChunk>),
    /// Acknowledges the received part of a snapshot. Only the whole snapshot is surely durable.
    SnapshotGot {
        /// The sender's session.
        session: Session,
        /// The id of the snapshot.
        id: SnapshotId,
        /// The offset of the next chunk, in bytes.
        offset: u64,
    },
    /// Ends the initial history of the epoch: the receiver was sent all of it (`NEWLEADER`).
    NewLeader {
        /// The receiver's session.
        session: Session,
        /// The last index before the epoch.
        base: LogIndex,
    },
    /// Acknowledges [`NewLeader`](Self::NewLeader): the initial history is durable, and after it the epoch (`ACK` of
    /// `NEWLEADER`).
    AckLeader {
        /// The sender's session.
        session: Session,
    },
    /// Tells a follower that the leader is established: a quorum has acknowledged it (`UPTODATE`; the paper's
    /// `COMMIT-LD`).
    UpToDate {
        /// The receiver's session.
        session: Session,
    },
    /// Entries and the commit index; a heartbeat has no entries (`PROPOSAL`, `COMMIT`, `INFORM`, `PING`).
    Propose(Proposal),
    /// Acknowledges all entries up to `last` (`ACK`, `PING`).
    Ack {
        /// The sender's session.
        session: Session,
        /// The last durable entry.
        last: LogIndex,
        /// The latest round of the leader that the sender has received.
        round: Round,
    },
    /// Ends a session, or answers a message of a session that the sender does not know.
    Leave {
        /// The session.
        session: Session,
    },

    /// Commands that were proposed at a follower (`REQUEST`).
    Request {
        /// The sender's session.
        session: Session,
        /// The ticket of the first command. The tickets of the others follow it.
        first: Ticket,
        /// The commands.
        commands: Vec<Bytes>,
    },
    /// The answer to [`Request`](Self::Request).
    Requested {
        /// The receiver's session.
        session: Session,
        /// The ticket of the first command.
        first: Ticket,
        /// The number of commands.
        count: u32,
        /// The outcome, the same for all of them.
        outcome: ForwardOutcome,
    },
    /// Asks for the index at which a linearizable read may be answered (`SYNC`, but confirmed by a quorum).
    Read {
        /// The sender's session.
        session: Session,
        /// The ticket of the read. The answer carries it.
        ticket: Ticket,
    },
    /// The answer to [`Read`](Self::Read).
    ReadAt {
        /// The receiver's session.
        session: Session,
        /// The ticket of the read.
        ticket: Ticket,
        /// The index, or the reason for a refusal.
        index: Result<LogIndex, ForwardRefusal>,
    },
    /// Tells the receiver that its storage is not the one that the sender knows. The receiver must not take part.
    Stranger {
        /// The id of the storage that the sender knows.
        known: StorageId,
    },
}

impl Body {
    /// Returns a proposal whose reserved `ticket` says that `commands` encode another message.
    pub(crate) const fn reserved(ticket: Ticket, commands: Vec<Bytes>) -> Self {
        Self::Request {
            session: Session(0),
            first: ticket,
            commands,
        }
    }

    /// Returns the commands of this message, if it is a proposal with the reserved `ticket`.
    #[inline]
    pub(crate) fn to_reserved(&self, ticket: Ticket) -> Option<&[Bytes]> {
        let Self::Request {
            first, commands, ..
        } = self
        else {
            return None;
        };
        (*first == ticket).then_some(commands)
    }

    /// Returns the message in which a node introduces itself, the first on every link: a [`Request`](Self::Request) with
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

    /// Returns the message in which a follower reports its applied index: a [`Request`](Self::Request) with
    /// [`AppliedReports::TICKET`], no commands, and the index in place of `session`.
    #[must_use]
    pub const fn applied_report(applied: LogIndex) -> Self {
        Self::Request {
            session: Session(applied.0),
            first: AppliedReports::TICKET,
            commands: Vec::new(),
        }
    }

    /// Returns the applied index in this message, if it is a report.
    #[inline]
    #[must_use]
    pub const fn to_applied_report(&self) -> Option<LogIndex> {
        if let Self::Request {
            session,
            first: AppliedReports::TICKET,
            ..
        } = self
        {
            return Some(LogIndex(session.0));
        }
        None
    }
}

/// A vote for a leader. Votes are compared by epoch, then by the end of the candidate's log, then by id. A vote is a
/// guess: the leader verifies its log during discovery.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Vote {
    /// The last epoch that the candidate has entered, as its leader or as a follower.
    pub epoch: Epoch,
    /// The end of the candidate's log.
    pub last: LogPosition,
    /// The candidate.
    pub leader: NodeId,
}

/// The state of a node in an election.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum PeerState {
    /// The node looks for a leader (`LOOKING`).
    Looking,
    /// The node follows the leader that its vote names (`FOLLOWING`, `OBSERVING`).
    Following,
    /// The node leads, or was elected (`LEADING`).
    Leading,
}

/// The vote of a node, with the state of the node.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Notification {
    /// The round of the sender's election, or of the last one if it has a leader.
    pub round: u64,
    /// The vote. `None` if the sender may not lead and knows no candidate.
    pub vote: Option<Vote>,
    /// The state of the sender.
    pub standing: PeerState,
}

/// The history of a node, in the answer to [`NewEpoch`](Body::NewEpoch).
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct History {
    /// The sender's session.
    pub session: Session,
    /// The accepted epoch.
    pub epoch: Epoch,
    /// The last epoch that the sender has entered. `None` if it had accepted `epoch` earlier: that may have been for
    /// another leader, so the acceptance does not count.
    pub current: Option<Epoch>,
    /// The end of the sender's log.
    pub last: LogPosition,
    /// The sender's commit index. It may be beyond the leader's, which may not know of a change of the voters.
    pub commit: LogIndex,
    /// The last position of each epoch in the sender's log, the latest first.
    pub ends: Vec<LogPosition>,
    /// Whether the log has earlier epochs that are not in `ends`.
    pub more: bool,
    /// A snapshot that the sender has received in part, and the number of bytes that it has.
    pub staged: Option<(SnapshotId, u64)>,
}

/// A chunk of a snapshot.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotChunk {
    /// The receiver's session.
    pub session: Session,
    /// The description of the snapshot.
    pub meta: SnapshotMeta,
    /// The offset of the chunk, in bytes.
    pub offset: u64,
    /// The bytes.
    pub chunk: Bytes,
}

/// The next entries of the leader's log, with its commit index.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Proposal {
    /// The receiver's session.
    pub session: Session,
    /// The entries, all of one epoch. A heartbeat has none.
    pub entries: Entries,
    /// The leader's commit index.
    pub commit: LogIndex,
    /// The leader's round. An answer with this round confirms that the receiver followed the leader after the round
    /// began.
    pub round: Round,
}

impl Message {
    /// Whether all numbers are plausible. A node that adopted a number near the end of its range would overflow later.
    #[inline]
    pub(crate) fn is_plausible(&self) -> bool {
        // A match of all messages is an indirect jump. For the two of normal operation, the compiler reduces it to a
        // comparison here.
        if matches!(self.body, Body::Propose(_) | Body::Ack { .. }) {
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
        /// The limit of indexes, rounds and offsets. No cluster reaches it, and the range of `u64` ends far beyond it.
        const LIMIT: u64 = 1 << 62;
        let index = |index: LogIndex| index.0 <= LIMIT;
        let epoch = |epoch: Epoch| epoch <= Epoch::LAST;
        // The base of an epoch is before its first entry.
        let stamp = |stamp: Stamp, first: LogIndex| {
            epoch(Epoch(stamp.number)) && (stamp.node < first.0 || stamp == Stamp::START)
        };
        let position = |at: &LogPosition| index(at.index) && stamp(at.stamp, at.index);
        match &self.body {
            Body::Vote(heard) => {
                let vote = heard.vote.as_ref();
                heard.round <= LIMIT
                    && vote.is_none_or(|vote| epoch(vote.epoch) && position(&vote.last))
            }
            Body::Join { accepted, .. } => epoch(*accepted),
            Body::NewEpoch {
                epoch: new,
                committed,
                ..
            } => epoch(*new) && *new > Epoch::START && position(committed),
            Body::AckEpoch(history) => {
                let ends = &history.ends;
                epoch(history.epoch)
                    && history.current.is_none_or(epoch)
                    && position(&history.last)
                    && index(history.commit)
                    && ends.iter().all(position)
                    && ends.is_sorted_by(|newer, older| newer.index > older.index)
            }
            Body::Diff { to, .. } => position(to),
            Body::Snapshot(chunk) => {
                let end = LogPosition {
                    stamp: chunk.meta.stamp,
                    index: chunk.meta.index(),
                };
                position(&end) && chunk.offset.max(chunk.meta.size) <= LIMIT
            }
            Body::SnapshotGot { offset, .. } => *offset <= LIMIT,
            Body::NewLeader { base, .. } => index(*base),
            Body::Propose(proposal) => {
                let entries = &proposal.entries;
                let first = entries.first();
                let right = entries.is_empty() || stamp(entries.stamp(), first);
                right && index(first.max(entries.last()).max(proposal.commit))
            }
            Body::Ack { last, round, .. } => index(*last) && round.0 <= LIMIT,
            Body::Request { first, .. } => first.0 <= LIMIT,
            Body::Requested { first, outcome, .. } => {
                let accepted = match outcome {
                    ForwardOutcome::Accepted(at) => index(*at),
                    ForwardOutcome::Refused(_) | ForwardOutcome::Unknown => true,
                };
                accepted && first.0 <= LIMIT
            }
            Body::ReadAt { index: at, .. } => at.is_ok_and(index) || at.is_err(),
            Body::Ask { round } => *round <= LIMIT,
            Body::AckLeader { .. }
            | Body::UpToDate { .. }
            | Body::Leave { .. }
            | Body::Read { .. }
            | Body::Stranger { .. } => true,
        }
    }
}

#[cfg(test)]
mod tests;
