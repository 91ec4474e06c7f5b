//! A server for the tests of applications.

use std::fmt;
use std::net::SocketAddr;
use std::thread::{self, JoinHandle};

use futures::channel::oneshot;
use synod::test::MemoryCluster;
use synod_zookeeper::wire::SessionId;
use tokio::runtime;

use crate::config::Config;
use crate::error::Error;
use crate::keeper::Keeper;

/// A standalone server on a free loopback port, with its data in memory and the settings of
/// [`Config::standalone`]. `Display` gives the connect string. Dropping it ends the server.
///
/// The server has a thread and a runtime of its own, so the test may block or use any runtime.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), synod_keeper::Error> {
/// let zookeeper = synod_keeper::TestServer::start().await?;
/// assert!(zookeeper.to_string().starts_with("127.0.0.1:"));
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "dropping a test server ends it"]
pub struct TestServer {
    // The order of the fields matters: the end of the keeper ends the thread.
    keeper: Keeper,
    _thread: Joined,
}

/// A thread for whose end the drop waits.
#[derive(Debug)]
struct Joined(Option<JoinHandle<()>>);

impl TestServer {
    /// Starts a server, and returns when it serves clients.
    ///
    /// # Errors
    ///
    /// The operating system refuses a port or a thread.
    pub async fn start() -> Result<Self, Error> {
        let mut config = Config::standalone("");
        config.client_address.port = 0;
        // The events would warn of a port for the node's own clients, which exists in memory only.
        let builder = MemoryCluster::new(1).node(1).on_event(|_| {});
        let (report, started) = oneshot::channel();
        let run = async move {
            let keeper = Keeper::launch(config, builder).await;
            let end = keeper.as_ref().ok().map(|keeper| keeper.outcome.clone());
            drop(report.send(keeper));
            futures::future::OptionFuture::from(end).await;
        };
        let runtime = runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(Error::system)?;
        let thread = thread::Builder::new().name("synod-keeper".into());
        let thread = thread.spawn(move || runtime.block_on(run));
        let thread = thread.map_err(Error::system)?;
        Ok(Self {
            keeper: started.await.map_err(|_| Error::Stopped)??,
            _thread: Joined(Some(thread)),
        })
    }

    /// Returns the address for clients.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.keeper.local_addr()
    }

    /// Closes the connections of all clients, as a fault of the network would. Their sessions stay.
    pub fn drop_connections(&self) {
        self.keeper.shared.disconnect_all();
    }

    /// Expires a session, as if its client had been silent. Its ephemeral nodes are deleted before
    /// any later write takes effect. An unknown id is ignored.
    pub fn expire_session(&self, id: i64) {
        let shared = &self.keeper.shared;
        shared.input(|machine, _| machine.expire(SessionId(id)));
    }
}

impl fmt::Display for TestServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.local_addr().fmt(f)
    }
}

impl Drop for Joined {
    fn drop(&mut self) {
        // A panic of the thread has been printed.
        self.0.take().map(JoinHandle::join);
    }
}
