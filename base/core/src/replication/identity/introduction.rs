//! The messages in which two nodes introduce themselves, and the events that may result.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use super::{ClusterRecord, StorageStart, StorageStarts};
use crate::codec::{Decode, DecodeError, Encode};
use crate::machine::labels::Labels;
use crate::machine::{ClusterKey, LogIndex, NodeId, StorageId};
use crate::replicated_log::Stamp;

/// The message that a node sends when a link comes up.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Introduction {
    /// The sender's storage.
    pub storage: StorageId,
    /// Its starts on that storage.
    pub starts: StorageStarts,
    /// The sender's record of the cluster key.
    pub cluster: Option<ClusterRecord>,
    /// The term of the leader that the sender follows.
    pub follows: Option<Stamp>,
    /// Whether the sender is an empty founder that asks for the receiver's record of its storage.
    /// Such a node follows no leader.
    pub asks_for_record: bool,
    /// The storage that the sender knows for the receiver.
    pub known: Option<KnownStorage>,
}

impl Introduction {
    /// Returns the commands of the message that carries this introduction.
    #[must_use]
    pub fn to_commands(&self) -> Vec<Bytes> {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        alloc::vec![out.freeze()]
    }

    /// Reads an introduction from the commands of a message with the reserved ticket. Returns `None` for commands that no
    /// correct peer sends.
    #[must_use]
    pub fn from_commands(commands: &[Bytes]) -> Option<Self> {
        /// More than any cluster reaches.
        const LAST_TERM: u64 = 1 << 62;
        let [bytes] = commands else { return None };
        let said = Self::decode_all(bytes.clone()).ok()?;
        let term = said.cluster.map_or(0, |record| record.proposed.number);
        (term <= LAST_TERM).then_some(said)
    }
}

/// The storage that a node knows for a peer.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct KnownStorage {
    /// Its id.
    pub storage: StorageId,
    /// The latest start that the node knows.
    pub start: StorageStart,
}

/// An event about the identity of a node that an operator should see.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum IdentityEvent {
    /// The peer belongs to another cluster, because an address list or a data directory is wrong.
    /// Its messages are ignored.
    OtherCluster {
        /// The peer.
        peer: NodeId,
        /// The cluster of this node.
        ours: ClusterKey,
        /// The cluster of the peer.
        theirs: ClusterKey,
    },
    /// The peer has come back with another storage and has forgotten its promises. Its messages are
    /// ignored.
    OtherStorage {
        /// The peer.
        peer: NodeId,
        /// The storage that it had.
        known: StorageId,
        /// The storage that it has now.
        seen: StorageId,
    },
    /// The peer has come back with an older copy of its storage, or two processes use copies of it.
    /// The messages of the peer are ignored until it [abstains](Self::Abstains).
    OlderCopy {
        /// The peer.
        peer: NodeId,
        /// The latest start that this node knows.
        known: u64,
        /// The latest start in the copy.
        seen: u64,
    },
    /// Before this node had a cluster key, it met the peer with a key and another storage. The peer has lost its disk, or
    /// its address was wrong. Its messages are ignored until a key shows which.
    Unconfirmed {
        /// The peer.
        peer: NodeId,
        /// The cluster of the earlier storage.
        key: ClusterKey,
    },
    /// A peer knows another storage for this node. A single peer may be wrong. The node stops if no
    /// leader can be elected without such peers. If both storages are the same, this node has an
    /// older copy of it, and [abstains](Self::Abstains).
    Doubted {
        /// The peer.
        by: NodeId,
        /// The storage that it knows.
        known: StorageId,
        /// The storage of this node.
        ours: StorageId,
    },
    /// This node is an empty founder, and does not vote before these founders have recorded its storage.
    AwaitsFounders(Vec<NodeId>),
    /// A quorum has the key of the cluster. From now on, nodes of other clusters can be
    /// distinguished from its own.
    ClusterFounded(ClusterKey),
    /// This node has an older copy of its storage, or a log that was cut. It neither votes nor counts
    /// until it has caught up with a leader that a quorum of the other voters confirms.
    Abstains,
    /// This node had an older copy of its storage, has caught up, and takes part again.
    CaughtUp,
    /// This node has joined an election before it learned that it is an older copy. Its vote may
    /// have elected a leader that lacks committed entries.
    NoticedLate,
    /// The log ended at this entry when this node started, so the entries that may be lost are later
    /// ones. It follows [`NoticedLate`](Self::NoticedLate).
    LogEnded(LogIndex),
    /// The peer has committed other entries than this node, so one side has lost acknowledged writes.
    /// Both ignore each other. A node stops if it differs from a leader, and has no other.
    Differs {
        /// The peer.
        peer: NodeId,
        /// The first entry that is known to differ.
        from: LogIndex,
        /// The last entry that the peer has committed.
        through: LogIndex,
    },
}

