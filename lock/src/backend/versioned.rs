//! The rules of a lock over a [`LockStore`]: read, apply, and write if the version is unchanged.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::sync::Mutex;

use futures::stream::{self, BoxStream, StreamExt as _};
use synod_core::machine::{Backoff, mix};
use synod_core::{Clock, Decode as _, Encode as _, Instant};

use super::server::{Backend, LockServer};
use super::store::LockStore;
use super::sync::lock;
use super::wakeups::Wakeups;
use crate::error::ServerError;
use crate::protocol::{ClientId, Operation, Outcome, Owner, Request};
use crate::server::{Applied, LockState};

/// The interval at which a waiter reads a store without wake-ups.
const POLL: Duration = Duration::from_millis(50);

/// The most conflicts of one request.
const MAX_CONFLICTS: u32 = 24;

/// The pauses after conflicts.
const CONFLICTS: Backoff = Backoff::up_to_times(Duration::from_millis(1), 512);

/// The most locks whose leases a client times. To forget one only delays a take-over.
const MAX_OBSERVED: usize = 100_000;

/// When a client first saw each lease. A store that has lost writes repeats versions, so the key includes the owner.
type FirstSeen = BTreeMap<(Owner, u64), Instant>;

struct Versioned<S> {
    store: S,
    clock: Arc<dyn Clock>,
    local: Wakeups,
    has_wakeups: AtomicBool,
    has_clock: AtomicBool,
    /// The leases of each lock, on a store without a clock.
    observed: Mutex<BTreeMap<Arc<str>, FirstSeen>>,
}

impl<S: LockStore> Backend for S {
    type Strength = S::Strength;

    fn into_servers(self, clock: &Arc<dyn Clock>) -> Vec<Arc<dyn LockServer>> {
        vec![Arc::new(Versioned {
            store: self,
            clock: Arc::clone(clock),
            local: Wakeups::default(),
            has_wakeups: AtomicBool::new(false),
            has_clock: AtomicBool::new(true),
            observed: Mutex::default(),
        })]
    }
}

impl<S: LockStore> Versioned<S> {
    /// Applies a request to the latest record. Also returns `false` if another write came first, and the result is void.
    async fn attempt(&self, request: &Request) -> Result<(Applied, bool), ServerError> {
        let name = &request.name;
        let record = self.store.read(name).await?;
        self.has_clock
            .store(record.now.is_some(), Ordering::Relaxed);
        let unusable = |why: &dyn core::fmt::Display| {
            // To empty a record of ids or of XA would repeat ids, or lose decisions.
            let advice = if name.starts_with("id/") || name.starts_with("xa/") {
                "it belongs to ids or XA in the same store, so leave it alone and use another name"
            } else {
                "upgrade this client, or empty the value and raise the version"
            };
            ServerError::Unusable(format!(
                "the record of {name:?} is unreadable ({why}): {advice}"
            ))
        };
        let version = record
            .version
            .checked_add(1)
            .ok_or_else(|| unusable(&"no version is left"))?;
        let mut state = if record.value.is_empty() {
            LockState::default()
        } else {
            LockState::decode_all(record.value).map_err(|error| unusable(&error))?
        };
        if record.now.is_none() {
            self.age(name, &mut state);
        }
        let now = record.now.unwrap_or(Instant::START);
        if request.operation == Operation::Inspect {
            return Ok((
                Applied {
                    outcome: Outcome::Leases(state.inspect(now)),
                    wake: Vec::new(),
                },
                true,
            ));
        }
        let before = state.clone();
        let applied = state.apply(now, version, request);
        if state != before
            && !self
                .store
                .write(name, record.version, state.to_bytes())
                .await?
        {
            return Ok((applied, false));
        }
        if record.now.is_none() {
            self.age(name, &mut state);
        }
        Ok((applied, true))
    }

    /// Shortens each lease by the time for which this client has seen it. The time of such a record stands at zero.
    fn age(&self, name: &Arc<str>, state: &mut LockState) {
        let (now, mut observed) = (self.clock.now(), lock(&self.observed));
        let earlier = observed.remove(name).unwrap_or_default();
        let mut seen = BTreeMap::new();
        for lease in &mut state.leases {
            let first = earlier
                .get(&(lease.owner, lease.version))
                .copied()
                .unwrap_or(now);
            lease.expires = lease
                .expires
                .min(Instant::START + lease.length.saturating_sub(now.since(first)));
            seen.insert((lease.owner, lease.version), first);
        }
        if observed.len() >= MAX_OBSERVED {
            observed.clear();
        }
        if !seen.is_empty() {
            observed.insert(name.clone(), seen);
        }
    }
}

#[async_trait::async_trait]
impl<S: LockStore> LockServer for Versioned<S> {
    async fn execute(&self, request: &Request) -> Result<Outcome, ServerError> {
        for conflicts in 0..MAX_CONFLICTS {
            let (Applied { mut outcome, wake }, is_stored) = self.attempt(request).await?;
            if !is_stored {
                // Waiters step back at once, or their writes would delay the grants, renewals and releases that they wait for.
                let doublings = if matches!(outcome, Outcome::Blocked { .. }) {
                    Some(conflicts + 5)
                } else {
                    conflicts.checked_sub(4)
                };
                if let Some(doublings) = doublings {
                    let jitter = mix(
                        request.owner.client.0 as u64 ^ request.owner.serial,
                        conflicts.into(),
                    );
                    let pause = CONFLICTS.delay_from(Duration::ZERO, doublings, jitter);
                    self.clock.sleep_until(self.clock.now() + pause).await;
                }
                continue;
            }
            for owner in wake {
                if !self.local.wake(owner) {
                    self.store.wake(owner).await;
                }
            }
            if let Outcome::Blocked { retry_after, .. } = &mut outcome
                && !self.has_wakeups.load(Ordering::Relaxed)
            {
                *retry_after = POLL.min(*retry_after);
            }
            return Ok(outcome);
        }
        Err(ServerError::Unreachable(format!(
            "other clients have changed {:?} during {MAX_CONFLICTS} attempts",
            request.name
        )))
    }

    async fn names(&self, after: &str, limit: usize) -> Result<Vec<Arc<str>>, ServerError> {
        self.store.names(after, limit).await
    }

    fn has_clock(&self) -> bool {
        self.has_clock.load(Ordering::Relaxed)
    }

    fn wakeups(&self, client: ClientId) -> BoxStream<'static, Owner> {
        let remote = self.store.wakeups(client);
        self.has_wakeups.store(remote.is_some(), Ordering::Relaxed);
        stream::select(self.local.subscribe(client), stream::iter(remote).flatten()).boxed()
    }
}
