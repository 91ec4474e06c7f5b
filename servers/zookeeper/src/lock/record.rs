//! The data in the node of a lock.

use alloc::vec::Vec;
use core::time::Duration;

use synod_core::{Decode, DecodeError, Instant};
use synod_lock::protocol::{Notice, Outcome, Request};
use synod_lock::server::LockState;
use zookeeper_client::Stat;

/// The version of the bytes, and of the rules in [`LockState::decide`] that give them their meaning.
const FORMAT: u8 = 1;

/// The latest request for a lock, and the state before it.
///
/// A client learns the zxid and the time of a write only afterwards, so it cannot store the state
/// that follows from them. It stores the request instead. The writer and each later reader decide
/// it with the `mzxid` and `mtime` of the node, and get the same result, as replicas of a log do.
pub(super) struct Record {
    /// The `czxid` of the node that `before` was read from, if there was one.
    pub(super) origin: Option<u64>,
    pub(super) before: LockState,
    pub(super) request: Request,
}

/// The result of the request in a [`Record`].
pub(super) struct Decision {
    pub(super) after: LockState,
    pub(super) outcome: Outcome,
    pub(super) notices: Vec<Notice>,
}

impl Record {
    /// Decides the request. `stat` is that of the write that has stored this record.
    pub(super) fn decide(self, stat: &Stat) -> Decision {
        // A node that is deleted and created again repeats its versions, so a late write can pass
        // the check. It must not revive the leases of the deleted node.
        let mut after = match self.origin {
            Some(origin) if origin == stat.czxid.cast_unsigned() => self.before,
            Some(_) | None => LockState::default(),
        };
        let token = stat.mzxid.cast_unsigned();
        let (outcome, notices) = after.decide(time_of(stat), token, &self.request);
        Decision {
            after,
            outcome,
            notices,
        }
    }
}

/// Returns the state of the lock in a node. A node without data is a free lock.
pub(super) fn state_of(data: Vec<u8>, stat: &Stat) -> Result<LockState, DecodeError> {
    if data.is_empty() {
        return Ok(LockState::default());
    }
    Ok(Record::decode_all(data.into())?.decide(stat).after)
}

/// Returns the time of the latest write of a node, on the clock of the ensemble.
pub(super) fn time_of(stat: &Stat) -> Instant {
    Instant::START + Duration::from_millis(stat.mtime.try_into().unwrap_or(0))
}

synod_core::codec! {
    struct Record: "node of a lock", version FORMAT { origin, before, request };
}
