//! Classic bugs of outboxes that the tests must find. Only a build with the feature `planted` can
//! switch them on.

/// A way to break an outbox.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// The store removes a message when a relay claims it.
    RemovedBeforeAcknowledged,
    /// The relay counts a failed send as acknowledged.
    FailureTakenForSuccess,
    /// The relay starts the next message of a key before the previous one is acknowledged.
    SendsKeyConcurrently,
    /// A relay that was paused continues with its expired claim.
    SendsAfterExpiry,
    /// The relay counts the time of a claim from the response instead of the request.
    ClaimCountsFromResponse,
    /// The store accepts the settlement of a claim that another relay has taken over.
    AcceptsStaleSettlement,
    /// The store keeps a claim until it is settled.
    ClaimNeverExpires,
    /// A retried dead letter is sent after the messages that it has stopped.
    RetryLosesPosition,
    /// The store does not count expired claims.
    ExpiriesAreNotCounted,
    /// A key keeps its long claims after an expiry, so its first message is blamed for a later one.
    BlamesWholeClaim,
    /// The relay sends a suspect while other sends are in progress.
    SuspectIsNotAlone,
    /// The relay blames a message for claims whose responses it has lost.
    BlamesForLostResponses,
}

#[cfg(feature = "planted")]
std::thread_local! {
    /// The bug of all relays and topics on this thread.
    pub static BUG: core::cell::Cell<Option<Bug>> = const { core::cell::Cell::new(None) };
}

synod_core::define_planted!(crate::outbox::planted::Bug, in static crate::outbox::planted::BUG);
