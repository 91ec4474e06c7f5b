//! The connection to one server, which is opened on demand.

use alloc::sync::Arc;
use core::sync::atomic::Ordering::Relaxed;
use core::time::Duration;
use std::sync::Mutex;
use std::time::Instant;

use futures::future::{self, BoxFuture, FutureExt as _, Shared, select_all};
use redis::{Client, Value};
use synod_time::Backoff;
use synod_time::connection::{PATIENCE, Password};

use super::link::Link;
use super::wire::{self, Reply, limited};
use crate::connection::Messages;
use crate::error::CommandError;
use crate::failure::{is_login, is_outage};
use crate::sync::guard;

/// An attempt dials again after each time-out, and keeps waiting for its earlier calls. So a lost
/// call does not hide a server that has returned, and a slow name server does not fail every call.
const CALLS: u32 = 4;

/// The least time between two attempts to connect. Until then, commands use the failed link.
const PAUSE: Backoff = Backoff::up_to_times(Duration::from_millis(25), 20);

/// After such a pause, a command checks that the link is open. A busy link saves that cost.
const REST: Duration = Duration::from_millis(10);

/// Concurrent commands share one attempt to connect.
type Attempt = Shared<BoxFuture<'static, Reply<Arc<Link>>>>;

pub(super) struct Node {
    pub(super) client: Client,
    password: Option<Password>,
    state: Mutex<State>,
}

struct State {
    link: Attempt,
    /// The time of the attempt, which also identifies it.
    opened: Instant,
    judged: Instant,
    /// The time from which a command replaces a link that has failed, or has never replied.
    expires: Option<Instant>,
    /// The number of attempts since the last reply.
    attempts: u32,
}

impl Node {
    pub(super) fn new(client: Client, password: Option<Password>) -> Arc<Self> {
        let state = Mutex::new(State {
            link: future::pending().boxed().shared(),
            opened: Instant::now(),
            judged: Instant::now(),
            expires: Some(Instant::now()),
            attempts: 0,
        });
        Arc::new(Self {
            client,
            password,
            state,
        })
    }

    /// Returns the time of the last attempt to connect, unless its link works or is just being
    /// replaced, as after a rest.
    pub(super) fn unanswered(&self) -> Option<Instant> {
        let state = guard(&self.state);
        // A failure shortens `expires` to at most `PATIENCE`, so a later one means an open attempt.
        let is_dialing = state.attempts == 1
            && state.expires > Some(state.opened + PATIENCE)
            && state.opened.elapsed() < PATIENCE / 2;
        let has_failed = state.attempts > 0 && !is_dialing;
        (has_failed || state.open().is_some_and(Link::has_ended)).then_some(state.opened)
    }

    /// Sends a command, and judges the link by its reply.
    pub(super) async fn query(&self, words: &[&str]) -> Reply<Value> {
        let (link, opened) = self.link().await?;
        let reply = link.query(words).await;
        self.judge(opened, reply.as_ref().err().filter(|it| is_unfit(it)));
        reply.map_err(|error| self.excuse(error))
    }

    /// Subscribes on another connection. Its failure spares the link, which may be irreplaceable.
    /// Both are probed while `is_due`.
    pub(super) async fn subscribe(
        &self,
        channel: &str,
        is_due: impl Fn() -> bool + Send + 'static,
    ) -> Reply<Messages> {
        let (link, opened) = self.link().await?;
        let client = login(self.client.clone(), self.password.clone()).await?;
        let is_used = Arc::clone(&link.is_used);
        let is_due = move || {
            let is_due = is_due();
            is_used.fetch_or(is_due, Relaxed);
            is_due
        };
        let messages = wire::subscribe(&client, channel, is_due).await;
        let messages = messages.map_err(|error| self.excuse(error))?;
        self.judge(opened, None);
        Ok(link.bind(messages))
    }

    /// Fails the commands that wait for a reply, and ends the subscriptions.
    pub(super) fn close(&self) {
        guard(&self.state).open().inspect(|link| link.close());
    }

    /// Returns the link for a command, and the time at which it was opened.
    async fn link(&self) -> Reply<(Arc<Link>, Instant)> {
        let (attempt, opened) = self.attempt();
        let link = limited(attempt).await?;
        let link = link.inspect_err(|error| self.judge(opened, Some(error)));
        Ok((link.map_err(|error| self.excuse(error))?, opened))
    }

    fn attempt(&self) -> (Attempt, Instant) {
        let mut state = guard(&self.state);
        let now = Instant::now();
        let has_rested = state.expires.is_none() && state.judged + REST <= now;
        let is_lost = |link: &Link| {
            link.has_ended() || link.may_be_forgotten() || (has_rested && link.is_closed())
        };
        if state.expires.is_some_and(|at| at <= now) || state.open().is_some_and(is_lost) {
            let calls = select_all((0..CALLS).map(|earlier| {
                let client = login(self.client.clone(), self.password.clone());
                Box::pin(async move {
                    tokio::time::sleep(earlier * PATIENCE).await;
                    Link::open(client.await?).await
                })
            }));
            state.link = calls.map(|first| first.0).boxed().shared();
            state.opened = now;
            state.expires = Some(now + CALLS * PATIENCE);
            state.attempts = state.attempts.saturating_add(1);
        }
        (state.link.clone(), state.opened)
    }

    fn judge(&self, opened: Instant, failure: Option<&CommandError>) {
        let mut state = guard(&self.state);
        if state.opened == opened {
            state.judged = Instant::now();
            state.attempts = failure.map_or(0, |_| state.attempts);
            state.expires = failure.map(|error| match error {
                // This link will show a recovery. A new one helps only if the address has moved.
                CommandError::Refused(text) if is_outage(text) => opened + PATIENCE,
                _ => opened + PAUSE.ceiling(state.attempts),
            });
        }
    }

    /// Turns a refused login into an outage if the password can change.
    fn excuse(&self, error: CommandError) -> CommandError {
        match error {
            CommandError::Refused(text) if is_login(&text) && self.password.is_some() => {
                CommandError::NotSent(text)
            }
            other => other,
        }
    }
}

impl State {
    fn open(&self) -> Option<&Link> {
        self.link.peek()?.as_deref().ok()
    }
}

/// Returns whether a new connection may do better than the one that had this error.
pub(super) fn is_unfit(error: &CommandError) -> bool {
    !matches!(error, CommandError::Refused(text) if !is_outage(text) && !is_login(text))
}

/// Returns the client with the present password.
async fn login(client: Client, password: Option<Password>) -> Reply<Client> {
    let Some(password) = password else {
        return Ok(client);
    };
    let password = password.ask().await.map_err(CommandError::NotSent)?;
    let info = client.get_connection_info().clone();
    let settings = info.redis_settings().clone().set_password(password);
    Client::open(info.set_redis_settings(settings)).map_err(wire::not_connected)
}
