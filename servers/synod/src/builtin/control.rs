//! The entries that servers write for the services, since format 2.
//!
//! They look like commands of the application in an unknown format. So a server refuses them from
//! clients.

use std::time::Duration;

use bytes::Bytes;
use synod_core::codec::formats::nanos;
use synod_core::{Decode as _, Encode as _};

use super::past::Restore;

/// The first bytes of each entry. No service has this tag.
const PREFIX: [u8; 2] = [2, 0xff];

/// A command for all services.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ServiceControl {
    /// Begins format 2. The first tokens of a new cluster are derived from this time.
    Begin { unix_ms: u64 },
    /// Does the same in a cluster that was restored or recovered, and starts the wait for its lost
    /// leases.
    Restored(Restore),
    /// States that at least this time has passed since the restore with this key.
    Elapsed { key: u64, time: Duration },
    /// Lets the fencing tokens rise to this time in microseconds, unless they are beyond it.
    RaiseTokens { unix_ms: u64 },
}

impl ServiceControl {
    /// Returns `None` for all other commands.
    #[inline]
    pub(crate) fn parse(command: &Bytes) -> Option<Self> {
        let body = command.strip_prefix(&PREFIX)?;
        Self::decode_all(command.slice_ref(body)).ok()
    }

    pub(crate) fn command(&self) -> Bytes {
        [&PREFIX[..], &self.to_bytes()].concat().into()
    }
}

synod_core::codec! {
    enum ServiceControl: "control of the services" {
        0 => Begin { unix_ms },
        1 => Restored(restore),
        2 => Elapsed { key, time as nanos },
        3 => RaiseTokens { unix_ms },
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_controls_keep_their_bytes() {
        let numbers = [1_u64, 2].map(u64::to_le_bytes).concat();
        let restore = Restore { key: 1, unix_ms: 2 };
        let time = Duration::from_nanos(2);
        for (control, tag, body) in [
            (ServiceControl::Begin { unix_ms: 1 }, 0, &numbers[..8]),
            (ServiceControl::Restored(restore), 1, &numbers),
            (ServiceControl::Elapsed { key: 1, time }, 2, &numbers),
            (ServiceControl::RaiseTokens { unix_ms: 1 }, 3, &numbers[..8]),
        ] {
            assert_eq!(control.command(), [&[2, 0xff, tag], body].concat());
            assert_eq!(ServiceControl::parse(&control.command()), Some(control));
        }
    }
}
