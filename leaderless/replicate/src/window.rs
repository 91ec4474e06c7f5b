//! The budget of a coordinator for large entries.
//!
//! Without it, a burst of them would overflow the queues of the transport, end the links, and be
//! sent again on the new ones.

use alloc::collections::BTreeMap;

use synod_core::machine::Ticket;

use crate::error::{Exceeded, Limit};

/// The largest entry that travels without a reservation.
pub(crate) const SMALL_BYTES: usize = 8 << 10;

const WINDOW_BYTES: usize = 16 << 20;

/// The bytes that operations have reserved, and the operations that wait. The oldest goes first.
#[derive(Clone, PartialEq, Eq, Hash, Default, Debug)]
pub(crate) struct Window {
    reserved: BTreeMap<Ticket, usize>,
    total: usize,
    waiting: BTreeMap<Ticket, usize>,
}

impl Window {
    /// Returns whether an operation may transfer an entry of this size now. If not, it waits and
    /// holds nothing meanwhile, or several could block each other.
    pub(crate) fn reserve(&mut self, ticket: Ticket, bytes: usize) -> bool {
        if bytes <= self.allowance(ticket) {
            return true;
        }
        self.release(ticket);
        let is_first = self.next().is_none_or(|first| ticket < first);
        let fits = bytes <= WINDOW_BYTES.saturating_sub(self.total) || self.total == 0;
        if is_first && fits {
            self.reserved.insert(ticket, bytes);
            self.total += bytes;
        } else {
            self.waiting.insert(ticket, bytes);
        }
        is_first && fits
    }

    pub(crate) fn release(&mut self, ticket: Ticket) {
        self.total -= self.reserved.remove(&ticket).unwrap_or(0);
        self.waiting.remove(&ticket);
    }

    /// Returns the size of the largest entry that an operation may transfer.
    pub(crate) fn allowance(&self, ticket: Ticket) -> usize {
        self.reserved.get(&ticket).copied().unwrap_or(SMALL_BYTES)
    }

    /// Returns the oldest operation that waits.
    pub(crate) fn next(&self) -> Option<Ticket> {
        self.waiting.keys().next().copied()
    }

    pub(crate) fn is_waiting(&self, ticket: Ticket) -> bool {
        self.waiting.contains_key(&ticket)
    }

    /// Returns the error of an operation that still waits.
    pub(crate) fn refusal(&self, ticket: Ticket) -> Option<Exceeded> {
        let sum = |sum: usize, bytes: &usize| sum.saturating_add(*bytes);
        self.is_waiting(ticket).then(|| Exceeded {
            what: Limit::BytesInFlight,
            value: self.waiting.values().fold(self.total, sum) as u64,
            limit: WINDOW_BYTES as u64,
        })
    }
}
