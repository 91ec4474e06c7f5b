//! Bugs that a checker must find, one at a time. Only a build with the feature `planted` can switch
//! them on.

/// A way to break the server.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Bug {
    /// A batch is applied although an earlier one of its origin is missing.
    GapIgnored,
    /// A batch that is in the log twice is applied twice.
    DuplicateApplied,
    /// The events of a write follow its reply, and the replies to the reads after it.
    EventAfterReply,
    /// A read is executed before an earlier write of its connection.
    ReadOvertakesWrite,
    /// A node resumes a session before it has caught up with the log.
    ResumeWithoutLog,
    /// A write of a connection takes effect after its session has moved to another one.
    OldConnectionNotFenced,
    /// A write takes effect after its session has ended.
    WriteAfterExpiry,
    /// A node answers its clients without a lease.
    AnswersWithoutLease,
    /// An expiry takes effect although the session has moved, or its origin has logged a batch.
    ExpiryUnconditional,
}

#[cfg(feature = "planted")]
impl Bug {
    /// All bugs.
    pub const ALL: &[Self] = &[
        Self::GapIgnored,
        Self::DuplicateApplied,
        Self::EventAfterReply,
        Self::ReadOvertakesWrite,
        Self::ResumeWithoutLog,
        Self::OldConnectionNotFenced,
        Self::WriteAfterExpiry,
        Self::AnswersWithoutLease,
        Self::ExpiryUnconditional,
    ];
}

synod_core::define_planted!(crate::planted::Bug, in .planted);
