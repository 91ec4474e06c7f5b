//! The memory that the connections of a node share.
//!
//! Watches take their part first if the application has chosen the limit. The use of the rest decides:
//!
//! | in use | consequence |
//! |---|---|
//! | a half | the node stops reading ahead from clients that do not take their replies |
//! | three quarters | large requests wait in one queue; small ones and events use the rest |
//! | all | the node closes the connections that hold most, until less than a half is in use |
//!
//! Clients that never read would make the first two waits endless. So the node also closes those
//! connections when a wait has lasted for a quarter of the session's time-out.
//!
//! A request waits before it leaves the input. Once taken, it counts with its estimated reply and
//! never waits for memory again, so the budget has no part in the order of requests and events.

use alloc::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use synod_core::Instant;

use super::connection::{Connection, Context};
use crate::entry::ConnectionId;
use crate::wire::Request;

/// The most that a connection's requests and their replies may take without a turn.
pub(super) const SMALL_BYTES: usize = 64 << 10;

/// The ratio of a session's time-out to its longest wait for memory. A client gives up after a
/// silence of two thirds, of which one third may have passed before its request.
pub(super) const WAITS_PER_TIMEOUT: u32 = 4;

/// How much of an input buffer may have been consumed before it is worth replacing.
const KEPT_INPUT_BYTES: usize = 8 << 10;

/// The bytes that clients make the node hold, and the connections that wait for more.
#[derive(Default, Debug)]
pub(super) struct Budget {
    pub(super) limit_bytes: usize,
    /// The sum of the connections' `counted_bytes`.
    pub(super) buffered_bytes: usize,
    pub(super) counts_watches: bool,
    pub(super) watch_bytes: usize,
    /// The writes that are not yet applied. They outlive their connections.
    pub(super) proposed_bytes: usize,
    /// The connections whose next request is large, by their deadlines.
    pub(super) waiting: BTreeSet<(Instant, ConnectionId)>,
    /// The connections that could not read ahead since the last tick.
    pub(super) paused: BTreeSet<ConnectionId>,
}

impl Budget {
    /// Returns what watches of this size count.
    pub(super) const fn of_watches(&self, bytes: usize) -> usize {
        if self.counts_watches { bytes } else { 0 }
    }

    pub(super) const fn used_bytes(&self) -> usize {
        self.buffered_bytes + self.proposed_bytes + self.watch_bytes
    }

    /// Returns whether a large request may be taken.
    pub(super) const fn has_room(&self) -> bool {
        self.used_bytes() + (self.buffered_bytes + self.proposed_bytes) / 3 < self.limit_bytes
    }

    /// Returns whether the connections hold half of what watches and pending writes leave. Watches
    /// count an eighth more, or a node full of them would search for the largest at each new one.
    pub(super) const fn is_half_used(&self) -> bool {
        self.used_bytes() + self.buffered_bytes + self.watch_bytes / 8 >= self.limit_bytes
    }

    /// Returns whether a connection may take any requests, up to its own limits. So only a node
    /// that is short of memory looks at a request before it takes it.
    pub(super) fn has_turn(&self, id: ConnectionId) -> bool {
        self.has_room() && self.waiting.first().is_none_or(|&(_, first)| first == id)
    }

    /// Queues a connection for its turn, unless the first request in `input` is small or has had
    /// its turn. Returns whether the connection waits.
    pub(super) fn defer(&mut self, from: &mut Connection, input: &[u8], cx: Context<'_>) -> bool {
        let length = frame_bytes(input);
        let reply_bytes = || {
            let body = Bytes::copy_from_slice(input.get(size_of::<u32>()..length)?);
            let (_, request) = Request::decode(body).ok()?;
            Some(from.estimate_reply(&request, length, cx.state.tree()))
        };
        // Closing frees no pending write, so "small" shrinks before those can fill the budget.
        let share = self.limit_bytes.saturating_sub(self.proposed_bytes) / 1024;
        let room = SMALL_BYTES.min(share).saturating_sub(from.owed_bytes());
        let is_small = length <= room && reply_bytes().is_none_or(|it| it <= room - length);
        if is_small || length <= from.account.reserved_bytes {
            return false;
        }

        let deadline = cx.now + from.timeout / WAITS_PER_TIMEOUT;
        let deadline = *from.account.waits_until.get_or_insert(deadline);
        self.waiting.insert((deadline, from.id()));
        true
    }

    pub(super) fn end_wait(&mut self, connection: &mut Connection) {
        if let Some(deadline) = connection.account.waits_until.take() {
            self.waiting.remove(&(deadline, connection.id()));
        }
    }

    /// Counts the input that a connection leaves with the driver.
    pub(super) fn count_input(&mut self, connection: &mut Connection, input: &mut BytesMut) {
        let account = &mut connection.account;
        // A buffer keeps the memory of the frames that have left it.
        if account.consumed_bytes > input.len().max(KEPT_INPUT_BYTES) {
            *input = BytesMut::from(&input[..]);
            account.consumed_bytes = 0;
        } else if input.is_empty() {
            account.consumed_bytes = 0;
        }

        // Parts of many frames could otherwise fill the budget, with no room to complete one.
        if !connection.is_blocked && frame_bytes(input) > SMALL_BYTES {
            account.reserved_bytes = frame_bytes(input);
        }
        account.input_bytes = account.consumed_bytes + input.len().max(account.reserved_bytes);
        self.count(connection);
    }

    /// Takes note of a change in what a connection holds.
    pub(super) fn count(&mut self, connection: &mut Connection) {
        self.buffered_bytes -= connection.account.counted_bytes;
        connection.account.counted_bytes = connection.held_bytes();
        self.buffered_bytes += connection.account.counted_bytes;
    }
}

/// Returns the length of the first frame with its header, or zero until the header has arrived.
fn frame_bytes(input: &[u8]) -> usize {
    let body = input.first_chunk().map(|it| u32::from_be_bytes(*it));
    body.map_or(0, |it| size_of::<u32>().saturating_add(it as usize))
}
