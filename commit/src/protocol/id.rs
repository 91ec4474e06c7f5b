//! The identity of a transaction, and sets of finished ones.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;
use core::ops::Range;
use core::str::FromStr;

use synod_core::NodeId;

/// The identity of a transaction. Its text has the four numbers in hexadecimal, such as `1f3a9c0b7d2e4f60-2-1-9c`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransactionId {
    /// The random identity of the coordinator's log.
    pub log: u64,
    /// The coordinator.
    pub coordinator: NodeId,
    /// The number of the coordinator's start.
    pub start: u64,
    /// The number of the transaction within that start.
    pub sequence: u64,
}

impl TransactionId {
    pub(super) const fn origin(self) -> (u64, NodeId) {
        (self.log, self.coordinator)
    }
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:016x}-{:x}-{:x}-{:x}",
            self.log, self.coordinator.0, self.start, self.sequence
        )
    }
}

synod_core::debug_as_display!(TransactionId);

/// A text that is not the expected kind of id.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{text:?} must be {form}")]
pub struct InvalidId {
    text: String,
    form: &'static str,
}

impl InvalidId {
    pub(crate) fn new(text: &str, form: &'static str) -> Self {
        Self {
            text: format!("{text:.200}"),
            form,
        }
    }
}

/// Removes what a person copies along with an id.
pub(crate) fn unquoted(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '"' | '\'' | '`' | '\u{feff}'))
}

impl FromStr for TransactionId {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let parse = || {
            // A fifth part stays in the fourth, which is then no number.
            let mut parts = unquoted(text).splitn(4, '-');
            let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
            Some(Self {
                log: number()?,
                coordinator: NodeId(number()?),
                start: number()?,
                sequence: number()?,
            })
        };

        let form = "four hexadecimal numbers with hyphens, such as 1f3a9c0b7d2e4f60-2-1-9c";
        parse().ok_or_else(|| InvalidId::new(text, form))
    }
}

/// The transactions that a coordinator has closed: all before `next`, except for those in `open`.
///
/// A later horizon covers all that an earlier one covers. A covered transaction of the coordinator's current start never gets
/// another decision. One of an earlier start may still be undecided among its acceptors.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Horizon {
    pub(super) next: TransactionId,
    /// The number of this horizon within the start of `next`.
    pub(super) serial: u64,
    /// In ascending order.
    pub(super) open: Arc<[TransactionId]>,
}

impl Horizon {
    pub(super) fn covers(&self, id: TransactionId) -> bool {
        self.range().contains(&id) && self.open.binary_search(&id).is_err()
    }

    /// Returns whether all participants are done. After a restart a coordinator covers more: all that it no longer knows.
    pub(super) fn closes(&self, id: TransactionId) -> bool {
        id.start == self.next.start && self.covers(id)
    }

    pub(super) const fn range(&self) -> Range<TransactionId> {
        TransactionId {
            start: 0,
            sequence: 0,
            ..self.next
        }..self.next
    }

    pub(super) fn is_later_than(&self, other: &Self) -> bool {
        (self.next.start, self.serial) > (other.next.start, other.serial)
    }
}
