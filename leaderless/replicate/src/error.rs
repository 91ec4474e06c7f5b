//! The errors of settings and requests.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt;

use synod_core::NodeId;
use synod_hashring::MAX_REPLICAS;
use synod_quorum::SystemError;

/// The longest key, in bytes.
pub const MAX_KEY_BYTES: usize = 1024;

/// The longest value, in bytes.
pub const MAX_VALUE_BYTES: usize = 1 << 20;

/// The most concurrent values that a replica lets a write leave under one key. Replicas that were
/// cut off from each other may together have more.
pub const MAX_SIBLINGS: usize = 64;

/// The reason why a request has failed. Only after [`Unknown`](Self::Unknown) may a write appear.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request would exceed a limit.
    #[error(transparent)]
    Exceeded(#[from] Exceeded),
    /// The [`Seen`](crate::Seen) of a write comes from a read of another key.
    #[error(
        "the context was read from another key; pass `seen()` of this key, or `Seen::default()`"
    )]
    OtherKey,
    /// The [`Copies`](crate::Copies) of the request have another N than those of the node.
    #[error("the request asks for {asked} copies, and keys have {kept}; only W and R can differ")]
    OtherCopies {
        /// N of the request.
        asked: usize,
        /// N of the node.
        kept: usize,
    },
    /// The copies are weak or sloppy, in a listing or at the level [`Strong`](crate::Level::Strong).
    #[error(
        "a listing or the level `Strong` needs quorums that overlap, and these are weak or sloppy"
    )]
    Weak,
    /// No quorum has answered within the time-out.
    #[error("no quorum has answered in time, so the request has had no effect: {0}")]
    Unavailable(Missing),
    /// The replicas that have answered lack a write that the session has made or seen.
    #[error("the replicas that answer lack a write of this session: {0}")]
    Behind(Missing),
    /// A replica may have the write, but no quorum has confirmed it. It may appear at any time, as
    /// a value beside those that were written without seeing it.
    #[error("no quorum has confirmed the write, which may still appear: {0}")]
    Unknown(Missing),
    /// All replicas of the key have lost their disks, so its values are unknown.
    #[error(
        "all replicas of the key have lost their disks; start one of them on its old disk or a \
         backup, or give up their data with `accept_loss`"
    )]
    Lost,
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}

/// A limit that a request would exceed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[error("{} is {value}, and the limit is {limit}; {}", .what.texts().0, .what.texts().1)]
pub struct Exceeded {
    /// The quantity.
    pub what: Limit,
    /// The value that the quantity would have.
    pub value: u64,
    /// The greatest value that is allowed.
    pub limit: u64,
}

/// A quantity with a limit.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Limit {
    /// The bytes of a key: [`MAX_KEY_BYTES`].
    Key,
    /// The bytes of a value: [`MAX_VALUE_BYTES`].
    Value,
    /// The concurrent values of a key: [`MAX_SIBLINGS`].
    Siblings,
    /// The bytes of all values of a key: 4 MiB, or less on a transport with short messages.
    SiblingBytes,
    /// The bytes that a node stores: [`Config::max_bytes`](crate::machine::Config::max_bytes).
    StoredBytes,
    /// The requests that a node coordinates at a time: 4,096.
    Requests,
    /// The bytes of large values that a node transfers at a time: 16 MiB. Further requests wait,
    /// and fail after half of their time-out, or at once if the open requests have 256 MiB.
    BytesInFlight,
    /// The bytes that wait for the disk of a replica: 64 MiB.
    Backlog,
    /// The actors in the `Seen` or the `Token` of a request: 8,192.
    Actors,
}

/// The replicas whose answers a request lacks.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Missing {
    /// The replicas that have not answered.
    pub silent: Vec<NodeId>,
    /// The replicas that have answered, but are still receiving the key's partition.
    pub filling: Vec<NodeId>,
    /// The number of copies for which the layout has no member.
    pub vacant: usize,
    /// Whether the coordinator has stopped before it had the answers.
    pub has_stopped: bool,
    /// Whether the coordinator's peers belong to a cluster that has not admitted it.
    pub is_outside: bool,
    /// Whether the coordinator is empty, and founds a cluster only at the command of an operator.
    pub waits_for_init: bool,
    /// The names of nodes, for the message.
    pub(crate) names: Names,
}

