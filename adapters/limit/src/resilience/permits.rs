//! The table of outstanding permits.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::Instant;

/// The number of a permit. A table never uses a number twice, so a late answer cannot end another permit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct PermitId(u64);

/// The outstanding permits, with the time at which each was issued.
///
/// All permits have one time-out and the owner's time never goes back, so permits expire in the order of their numbers.
#[derive(Debug)]
pub(crate) struct Permits {
    pub(crate) timeout: Duration,
    next: u64,
    /// The permits in the order of their numbers. A removed one leaves a gap without a time, but
    /// never at the front.
    issued: VecDeque<(PermitId, Option<Instant>)>,
    len: u32,
}

impl Permits {
    pub(crate) const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            next: 0,
            issued: VecDeque::new(),
            len: 0,
        }
    }

    #[inline]
    pub(crate) fn issue(&mut self, now: Instant) -> PermitId {
        let id = PermitId(self.next);
        self.next += 1;
        self.len += 1;
        self.issued.push_back((id, Some(now)));
        id
    }

    /// Removes a permit, and returns the time at which it was issued if it was outstanding.
    #[inline]
    pub(crate) fn remove(&mut self, id: PermitId) -> Option<Instant> {
        let index = match self.issued.front()? {
            (oldest, _) if *oldest == id => 0,
            _ => self.issued.binary_search_by_key(&id, |(id, _)| *id).ok()?,
        };
        let issued = self.issued[index].1.take()?;
        self.len -= 1;
        while self.issued.pop_front_if(|(_, at)| at.is_none()).is_some() {}
        // Otherwise one call that hangs would keep the gaps of all later calls.
        if self.issued.len() / 2 > self.len as usize {
            self.issued.retain(|(_, at)| at.is_some());
        }
        Some(issued)
    }

    /// Removes the oldest permit if it has expired, and returns the time of its expiry.
    #[inline]
    pub(crate) fn pop_expired(&mut self, now: Instant) -> Option<Instant> {
        let expiry = self.next_expiry().filter(|expiry| *expiry <= now)?;
        self.remove(self.issued[0].0);
        Some(expiry)
    }

    pub(crate) fn clear(&mut self) {
        self.issued.clear();
        self.len = 0;
    }

    /// Returns the time at which the oldest outstanding permit was issued.
    pub(crate) fn oldest(&self) -> Option<Instant> {
        self.issued.front()?.1
    }

    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.oldest().map(|issued| issued + self.timeout)
    }

    pub(crate) const fn len(&self) -> u32 {
        self.len
    }
}
