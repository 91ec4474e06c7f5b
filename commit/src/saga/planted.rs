//! Classic bugs that the tests must find, one at a time. Only a build with the feature `planted`
//! can switch them on.

/// A way to break a saga.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Bug {
    /// Only steps that have reported success are compensated.
    UnknownStepNotCompensated,
    /// A saga aborts although its pivot may have happened.
    AbortsAfterPivot,
    /// A saga ends instead of being parked.
    DroppedInsteadOfParked,
    /// The earliest step is compensated first.
    CompensatesForwards,
    /// A reservation is confirmed while the saga can still abort.
    ConfirmsEarly,
    /// Every step has the attempts of the first step.
    PolicyOfFirstStep,
    /// A runner extends its lease although the store has not renewed it.
    UnrenewedLeaseExtended,
    /// A runner that was paused beyond its lease polls the call once more.
    CallResumesAfterPause,
    /// A runner counts a lease from the store's answer instead of from its own request.
    LeaseCountsFromAnswer,
    /// An operator makes a running call due again.
    RetryIgnoresLease,
}

synod_core::define_planted!(crate::saga::planted::Bug, in static crate::saga::planted::BUG);

#[cfg(feature = "planted")]
std::thread_local! {
    /// The bug of all instances in this thread.
    pub static BUG: core::cell::Cell<Option<Bug>> = const { core::cell::Cell::new(None) };
}
