//! Opens connections to servers, and checks that each is the expected node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use synod_core::NodeId;
use synod_node::stream::Security;

use crate::addresses::Addresses;
use crate::cluster::Cluster;
use crate::endpoint::Reachability;
use crate::runtime::Runtime;
use crate::wire::{Framed, Request, Response};

/// The time-out for TCP. It is shorter than that of a request's first attempt, so that the request is known to be unsent.
const CONNECT: Duration = Duration::from_millis(800);

/// The time-out for everything: the name, TCP, TLS and the greeting.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// The settings for connections to the servers of a cluster.
pub(crate) struct Dialler {
    pub(crate) servers: Addresses,
    pub(crate) cluster: Option<Cluster>,
    pub(crate) security: Arc<dyn Security>,
    pub(crate) runtime: Runtime,
    pub(crate) reachability: Reachability,
}

impl Dialler {
    /// Connects to a node, and records the outcome.
    pub(crate) async fn connect(&self, node: NodeId) -> io::Result<Framed> {
        let address = self.servers.get(&node).ok_or(io::ErrorKind::NotFound)?;
        let greeted = self
            .runtime
            .timeout_io(HANDSHAKE, self.greet(node, address))
            .await;
        match &greeted {
            Ok(_) => self.reachability.reached(node),
            Err(error) => self.reachability.failed(node, error),
        }
        greeted
    }

    async fn greet(&self, node: NodeId, address: &str) -> io::Result<Framed> {
        let stream = self.runtime.connect(address, CONNECT).await?;
        let secured = self.security.connect(node, stream).await?;
        if !secured.identity.certifies(node) {
            return Err(io::Error::other("its certificate is for another node"));
        }
        let mut framed = Framed::new(secured.stream);
        let Some(cluster) = &self.cluster else {
            return Ok(framed);
        };
        let why = match framed.exchange(&Request::Hello(cluster.id, node)).await {
            Ok(Response::Done(_)) => return Ok(framed),
            Ok(Response::Refused(_, why)) => return Err(io::Error::other(why)),
            Ok(_) => "an unexpected response".into(),
            Err(error) => error.to_string(),
        };
        Err(io::Error::other(format!(
            "{why} (is this the address for clients, and do both ends or neither use TLS?)"
        )))
    }
}
