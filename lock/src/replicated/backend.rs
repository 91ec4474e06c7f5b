//! The client's side of a replicated table.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::fmt;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _};
use synod_core::{Clock, Decode, Encode as _, LogIndex};

use super::codec::{Command, Query, Response};
use super::machine::{PAGE, TICK};
use crate::backend::{Backend, LockServer, Wakeups};
use crate::error::ServerError;
use crate::fence::Linearizable;
use crate::protocol::{ClientId, Operation, Outcome, Owner, Request};

/// The access to a log whose state machine is a [`LockMachine`](super::LockMachine).
#[async_trait::async_trait]
pub trait LockLog: Send + Sync + 'static {
    /// Commits a command and returns its response. The command may be applied more than once, so the log needs no sessions.
    async fn submit(&self, command: Bytes) -> Result<Bytes, ServerError>;

    /// Answers a query linearizably.
    async fn query(&self, query: Bytes) -> Result<Bytes, ServerError>;

    /// Returns the wake-ups for a client: from the [`Wakeups`] that a replica in this process feeds, or by [`watch_wakeups`].
    fn wakeups(&self, client: ClientId) -> BoxStream<'static, Owner>;
}

/// The [`Backend`] for a table in a replicated log. Each acquisition, renewal and release is one entry.
pub struct LogLocks {
    log: Box<dyn LockLog>,
    /// The wake-ups that arrive in responses.
    own: Wakeups,
}

impl LogLocks {
    /// Creates the backend of one client.
    pub fn new(log: impl LockLog) -> Self {
        Self {
            log: Box::new(log),
            own: Wakeups::default(),
        }
    }
}

/// Returns the wake-ups for a remote client. `watch` gets a query, and yields its answer after changes. Answers may be stale.
pub fn watch_wakeups(
    client: ClientId,
    watch: impl FnOnce(Bytes) -> BoxStream<'static, Bytes>,
) -> BoxStream<'static, Owner> {
    let mut known = Vec::new();
    let news = move |answer| {
        let mut woken: Vec<(Owner, LogIndex)> = parse(answer).unwrap_or_default();
        let earlier = core::mem::replace(&mut known, woken.clone());
        woken.retain(|wakeup| earlier.binary_search(wakeup).is_err());
        stream::iter(woken).map(|(owner, _)| owner)
    };
    watch(Query::Woken(client).to_bytes())
        .flat_map(news)
        .boxed()
}

pub(super) fn parse<T: Decode>(response: Bytes) -> Result<T, ServerError> {
    match Response::decode_all(response) {
        Ok(Response::Done(value)) => Ok(value),
        Ok(Response::Invalid(rule)) => Err(ServerError::Unusable(format!(
            "{rule}; check that the servers are not older than this client"
        ))),
        Ok(Response::Full(limit)) => Err(ServerError::Unreachable(format!(
            "its table has {limit} holders and waiters, which is the limit"
        ))),
        Err(error) => Err(ServerError::Unusable(format!(
            "its response is unreadable ({error}); check that this cluster serves locks"
        ))),
    }
}

impl Backend for LogLocks {
    type Strength = Linearizable;

    fn into_servers(self, _: &Arc<dyn Clock>) -> Vec<Arc<dyn LockServer>> {
        vec![Arc::new(self)]
    }
}

#[async_trait::async_trait]
impl LockServer for LogLocks {
    async fn execute(&self, request: &Request) -> Result<Outcome, ServerError> {
        if request.operation == Operation::Inspect {
            let query = Query::Inspect(request.name.clone()).to_bytes();
            return parse(self.log.query(query).await?).map(Outcome::Leases);
        }
        let command = Command::Request(request.clone()).to_bytes();
        let (mut outcome, wake): (_, Vec<Owner>) = parse(self.log.submit(command).await?)?;
        for owner in wake {
            self.own.wake(owner);
        }
        if let Outcome::Blocked { retry_after, .. } = &mut outcome {
            // No lease expires between ticks, and the tick wakes the waiter.
            *retry_after = retry_after.saturating_add(2 * TICK);
        }
        Ok(outcome)
    }

    async fn names(&self, after: &str, limit: usize) -> Result<Vec<Arc<str>>, ServerError> {
        let mut names = Vec::new();
        loop {
            let query = Query::Names {
                after: names.last().cloned().unwrap_or_else(|| after.into()),
                limit: PAGE.min(limit - names.len()) as u32,
            };
            let page: Vec<String> = parse(self.log.query(query.to_bytes()).await?)?;
            let is_last = page.len() < PAGE;
            names.extend(page.into_iter().map(Arc::from));
            if is_last || names.len() >= limit {
                return Ok(names);
            }
        }
    }

    fn wakeups(&self, client: ClientId) -> BoxStream<'static, Owner> {
        stream::select(self.own.subscribe(client), self.log.wakeups(client)).boxed()
    }
}

impl fmt::Debug for LogLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogLocks").finish_non_exhaustive()
    }
}
