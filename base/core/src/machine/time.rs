//! Time as an argument: the driver tells a machine the time, and the machine says when it needs to
//! run.

pub use synod_time::{Backoff, Instant};

/// A request for a call of [`Machine::tick`](crate::machine::Machine::tick), with its reason.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Wake {
    /// When to call it.
    pub at: Instant,
    /// The timer that is due then, for logs and traces.
    pub why: &'static str,
}

impl Wake {
    /// Returns the earlier of two requests, or the only one.
    #[must_use]
    pub fn earlier(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        match (one, other) {
            (Some(a), Some(b)) => Some(if b.at < a.at { b } else { a }),
            (a, b) => a.or(b),
        }
    }
}
