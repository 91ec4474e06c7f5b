//! The way from a client to the servers.

use std::sync::Arc;

use synod_core::NodeId;
use synod_core::client::{ClientRequest, ClientResponse};
use synod_node::client::{AskError, ClientTransport};

use super::remote::Remote;
use crate::endpoint::Endpoint;
use crate::error::RequestError;
use crate::runtime::Runtime;
use crate::wire::Call;

/// The servers that a client asks.
pub(crate) enum Route {
    /// The server in this process, which forwards requests to the leader.
    Local(Arc<Endpoint>),
    Remote(Remote),
}

impl Route {
    pub(super) async fn call(&self, to: NodeId, call: Call) -> Result<ClientResponse, AskError> {
        match self {
            Self::Local(endpoint) => Ok(endpoint.call(call).await),
            Self::Remote(remote) => remote.call(to, call).await,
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

#[async_trait::async_trait]
impl ClientTransport for Route {
    async fn ask(&self, to: NodeId, request: ClientRequest) -> Result<ClientResponse, AskError> {
        self.call(to, Call::Session(request)).await
    }
}
