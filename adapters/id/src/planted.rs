//! Classic bugs that the tests must find, one at a time. Only a build with the feature `planted`
//! can switch them on.

use core::cell::Cell;

/// A way to repeat an id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// The generator follows a clock that steps back.
    FollowClockBack,
    /// The generator begins at its clock, before its reservation.
    IssueBeforeReservation,
    /// The generator continues beyond its reservation.
    IssueBeyondReservation,
    /// A write that has lost against another one counts as done.
    TrustConflict,
    /// A write without an answer counts as done.
    TrustUnknown,
    /// A new holder remembers only the latest lease.
    ForgetEarlierLeases,
    /// A holder extends the lease of its successor.
    IgnoreToken,
    /// A lease grows into a time that another holder has used.
    ExtendIntoSpent,
    /// A release frees the time after the clock, and not after the last id.
    ReleaseAtClock,
}

std::thread_local! {
    pub(crate) static BUG: Cell<Option<Bug>> = const { Cell::new(None) };
    pub(crate) static RANDOM: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Sets the bug of this thread.
pub fn plant(bug: Option<Bug>) {
    BUG.set(bug);
}

/// Makes every random number of this thread the same. Runs then repeat, and uniqueness cannot rest on chance.
pub fn fix_random(number: Option<u64>) {
    RANDOM.set(number);
}
