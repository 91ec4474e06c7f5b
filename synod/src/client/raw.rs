//! The client for commands and queries as bytes.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _};
use synod_core::client::{ClientAnswer, ClientError, RequestId};
use synod_core::{Clock as _, LogIndex, ReadLevel, SessionToken};
use synod_node::client::{ClientCallError, ClientReply};
use synod_time::{Backoff, timeout};

use super::Route;
use super::sessions::{Counted, Sessions};
use crate::error::RequestError;
use crate::runtime::fresh_seed;
use crate::wire::{Call, LONG_POLL, MAX_PAYLOAD, RecentQuery, digest};

/// How long a replica may take for the first attempt of a query with bounded staleness.
const ATTEMPT: Duration = Duration::from_secs(1);

/// The pause before another replica is asked.
const PAUSE: Duration = Duration::from_millis(20);

/// A watch leaves a replica that has not heard from a leader for this long.
const WATCH_STALENESS: Duration = Duration::from_secs(1);

/// The most watches and queries with bounded staleness under way. More would fill the connection, and delay commands.
const MAX_RECENT: u32 = 2048;

/// A client of a [`StateMachine`](synod_core::StateMachine) over bytes. [`Client`](crate::Client) describes the methods
/// and their errors.
#[derive(Clone)]
pub struct RawClient {
    shared: Arc<Shared>,
    timeout: Duration,
}

struct Shared {
    route: Arc<Route>,
    sessions: Sessions,
    /// The latest entry that a request has seen.
    seen: AtomicU64,
    /// The replica for queries with bounded staleness, modulo the number of nodes.
    replica: AtomicUsize,
    /// The number of those queries that are under way.
    recent: AtomicU32,
}

impl RawClient {
    pub(crate) fn new(route: Route) -> Self {
        let shared = Shared {
            route: Arc::new(route),
            sessions: Sessions::default(),
            seen: AtomicU64::new(0),
            recent: AtomicU32::new(0),
            replica: AtomicUsize::new(fresh_seed() as usize),
        };
        Self {
            shared: Arc::new(shared),
            timeout: Duration::from_secs(10),
        }
    }

