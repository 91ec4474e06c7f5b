//! The two phases of a read or write, at the node that coordinates it.

use bytes::Bytes;
use synod_core::Instant;
use synod_quorum::{NodeSet, ReadWriteQuorums};

use super::message::{OperationId, Request, Version};

/// A read or write in progress. It first asks a read quorum for the latest version. It then stores
/// a version at a write quorum: a write its own with a later tag, and a read the latest one.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Operation {
    pub(super) key: Bytes,
    /// The value to write, or `None` for a read.
    pub(super) value: Option<Bytes>,
    pub(super) deadline: Instant,
    /// The latest version in the answers; in the second phase, the version to store.
    pub(super) version: Option<Version>,
    /// Whether the second phase has begun.
    pub(super) is_storing: bool,
    /// The members that have answered in the first phase.
    pub(super) answered: NodeSet,
    /// The members at which `version`, or a later one, is durable.
    pub(super) holders: NodeSet,
}

impl Operation {
    /// Returns the request of the current phase, and the members that have answered it.
    pub(super) fn request(&self) -> (Request, NodeSet) {
        match (&self.version, &self.value) {
            (Some(version), _) if self.is_storing => {
                (Request::Store(version.clone()), self.holders)
            }
            (_, Some(_)) => (Request::Query, self.answered),
            (_, None) => (Request::Read, self.answered),
        }
    }

    /// Counts the version that `member` holds. A late answer to the first phase counts for the
    /// second, so a read can end after one round trip even if write quorums are the larger ones.
    pub(super) fn observe(&mut self, member: NodeSet, held: Option<Version>) {
        let tag = |version: &Option<Version>| version.as_ref().map(|version| version.tag);
        self.answered = self.answered | member;
        if !self.is_storing && tag(&held) > tag(&self.version) {
            self.version = held;
            self.holders = member;
        } else if tag(&held) >= tag(&self.version) {
            self.holders = self.holders | member;
        }
    }

    /// Begins the second phase, once a read quorum has answered.
    pub(super) fn become_storing(&mut self, id: OperationId) {
        self.is_storing = true;
        if let Some(value) = self.value.clone() {
            let counter = self.version.as_ref().map_or(0, |latest| latest.tag.0);
            let tag = (counter.saturating_add(1), id);
            self.version = Some(Version { tag, value });
            self.holders = NodeSet::EMPTY;
        }
    }

    /// Returns whether no later read can find an earlier version. That holds if a write quorum has
    /// the version, and for an empty register.
    pub(super) fn is_done(&self, quorums: &ReadWriteQuorums) -> bool {
        self.is_storing && (self.version.is_none() || quorums.writes().is_quorum(self.holders))
    }
}
