//! The part of the application that is the same on both servers.

use serde::{Deserialize, Serialize};
use synod::node::stream::Tunnel;
use synod::{Client, Replicated, Server, ServerBuilder, StartError};
use tokio::sync::watch;

/// The state that the handlers of one process share.
#[derive(Clone, Debug)]
pub struct App {
    /// The streams of peers.
    pub peers: Tunnel,
    /// The streams of remote clients.
    pub clients: Tunnel,
    /// `None` until the node has started. The server must run earlier, because a start may wait for
    /// peers.
    local: watch::Sender<Option<Client<Sum>>>,
}

impl App {
    pub(crate) fn new(peers: Tunnel, clients: Tunnel) -> Self {
        Self {
            peers,
            clients,
            local: watch::Sender::new(None),
        }
    }

    /// Starts the node of this process, or starts it again after it has stopped.
    ///
    /// Any program that reaches the port of the application also reaches the tunnels. So beyond
    /// loopback, the start fails unless `node` has `tls` or `trusted_network(true)`.
    ///
    /// # Errors
    ///
    /// As for [`ServerBuilder::start`].
    pub async fn start(&self, node: ServerBuilder) -> Result<Server<Sum>, StartError> {
        let server = node
            .peer_network(self.peers.clone())
            .client_network(self.clients.clone())
            .start(Sum::default())
            .await?;
        self.local.send_replace(Some(server.client()));
        Ok(server)
    }

    pub(crate) async fn sum(&self) -> Result<u64, String> {
        let client = self.local.borrow().clone().ok_or("the node is starting")?;
        client.query(&()).await.map_err(|error| error.to_string())
    }
}

/// The sum of all commands.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Sum(u64);

impl Replicated for Sum {
    type Command = u64;
    type Response = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, number: u64) -> u64 {
        self.0 = self.0.saturating_add(number);
        self.0
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }
}
