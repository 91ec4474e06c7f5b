//! The errors of placements. A constructor or a change that fails has no effect.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString as _};
use core::ops::RangeInclusive;

use crate::NodeId;
use crate::hash::KeyHash;
use crate::limits::{MAX_NODES, MAX_WEIGHT};

/// The reason why a placement cannot be built or changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PlacementError {
    /// The end of a range is before its start.
    #[error("a range cannot go from {first:?} back to {last:?}")]
    Backwards {
        /// The start of the range.
        first: KeyHash,
        /// The end of the range.
        last: KeyHash,
    },
    /// The stored buckets are invalid: one is missing or listed twice, or the number of buckets of
    /// a node is not its weight.
    #[error("the stored buckets do not match the nodes")]
    Buckets,
    /// The list of nodes is empty.
    #[error("a placement needs at least one node")]
    Empty,
    /// Two nodes have the same id, or a list contains a node twice.
    #[error("{0} is listed twice")]
    Duplicate(NodeId),
    /// The placement does not contain the node.
    #[error("{0} does not exist")]
    Unknown(NodeId),
    /// A [`NamedRing`](crate::NamedRing) cannot take a node.
    #[error("the ring cannot take {name:?}: {}", without_id(why))]
    Named {
        /// The name of the node.
        name: String,
        /// The rule that it breaks.
        why: Box<Self>,
    },
    /// The rule can only remove the node that joined last.
    #[error("{node} cannot leave before {last}, which joined later")]
    NotLast {
        /// The node that should be removed.
        node: NodeId,
        /// The node that joined last.
        last: NodeId,
    },
    /// No key is assigned to the node, so that it cannot release one.
    #[error("nothing is assigned to {0}")]
    Idle(NodeId),
    /// There are more nodes than [`MAX_NODES`].
    #[error("{nodes} nodes are more than the limit of {MAX_NODES}")]
    TooManyNodes {
        /// The number of nodes. The count stops one beyond the limit.
        nodes: usize,
    },
    /// The weight of a node is 0 or greater than [`MAX_WEIGHT`].
    #[error("the weight of {node} ({weight}) must be between 1 and {MAX_WEIGHT}")]
    Weight {
        /// The node with the invalid weight.
        node: NodeId,
        /// The invalid weight.
        weight: u32,
    },
    /// A number is out of range.
    #[error("{what} ({count}) must be between {least} and {most}")]
    Size {
        /// The name of the number.
        what: &'static str,
        /// The value of the number.
        count: u64,
        /// The minimum.
        least: u64,
        /// The maximum.
        most: u64,
    },
    /// The name of a server of twemproxy has the form `HOST:PORT:WEIGHT`, which would give another
    /// ring than that of the proxy.
    #[error("the name of {0} must be `HOST:PORT` or `HOST:PORT NAME`; give the weight to the node")]
    WeightInName(NodeId),
}

/// Returns the text of an error for a user who knows the node by its name.
fn without_id(why: &PlacementError) -> String {
    if let PlacementError::Duplicate(_) = why {
        "its name is listed twice".into()
    } else if let PlacementError::Weight { weight, .. } = why {
        format!("its weight ({weight}) must be between 1 and {MAX_WEIGHT}")
    } else {
        why.to_string()
    }
}

/// Checks that the number with the name `what` is in `range`.
pub(crate) fn check_size(
    what: &'static str,
    count: u64,
    range: RangeInclusive<u64>,
) -> Result<(), PlacementError> {
    if range.contains(&count) {
        return Ok(());
    }
    Err(PlacementError::Size {
        what,
        count,
        least: *range.start(),
        most: *range.end(),
    })
}
