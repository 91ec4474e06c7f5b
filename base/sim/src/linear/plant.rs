//! Planted bugs. Each breaks the checker in one way, in tests only, to show that the tests would
//! detect it. Outside tests [`planted`] is the constant `false`.

/// A way to break the checker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    /// Checks the first key only.
    FirstKeyOnly,
    /// Treats operations that certainly failed as possible.
    FailedIsPossible,
    /// Treats unknown operations as if they never happened.
    UnknownNever,
    /// Treats unknown operations as if they happened at once.
    UnknownAtOnce,
    /// Ignores that the log proves that an operation happened.
    BoundForgotten,
    /// Allows an operation with a bound from the log to happen at any later time.
    BoundTooLate,
    /// Treats a known answer as unknown.
    AnswerIgnored,
    /// Linearizes operations that were invoked after the next answer.
    RealTimeIgnored,
    /// Skips a partial order of operations that it has visited, whatever the state.
    MemoWithoutState,
    /// Skips a partial order with a state that it has visited, whatever was linearized early.
    MemoWithoutSet,
    /// Skips a partial order if one with more unknown operations was visited, instead of fewer.
    CoverReversed,
    /// Keeps the later state when it undoes a choice.
    StateNotRestored,
    /// Keeps operations linearized when it undoes a choice.
    OpsNotRestored,
    /// Loses the set of early linearized operations when it undoes a choice.
    SetNotRestored,
    /// Keeps an operation in the early set after the front has passed it.
    SlotNotFreed,
    /// Linearizes at once every operation that changes nothing in the present state, writes
    /// included.
    AbsorbsWrites,
    /// Never uses the second of two equal unknown operations.
    TwinForgotten,
    /// Reports a history as linearizable when it reaches the step limit.
    LimitIsOk,
    /// Uses at most one unknown operation in a row.
    OneUnknown,
    /// Ignores that an operation can restore a state which the search leaves.
    SourcesForgotten,
    /// Takes a write at once although a later operation still needs the written state.
    BlockTooEarly,
    /// Takes a write at once although a remaining operation needs the present state.
    BlockOverNeeded,
    /// Treats all operations as fully specified.
    PlainForgotten,
    /// Ends the window at the answer at which the search stopped, although the search looks ahead.
    EndTooEarly,
    /// Makes the window of a violation one operation too short.
    WindowTooShort,
    /// Does not reduce the window at all.
    WindowNotCut,
}

#[cfg(test)]
std::thread_local! {
    static PLANTED: core::cell::Cell<Option<Bug>> = const { core::cell::Cell::new(None) };
}

/// Returns whether `bug` is planted on this thread.
#[cfg(test)]
pub(super) fn planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Returns `false`: no bug is planted outside tests.
#[cfg(not(test))]
pub(super) const fn planted(_: Bug) -> bool {
    false
}

/// Runs `work` with `bug` planted on this thread.
#[cfg(test)]
pub(super) fn with<T>(bug: Bug, work: impl FnOnce() -> T) -> T {
    struct Cleared;
    impl Drop for Cleared {
        fn drop(&mut self) {
            PLANTED.set(None);
        }
    }
    PLANTED.set(Some(bug));
    let _cleared = Cleared;
    work()
}
