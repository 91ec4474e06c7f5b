//! The reasons for which a node refuses a connection, and their encoding.

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::machine::ClusterKey;
use synod_core::machine::labels::Labels;
use synod_core::{ClusterId, Decode, DecodeError, Encode, GroupId, NodeId};

/// The oldest protocol version that this build speaks, which is that of release 0.2.0.
pub const PROTOCOL: u16 = 7;

/// The advice about a peer whose versions are all older.
const UPGRADE_ADVICE: &str =
    "; run 0.2.0 on all nodes and clients first, or stop them all and start the new release";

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
        "no common protocol version: ours are {} to {}, theirs are {} to {}{}",
        ours.0, ours.1, theirs.0, theirs.1, if theirs.1 < PROTOCOL { UPGRADE_ADVICE } else { "" }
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
    #[error("{}", self.with_labels(&Labels::default()))]
    OwnId(NodeId),
    /// The dialler expected another node, so its address book is wrong.
    #[error("{}", self.with_labels(&Labels::default()))]
    Recipient {
        /// The node that refuses.
        ours: NodeId,
        /// The node that the dialler expected.
        wanted: NodeId,
    },
    /// Another node answered than the one that was dialled.
    #[error("{}", self.with_labels(&Labels::default()))]
    Unexpected {
        /// The node that was dialled.
        dialled: NodeId,
        /// The node that answered.
        theirs: NodeId,
    },
    /// The certificate of the other node is not valid for the node id that it claims.
    #[error("{}", self.with_labels(&Labels::default()))]
    Certificate(NodeId),
    /// The other node is not in the address book.
    #[error("{}", self.with_labels(&Labels::default()))]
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
    #[error("{}", self.with_labels(&Labels::default()))]
    Duplicate(NodeId),
}

impl Refusal {
    /// Returns the text with the names of the nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn with_labels(&self, labels: &Labels) -> String {
        let label = |node: &NodeId| labels.peer(*node);
        let foreign = "a node of another cluster or on another volume";
        let other = |node: &NodeId| labels.peer_or(foreign, *node);
        match self {
            Self::OwnId(node) => format!("own id: both ends say that they are {}", label(node)),
            Self::Recipient { ours, wanted } => format!(
                "wrong recipient: this is {}, the dialler wanted {}",
                other(ours),
                other(wanted)
            ),
            Self::Unexpected { dialled, theirs } => format!(
                "unexpected node: dialled {}, {} answered",
                label(dialled),
                other(theirs)
            ),
            Self::Certificate(node) => {
                format!("the certificate does not belong to {}", label(node))
            }
            Self::UnknownPeer(node) => format!(
                "{} is not a known peer",
                labels.peer_or("the dialler", *node)
            ),
            Self::Duplicate(node) => format!(
                "{} runs twice: another process with this id has the link, and still answers",
                label(node)
            ),
            Self::Version { .. }
            | Self::Cluster { .. }
            | Self::ClusterKey { .. }
            | Self::Groups { .. }
            | Self::Full(_)
            | Self::Superseded
            | Self::Closing
            | Self::Other(_)
            | Self::NewNode => self.to_string(),
        }
    }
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

synod_core::codec! {
    /// The reasons that this build knows. `Other` has a row only because a table is exhaustive.
    enum Refusal as Known: "refusal" {
        0 => Other(code),
        1 => Version { ours, theirs },
        2 => Cluster { ours, theirs },
        3 => Groups { ours, theirs },
        4 => OwnId(node),
        5 => Recipient { ours, wanted },
        6 => Unexpected { dialled, theirs },
        7 => Certificate(node),
        8 => UnknownPeer(node),
        9 => Full(limit),
        10 => Superseded,
        11 => Closing,
        12 => ClusterKey { ours: ClusterKey(ours), theirs: ClusterKey(theirs) },
        13 => NewNode,
        14 => Duplicate(node),
    };
}

impl Encode for Refusal {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Other(code) => code.encode(out),
            known => Known::encode(known, out),
        }
    }
}

impl Decode for Refusal {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.first() {
            Some(1..=14) => Known::decode(input),
            _ => u8::decode(input).map(Self::Other),
        }
    }
}
