//! The server of distributed limiters.

use std::time::Duration;

use synod_core::{Clock as _, ReadLevel};
use synod_monitor::Task;

use super::state::LimitState;
use super::store::LogLimits;
use crate::error::StartError;
use crate::runtime::Runtime;
use crate::server::{Server, ServerBuilder};

const TICK: Duration = Duration::from_millis(100);

/// A running node of a cluster that stores the usage of limiters. Dropping it starts a graceful shutdown.
#[derive(Debug)]
#[must_use = "dropping a server shuts it down"]
pub struct LimitService {
    server: Server<LimitState>,
}

impl LimitService {
    /// Starts a server, and the task that advances the time of its table while this node leads.
    ///
    /// # Errors
    ///
    /// As for [`ServerBuilder::start`].
    pub async fn start(builder: ServerBuilder) -> Result<Self, StartError> {
        let runtime = Runtime::current()?;
        let server = builder.start(LimitState::default()).await?;
        let (node, client) = (server.node().clone(), server.client());
        let ticker = LogLimits::new(client.clone(), runtime.clone());
        runtime.clone().spawn(async move {
            let task = Task::start("limit_ticks", node.node().0);
            let mut tick = Ok(());
            while let Ok(status) = node.status().await {
                // Only while the node runs, because its shutdown also fails a tick.
                task.attempted(runtime.now(), &tick);
                // A query that fails must not stop the time of the table.
                let is_due = status.leader == Some(node.node())
                    && client.query_at(&(), ReadLevel::Stale).await != Ok(0);
                tick = if is_due {
                    ticker.submit(None).await.map(drop)
                } else {
                    Ok(())
                };
                runtime.sleep(TICK).await;
            }
        });
        Ok(Self { server })
    }

    /// Returns the server, for a client in this process, and for its readiness, status and shutdown.
    pub const fn server(&self) -> &Server<LimitState> {
        &self.server
    }
}
