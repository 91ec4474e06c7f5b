//! Requests to single servers.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;
use std::time::Duration;

use futures::future::join_all;
use synod_core::NodeId;

use super::AdminError;
use crate::client::Dialler;
use crate::runtime::lock;
use crate::status::NodeStatus;
use crate::wire::{Framed, Operation, Request, Response};

/// The time-out for the response of one server.
pub(super) const ANSWER: Duration = Duration::from_secs(5);

/// The pause between two attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// The servers of a cluster, with at most one idle connection to each.
pub(super) struct Nodes {
    pub(super) dialler: Dialler,
    idle: Mutex<BTreeMap<NodeId, Framed>>,
}

impl Nodes {
    pub(super) fn new(dialler: Dialler) -> Self {
        Self {
            dialler,
            idle: Mutex::default(),
        }
    }

    pub(super) fn is_listed(&self, node: NodeId) -> bool {
        self.dialler.servers.contains_key(&node)
    }

    pub(super) async fn statuses(
        &self,
        within: Duration,
    ) -> BTreeMap<NodeId, Result<NodeStatus, AdminError>> {
        let nodes = Vec::from_iter(self.dialler.servers.keys().copied());
        let asked = nodes
            .into_iter()
            .map(|node| async move { (node, self.status(node, within).await) });
        join_all(asked).await.into_iter().collect()
    }

    pub(super) async fn status(
        &self,
        node: NodeId,
        within: Duration,
    ) -> Result<NodeStatus, AdminError> {
        match self.ask(node, Operation::Status, within).await? {
            Response::Status(status) if status.node == node => Ok(*status),
            Response::Status(other) => Err(AdminError::WrongNode {
                address: self.dialler.servers[&node].clone(),
                found: other.node,
            }),
            other => Err(AdminError::refused(node, other)),
        }
    }

    /// Sends an operation without a result to all of `nodes` at the same time, and returns the failures.
    pub(super) async fn tell(
        &self,
        nodes: Vec<NodeId>,
        operation: &Operation,
    ) -> BTreeMap<NodeId, AdminError> {
        let told = nodes.into_iter().map(|node| async move {
            match self.ask(node, operation.clone(), ANSWER).await {
                Ok(Response::Done(_)) => None,
                Ok(other) => Some((node, AdminError::refused(node, other))),
                Err(error) => Some((node, error)),
            }
        });
        join_all(told).await.into_iter().flatten().collect()
    }

    pub(super) async fn ask(
        &self,
        node: NodeId,
        operation: Operation,
        within: Duration,
    ) -> Result<Response, AdminError> {
        let (response, framed) = self.begin(node, operation, within).await?;
        lock(&self.idle).insert(node, framed);
        Ok(response)
    }

    /// Returns the first response to an operation, and the connection.
    pub(super) async fn begin(
        &self,
        node: NodeId,
        operation: Operation,
        within: Duration,
    ) -> Result<(Response, Framed), AdminError> {
        let (request, idle) = (Request::Admin(operation), lock(&self.idle).remove(&node));
        let exchange = async {
            // The server may have closed the idle connection. Operations are idempotent, so a second attempt is safe.
            if let Some(mut framed) = idle
                && let Ok(response) = framed.exchange(&request).await
            {
                return Ok((response, framed));
            }
            let mut framed = self.dialler.connect(node).await?;
            Ok((framed.exchange(&request).await?, framed))
        };
        self.wait(node, within, Box::pin(exchange)).await
    }

    /// Waits for input from a server, and names its address in an error.
    pub(super) async fn wait<T>(
        &self,
        node: NodeId,
        within: Duration,
        input: impl Future<Output = io::Result<T>>,
    ) -> Result<T, AdminError> {
        let address = self
            .dialler
            .servers
            .get(&node)
            .ok_or(AdminError::Unlisted(node))?;
        let input = self.dialler.runtime.timeout_io(within, input).await;
        input.map_err(|error| AdminError::Unreachable {
            address: address.clone(),
            error,
        })
    }
}
