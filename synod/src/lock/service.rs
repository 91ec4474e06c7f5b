//! The lock server.

use synod_core::Clock as _;
use synod_lock::backend::Wakeups;
use synod_lock::replicated::{LockMachine, LogLocks, TICK, Ticker};
use synod_monitor::Task;

use super::log::Log;
use crate::error::StartError;
use crate::runtime::Runtime;
use crate::server::{Server, ServerBuilder};

/// A running node of a cluster that serves locks. Dropping it starts a graceful shutdown.
#[derive(Debug)]
#[must_use = "dropping a server shuts it down"]
pub struct LockService {
    server: Server,
    wakeups: Wakeups,
}

impl LockService {
    /// Starts a server whose state is a table of locks, and the task that expires leases while this node leads.
    ///
    /// # Errors
    ///
    /// As for [`ServerBuilder::start`].
    pub async fn start(builder: ServerBuilder) -> Result<Self, StartError> {
        let (runtime, wakeups) = (Runtime::current()?, Wakeups::default());
        let clients = wakeups.clone();
        let machine = LockMachine::new(move |owner| {
            clients.wake(owner);
        });
        let service = Self {
            server: builder.start_raw(machine).await?,
            wakeups,
        };
        let (node, mut ticker) = (
            service.server.node().clone(),
            Ticker::new(service.log(), runtime.clone()),
        );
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
        Ok(service)
    }

    /// Returns the backend for a client in this process. It works on followers, too, and ends with this server.
    #[must_use]
    pub fn backend(&self) -> LogLocks {
        LogLocks::new(self.log())
    }

    /// Returns the server, for its readiness, status and shutdown.
    pub const fn server(&self) -> &Server {
        &self.server
    }

    fn log(&self) -> Log {
        Log::Local(self.server.raw_client(), self.wakeups.clone())
    }
}
