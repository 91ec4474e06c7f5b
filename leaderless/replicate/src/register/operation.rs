//! The two phases of a read or write, at the node that coordinates it.

use bytes::Bytes;
use synod_core::Instant;
use synod_quorum::{NodeSet, ReadWriteQuorums};

use super::error::Error;
use super::message::{Answer, OperationId, Request, Version};

/// A read or write in progress. It first asks a read quorum for the latest version. It then stores
/// a version at a write quorum: a write its own with a later tag, and a read the latest one.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Operation {
    pub(super) key: Bytes,
    /// The value to write, or `None` for a read.
    pub(super) value: Option<Bytes>,
    pub(super) deadline: Instant,
    /// The length of the value to write, or of the longest value that a read has heard of.
    pub(super) len: usize,
    /// The latest version in the answers; in the second phase, the version to store.
    pub(super) version: Option<Version>,
    /// Whether the second phase has begun.
    pub(super) is_storing: bool,
    /// The members that have answered in the first phase.
    pub(super) answered: NodeSet,
    /// The members at which `version`, or a later one, is durable.
    pub(super) holders: NodeSet,
    /// The members that have no room for the value.
    full: NodeSet,
}

impl Operation {
    /// Returns the request of the current phase, and the members that have answered it. A read asks
    /// for a value of at most `allowance` bytes.
    pub(super) fn request(&self, allowance: usize) -> (Request, NodeSet) {
        match (&self.version, &self.value) {
            (Some(version), _) if self.is_storing => {
                (Request::Store(version.clone()), self.holders)
            }
            (_, Some(_)) => (Request::Query(self.len as u64), self.answered),
            (_, None) => (Request::Read(allowance as u64), self.answered),
        }
    }

    /// Counts the version that `member` holds. A late answer to the first phase counts for the
    /// second, so a read can end after one round trip even if write quorums are the larger ones.
    pub(super) fn observe(&mut self, member: NodeSet, Answer { held, is_full }: Answer) {
        let tag = |version: &Option<Version>| version.as_ref().map(|version| version.tag);
        self.answered = self.answered | member;
        if is_full {
            self.full = self.full | member;
        }
        if !self.is_storing && tag(&held) > tag(&self.version) {
            self.version = held;
            self.holders = member;
        } else if tag(&held) >= tag(&self.version) {
            self.holders = self.holders | member;
        }
    }

    /// Returns whether the second phase may begin. A write also waits for a write quorum with room:
    /// a value that only some replicas can store would make its key unreadable.
    pub(super) fn may_store(&self, quorums: &ReadWriteQuorums) -> bool {
        let has_room =
            self.value.is_none() || quorums.writes().is_quorum(self.answered - self.full);
        !self.is_storing && quorums.reads().is_quorum(self.answered) && has_room
    }

    /// Begins the second phase.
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

    /// Returns whether a write cannot begin to store, since each write quorum has a full member.
    pub(super) fn is_refused(&self, quorums: &ReadWriteQuorums) -> bool {
        let writes = quorums.writes();
        !self.is_storing && !writes.is_quorum(writes.all() - self.full)
    }

    /// Returns the error of an operation that ends in its current phase.
    pub(super) fn failure(&self, quorums: &ReadWriteQuorums) -> Error {
        let writes = quorums.writes();
        let reached = self.request(0).1 | self.full;
        // With the full members, the operation would have gone on.
        let lacks_room = quorums.reads().is_quorum(self.answered) && writes.is_quorum(reached);
        if self.is_storing && self.value.is_some() {
            Error::Unknown
        } else if lacks_room || self.is_refused(quorums) {
            Error::Full(writes.nodes(self.full).collect())
        } else {
            Error::Unavailable(writes.nodes(writes.all() - reached).collect())
        }
    }
}
