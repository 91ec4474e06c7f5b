//! The promises of requests that the log has accepted, by ticket.

use alloc::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_core::machine::Ticket;

use crate::handle::ProposeError;
use crate::handle::request::{ProposeResult, ReadResult};
use crate::mailbox::Promise;
use crate::sync::Wakers;

/// A proposal or a membership change without a result.
pub(super) enum PendingProposal {
    /// A request of its own.
    Single(Promise<ProposeResult>),
    /// A member of a group of proposals.
    Member { group: u32, position: u32 },
}

/// A query that waits until the log has confirmed its read.
pub(super) type PendingRead = (Bytes, Promise<ReadResult>);

/// A map from tickets to requests.
///
/// The log issues tickets in ascending order and mostly resolves them in that order. So the map is
/// a ring in which a lookup is a subtraction, and the few requests that take long move to a tree.
pub(super) struct TicketMap<T> {
    /// The ticket of the first slot in the ring.
    base: u64,
    ring: VecDeque<Option<T>>,
    /// The number of requests in the ring.
    live: usize,
    /// Requests that take long.
    late: BTreeMap<u64, T>,
}

impl<T> Default for TicketMap<T> {
    fn default() -> Self {
        Self {
            base: 0,
            ring: VecDeque::new(),
            live: 0,
            late: BTreeMap::new(),
        }
    }
}

impl<T> TicketMap<T> {
    /// How many slots more than twice its requests the ring may have.
    const SLACK: usize = 1024;

    /// Adds the request with `ticket`, which must be the highest so far.
    pub(super) fn insert(&mut self, ticket: Ticket, request: T) {
        if self.ring.is_empty() {
            self.base = ticket.0;
        }
        let end = self.base + self.ring.len() as u64;
        assert!(ticket.0 >= end, "tickets are issued in ascending order");
        if ticket.0 - end > Self::SLACK as u64 {
            while !self.ring.is_empty() {
                self.retire_front();
            }
            self.base = ticket.0;
        }
        // Tickets of requests of another kind leave a gap.
        for _ in self.base + self.ring.len() as u64..ticket.0 {
            self.ring.push_back(None);
        }
        self.ring.push_back(Some(request));
        self.live += 1;
        while self.ring.len() > 2 * self.live + Self::SLACK {
            self.retire_front();
        }
    }

    /// Moves the first request to the tree, so that a request that takes long does not keep the
    /// slots of all later ones.
    fn retire_front(&mut self) {
        if let Some(Some(request)) = self.ring.pop_front() {
            self.late.insert(self.base, request);
            self.live -= 1;
        }
        self.base += 1;
        self.trim();
    }

    /// Removes empty slots from the front of the ring.
    fn trim(&mut self) {
        while let Some(None) = self.ring.front() {
            self.ring.pop_front();
            self.base += 1;
        }
    }

    /// Removes and returns the request with `ticket`.
    pub(super) fn take(&mut self, ticket: Ticket) -> Option<T> {
        let Some(offset) = ticket.0.checked_sub(self.base) else {
            return self.late.remove(&ticket.0);
        };
        let slot = self.ring.get_mut(usize::try_from(offset).ok()?)?;
        let request = slot.take()?;
        self.live -= 1;
        if offset == 0 {
            self.ring.pop_front();
            self.base += 1;
            self.trim();
        }
        Some(request)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.live == 0 && self.late.is_empty()
    }

    /// Removes and returns all requests.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = T> + use<T> {
        self.live = 0;
        let late = core::mem::take(&mut self.late).into_values();
        let ring = core::mem::take(&mut self.ring);
        late.chain(ring.into_iter().flatten())
    }
}

struct Group {
    results: Vec<ProposeResult>,
    /// The number of proposals without a result.
    open: usize,
    promise: Promise<Vec<ProposeResult>>,
}

/// The groups of proposals that were made by one request and are answered together.
#[derive(Default)]
pub(super) struct ProposalGroups {
    groups: Vec<Option<Group>>,
    free: Vec<u32>,
}

