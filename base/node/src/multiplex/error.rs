//! The errors of a multiplexer.

use synod_core::io::TransportError;
use synod_core::{DecodeError, GroupId, NodeId};

/// The reason why a group cannot be opened.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenGroupError {
    /// The group has a transport on this host.
    #[error("group {0} is already open: wait until its node has ended and dropped its transport")]
    AlreadyOpen(GroupId),
    /// The shared transport has ended, or [`Routing`](super::Routing) was dropped.
    #[error(transparent)]
    Ended(#[from] TransportError),
}

/// A setting of a multiplexer that is too small.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{setting} ({value}) must be at least {rule} ({minimum})")]
pub struct MultiplexConfigError {
    pub(super) setting: &'static str,
    pub(super) value: usize,
    pub(super) rule: &'static str,
    pub(super) minimum: usize,
}

/// A report that the multiplexer has ended the link of one group to one peer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the link of group {group} to {peer} has ended: {cause}")]
#[non_exhaustive]
pub struct LinkFault {
    /// The group.
    pub group: GroupId,
    /// The other end of the link.
    pub peer: NodeId,
    /// The reason.
    pub cause: FaultCause,
}

/// The reason for a [`LinkFault`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FaultCause {
    /// The node or the network is too slow. The link comes up again as a new incarnation.
    #[error("{queued} bytes are queued, {setting} is {limit}")]
    Overflow {
        /// The bytes that count towards the limit.
        queued: usize,
        /// The name of the limit.
        setting: &'static str,
        /// The limit, in bytes.
        limit: usize,
    },
    /// The node has sent too long a message. The link stays down until either host opens the group
    /// again, or the hosts reconnect.
    #[error("a message has {len} bytes, max_message_bytes is {limit}: raise it on all hosts")]
    TooLong {
        /// The length of the message, in bytes.
        len: usize,
        /// The limit, in bytes.
        limit: usize,
    },
    /// A message of the peer cannot be decoded. The link stays down as for `TooLong`.
    #[error("{0}: open the group with the same protocol on all hosts")]
    Undecodable(DecodeError),
}
