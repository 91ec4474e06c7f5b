//! The way of a response from a connection back to its caller.

use std::sync::Arc;

use futures::channel::oneshot;
use futures::{FutureExt as _, TryFutureExt as _};
use synod_core::client::{ClientResponse, RequestId};
use synod_core::machine::QueueMap;
use synod_node::client::{AskError, Joined};

use crate::wire::{KeepAlive, Many};

/// The outcome of a request that has travelled with others, and its keep-alives if it goes on alone.
pub(super) type Part<'a> = (Joined<'a>, Option<Arc<KeepAlive>>);

/// The caller of a call. A connection renumbers its calls, so this has the caller's own numbers.
pub(super) enum Reply {
    One {
        id: RequestId,
        sender: oneshot::Sender<Result<ClientResponse, AskError>>,
        alive: Option<Arc<KeepAlive>>,
    },
    Many {
        ids: Vec<RequestId>,
        sender: oneshot::Sender<Result<Vec<Part<'static>>, AskError>>,
    },
}

impl Reply {
    /// Gives the caller a result that holds for all its requests. It may have given up this attempt.
    pub(super) fn send(self, result: Result<ClientResponse, AskError>) {
        match self {
            Self::One { id, sender, alive } => {
                // End the attempt first, or it could hold back the retry.
                drop(alive);
                _ = sender.send(result.map(|it| ClientResponse { id, ..it }));
            }
            Self::Many { ids, sender } => {
                let copy =
                    |id, it: &ClientResponse| Joined::Answered(ClientResponse { id, ..it.clone() });
                let each = |it| ids.into_iter().map(|id| (copy(id, &it), None)).collect();
                _ = sender.send(result.map(each));
            }
        }
    }

    /// Gives the caller the responses to the [`Many`] with the number `of`, and adds the requests
    /// without one to those that are `sent`. Returns whether the responses fit the call.
    pub(super) fn send_parts(
        self,
        of: RequestId,
        responses: Vec<Option<ClientResponse>>,
        sent: &mut QueueMap<RequestId, Self>,
    ) -> bool {
        let Self::Many { ids, sender } = self else {
            return false;
        };
        if ids.len() != responses.len() {
            return false;
        }
        let part = |(position, (id, response))| {
            if let Some(response) = response {
                return (Joined::Answered(response), None);
            }
            let ((sender, response), alive) = (oneshot::channel(), Some(Arc::default()));
            let reply = Self::One {
                id,
                sender,
                alive: alive.clone(),
            };
            sent.insert(Many::id_of(of, position), reply);
            (Joined::Open(answer(response).boxed()), alive)
        };
        let parts = ids.into_iter().zip(responses).enumerate().map(part);
        _ = sender.send(Ok(parts.collect()));
        true
    }

    pub(super) fn is_canceled(&self) -> bool {
        match self {
            Self::One { sender, .. } => sender.is_canceled(),
            Self::Many { sender, .. } => sender.is_canceled(),
        }
    }

    pub(super) fn poll_canceled(&mut self, cx: &mut std::task::Context<'_>) -> bool {
        match self {
            Self::One { sender, .. } => sender.poll_canceled(cx).is_ready(),
            Self::Many { sender, .. } => sender.poll_canceled(cx).is_ready(),
        }
    }
}

/// Waits for what a [`Reply`] sends. A connection that ends drops it.
pub(super) fn answer<T>(
    receiver: oneshot::Receiver<Result<T, AskError>>,
) -> impl Future<Output = Result<T, AskError>> + Unpin {
    receiver.unwrap_or_else(|_| Err(AskError::Broken))
}
