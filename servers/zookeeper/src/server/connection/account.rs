//! The part of one connection in the memory of its node.

use synod_core::Instant;

/// The memory that the driver holds for a connection, and the connection's entries in the budget.
#[derive(Default, Debug)]
pub(in crate::server) struct Account {
    /// The part of the input buffer that the connection has taken.
    pub(in crate::server) consumed_bytes: usize,
    /// The whole input buffer, with room for `reserved_bytes`.
    pub(in crate::server) input_bytes: usize,
    /// The whole length of the next frame, if it is large and has had its turn.
    pub(in crate::server) reserved_bytes: usize,
    /// The output that the driver has, until it asks for more.
    pub(in crate::server) sending_bytes: usize,
    /// The frames in the queue that the proposer holds, and that count there.
    pub(super) logged_bytes: usize,
    /// The connection's part in the sum of the budget.
    pub(in crate::server) counted_bytes: usize,
    /// The deadline of the next request, while it waits for its turn.
    pub(in crate::server) waits_until: Option<Instant>,
}
