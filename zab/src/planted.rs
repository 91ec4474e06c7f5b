//! Known bugs of ZAB implementations, to be found by the checkers of the tests. A configuration
//! plants one at a time. Only a build with the feature `planted` can switch them on.

/// A bug that a test can plant in a node.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Bug {
    /// Elections compare the ends of the logs without their epochs, and discovery does not compare histories.
    ElectionIgnoresEpoch,
    /// Elections compare ids only, and discovery does not compare histories.
    ElectionByIdOnly,
    /// A node does not write the epoch that it has accepted.
    EpochNotPersisted,
    /// A follower acknowledges a new leader before the initial history is durable (ZOOKEEPER-3911).
    AckLeaderBeforeSync,
    /// A follower writes the current epoch before its initial history (ZOOKEEPER-4643, 4785).
    EpochBeforeHistory,
    /// A follower keeps entries that its leader does not have.
    TruncationSkipped,
    /// The leader counts entries that it has proposed during the synchronisation of a follower as durable there.
    InFlightLost,
    /// A follower ignores the commit index that it receives during its synchronisation.
    CommitsWhileSyncingLost,
    /// A leader without numbers left continues in the next epoch, which no quorum has accepted.
    CounterOverflows,
    /// Acknowledgements of observers count.
    ObserversCounted,
    /// Acknowledgements count before the follower has entered the epoch.
    OldAckCounted,
    /// A leader counts its own entries before they are durable.
    CountUnwritten,
    /// A follower acknowledges a proposal before it is durable.
    AckBeforeSync,
    /// A leader answers reads without a confirmation by a quorum.
    ReadUnconfirmed,
    /// A leader commits an entry that only one node holds.
    MajorityMinusOne,
}

#[cfg(feature = "planted")]
impl Bug {
    /// All planted bugs.
    pub const ALL: [Self; 15] = [
        Self::ElectionIgnoresEpoch,
        Self::ElectionByIdOnly,
        Self::EpochNotPersisted,
        Self::AckLeaderBeforeSync,
        Self::EpochBeforeHistory,
        Self::TruncationSkipped,
        Self::InFlightLost,
        Self::CommitsWhileSyncingLost,
        Self::CounterOverflows,
        Self::ObserversCounted,
        Self::OldAckCounted,
        Self::CountUnwritten,
        Self::AckBeforeSync,
        Self::ReadUnconfirmed,
        Self::MajorityMinusOne,
    ];
}

synod_core::define_planted!(crate::planted::Bug, in .config.planted);
