//! Ballots: the order of all proposals.

use core::fmt;

use synod_core::NodeId;
use synod_core::replicated_log::Stamp;

/// A ballot: a round and the proposer that owns it (Lamport, *Paxos Made Simple*, §2.2, "proposal
/// number"). Ballots are ordered by round, then by proposer.
///
/// A ballot belongs to one proposer, which uses it for one proposal in each slot. Two proposers
/// never share a ballot, because it contains the proposer's id. A proposer never uses a ballot
/// again after a restart, because it makes each round durable before it sends a message with it.
///
/// Odd rounds are fast (Lamport, *Fast Paxos*, 2006): acceptors may vote for values that they
/// received from clients instead of from the proposer. Whether a round is fast follows from its
/// number, as in that paper, so all nodes agree about it.
///
/// ```
/// use synod_core::NodeId;
/// use synod_paxos::Ballot;
///
/// let first = Ballot::START.next_classic(NodeId(3));
/// let fast = first.next_fast(NodeId(2));
/// assert!(first < fast && fast.is_fast());
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Ballot {
    /// The round.
    pub round: u64,
    /// The only node that may propose in this ballot.
    pub proposer: NodeId,
}

impl Ballot {
    /// The ballot before the first one: no proposer has used it, and no acceptor has promised
    /// anything.
    pub const START: Self = Self {
        round: 0,
        proposer: NodeId(0),
    };

    /// The highest valid round. No cluster reaches it in its lifetime, and it is far from an
    /// overflow. A message with a higher round is invalid.
    pub const LAST_ROUND: u64 = 1 << 62;

    /// Returns the first classic ballot of `proposer` in a round after this one.
    #[must_use]
    pub const fn next_classic(self, proposer: NodeId) -> Self {
        Self {
            round: (self.round + 2) & !1,
            proposer,
        }
    }

    /// Returns the first fast ballot of `proposer` in a round after this one.
    #[must_use]
    pub const fn next_fast(self, proposer: NodeId) -> Self {
        Self {
            round: (self.round + 1) | 1,
            proposer,
        }
    }

    /// Whether acceptors may vote for values that clients send them.
    #[must_use]
    pub const fn is_fast(self) -> bool {
        self.round % 2 == 1
    }

    /// Returns the rank of a vote in a log, where a proposer's fast ballot and its classic one
    /// belong to one leadership. The promise names the classic ballot, votes of the fast ballot
    /// rank directly below it, and no ballot of another proposer ranks between the two. (In the
    /// order of ballots, the classic ballot of another proposer in the same round lies between
    /// them, so its vote would outrank a later vote in the fast ballot.) Among classic ballots, the
    /// rank is the order of ballots.
    #[must_use]
    pub(crate) const fn rank(self) -> (u64, u64, bool) {
        (self.round / 2, self.proposer.0, !self.is_fast())
    }

    /// Returns the fast ballot of the same leadership.
    #[must_use]
    pub(crate) const fn as_fast(self) -> Self {
        Self {
            round: self.round | 1,
            proposer: self.proposer,
        }
    }

    /// Returns the classic ballot of the same leadership.
    #[must_use]
    pub(crate) const fn as_classic(self) -> Self {
        Self {
            round: self.round & !1,
            proposer: self.proposer,
        }
    }

    /// Returns the term of log entries that are proposed in this ballot.
    #[must_use]
    pub const fn stamp(self) -> Stamp {
        Stamp {
            number: self.round,
            node: self.proposer.0,
        }
    }
}

impl From<Stamp> for Ballot {
    fn from(stamp: Stamp) -> Self {
        Self {
            round: stamp.number,
            proposer: NodeId(stamp.node),
        }
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_fast() { "f" } else { "" };
        write!(f, "B{}{kind}.{}", self.round, self.proposer.0)
    }
}

synod_core::debug_as_display!(Ballot);

synod_core::codec! {
    /// 16 bytes: round and proposer.
    struct Ballot: "ballot" { round, proposer },
        require |ballot| ballot.round <= Self::LAST_ROUND => "has a round above 2^62";
}
