//! The way from a client to the servers.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _};
use synod_core::NodeId;
use synod_core::client::{ClientRequest, ClientResponse};
use synod_node::client::{AskError, ClientTransport};

use super::remote::Remote;
use crate::endpoint::Endpoint;
use crate::error::RequestError;
use crate::runtime::Runtime;
use crate::wire::Call;

type Asking<'a> = BoxFuture<'a, Result<ClientResponse, AskError>>;

/// The servers that a client asks.
pub(crate) enum Route {
    /// The server in this process, which forwards requests to the leader.
    Local(Arc<Endpoint>),
    Remote(Remote),
}

impl Route {
    /// Returns the future of a call. Each route has a box of its own size, because a local call is much larger.
    pub(super) fn call(&self, to: NodeId, call: Call) -> Asking<'_> {
        match self {
            Self::Local(endpoint) => endpoint.call(call).map(Ok).boxed(),
            Self::Remote(remote) => remote.call(to, call).boxed(),
        }
    }

    /// Refuses a new request if the only server has ended. A command that was sent earlier may have had an effect.
    pub(super) fn check_running(&self) -> Result<(), RequestError> {
        match self {
            Self::Local(endpoint) if endpoint.outcome.get().is_some() => {
                Err(RequestError::Stopped(endpoint.hint()))
            }
            Self::Local(_) | Self::Remote(_) => Ok(()),
        }
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        match self {
            Self::Local(endpoint) => vec![endpoint.node.node()],
            Self::Remote(remote) => remote.dialler.servers.keys().copied().collect(),
        }
    }

    pub(super) fn runtime(&self) -> &Runtime {
        match self {
            Self::Local(endpoint) => &endpoint.runtime,
            Self::Remote(remote) => &remote.dialler.runtime,
        }
    }

    /// Returns the probable reason for a request without an answer.
    pub(super) fn hint(&self) -> String {
        match self {
            Self::Local(endpoint) => endpoint.hint(),
            Self::Remote(remote) => remote.dialler.reachability.hint(),
        }
    }
}

impl ClientTransport for Route {
    // `async_trait` would box the future a second time.
    fn ask<'a, 'f>(&'a self, to: NodeId, request: ClientRequest) -> Asking<'f>
    where
        'a: 'f,
    {
        self.call(to, Call::Session(request))
    }
}
