//! Classic bugs that the tests must find, one at a time. Only a build with the feature `planted`
//! can switch them on.

/// A bug.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names say what goes wrong")]
pub enum Bug {
    LruIgnoresHits,
    LfuForgetsCounts,
    S3FifoIgnoresGhosts,
    S3FifoPromotesAfterOneHit,
    HitExtendsTimeToLive,
    EvictsBeforeExpired,
    ReplacementEvictsNothing,
    TicketSurvivesInvalidation,
    LoadAlwaysStores,
    InvalidationKeepsLoad,
    InsertionKeepsLoad,
    GroupInvalidationKeepsLoads,
    GenerationKeepsLoads,
    EveryCallerLoads,
    CancelledLoadStays,
    WaiterHasNoDeadline,
    AgeCountsFromEndOfLoad,
    FailedRefreshReturnsEarlierHit,
    UncoveredReadJoinsEarlierLoad,
    LeaseCountsFromAnswer,
    IgnoresGapInLog,
    IgnoresIdOfLog,
    IgnoresVersionOfReader,
    IgnoresLossOfLease,
    ServesBeforeCatchingUp,
}

#[cfg(feature = "planted")]
std::thread_local! {
    /// The bug of all caches on this thread.
    pub static BUG: core::cell::Cell<Option<Bug>> = const { core::cell::Cell::new(None) };
}

/// Whether a bug is planted. Without the feature, this is `false` at compile time.
macro_rules! planted {
    ($bug:ident) => {{
        #[cfg(feature = "planted")]
        let planted = crate::planted::BUG.get() == Some(crate::planted::Bug::$bug);
        #[cfg(not(feature = "planted"))]
        let planted = false;
        planted
    }};
}

pub(crate) use planted;