/// The reason why a node has given up the change of the members that it was asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The layout has fewer members than a key has copies.
    #[error("N is {copies}, and the new list has only {members} members")]
    TooFew {
        /// N.
        copies: usize,
        /// The number of members.
        members: usize,
    },
    /// Another change has come first, or has replaced this one before its end.
    #[error("another change has overtaken this one; look at the members, and ask again if needed")]
    Overtaken,
}

/// The reason why [`Copies`](crate::Copies) cannot be built.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopiesError {
    /// N is 0 or too great.
    #[error("N is {0}, and must be between 1 and {MAX_REPLICAS}")]
    Copies(usize),
    /// W or R is 0 or above N.
    #[error("{name} is {value}, and must be between 1 and N ({copies})")]
    Count {
        /// `'W'` or `'R'`.
        name: char,
        /// Its value.
        value: usize,
        /// N.
        copies: usize,
    },
    /// A read can miss a write. The error shows two such sets of replicas, numbered from 1.
    #[error("{0}, so a read can miss a write; choose R + W > N, or accept that by `read_weakly`")]
    Disjoint(SystemError),
}

impl Error {
    /// Returns whether the write may have taken effect, or may still.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Unknown(_) => true,
            Self::Exceeded(_)
            | Self::OtherKey
            | Self::OtherCopies { .. }
            | Self::Weak
            | Self::Unavailable(_)
            | Self::Behind(_)
            | Self::Lost
            | Self::Stopped => false,
        }
    }
}

impl Limit {
    pub(crate) const fn check(self, value: usize, limit: usize) -> Result<(), Exceeded> {
        if value <= limit {
            return Ok(());
        }
        Err(Exceeded {
            what: self,
            value: value as u64,
            limit: limit as u64,
        })
    }

    /// Returns the name of the quantity, and the remedy.
    const fn texts(self) -> (&'static str, &'static str) {
        const MERGE: &str = "read the key, merge its values, and write with `seen()`";
        match self {
            Self::Key => ("the length of the key in bytes", "shorten or hash it"),
            Self::Value => ("the length of the value in bytes", "split it"),
            Self::Siblings => ("the number of concurrent values of the key", MERGE),
            Self::SiblingBytes => ("the size of all values of the key in bytes", MERGE),
            Self::StoredBytes => (
                "the size of the replica's data in bytes",
                "delete keys, add members, or raise `max_bytes`",
            ),
            Self::Requests => ("the number of open requests", "try again later"),
            Self::BytesInFlight => (
                "the size of the values in flight or waiting, in bytes,",
                "try again later",
            ),
            Self::Backlog => (
                "the backlog of the replica's disk in bytes",
                "try again later",
            ),
            Self::Actors => (
                "the number of actors in the context or token",
                "read again without it",
            ),
        }
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.has_stopped {
            return write!(f, "the node has stopped");
        }
        let mut parts = Vec::new();
        if !self.silent.is_empty() {
            parts.push(format!("no answer from {}", self.names.list(&self.silent)));
        }
        if !self.filling.is_empty() {
            parts.push(format!("still filling: {}", self.names.list(&self.filling)));
        }
        if self.vacant > 0 {
            parts.push(format!(
                "the layout has no member for {} of the copies",
                self.vacant
            ));
        }
        if self.is_outside {
            parts.push(
                "their cluster does not list this node, or is another of the same name".into(),
            );
        } else if self.waits_for_init {
            parts.push("this node is empty, and waits for its cluster or for `init`".into());
        }
        if parts.is_empty() {
            parts.push("the write is on none of them, and not all members can be asked".into());
        }
        f.write_str(&parts.join("; "))
    }
}

/// The names of nodes, where they have some.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Names(pub(crate) BTreeMap<NodeId, String>);

impl Names {
    /// Returns the name of a node, or else its id.
    pub(crate) fn of(&self, id: NodeId) -> String {
        self.0.get(&id).cloned().unwrap_or_else(|| id.to_string())
    }

    pub(crate) fn list(&self, nodes: &[NodeId]) -> String {
        Vec::from_iter(nodes.iter().map(|id| self.of(*id))).join(", ")
    }
}