impl IdentityEvent {
    /// Returns the text with the names of the nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn with_labels(&self, labels: &Labels) -> String {
        match self {
            Self::OtherCluster { peer, ours, theirs } => format!(
                "{peer} belongs to cluster {theirs}, this node to {ours}: an address or a data directory \
                 is wrong on one side; {peer} is ignored",
                peer = labels.short(*peer)
            ),
            Self::OtherStorage { peer, known, seen } => format!(
                "{peer} came back with storage {seen} instead of {known}: it has lost its disk and is ignored",
                peer = labels.short(*peer)
            ),
            Self::OlderCopy { peer, .. } => format!(
                "{peer} has a copy of its storage that does not remember its start from their last meeting: \
                 the copy is older, or two processes use one each; {peer} does not count until it has caught up",
                peer = labels.short(*peer)
            ),
            Self::Unconfirmed { peer, key } => format!(
                "{peer} had another storage, of cluster {key}: it has lost its disk, or its address was wrong; {peer} is \
                 ignored until this node knows its own cluster, so start the other voters",
                peer = labels.short(*peer)
            ),
            Self::Doubted { by, known, ours } if known == ours => format!(
                "{by} has met a later state of the storage {ours}: this directory is an older \
                 copy, or is used twice",
                by = labels.short(*by)
            ),
            Self::Doubted { by, known, ours } => format!(
                "{by} knows this node with storage {known}, and this one is {ours}: the disk was lost, or the \
                 address list of {by} is wrong",
                by = labels.short(*by)
            ),
            Self::Abstains => String::from(
                "has an older copy of its storage, and does not vote until it has caught up with a leader that the \
                 other voters elect: start them, on this release or a later one. If they are no quorum, recover from a \
                 lost majority",
            ),
            Self::NoticedLate => String::from(
                "may have voted before it knew that its storage is a copy, so acknowledged writes may be lost: check \
                 the writes since the copy was made",
            ),
            Self::LogEnded(last) => format!(
                "has started with a log up to {last}: the writes that may be lost are those after it"
            ),
            Self::Differs {
                peer,
                from,
                through,
            } => format!(
                "{peer} has committed other entries than this node, from {from} or earlier up to {through}: \
                 acknowledged writes are lost on one side. {peer} is ignored; the side with a leader goes on, and \
                 the other one stops and keeps its entries. If no leader appears, recover from one node",
                peer = labels.short(*peer)
            ),
            Self::CaughtUp => {
                String::from("has caught up from an older copy, and takes part again")
            }
            Self::AwaitsFounders(absent) => format!(
                "has a new storage, and does not vote before it has met all founders: start {}, with the same voters. \
                 If that node is gone or has lost its disk, restart this one with `allow_partial_founding`",
                Vec::from_iter(absent.iter().map(|id| labels.short(*id))).join(", ")
            ),
            Self::ClusterFounded(key) => format!("the cluster has the key {key}"),
        }
    }
}

crate::display_with_ids!(IdentityEvent);

crate::codec! {
    struct KnownStorage { storage, start };
}

/// The term that stands for [`Introduction::asks_for_record`] in the bytes. No leader has it.
const QUESTION: Stamp = Stamp::of(u64::MAX);

impl Encode for Introduction {
    fn encode(&self, out: &mut BytesMut) {
        self.storage.encode(out);
        self.starts.encode(out);
        self.cluster.encode(out);
        if self.asks_for_record {
            Some(QUESTION).encode(out);
        } else {
            self.follows.encode(out);
        }
        self.known.encode(out);
    }
}

impl Decode for Introduction {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let storage = Decode::decode(input)?;
        let starts = Decode::decode(input)?;
        let cluster = Decode::decode(input)?;
        let mut follows = Option::<Stamp>::decode(input)?;
        let asks_for_record = follows.take_if(|term| *term == QUESTION).is_some();
        Ok(Self {
            storage,
            starts,
            cluster,
            follows,
            asks_for_record,
            known: Decode::decode(input)?,
        })
    }
}
