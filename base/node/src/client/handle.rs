//! The handle to a client.

use alloc::sync::Arc;
use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;

use bytes::Bytes;
use synod_core::client::ClientError;
use synod_core::replicated_log::Entry;
use synod_core::{LogIndex, ReadLevel, SessionToken};

use crate::mailbox::{Answer, Cost, Full, Inbox, Promise, StatusWatch};

/// The reply to a request of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientReply {
    /// What the state machine returned.
    pub response: Bytes,
    /// The index of a command in the log, or the last entry that a read has seen.
    pub index: LogIndex,
}

impl ClientReply {
    /// Returns a token for [`ReadLevel::Session`]: reads of other clients with it see this state.
    #[must_use]
    pub const fn token(&self) -> SessionToken {
        SessionToken(self.index)
    }
}

/// The error of a request of a client.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientCallError {
    /// The request failed. The inner error says whether it may have taken effect.
    #[error(transparent)]
    Failed(#[from] ClientError),
    /// Too many requests are under way, or their answers are not fetched. The request was not sent.
    #[error("{0} requests wait already")]
    Full(usize),
    /// Too many bytes of commands, queries and answers are under way. The request was not sent.
    #[error("more than {0} bytes of requests would wait")]
    FullBytes(usize),
    /// The client is closed. The request was not sent.
    #[error("the client is closed")]
    Closed,
}

impl ClientCallError {
    /// Returns whether the request may have taken effect, or may still.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Failed(error) => error.may_have_effect(),
            Self::Full(_) | Self::FullBytes(_) | Self::Closed => false,
        }
    }
}

pub(super) type RequestResult = Result<ClientReply, ClientCallError>;

pub(super) enum Request {
    Submit(Bytes, Duration, Promise<RequestResult>),
    Read(Bytes, ReadLevel, Duration, Promise<RequestResult>),
    Close,
}

pub(super) struct Shared {
    pub(super) inbox: Inbox<Request>,
    /// Used only for the end of the client.
    pub(super) status: StatusWatch,
}

/// A guard that closes the client when the last handle is dropped.
struct Last(Arc<Shared>);

impl Drop for Last {
    fn drop(&mut self) {
        let _closed = self.0.inbox.push_free(Request::Close);
    }
}

/// A handle to a client of a replicated service. Clones are cheap and share one session, and the
/// client ends when the last one is dropped.
///
/// Several requests may be under way at the same time. Their order is not defined.
#[derive(Clone)]
pub struct ClientHandle(Arc<Last>);

impl ClientHandle {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self(Arc::new(Last(shared)))
    }

    /// Submits a command, which takes effect at most once, within the given time. Dropping the
    /// future does not cancel it.
    pub fn submit(&self, command: Bytes, within: Duration) -> Requested {
        let bytes = command.len();
        self.send(bytes, |promise| Request::Submit(command, within, promise))
    }

    /// Queries the state machine within the given time. At [`ReadLevel::Session`] the answer
    /// includes all that the token has seen and all earlier replies to this client.
    pub fn read(&self, query: Bytes, level: ReadLevel, within: Duration) -> Requested {
        let bytes = query.len();
        self.send(bytes, |promise| {
            Request::Read(query, level, within, promise)
        })
    }

    /// Closes the client: it accepts no more requests, completes those under way and closes its
    /// session. Returns when the client has ended.
    pub async fn close(&self) {
        let shared = &self.0.0;
        let _closed = shared.inbox.push_free(Request::Close);
        shared.status.ended().await;
    }

    fn send(
        &self,
        bytes: usize,
        request: impl FnOnce(Promise<RequestResult>) -> Request,
    ) -> Requested {
        let inbox = &self.0.0.inbox;
        let cost = Cost {
            held: bytes + Entry::OVERHEAD,
            ..Cost::ONE
        };
        let sent = inbox.ask(cost, request);
        Requested(sent.map_err(|full| match full {
            Full::Closed => ClientCallError::Closed,
            Full::Requests => ClientCallError::Full(inbox.limits().requests),
            Full::Bytes | Full::Held => ClientCallError::FullBytes(inbox.limits().held),
        }))
    }
}

crate::debug::opaque!(ClientHandle);

/// The future reply to a request of a client.
#[must_use = "the request is under way, its result is here"]
pub struct Requested(Result<Answer<RequestResult>, ClientCallError>);

impl Future for Requested {
    type Output = RequestResult;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<RequestResult> {
        let answer = match &mut self.0 {
            Ok(answer) => answer,
            Err(error) => return Poll::Ready(Err(error.clone())),
        };
        // The driver of the client was dropped, so the outcome is unknown.
        let unknown = || Err(ClientError::Unknown.into());
        let outcome = Pin::new(answer).poll(cx);
        outcome.map(|outcome| outcome.unwrap_or_else(unknown))
    }
}

crate::debug::opaque!(Requested);
