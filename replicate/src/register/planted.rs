//! Known bugs, planted one at a time to test the checkers. Users' builds do not contain them.

/// A way to break the register.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Bug {
    /// A read returns the latest value of a read quorum without writing it back.
    NoWriteBack,
    /// A replica answers before its write is durable.
    AnswerBeforeDisk,
    /// Concurrent writes of one node get the same tag.
    RepeatedTag,
    /// A node does not count its starts, and so repeats the ids of its operations.
    RepeatedStart,
    /// A node with an empty storage takes part once one member has admitted it.
    AdmittedByOne,
}

/// Whether this bug is planted. Without the feature this is `false` at compile time.
macro_rules! planted {
    ($config:expr, $bug:ident) => {{
        #[cfg(feature = "planted")]
        let planted = $config.planted == Some(crate::register::planted::Bug::$bug);
        #[cfg(not(feature = "planted"))]
        let planted = false;
        planted
    }};
}

pub(super) use planted;
