//! Known bugs that tests plant to prove that they find them. Requires the feature `planted`, which
//! is only for tests.

/// A known bug.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Bug {
    /// The new nodes take over while the old nodes still serve requests, and before the last writes
    /// are forwarded.
    FlipUnclosed,
    /// The old nodes delete a range before the new nodes own it.
    DropBeforeFlip,
    /// After a restart, a partial copy counts as complete.
    ForgetCursor,
    /// The machine issues the next task before the answer is durable.
    SpeakBeforeDisk,
    /// An abort also undoes moves whose new nodes may already own the range.
    AbortFlipped,
    /// Task numbers start again after a restart.
    SameLife,
}

#[cfg(feature = "planted")]
impl Bug {
    /// All bugs.
    pub const ALL: [Self; 6] = [
        Self::FlipUnclosed,
        Self::DropBeforeFlip,
        Self::ForgetCursor,
        Self::SpeakBeforeDisk,
        Self::AbortFlipped,
        Self::SameLife,
    ];
}

synod_core::define_planted!(crate::migration::planted::Bug, in .planted);
