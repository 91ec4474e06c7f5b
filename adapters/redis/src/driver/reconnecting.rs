//! A connection that is opened on demand.

use alloc::sync::Arc;
use core::fmt;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use futures::future::{BoxFuture, FutureExt as _, Shared};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client};

use super::wire;
use crate::connection::{Connection, Messages};
use crate::error::CommandError;

/// Servers and firewalls close idle connections, and a command that finds this out has an unknown outcome.
const MAX_IDLE: Duration = Duration::from_secs(25);

/// A multiplexed connection that the first command opens on its own runtime. After a failure, the next command opens another.
/// It has no time-outs: the caller drops a command that takes too long.
pub struct Reconnecting {
    address: String,
    client: Client,
    /// The link, and the time of its last command.
    current: Mutex<Option<(Arc<Link>, Instant)>>,
}

struct Link {
    /// Concurrent commands share one attempt to connect.
    connection: Shared<BoxFuture<'static, Result<MultiplexedConnection, CommandError>>>,
    has_failed: AtomicBool,
}

/// A command in flight. If it is dropped without a reply, the peer may have vanished without closing the socket.
struct Pending {
    link: Arc<Link>,
    keeps_link: bool,
}

impl Reconnecting {
    /// Uses the address, the login and the settings for TCP and TLS of `client`. Does no I/O.
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self {
            address: client.get_connection_info().addr().to_string(),
            client,
            current: Mutex::default(),
        }
    }

    fn link(&self) -> Arc<Link> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        current.take_if(|(link, used)| {
            link.has_failed.load(Ordering::Relaxed) || now - *used > MAX_IDLE
        });
        let (link, used) =
            current.get_or_insert_with(|| (Arc::new(Link::new(self.client.clone())), now));
        *used = now;
        Arc::clone(link)
    }
}

impl Link {
    fn new(client: Client) -> Self {
        let connect = async move {
            let config = AsyncConnectionConfig::new()
                .set_connection_timeout(None)
                .set_response_timeout(None);
            client
                .get_multiplexed_async_connection_with_config(&config)
                .await
                .map_err(wire::not_connected)
        };
        Self {
            connection: connect.boxed().shared(),
            has_failed: AtomicBool::new(false),
        }
    }
}

#[async_trait::async_trait]
impl Connection for Reconnecting {
    fn address(&self) -> &str {
        &self.address
    }

    async fn command(&self, words: &[&str]) -> Result<Vec<u8>, CommandError> {
        let mut pending = Pending {
            link: self.link(),
            keeps_link: false,
        };
        let reply = wire::command(pending.link.connection.clone().await?, words).await;
        pending.keeps_link = match &reply {
            Ok(_) => true,
            // After a failover, the address may lead to the new primary.
            Err(CommandError::Refused(error)) => !error.starts_with("READONLY"),
            Err(CommandError::NotSent(_) | CommandError::NoReply(_)) => false,
        };
        reply
    }

    async fn subscribe(&self, channel: &str) -> Result<Option<Messages>, CommandError> {
        wire::subscribe(&self.client, channel).await.map(Some)
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if !self.keeps_link {
            self.link.has_failed.store(true, Ordering::Relaxed);
        }
    }
}

impl fmt::Debug for Reconnecting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Reconnecting").field(&self.address).finish()
    }
}
