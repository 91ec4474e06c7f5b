//! The lock server.

use std::sync::Arc;

use futures::StreamExt as _;
use synod_core::Clock as _;
use synod_lock::backend::Wakeups;
use synod_lock::replicated::{LockMachine, LogLocks, TICK, Ticker};
use synod_monitor::Task;

use super::log::Log;
use crate::endpoint::Rules;
use crate::engine::{App as _, Raw};
use crate::error::StartError;
use crate::runtime::Runtime;
use crate::server::{Server, ServerBuilder};

/// A running node of a cluster that serves locks. Dropping it starts a graceful shutdown.
#[derive(Debug)]
#[must_use = "dropping a server shuts it down"]
pub struct LockService {
    server: Server,
}

impl LockService {
    /// Starts a server whose state is a table of locks, and the task that expires leases while this node leads.
    ///
    /// # Errors
    ///
    /// As for [`ServerBuilder::start`].
    pub async fn start(builder: ServerBuilder) -> Result<Self, StartError> {
        let runtime = Runtime::current()?;
        let watches = Wakeups::default();
        let woken = watches.clone();
        let machine = LockMachine::new(move |owner| _ = woken.wake(owner));
        // Version 1 changes no rule. It shuts out the release 0.1.0.
        let app = Raw(machine, vec![|_| (), LockMachine::upgrade]);
        let mut rules = Rules::default();
        rules.release.version = app.version();
        rules.awaits_all_members = true;
        rules.changes = Some(Arc::new(move |query| {
            let client = LockMachine::watching_client(query)?;
            Some(watches.notices(client).map(drop).boxed())
        }));
        let server = builder.host(Box::new(app), rules).await?;
        let node = server.node().clone();
        let mut ticker = Ticker::new(Log::Local(server.raw_client()), runtime.clone());
        runtime.clone().spawn(async move {
            let task = Task::start("lock_ticks", node.node().0);
            let mut tick = Ok(());
            while let Ok(status) = node.status().await {
                // Only while the node runs, because its shutdown also fails a tick.
                task.attempted(runtime.now(), &tick);
                tick = if status.leader == Some(node.node()) {
                    ticker.tick().await
                } else {
                    Ok(())
                };
                runtime.sleep(TICK).await;
            }
        });
        Ok(Self { server })
    }

    /// Returns the backend for a client in this process. It works on followers, too, and ends with this server.
    #[must_use]
    pub fn backend(&self) -> LogLocks {
        LogLocks::new(Log::Local(self.server.raw_client()))
    }

    /// Returns the server, for its readiness, status and shutdown.
    pub const fn server(&self) -> &Server {
        &self.server
    }
}
