//! The settings of locks.

use core::time::Duration;

use crate::error::InvalidSetting;

/// The settings of locks on Redis. All clients of a lock must use the same.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct LockSettings {
    pub(super) prefix: String,
    pub(super) max_ttl: Option<Duration>,
    pub(super) allows_eviction: bool,
    lone_primary: LonePrimary,
}

/// The treatment of a primary that lacks its replicas or its Sentinels.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LonePrimary {
    Allowed,
    RefusedAfterSilence,
    Refused,
}

impl LockSettings {
    /// Sets the beginning of all keys and channels. Default: `synod:`.
    pub fn prefix(mut self, prefix: &str) -> Self {
        prefix.clone_into(&mut self.prefix);
        self
    }

    /// Sets the longest time-to-live. A server that is new, has restarted or has lost its data is in quarantine for this long:
    /// it grants nothing until the leases that it may have forgotten are over. Default: 30 s.
    pub const fn max_ttl(mut self, max_ttl: Duration) -> Self {
        self.max_ttl = Some(max_ttl);
        self
    }

    /// Accepts any time-to-live, and uses a server at once after a restart. If the server has lost a lease, the lock can have
    /// two holders. This suits development, and servers with `appendfsync always` and without failover.
    pub const fn without_quarantine(mut self) -> Self {
        self.max_ttl = None;
        self
    }

    /// Accepts a server that evicts keys at `maxmemory`. If it evicts a held lock, the lock can
    /// have two holders until the next renewal. A server without a `maxmemory` does not need this.
    pub const fn allow_eviction(mut self) -> Self {
        self.allows_eviction = true;
        self
    }

    /// Accepts a primary whose replicas have [fallen silent](crate#failovers). If it is cut off and
    /// a replica is promoted, the lock can have two holders.
    pub const fn allow_lone_primary(mut self) -> Self {
        self.lone_primary = LonePrimary::Allowed;
        self
    }

    /// Refuses a primary without [a majority](crate#failovers) of its Sentinels or replicas, however
    /// they have left. A replica that is promoted by hand then gives no lock two holders, but a
    /// restart of the only replica ends all locks. This replaces `allow_lone_primary`.
    pub const fn refuse_lone_primary(mut self) -> Self {
        self.lone_primary = LonePrimary::Refused;
        self
    }

    /// Without a quarantine, a successor grants at once, and a refusal would protect nothing.
    pub(super) const fn lone_primary(&self) -> LonePrimary {
        match self.max_ttl {
            Some(_) => self.lone_primary,
            None => LonePrimary::Allowed,
        }
    }

    pub(super) fn check(&self) -> Result<(), InvalidSetting> {
        crate::prefix::check(&self.prefix)?;
        let range = Duration::from_millis(10)..=Duration::from_hours(366 * 24);
        match self.max_ttl.filter(|ttl| !range.contains(ttl)) {
            Some(ttl) => Err(InvalidSetting(format!(
                "max_ttl ({ttl:?}) must be between 10 ms and 366 days"
            ))),
            None => Ok(()),
        }
    }
}

impl Default for LockSettings {
    fn default() -> Self {
        Self {
            prefix: crate::prefix::DEFAULT.to_owned(),
            max_ttl: Some(Duration::from_secs(30)),
            allows_eviction: false,
            lone_primary: LonePrimary::RefusedAfterSilence,
        }
    }
}
