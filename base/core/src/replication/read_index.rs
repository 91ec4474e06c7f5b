//! Linearizable reads that wait until a quorum has confirmed the leader. For authors of replicated
//! logs.
//!
//! The method is the read index (Raft dissertation §6.4). When a read arrives, the leader assigns
//! it the current commit index. The read is answered once the state machine has applied that index
//! and a quorum has confirmed, after the read arrived, that this node still leads. Confirmations
//! are counted in [`Round`]s: the leader sends its current round with every message, and every
//! answer returns it. A read waits for the first round that starts after its arrival. A delayed or
//! repeated answer therefore confirms only reads that arrived before the round in it, which
//! excludes the stale read of etcd-io/etcd #20418.

use alloc::collections::VecDeque;

use crate::machine::{LogIndex, NodeId, Ticket, TicketRange};

/// The number of a leader's request for confirmation, within its term, ballot or epoch (Raft
/// dissertation §6.4). Reads wait for a round, not for the answer to a message of their own, so a
/// delayed or repeated answer confirms no later read.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Round(pub u64);

crate::codec! {
    struct Round(number);
}

/// The reads that wait at a leader, in the order of their rounds.
///
/// A leader adds each read with the index that it needs and the first round that starts after its
/// arrival: [`here`](Self::here) for its own reads, [`peer`](Self::peer) for those that a follower
/// has forwarded. When a quorum has answered a round or the commit index advances, the leader
/// fetches the reads that are [confirmed](Self::next_confirmed). When it loses its leadership, it
/// [removes](Self::end) the rest.
///
/// ```
/// use synod_core::LogIndex;
/// use synod_core::machine::{Ticket, TicketRange};
/// use synod_core::replication::{ReadIndexQueue, ReadOrigin, Round};
///
/// let mut reads = ReadIndexQueue::default();
/// reads.here(Ticket(1), LogIndex(5), Round(1));
/// reads.here(Ticket(2), LogIndex(5), Round(1));
/// assert_eq!(reads.next_confirmed(Round(1), LogIndex(4)), None, "its index is not committed");
///
/// let read = reads.next_confirmed(Round(1), LogIndex(5)).unwrap();
/// let both = TicketRange { first: Ticket(1), count: 2 };
/// assert_eq!((read.reader, read.index), (ReadOrigin::Here(both), LogIndex(5)));
/// ```
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ReadIndexQueue {
    waiting: VecDeque<PendingRead>,
}

/// A read that waits at a leader.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct PendingRead {
    /// The origin of the read.
    pub reader: ReadOrigin,
    /// The index that must be applied before the read is answered.
    pub index: LogIndex,
    /// The round that confirms the read.
    pub round: Round,
}

/// The origin of a read, which gets the answer.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ReadOrigin {
    /// Reads of this node.
    Here(TicketRange),
    /// A message of a follower, which may serve several reads there.
    Peer {
        /// The follower.
        node: NodeId,
        /// The start of the follower's machine that sent the message.
        life: u64,
        /// The ticket that the answer must name.
        ticket: Ticket,
    },
}

impl ReadIndexQueue {
    /// Returns the number of answers that are due, for comparison with a limit. Consecutive reads
    /// of this node with the same index and round count as one.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Returns whether no read waits.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Adds a read of this node, which needs `index` and is confirmed by `round`.
    #[inline]
    pub fn here(&mut self, ticket: Ticket, index: LogIndex, round: Round) {
        if let Some(PendingRead {
            reader: ReadOrigin::Here(tickets),
            index: at,
            round: by,
        }) = self.waiting.back_mut()
            && *at == index
            && *by == round
            && tickets.extend(ticket)
        {
            return;
        }
        let reader = ReadOrigin::Here(TicketRange::one(ticket));
        self.push(reader, index, round);
    }

    /// Adds a read that a follower has forwarded, which needs `index` and is confirmed by `round`.
    #[inline]
    pub fn peer(&mut self, node: NodeId, life: u64, ticket: Ticket, index: LogIndex, round: Round) {
        let reader = ReadOrigin::Peer { node, life, ticket };
        self.push(reader, index, round);
    }

    fn push(&mut self, reader: ReadOrigin, index: LogIndex, round: Round) {
        debug_assert!(
            self.waiting
                .back()
                .is_none_or(|last| last.round <= round && last.index <= index),
            "rounds and what is committed only grow: the first read is the first to be answered"
        );
        self.waiting.push_back(PendingRead {
            reader,
            index,
            round,
        });
    }

    /// Returns the first round that a read waits for. No read can be confirmed before a quorum has
    /// answered this round.
    #[inline]
    #[must_use]
    pub fn next_round(&self) -> Option<Round> {
        self.waiting.front().map(|read| read.round)
    }

    /// Removes and returns the first read, if a quorum has answered its round and its index is
    /// committed. `round` is the last round that a quorum has answered, and `commit` the commit
    /// index.
    #[inline]
    pub fn next_confirmed(&mut self, round: Round, commit: LogIndex) -> Option<PendingRead> {
        let first = self.waiting.front()?;
        if first.round > round || first.index > commit {
            return None;
        }
        self.waiting.pop_front()
    }

    /// Removes the reads of a follower whose link has a new incarnation, or which no longer
    /// follows. After a restart, that node may use the same ticket for another read.
    pub fn forget(&mut self, peer: NodeId) {
        self.waiting
            .retain(|read| !matches!(read.reader, ReadOrigin::Peer { node, .. } if node == peer));
    }

    /// Removes and returns all reads in order, because this node no longer leads. None of them was
    /// answered, and all may be tried again.
    pub fn end(&mut self) -> impl Iterator<Item = ReadOrigin> {
        self.waiting.drain(..).map(|read| read.reader)
    }
}
