//! The errors of starts, reads and writes.

use alloc::vec::Vec;

use synod_core::NodeId;

/// The reason why a read or write has failed.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The key or the value is too long.
    #[error("the {what} has {len} bytes, the limit is {limit}")]
    TooLong {
        /// `"key"` or `"value"`.
        what: &'static str,
        /// The length in bytes.
        len: usize,
        /// The greatest length in bytes.
        limit: usize,
    },
    /// The node has too many open requests.
    #[error("{0} requests are open, which is the limit")]
    Busy(usize),
    /// These replicas have no room for the value.
    #[error("the replicas {0:?} are full: raise their limit_bytes, or write shorter values")]
    Full(Vec<NodeId>),
    /// No quorum has answered in time. These members have not.
    #[error("no quorum has answered in time: {0:?} are missing")]
    Unavailable(Vec<NodeId>),
    /// The node began with an empty storage, and these members have not admitted it yet.
    #[error("a new node needs all members once, and {0:?} have not answered: start them")]
    NotAdmitted(Vec<NodeId>),
    /// The node has stopped, because this member knows another storage for it.
    #[error("{0} knows another storage for this node: start it on that storage, or leave it down")]
    LostStorage(NodeId),
    /// The node has stopped, because this member has other quorums.
    #[error("{0} has other quorums: correct the wrong node, empty its storage, and restart both")]
    OtherQuorums(NodeId),
    /// The driver has ended.
    #[error("the driver has ended")]
    Stopped,
    /// The write has timed out after it sent its value, or the driver has ended during the write.
    #[error("no write quorum has confirmed the write, which may still take effect")]
    Unknown,
}

impl Error {
    /// Returns whether the value of the write may have been stored, or may still be.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Unknown => true,
            Self::TooLong { .. } | Self::Busy(_) | Self::Stopped => false,
            // A write ends with these only in its first phase, which sends no value.
            Self::Full(_) | Self::Unavailable(_) => false,
            Self::NotAdmitted(_) | Self::LostStorage(_) | Self::OtherQuorums(_) => false,
        }
    }
}

/// The reason why a node cannot start.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The quorums do not contain the node.
    #[error("{0} must be a member of its quorums")]
    NotMember(NodeId),
    /// The storage belongs to this other node.
    #[error("the storage belongs to {0}: start that node on it, or choose another storage")]
    OtherNode(NodeId),
    /// The storage was first used with other quorums.
    #[error("the storage was first used with other quorums, which cannot change: start with those")]
    OtherQuorums,
    /// The platform has no random numbers for the id of an empty storage.
    #[error("the platform has no random numbers: set a seed that differs at each start")]
    NoEntropy,
}
