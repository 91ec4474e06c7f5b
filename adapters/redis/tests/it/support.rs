//! Clients, and single requests to the lock `job`.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use synod_core::Clock;
use synod_lock::backend::{Backend, LockServer};
use synod_lock::protocol::{
    ClaimId, ClientId, Operation, Outcome, Owner, Release, Request, Terms, Waiting,
};
use synod_lock::{BestEffort, Config, Locks, Mode, ServerError, Token, TokioClock};
use synod_redis::{LockSettings, RedLock};
pub(crate) use synod_testkit::trials::until;

use crate::process::Redis;

/// Longer than any test.
pub(crate) const LONG: Duration = Duration::from_secs(600);

/// Starts a new deployment.
pub(crate) async fn deploy<const N: usize>() -> [Redis; N] {
    let servers = join_all((0..N).map(|_| Redis::start())).await;
    backend(&urls(&servers), LONG)
        .end_quarantine(TokioClock::new())
        .await
        .unwrap();
    servers.try_into().ok().unwrap()
}

pub(crate) fn urls(servers: &[Redis]) -> String {
    Vec::from_iter(servers.iter().map(Redis::url)).join(",")
}

pub(crate) fn backend(urls: &str, max_ttl: Duration) -> RedLock {
    RedLock::from_urls(urls)
        .unwrap()
        .with(LockSettings::default().max_ttl(max_ttl))
        .unwrap()
}

/// Returns settings under which a loaded machine causes no time-out.
pub(crate) fn patient() -> Config {
    let mut config = Config::default();
    config.request_timeout = Duration::from_secs(30);
    config
}

pub(crate) fn open(backend: impl Backend<Strength = BestEffort>) -> Locks<BestEffort> {
    let (locks, renewals) = synod_lock::open_with(backend, TokioClock::new(), patient()).unwrap();
    tokio::spawn(renewals.run());
    locks
}

#[track_caller]
pub(crate) fn assert_says<T>(result: Result<T, impl Display>, expected: &str) {
    let text = result.map_or_else(|error| error.to_string(), |_| "no error".into());
    assert!(
        text.contains(expected) && !text.contains("secret"),
        "{text:?} should say {expected:?}"
    );
}

pub(crate) fn owner(client: u64, serial: u64) -> Owner {
    Owner {
        client: ClientId(client.into()),
        claim: ClaimId(1),
        serial,
    }
}

pub(crate) fn acquire(mode: Mode, waiting: Waiting) -> Operation {
    Operation::Acquire(Terms {
        mode,
        ttl: LONG,
        label: "tester".into(),
        waiting,
    })
}

pub(crate) fn release() -> Operation {
    Operation::Release(Release::default())
}

pub(crate) struct Direct(pub(crate) Arc<dyn LockServer>);

impl Direct {
    pub(crate) fn new(url: &str) -> Self {
        let clock: Arc<dyn Clock> = Arc::new(TokioClock::new());
        Self(backend(url, LONG).into_servers(&clock).remove(0))
    }

    pub(crate) async fn ask(&self, owner: Owner, operation: Operation) -> Outcome {
        self.0
            .execute(&Request {
                name: "job".into(),
                owner,
                operation,
            })
            .await
            .unwrap()
    }

    /// Returns `None` if the lock is held.
    pub(crate) async fn take(&self, owner: Owner) -> Result<Option<Token>, ServerError> {
        let request = Request {
            name: "job".into(),
            owner,
            operation: acquire(Mode::Exclusive, Waiting::No),
        };
        let outcome = self.0.execute(&request).await?;
        Ok(if let Outcome::Granted(token) = outcome {
            Some(token)
        } else {
            None
        })
    }
}