    /// Returns a clone with another time-out for its requests.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
    }

    /// Submits a command, which is applied at most once.
    pub async fn submit(&self, command: Bytes) -> Result<Bytes, RequestError> {
        check_length(&command)?;
        self.shared.route.check_running()?;
        let session = self.shared.sessions.choose(&self.shared.route);
        self.finish(session.handle.submit(command, self.timeout).await)
    }

    /// Answers a query at a level of consistency.
    pub async fn query_at(
        &self,
        query: Bytes,
        mut level: ReadLevel,
    ) -> Result<Bytes, RequestError> {
        check_length(&query)?;
        if let ReadLevel::Session(token) = &mut level {
            *token = self.token().max(*token);
        }
        self.shared.route.check_running()?;
        let session = self.shared.sessions.choose(&self.shared.route);
        self.finish(session.handle.read(query, level, self.timeout).await)
    }

    /// Answers a query with bounded staleness.
    pub async fn query_within(
        &self,
        query: Bytes,
        max_staleness: Duration,
    ) -> Result<Bytes, RequestError> {
        self.ask_replicas(query, max_staleness, None).await
    }

    /// Returns the answer to a query, and then each answer that differs from the one before.
    #[must_use]
    pub fn watch(&self, query: Bytes) -> BoxStream<'static, Result<Bytes, RequestError>> {
        let next = |state: Option<(Self, Bytes, Option<u64>)>| async {
            let (client, query, known) = state?;
            let staleness = known.map_or(Duration::ZERO, |_| WATCH_STALENESS);
            let answer = client.ask_replicas(query.clone(), staleness, known).await;
            let continues = !matches!(
                answer,
                Err(RequestError::Refused(_)
                    | RequestError::Overloaded(_)
                    | RequestError::Stopped(_))
            );
            let known = answer.as_deref().ok().map(digest);
            Some((answer, continues.then_some((client, query, known))))
        };
        stream::unfold(Some((self.clone(), query, None)), next)
            .fuse()
            .boxed()
    }

    /// Returns a token for all that this client and its clones have seen.
    #[must_use]
    pub fn token(&self) -> SessionToken {
        SessionToken(LogIndex(self.shared.seen.load(Relaxed)))
    }

    /// Ends the sessions and waits for that, unless clones of this client remain.
    pub async fn close(self) {
        if let Some(shared) = Arc::into_inner(self.shared) {
            shared.sessions.close().await;
        }
    }

    /// Asks one replica after another, until one has an answer whose digest is not `unless`.
    async fn ask_replicas(
        &self,
        query: Bytes,
        max_staleness: Duration,
        unless: Option<u64>,
    ) -> Result<Bytes, RequestError> {
        check_length(&query)?;
        let Shared {
            route,
            replica,
            recent,
            ..
        } = &*self.shared;
        if recent.load(Relaxed) >= MAX_RECENT {
            let why =
                format!("{MAX_RECENT} watches and queries with bounded staleness are under way");
            return Err(RequestError::Overloaded(why));
        }
        let _under_way = Counted::new(recent);
        let (runtime, nodes) = (route.runtime(), route.nodes());
        let asked = RecentQuery {
            id: RequestId(0),
            query,
            max_staleness,
            seen: self.token().0,
            unless,
        };
        let wait = unless.map_or(Duration::ZERO, |_| LONG_POLL);
        let mut until = runtime.now() + wait + self.timeout;
        let mut timeouts = 0;
        while runtime.now() < until {
            route.check_running()?;
            let at = replica.load(Relaxed) % nodes.len();
            let call = route.call(nodes[at], Call::Recent(asked.clone()));
            let attempt = Backoff::new(ATTEMPT, Duration::MAX).ceiling(timeouts);
            let within = attempt.saturating_add(wait).min(until.since(runtime.now()));
            let response = timeout(runtime, within, call).await.ok();
            if response.is_none() {
                timeouts += 1;
            }
            match response
                .and_then(Result::ok)
                .map(|response| response.answer)
            {
                Some(ClientAnswer::Read { index, response }) => {
                    return self.finish(Ok(ClientReply { response, index }));
                }
                Some(ClientAnswer::Refused(why)) => return Err(RequestError::Refused(why)),
                Some(ClientAnswer::Busy) if unless.is_some() => {
                    until = runtime.now() + wait + self.timeout;
                    timeouts = 0;
                }
                Some(_) | None => {
                    replica.store(at + 1, Relaxed);
                    runtime.sleep(PAUSE).await;
                }
            }
        }
        self.finish(Err(ClientError::TimedOut.into()))
    }

    fn finish(&self, result: Result<ClientReply, ClientCallError>) -> Result<Bytes, RequestError> {
        use ClientCallError::{Closed, Failed, Full, FullBytes};
        let hint = || self.shared.route.hint();
        let reply = result.map_err(|error| match error {
            Failed(ClientError::TimedOut) => RequestError::Unavailable {
                within: self.timeout,
                hint: hint(),
            },
            Failed(ClientError::Refused(why)) => RequestError::Refused(why),
            Failed(ClientError::ResponseLost) => {
                RequestError::ResultLost("it is too long, or was no longer kept for a retry".into())
            }
            Full(_) | FullBytes(_) => RequestError::Overloaded(error.to_string()),
            Closed => RequestError::Refused("the runtime of this client has ended".into()),
            _ => RequestError::Unknown { hint: hint() },
        })?;
        self.shared.seen.fetch_max(reply.index.0, Relaxed);
        Ok(reply.response)
    }
}

/// Refuses a request that would end the connection of all others.
fn check_length(request: &Bytes) -> Result<(), RequestError> {
    match request.len() {
        0..=MAX_PAYLOAD => Ok(()),
        len => Err(RequestError::Refused(format!(
            "the request has {len} bytes, the limit is {MAX_PAYLOAD}"
        ))),
    }
}

impl fmt::Debug for RawClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("nodes", &self.shared.route.nodes())
            .finish_non_exhaustive()
    }
}
