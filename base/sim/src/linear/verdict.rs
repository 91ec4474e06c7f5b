//! The results of the checker.

use core::fmt;

use crate::history::{History, Instant, OpId};

/// An order of one key's operations that explains every answer and respects real time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Linearization<K> {
    /// The key.
    pub key: K,
    /// The operations in order. Operations of unknown outcome that are absent need not have
    /// happened.
    pub order: Vec<OpId>,
}

/// A small set of operations of one key that no order explains.
///
/// The set is evidence by itself: whatever other operations happened at that time, no order of
/// these leads to their answers. Each of them is necessary, unless the checker reached its step
/// limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation<K> {
    /// The key.
    pub key: K,
    /// The operations, in the order of their invocations.
    pub ops: Vec<OpId>,
    /// The operation whose answer no order can explain after the others.
    pub stuck: OpId,
    /// Whether the violation depends on the initial state of the key. If not, no order leads to
    /// these answers from any state that the key can have had.
    pub since_start: bool,
}

impl<K> Violation<K> {
    /// Returns the time from the first invocation to the last answer.
    ///
    /// # Panics
    ///
    /// If `history` is not the one that was checked.
    #[must_use]
    pub fn window<Op, Ret>(&self, history: &History<Op, Ret>) -> (Instant, Instant) {
        let records = self.ops.iter().map(|&id| history.get(id));
        let (mut from, mut to) = (Instant::MAX, Instant::ZERO);
        for record in records {
            from = from.min(record.invoked_at());
            to = to.max(record.effect_by().map_or(from, |by| by.at));
        }
        (from, to)
    }
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Verdict<K> {
    /// An order exists. It is given for each key.
    Linearizable(Vec<Linearization<K>>),
    /// No order exists.
    NotLinearizable(Violation<K>),
    /// The checker reached its step limit, and found no violation on other keys.
    Unknown {
        /// The keys that the checker gave up on.
        keys: Vec<K>,
        /// The number of steps on all keys.
        steps: u64,
    },
}

impl<K> Verdict<K> {
    /// Returns whether an order certainly exists.
    #[must_use]
    pub const fn is_linearizable(&self) -> bool {
        matches!(self, Self::Linearizable(_))
    }

    /// Returns the violation, if there certainly is one.
    #[must_use]
    pub const fn violation(&self) -> Option<&Violation<K>> {
        match self {
            Self::NotLinearizable(violation) => Some(violation),
            Self::Linearizable(_) | Self::Unknown { .. } => None,
        }
    }
}

/// Prints `yes`, `no` or `unknown`, with the reason, in one line.
impl<K: fmt::Debug> fmt::Display for Verdict<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Linearizable(parts) => {
                let operations: usize = parts.iter().map(|part| part.order.len()).sum();
                write!(f, "yes ({operations} operations, {} keys)", parts.len())
            }
            Self::NotLinearizable(Violation { key, ops, .. }) => {
                let count = ops.len();
                write!(f, "no (no order explains {count} operations on {key:?})")
            }
            Self::Unknown { keys, steps } => {
                write!(f, "unknown ({} keys given up, {steps} steps)", keys.len())
            }
        }
    }
}
