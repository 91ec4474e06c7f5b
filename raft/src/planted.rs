//! Classic bugs that a checker must find, one at a time. Only a build with the feature `planted`
//! can switch them on.

/// A way to break Raft.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Bug {
    /// A vote is answered before it is durable, and not written at all.
    VoteNotPersisted,
    /// A new term is not written.
    TermNotPersisted,
    /// An entry of an earlier term is committed by counting (figure 8).
    CommitOldTermByCounting,
    /// A quorum may be one node smaller than a majority.
    MajorityMinusOne,
    /// A vote is granted whatever the candidate's log contains.
    VoteForStaleLog,
    /// The longer log wins a vote, whatever its last term.
    VoteByLengthOnly,
    /// Entries are appended without a check of the entry before them.
    AppendUnchecked,
    /// An old append truncates what follows it, although it matches.
    TruncateMatching,
    /// A follower commits entries that it has not compared with the leader's.
    CommitBeyondMatch,
    /// A read is answered without the confirmation of a quorum.
    ReadUnconfirmed,
    /// A read is answered before the leader has committed an entry of its term.
    ReadBeforeFirstCommit,
    /// A snapshot replaces a longer log that matches it.
    SnapshotOverMatchingLog,
    /// An append is acknowledged before it is durable.
    AckBeforeSync,
    /// The leader counts its own entries before they are durable.
    CountUnwritten,
    /// Entries are delivered a second time after a restart.
    HandOutTwice,
}

#[cfg(feature = "planted")]
impl Bug {
    /// All bugs.
    pub const ALL: [Self; 15] = [
        Self::VoteNotPersisted,
        Self::TermNotPersisted,
        Self::CommitOldTermByCounting,
        Self::MajorityMinusOne,
        Self::VoteForStaleLog,
        Self::VoteByLengthOnly,
        Self::AppendUnchecked,
        Self::TruncateMatching,
        Self::CommitBeyondMatch,
        Self::ReadUnconfirmed,
        Self::ReadBeforeFirstCommit,
        Self::SnapshotOverMatchingLog,
        Self::AckBeforeSync,
        Self::CountUnwritten,
        Self::HandOutTwice,
    ];
}

/// A way to break changes of the voters.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum ChangeBug {
    /// The new configuration is appended before the joint one is committed.
    Overlapping,
    /// A joint configuration commits with one majority of all its voters.
    JointAsOneMajority,
    /// The acknowledgement of a learner counts before the learner is a voter.
    LearnerCounted,
    /// A leader that is no longer a voter keeps leading.
    RemovedLeaderStays,
}

/// A way to break leases.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum LeaseBug {
    /// A leader answers reads by its lease after it has begun a transfer.
    ServedAfterTransfer,
    /// A leader uses the whole lease, although its clock may be slow.
    IgnoresDrift,
    /// A node votes at once after a restart.
    GrantForgotten,
}

synod_core::define_planted! {
    crate::planted::Bug, in .config.planted;
    ChangeBug = crate::planted::ChangeBug, in .config.planted_change;
    LeaseBug = crate::planted::LeaseBug, in .config.planted_lease
}
