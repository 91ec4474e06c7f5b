//! The table of locks as a service.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt as _};
use synod_core::{LogIndex, StateMachine as _};
use synod_lock::Token;
use synod_lock::backend::Wakeups;
use synod_lock::replicated::LockMachine;

use super::past::{Precautions, Restore};
use super::service::{Moment, Service, admit_lease, note_lease};
use crate::durable::Result;

/// The longest time-to-live for which all other locks wait after a restore.
const ORDINARY: Duration = Duration::from_mins(5);

impl Service for LockMachine {
    fn execute(&mut self, at: Moment<'_>, command: &Bytes) -> Bytes {
        if let Some(Precautions { longest_lock, .. }) = at.precautions {
            if let Some(ttl) = Self::requested_ttl(command) {
                // The table blocks an acquisition for the rest of its time-to-live.
                let rest = admit_lease(ttl, at.since_restore, longest_lock, ORDINARY);
                self.set_since_loss(ttl.saturating_sub(rest));
            }
        } else if let Some(since_restore) = at.since_restore {
            self.set_since_loss(since_restore);
        }
        self.apply(at.index, command)
    }

    fn checkpoint(&self) -> Result<Bytes> {
        Ok(self.snapshot()?.collect_bytes()?)
    }

    fn items(&self) -> usize {
        self.leases()
    }

    fn on_restore(&mut self, index: LogIndex, _: Restore, precautions: Option<&mut Precautions>) {
        // Format 1 has not counted the leases that it granted.
        if let Some(Precautions { longest_lock, .. }) = precautions {
            for length in self.lease_lengths() {
                note_lease(length, longest_lock, ORDINARY);
            }
        }
        self.revoke_all(index);
    }

    fn holds(&self, lock: &str, token: u64) -> bool {
        Self::holds(self, lock, Token(token))
    }
}

/// Returns a stream that yields when the answer to a query for notices may have changed.
pub(crate) fn lock_changes(watches: &Wakeups, query: &Bytes) -> Option<BoxStream<'static, ()>> {
    let client = LockMachine::watching_client(query)?;
    Some(watches.notices(client).map(drop).boxed())
}
