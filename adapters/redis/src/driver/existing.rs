//! A connection of the application.

use alloc::sync::Arc;
use core::fmt;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};

use redis::Client;
use redis::aio::ConnectionLike;

use super::wire;
use crate::connection::{Connection, Messages};
use crate::error::CommandError;

/// A connection that the application has opened, such as a `ConnectionManager`. It must reconnect by itself. Renewals stall
/// while the runtime of this connection is busy, which [`Reconnecting`](super::Reconnecting) avoids.
#[derive(Clone)]
pub struct Existing<C> {
    address: String,
    client: Client,
    connection: C,
    client_rests: Arc<AtomicBool>,
}

impl<C> Existing<C> {
    /// Sends commands over `connection`, and subscribes to wake-ups by `client`, which names the same server.
    pub fn new(client: Client, connection: C) -> Self {
        Self {
            address: wire::address(&client),
            client,
            connection,
            client_rests: Arc::default(),
        }
    }
}

#[async_trait::async_trait]
impl<C: ConnectionLike + Clone + Send + Sync + 'static> Connection for Existing<C> {
    fn address(&self) -> &str {
        &self.address
    }

    async fn command(&self, words: &[&str]) -> Result<Vec<u8>, CommandError> {
        let reply = wire::query(self.connection.clone(), words).await;
        reply.map(wire::text)
    }

    async fn subscribe(&self, channel: &str) -> Result<Option<Messages>, CommandError> {
        let rests = Arc::clone(&self.client_rests);
        let messages = wire::subscribe(&self.client, channel, move || !rests.load(Relaxed));
        messages.await.map(Some)
    }

    fn for_locks(&self, _: bool) -> Option<(Box<dyn Connection>, bool)> {
        let own = Self::new(self.client.clone(), self.connection.clone());
        Some((Box::new(own), false))
    }

    fn set_resting(&self, client_rests: bool) {
        self.client_rests.store(client_rests, Relaxed);
    }
}

impl<C> fmt::Debug for Existing<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Existing").field(&self.address).finish()
    }
}