impl ProposalGroups {
    /// Adds a group of `size` proposals without results, and returns its id.
    pub(super) fn open(&mut self, size: usize, promise: Promise<Vec<ProposeResult>>) -> u32 {
        let group = Group {
            results: core::iter::repeat_with(|| Err(ProposeError::Unknown))
                .take(size)
                .collect(),
            open: size,
            promise,
        };
        if let Some(id) = self.free.pop() {
            self.groups[id as usize] = Some(group);
            return id;
        }
        self.groups.push(Some(group));
        u32::try_from(self.groups.len() - 1).expect("requests are limited far below 2^32")
    }

    /// Sets the result of a proposal. The last result of a group answers its request.
    pub(super) fn resolve(
        &mut self,
        id: u32,
        position: u32,
        result: ProposeResult,
        wakers: &mut Wakers,
    ) {
        let Some(group) = &mut self.groups[id as usize] else {
            debug_assert!(
                false,
                "a group exists until all of its proposals have results"
            );
            return;
        };
        group.results[position as usize] = result;
        group.open -= 1;
        if group.open == 0
            && let Some(group) = self.groups[id as usize].take()
        {
            self.free.push(id);
            let bytes = group.results.iter().map(response_bytes).sum();
            group.promise.resolve_holding(group.results, bytes, wakers);
        }
    }
}

/// The bytes that a result holds until it is fetched.
pub(super) const fn response_bytes(result: &ProposeResult) -> usize {
    match result {
        Ok(response) => response.response.len(),
        Err(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mailbox::Permit;

    #[test]
    fn requests_are_found_by_ticket_in_any_order() {
        let mut requests = TicketMap::default();
        for ticket in [5, 6, 9, 10] {
            requests.insert(Ticket(ticket), ticket);
        }
        assert_eq!(requests.take(Ticket(9)), Some(9));
        assert_eq!(requests.take(Ticket(9)), None);
        assert_eq!(requests.take(Ticket(7)), None);
        assert_eq!(requests.take(Ticket(5)), Some(5));
        assert_eq!(requests.take(Ticket(6)), Some(6));
        assert!(!requests.is_empty());
        assert_eq!(requests.take(Ticket(10)), Some(10));
        assert!(requests.is_empty());
        requests.insert(Ticket(11), 11);
        assert_eq!(requests.take(Ticket(11)), Some(11));
    }

    #[test]
    fn tickets_may_have_any_gaps() {
        let mut requests = TicketMap::default();
        let tickets = [1, 1 << 40, 1 << 63, u64::MAX - 1];
        for ticket in tickets {
            requests.insert(Ticket(ticket), ticket);
        }
        for ticket in tickets {
            assert_eq!(requests.take(Ticket(ticket)), Some(ticket));
        }
        assert!(requests.is_empty());
    }

    #[test]
    fn a_request_that_takes_long_does_not_keep_the_slots_of_later_ones() {
        let mut requests = TicketMap::default();
        requests.insert(Ticket(1), 1);
        for ticket in 2..100_000 {
            requests.insert(Ticket(ticket), 0);
            assert!(requests.take(Ticket(ticket)).is_some());
            assert!(requests.ring.len() <= TicketMap::<u64>::SLACK + 4);
        }
        assert_eq!(requests.take(Ticket(1)), Some(1));
        assert!(requests.is_empty());
    }

    #[test]
    fn a_group_is_answered_in_order_with_its_last_result() {
        let (promise, answer) = Promise::new(Permit::FREE);
        let mut groups = ProposalGroups::default();
        let mut wakers = Wakers::new();
        let id = groups.open(2, promise);
        groups.resolve(id, 1, Err(ProposeError::Displaced), &mut wakers);
        groups.resolve(id, 0, Err(ProposeError::Stopped), &mut wakers);
        let results = futures::executor::block_on(answer).unwrap();
        let expected = [Err(ProposeError::Stopped), Err(ProposeError::Displaced)];
        assert_eq!(results, expected);
    }
}
