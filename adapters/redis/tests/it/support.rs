//! Clients, and single requests to the lock `job`.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use synod_core::Clock;
use synod_lock::backend::{Backend, LockServer};
use synod_lock::protocol::{
    ClaimId, ClientId, Operation, Outcome, Owner, Release, Request, Terms, Waiting,
};
use synod_lock::{BestEffort, Config, Locks, Mode, ServerError, Token, TokioClock};
use synod_redis::driver::{Existing, Reconnecting};
use synod_redis::{CommandError, Connection, LockSettings, RedLock};
pub(crate) use synod_testkit::trials::until;

use crate::process::Redis;

/// Longer than any test.
pub(crate) const LONG: Duration = Duration::from_secs(600);

pub(crate) const README: &str = include_str!("../../README.md");

/// Starts a new deployment.
pub(crate) async fn deploy<const N: usize>() -> [Redis; N] {
    let servers = join_all((0..N).map(|_| Redis::start())).await;
    end_quarantine(&urls(&servers)).await;
    servers.try_into().ok().unwrap()
}

pub(crate) async fn end_quarantine(urls: &str) {
    let locks = backend(urls, LONG);
    locks.end_quarantine(TokioClock::new()).await.unwrap();
}

/// Returns the blocks of the README that have this language.
pub(crate) fn blocks(language: &str) -> Vec<&'static str> {
    let parts = README.split("```");
    Vec::from_iter(parts.filter_map(|block| block.strip_prefix(language)))
}

pub(crate) fn urls(servers: &[Redis]) -> String {
    Vec::from_iter(servers.iter().map(Redis::url)).join(",")
}

pub(crate) fn backend(urls: &str, max_ttl: Duration) -> RedLock {
    let one = Reconnecting::from_url(urls).and_then(|one| RedLock::new([one]));
    let all = one.or_else(|_| RedLock::from_urls(urls)).unwrap();
    all.with(LockSettings::default().max_ttl(max_ttl)).unwrap()
}

pub(crate) fn strict(url: &str) -> Direct {
    let settings = LockSettings::default().max_ttl(LONG).refuse_lone_primary();
    Direct::of(backend(url, LONG).with(settings).unwrap())
}

pub(crate) async fn existing(client: redis::Client) -> impl Connection {
    let config = redis::AsyncConnectionConfig::new().set_response_timeout(None);
    let config = config.set_connection_timeout(None);
    let connection = client.get_multiplexed_async_connection_with_config(&config);
    Existing::new(client.clone(), connection.await.unwrap())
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

pub(crate) fn request(name: &str, owner: Owner, operation: Operation) -> Request {
    Request {
        name: name.into(),
        owner,
        operation,
    }
}

pub(crate) fn acquire(mode: Mode, waiting: Waiting) -> Operation {
    acquire_for(mode, waiting, LONG)
}

pub(crate) fn acquire_for(mode: Mode, waiting: Waiting, ttl: Duration) -> Operation {
    Operation::Acquire(Terms {
        mode,
        ttl,
        label: "tester".into(),
        waiting,
    })
}

pub(crate) fn release() -> Operation {
    Operation::Release(Release::default())
}

pub(crate) const fn token_of(outcome: &Outcome) -> Option<Token> {
    match outcome {
        Outcome::Granted(token) => Some(*token),
        _ => None,
    }
}

pub(crate) struct Direct(pub(crate) Arc<dyn LockServer>);

impl Direct {
    pub(crate) fn new(url: &str) -> Self {
        Self::of(backend(url, LONG))
    }

    pub(crate) fn of(backend: impl Backend) -> Self {
        let clock: Arc<dyn Clock> = Arc::new(TokioClock::new());
        Self(backend.into_servers(&clock).remove(0))
    }

    pub(crate) async fn ask(&self, owner: Owner, operation: Operation) -> Outcome {
        let request = request("job", owner, operation);
        self.0.execute(&request).await.unwrap()
    }

    /// Returns `None` if the lock is held.
    pub(crate) async fn take(&self, owner: Owner) -> Result<Option<Token>, ServerError> {
        let request = request("job", owner, acquire(Mode::Exclusive, Waiting::No));
        Ok(token_of(&self.0.execute(&request).await?))
    }

    pub(crate) async fn refuses(&self, reason: &str) {
        assert_says(self.take(owner(1, 0)).await, reason);
    }

    /// Takes the lock, which must be free.
    pub(crate) async fn grant(&self, owner: Owner) -> Token {
        self.take(owner).await.unwrap().expect("the lock is free")
    }

    /// Renews the lease of the first owner, which must keep its token.
    pub(crate) async fn renew(&self, token: Token, ttl: Duration) {
        let outcome = self.ask(owner(1, 0), Operation::Renew { token, ttl }).await;
        assert_eq!(outcome, Outcome::Granted(token));
    }
}

/// A connection whose filter changes or refuses each command.
pub(crate) struct Filtered<F> {
    connection: Reconnecting,
    filter: F,
    pub(crate) loses_next_reply: AtomicBool,
}

impl<F: Fn(&mut Vec<String>) -> Result<(), CommandError>> Filtered<F> {
    pub(crate) fn new(redis: &Redis, filter: F) -> Self {
        Self {
            connection: Reconnecting::new(redis.client()),
            filter,
            loses_next_reply: AtomicBool::new(false),
        }
    }
}

#[async_trait::async_trait]
impl<F> Connection for Filtered<F>
where
    F: Fn(&mut Vec<String>) -> Result<(), CommandError> + Send + Sync + 'static,
{
    fn address(&self) -> &str {
        self.connection.address()
    }

    async fn command(&self, words: &[&str]) -> Result<Vec<u8>, CommandError> {
        let mut words = words.iter().map(ToString::to_string).collect();
        (self.filter)(&mut words)?;

        let words = Vec::from_iter(words.iter().map(String::as_str));
        let reply = self.connection.command(&words).await?;
        if self.loses_next_reply.swap(false, Ordering::Relaxed) {
            return Err(CommandError::NoReply("connection reset".into()));
        }
        Ok(reply)
    }
}

/// Returns the script of a command. Refuses a hash, so that the client sends the source.
pub(crate) fn script(words: &mut [String]) -> Result<Option<&mut String>, CommandError> {
    match &*words[0] {
        "EVALSHA" => Err(CommandError::Refused("NOSCRIPT".into())),
        "EVAL" => Ok(Some(&mut words[1])),
        _ => Ok(None),
    }
}
