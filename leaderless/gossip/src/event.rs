//! The changes and counters that the application sees.

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

use bytes::Bytes;

use crate::member::Member;

/// A change in this node's view of the cluster.
///
/// For each name, `Up` comes first, `Changed` may follow, and `Left` or `Down` comes before the
/// next `Up`. The first change is `Up` for this node itself.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Change {
    /// A member has answered this node, for the first time or after it was down.
    Up(Member),
    /// A member has changed its tags.
    Changed(Member),
    /// A member has announced that it leaves.
    Left(Member),
    /// A member has stopped answering, or a later start has taken its name or its address. The
    /// member may still run, for example beyond a partition.
    Down(Member),
    /// No other member is left, or none has answered in the first five probe intervals. This node
    /// is cut off or the only one, and keeps trying its seeds.
    Alone,
    /// This other node runs with the name of this node. The cluster lists only one of the two.
    Conflict(Member),
}

/// A notification from the machine.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// The view has changed. `Left` for this node is the last event.
    Change(Change),
    /// Another member has broadcast a payload.
    Broadcast {
        /// The author.
        from: Member,
        /// The content.
        payload: Bytes,
    },
    /// A packet or a new member was dropped and counted.
    Dropped {
        /// The reason.
        cause: DropCause,
        /// The source of the packet, or the address of the member.
        from: SocketAddr,
    },
    /// A node was not admitted, because it does not answer at the address that it advertises. Its
    /// packets come from another address, so it probably runs behind a NAT.
    Unreachable {
        /// The node, with the advertised address.
        member: Member,
        /// The source of its packets.
        source: SocketAddr,
    },
    /// A member has confirmed that it lists this node: for the first time, or after `Unlisted` or
    /// [`Change::Alone`].
    Listed,
    /// For five probe intervals, members have answered this node and none has listed it. They
    /// cannot reach its advertised address, are full, or list another node with its name.
    Unlisted,
}

/// The reason why a node has dropped a packet or a new member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum DropCause {
    /// The bytes are not a packet of this protocol.
    Malformed,
    /// The packet has more than 1,232 bytes.
    Oversized,
    /// The packet needs a version of the protocol that this build does not have.
    Version,
    /// The packet names another cluster.
    Cluster,
    /// The packet has no signature, and this node requires one.
    Unsigned,
    /// No key that this node accepts has signed the packet.
    Key,
    /// A further member would exceed `max_members`.
    Full,
    /// A node does not answer at its advertised address: see `Event::Unreachable` of the machine.
    Unreachable,
    /// 4,096 outputs of the machine wait, so a further packet, broadcast or report was dropped.
    Backlog,
}

#[cfg(feature = "std")]
impl DropCause {
    /// Returns the kind of the incident that reports such a drop, and what it says about the peer.
    pub(crate) const fn incident(self) -> (&'static str, &'static str) {
        match self {
            Self::Malformed | Self::Oversized => ("malformed_packet", "does not speak gossip"),
            Self::Version => ("unknown_version", "uses another version of the protocol"),
            Self::Cluster => ("other_cluster", "names another cluster"),
            Self::Unsigned => ("unsigned_packet", "has no key"),
            Self::Key => ("wrong_key", "signs with a secret that is not accepted"),
            Self::Full => ("too_many_members", "would exceed max_members"),
            Self::Unreachable => ("unreachable_member", "does not answer"),
            Self::Backlog => ("backlog", "has met a full queue of outputs"),
        }
    }
}

/// The number of drops for each cause.
pub(crate) type Drops = BTreeMap<DropCause, u64>;

/// The state of a node, for operators.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Status {
    /// This node.
    pub local: Member,
    /// The number of members, with this node and the suspects.
    pub members: usize,
    /// The number of members that this node suspects.
    pub suspects: usize,
    /// The local health multiplier of Lifeguard, from 0 (healthy) to 8. Probes take `health + 1`
    /// times as long.
    pub health: u32,
    /// The number of rumors and broadcasts that this node still spreads.
    pub queued: usize,
    pub(crate) drops: Drops,
}

impl Status {
    /// Returns the number of drops with this cause since the start.
    #[must_use]
    pub fn dropped(&self, cause: DropCause) -> u64 {
        self.drops.get(&cause).copied().unwrap_or(0)
    }
}
