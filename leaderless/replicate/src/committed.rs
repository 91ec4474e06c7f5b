//! Which version is committed, where R + W > N alone cannot say.
//!
//! A read quorum has a replica with the latest committed version, but it may also have later
//! versions from writes that failed or are still in progress. [`Committed::of`] tells them apart,
//! or says that the answers so far cannot.
//!
//! ```
//! use std::collections::BTreeMap;
//! use synod_core::NodeId;
//! use synod_quorum::ReadWriteQuorums;
//! use synod_replicate::committed::Committed;
//!
//! // Of 10 replicas, a write needs 3 and a read 8. One of 8 answers has version 2.
//! let quorums = ReadWriteQuorums::counts((1..=10).map(NodeId), 8, 3)?;
//! let mut answers = BTreeMap::from_iter((1..=7).map(|id| (NodeId(id), 1)));
//! answers.insert(NodeId(8), 2);
//! let ask = vec![NodeId(9), NodeId(10)];
//! let unknown = Committed::Unknown { at_least: Some(1), at_most: Some(2), ask };
//! assert_eq!(Committed::of(&quorums, &answers), unknown);
//!
//! // With one more old answer, version 2 has at most two copies.
//! answers.insert(NodeId(9), 1);
//! assert_eq!(Committed::of(&quorums, &answers), Committed::Version(1));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Definition
//!
//! The committed version is the greatest `v` such that the replicas with `v` or a later version are
//! a write quorum. No acknowledged write is later, and no read quorum can find only earlier ones.
//!
//! # Assumptions
//!
//! - Versions are totally ordered, and each names one value. They need not be consecutive. A
//!   replica without a value answers with a version that is less than all others, such as 0 or
//!   `None`.
//! - A version replaces all earlier ones. A replica answers with its latest durable version, and
//!   never returns to an earlier one.
//! - Only members count: there are no sloppy quorums.
//!
//! Writes may continue while the caller collects answers. The result then lies between the versions
//! that were committed at the first request and at the last answer.
//!
//! # Failed writes
//!
//! The textbook's rule says that `v - 1` is committed if the latest version `v` cannot have W
//! copies. That holds only if no write begins before the previous one has succeeded. With W = 3,
//! let writes 2 and 3 each fail after one copy: the rule answers 2, which a read quorum can miss,
//! and this module answers 1.
//!
//! A failed write can still become the committed version. If write 3 reaches a second replica,
//! three replicas have version 2 or a later one, and the answer is 2. Only one of them has its
//! value, so copy the value to a write quorum if it must survive the loss of that replica.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use synod_core::NodeId;
use synod_quorum::{NodeSet, ReadWriteQuorums};

/// The committed version, as far as the answers of some replicas determine it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Committed<V> {
    /// This version is committed, whatever the other replicas have.
    Version(V),
    /// The committed version depends on replicas that have not answered. If they stay unreachable,
    /// it cannot be known.
    ///
    /// With an upper bound, the caller can commit the latest version in the answers by writing it
    /// to a write quorum. Without one, the caller can only wait: the missing replicas may have
    /// acknowledged a later write.
    Unknown {
        /// The lower bound, or `None` if no write quorum has answered.
        at_least: Option<V>,
        /// The upper bound, or `None` if the missing replicas are a write quorum.
        at_most: Option<V>,
        /// The replicas that have not answered. Some of their answers may be enough.
        ask: Vec<NodeId>,
    },
}

impl<V: Ord + Clone> Committed<V> {
    /// Returns what follows from the latest version of each replica that has answered. Ignores the
    /// answers of nodes that are not members.
    #[must_use]
    pub fn of(quorums: &ReadWriteQuorums, answers: &BTreeMap<NodeId, V>) -> Self {
        let writes = quorums.writes();
        let missing = writes.all() - writes.set(answers.keys().copied());
        // The greatest answer that a write quorum has reached, if the `assumed` replicas have.
        let highest = |assumed: NodeSet| {
            let is_reached = |version: &&V| {
                let holders = answers.iter().filter(|(_, held)| held >= version);
                writes.is_quorum(assumed | writes.set(holders.map(|(node, _)| *node)))
            };
            answers.values().filter(is_reached).max().cloned()
        };
        let at_least = highest(NodeSet::EMPTY);
        let at_most = highest(missing).filter(|_| !writes.is_quorum(missing));
        match at_least {
            Some(version) if at_most.as_ref() == Some(&version) => Self::Version(version),
            _ => Self::Unknown {
                at_least,
                at_most,
                ask: writes.nodes(missing).collect(),
            },
        }
    }
}
