//! The contents of packets. They borrow from the packet, so known facts cost no allocation.

use core::net::SocketAddr;

/// A random number that identifies one start of one node.
///
/// No two starts in a cluster may have the same life, so draw it from the operating system. Lives
/// are not ordered by time, and no clock decides which start is the later one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Life(pub u64);

/// The counter by which a member overrides earlier statements about itself. Only the member raises
/// it (SWIM §4.2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Incarnation(pub(crate) u64);

impl Incarnation {
    pub(crate) const FIRST: Self = Self(0);

    pub(crate) const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// A random number that ties an ack to its ping.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Nonce(pub(crate) u32);

/// The description of a live member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Record<'a> {
    pub(crate) life: Life,
    pub(crate) incarnation: Incarnation,
    pub(crate) version: u32,
    pub(crate) address: SocketAddr,
    pub(crate) name: &'a str,
    pub(crate) tags: &'a str,
}

impl Record<'_> {
    /// Returns whether this life has the better claim to a name that both lives use.
    pub(crate) fn outranks(&self, other: &Record<'_>) -> bool {
        (self.incarnation, self.life) > (other.incarnation, other.life)
    }
}

/// One part of a packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Item<'a> {
    Alive(Record<'a>),
    Suspect {
        life: Life,
        incarnation: Incarnation,
        accuser: Life,
    },
    /// The *confirm* of SWIM §4.2.
    Down {
        life: Life,
        incarnation: Incarnation,
    },
    Left(Life),
    Broadcast {
        origin: Life,
        number: u64,
        payload: &'a [u8],
    },
    /// Only the life `target` answers; without a target, any node of the cluster does. A helper
    /// names the `requester` of an indirect probe, and so keeps no state for it.
    Ping {
        nonce: Nonce,
        target: Option<Life>,
        requester: Option<Life>,
    },
    Ack(Ack),
    PingReq {
        nonce: Nonce,
        target: Life,
    },
    /// The receipt for a `PingReq`.
    Nack(Nonce),
    /// Requests the members from the life `first` on, unless the receiver has the same `digest`.
    Pull {
        first: Life,
        digest: u64,
    },
    /// States that the packet lists all of the sender's members from `first` to `last`.
    Page {
        first: Life,
        last: Life,
    },
}

/// The answer to a ping. It names its author, because a helper may forward it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Ack {
    pub(crate) nonce: Nonce,
    pub(crate) life: Life,
    pub(crate) incarnation: Incarnation,
    pub(crate) requester: Option<Life>,
}
