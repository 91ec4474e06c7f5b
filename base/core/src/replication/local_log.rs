//! The view that a replica has of its log.

use crate::machine::LogIndex;
use crate::replicated_log::{Entries, Stamp};
use crate::replication::LeaderLog;

/// The log of one node, as far as a [`Replica`](crate::replication::Replica) needs it to deliver and compact committed
/// entries. The protocol decides how entries get into it.
#[doc(hidden)]
pub trait LocalLog {
    /// What a new leader does with the entries of earlier ones.
    const RECOVERY: Recovery;

    /// Returns the last compacted entry.
    fn compacted(&self) -> LogIndex;

    /// Returns the last entry.
    fn last(&self) -> LogIndex;

    /// Returns the index up to which all entries are durable on this node.
    fn durable(&self) -> LogIndex;

    /// Returns the weight of the entries in memory, in bytes.
    fn bytes(&self) -> usize;

    /// Returns the term of the entry at `index`, which may be the last compacted one.
    fn stamp_at(&self, index: LogIndex) -> Option<Stamp>;

    /// Returns the run that contains `index`, if that entry is in memory.
    fn chunk_at(&self, index: LogIndex) -> Option<&Entries>;

    /// Returns a run that begins at `index`, if that entry is in memory.
    fn chunk_from(&self, index: LogIndex) -> Option<Entries> {
        self.chunk_at(index).map(|run| run.after(index.previous()))
    }

    /// Removes every entry up to `through`, which has the term `stamp`.
    fn compact(&mut self, through: LogIndex, stamp: Stamp);

    /// Removes durable entries up to `through` from memory, the oldest first, while the log exceeds `limit` bytes.
    fn evict(&mut self, limit: usize, through: LogIndex);
}

/// The way in which a new leader takes over uncommitted entries. It determines what a node may conclude about its
/// proposal when an entry of another term is committed.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Recovery {
    /// Entries keep their term, and terms never decrease along the log (Raft, ZAB). An entry of another term is another
    /// proposal.
    KeepsTerms,
    /// The leader proposes the entries again in its own term (Multi-Paxos). An entry of another term may be the same
    /// proposal.
    Reproposes,
}

impl LocalLog for LeaderLog {
    const RECOVERY: Recovery = Recovery::KeepsTerms;

    #[inline]
    fn compacted(&self) -> LogIndex {
        self.base().index
    }

    #[inline]
    fn last(&self) -> LogIndex {
        self.last()
    }

    #[inline]
    fn durable(&self) -> LogIndex {
        self.durable()
    }

    #[inline]
    fn bytes(&self) -> usize {
        self.bytes()
    }

    #[inline]
    fn stamp_at(&self, index: LogIndex) -> Option<Stamp> {
        self.stamp_at(index)
    }

    #[inline]
    fn chunk_at(&self, index: LogIndex) -> Option<&Entries> {
        self.chunk_at(index)
    }

    #[inline]
    fn compact(&mut self, through: LogIndex, _: Stamp) {
        self.compact(through);
    }

    #[inline]
    fn evict(&mut self, limit: usize, through: LogIndex) {
        self.evict(limit, through);
    }
}
