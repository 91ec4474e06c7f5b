//! The promises of requests that the log has accepted.

use bytes::Bytes;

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
