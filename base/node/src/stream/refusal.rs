//! The reasons for which a node refuses a connection, and their encoding.

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::machine::ClusterKey;
use synod_core::{ClusterId, Decode, DecodeError, Encode, GroupId, NodeId};

/// The replicated groups of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Groups {
    /// One group.
    One(GroupId),
    /// Several groups; each frame names its own. Reserved: this build refuses it.
    Many,
}

/// The reason for refusing a connection. `ours` is the value of the node that refuses, `theirs`
/// that of the other node.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The nodes have no protocol version in common.
    #[error(
        "no common protocol version: ours are {} to {}, theirs are {} to {}",
        ours.0, ours.1, theirs.0, theirs.1
    )]
    Version {
        /// The oldest and newest version of the node that refuses.
        ours: (u16, u16),
        /// The oldest and newest version of the other node.
        theirs: (u16, u16),
    },
    /// The other node belongs to another cluster.
    #[error("wrong cluster: ours is {ours}, theirs is {theirs}")]
    Cluster {
        /// The cluster of the node that refuses.
        ours: ClusterId,
        /// The cluster of the other node.
        theirs: ClusterId,
    },
    /// The other node belongs to another cluster with the same id. One of the two has a wrong
    /// address in its address book.
    #[error("another cluster of the same id: ours has the key {ours}, theirs has {theirs}")]
    ClusterKey {
        /// The cluster key of the node that refuses.
        ours: ClusterKey,
        /// The cluster key of the other node.
        theirs: ClusterKey,
    },
    /// The other node belongs to other groups.
    #[error("wrong groups: ours are {ours:?}, theirs are {theirs:?}")]
    Groups {
        /// The groups of the node that refuses.
        ours: Groups,
        /// The groups of the other node.
        theirs: Groups,
    },
    /// Both nodes have the same id, or a node has dialled itself.
    #[error("own id: both ends say that they are {0}")]
    OwnId(NodeId),
    /// The dialler expected another node, so its address book is wrong.
    #[error("wrong recipient: this is {ours}, the dialler wanted {wanted}")]
    Recipient {
        /// The node that refuses.
        ours: NodeId,
        /// The node that the dialler expected.
        wanted: NodeId,
    },
    /// Another node answered than the one that was dialled.
    #[error("unexpected node: dialled {dialled}, {theirs} answered")]
    Unexpected {
        /// The node that was dialled.
        dialled: NodeId,
        /// The node that answered.
        theirs: NodeId,
    },
    /// The certificate of the other node is not valid for the node id that it claims.
    #[error("the certificate does not belong to {0}")]
    Certificate(NodeId),
    /// The other node is not in the address book.
    #[error("{0} is not a known peer")]
    UnknownPeer(NodeId),
    /// The limit on peers is reached.
    #[error("no room for another peer: the limit is {0}")]
    Full(u64),
    /// The two nodes already have a newer connection.
    #[error("another connection between the two nodes is newer")]
    Superseded,
    /// The node is shutting down.
    #[error("the node is shutting down")]
    Closing,
    /// A reason that this build does not know.
    #[error("a reason unknown to this version (code {0})")]
    Other(u8),
    /// The node that refuses is new. It joins a cluster only through the addresses that it has itself.
    #[error(
        "a new node joins a cluster by dialling: if this lasts, one of the two has a wrong address"
    )]
    NewNode,
    /// The node that refuses has a link to another process with this id, and that process answers.
    #[error("{0} runs twice: another process with this id has the link, and still answers")]
    Duplicate(NodeId),
}

impl Encode for Groups {
    fn encode(&self, out: &mut BytesMut) {
        // Always nine bytes, so that the offsets of the next fields in a hello do not change.
        let (tag, group) = match self {
            Self::One(group) => (0, *group),
            Self::Many => (1, GroupId(0)),
        };
        out.put_u8(tag);
        group.encode(out);
    }
}

impl Decode for Groups {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let tag = u8::decode(input)?;
        let group = GroupId::decode(input)?;
        match tag {
            0 => Ok(Self::One(group)),
            1 => Ok(Self::Many),
            tag => Err(DecodeError::Tag {
                what: "groups",
                tag,
            }),
        }
    }
}

impl Encode for Refusal {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.code());
        match self {
            Self::Version { ours, theirs } => (*ours, *theirs).encode(out),
            Self::Cluster { ours, theirs } => (*ours, *theirs).encode(out),
            Self::ClusterKey { ours, theirs } => (ours.0, theirs.0).encode(out),
            Self::Groups { ours, theirs } => (*ours, *theirs).encode(out),
            Self::Recipient { ours, wanted } => (*ours, *wanted).encode(out),
            Self::Unexpected { dialled, theirs } => (*dialled, *theirs).encode(out),
            Self::OwnId(node)
            | Self::Certificate(node)
            | Self::UnknownPeer(node)
            | Self::Duplicate(node) => node.encode(out),
            Self::Full(limit) => limit.encode(out),
            Self::Superseded | Self::Closing | Self::NewNode | Self::Other(_) => {}
        }
    }
}

impl Refusal {
    const fn code(&self) -> u8 {
        match self {
            Self::Version { .. } => 1,
            Self::Cluster { .. } => 2,
            Self::Groups { .. } => 3,
            Self::OwnId(_) => 4,
            Self::Recipient { .. } => 5,
            Self::Unexpected { .. } => 6,
            Self::Certificate(_) => 7,
            Self::UnknownPeer(_) => 8,
            Self::Full(_) => 9,
            Self::Superseded => 10,
            Self::Closing => 11,
            Self::ClusterKey { .. } => 12,
            Self::NewNode => 13,
            Self::Duplicate(_) => 14,
            Self::Other(code) => *code,
        }
    }
}

impl Decode for Refusal {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match u8::decode(input)? {
            1 => {
                let (ours, theirs) = Decode::decode(input)?;
                Self::Version { ours, theirs }
            }
            2 => {
                let (ours, theirs) = Decode::decode(input)?;
                Self::Cluster { ours, theirs }
            }
            3 => {
                let (ours, theirs) = Decode::decode(input)?;
                Self::Groups { ours, theirs }
            }
            4 => Self::OwnId(NodeId::decode(input)?),
            5 => {
                let (ours, wanted) = Decode::decode(input)?;
                Self::Recipient { ours, wanted }
            }
            6 => {
                let (dialled, theirs) = Decode::decode(input)?;
                Self::Unexpected { dialled, theirs }
            }
            7 => Self::Certificate(NodeId::decode(input)?),
            8 => Self::UnknownPeer(NodeId::decode(input)?),
            9 => Self::Full(u64::decode(input)?),
            10 => Self::Superseded,
            11 => Self::Closing,
            12 => {
                let (ours, theirs) = Decode::decode(input)?;
                let (ours, theirs) = (ClusterKey(ours), ClusterKey(theirs));
                Self::ClusterKey { ours, theirs }
            }
            13 => Self::NewNode,
            14 => Self::Duplicate(NodeId::decode(input)?),
            code => Self::Other(code),
        })
    }
}
