//! A state, and the directories and ports of a cluster.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::{Client, Replicated, Server, ServerBuilder};
use tempfile::TempDir;

pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Counters(BTreeMap<String, u64>);

impl Replicated for Counters {
    type Command = String;
    type Response = u64;
    type Query = String;
    type Answer = u64;

    fn apply(&mut self, name: String) -> u64 {
        *self
            .0
            .entry(name)
            .and_modify(|count| *count += 1)
            .or_insert(1)
    }

    fn query(&self, name: &String) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }
}

/// Returns a free address. Its port is below those of outgoing connections, so it stays free while a server restarts.
pub(crate) fn free_address() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    loop {
        let port = 20_000
            + (std::process::id() % 40 * 300 + NEXT.fetch_add(1, Ordering::Relaxed)) % 12_000;
        let address = format!("127.0.0.1:{port}");
        if TcpListener::bind(&address).is_ok() {
            return address;
        }
    }
}

pub(crate) struct Site {
    pub(crate) root: TempDir,
    pub(crate) peers: synod::Addresses,
    pub(crate) servers: synod::Addresses,
}

impl Site {
    pub(crate) fn new(nodes: u64) -> Self {
        let list = || {
            String::from_iter((1..=nodes).map(|id| format!("{id}={},", free_address())))
                .parse()
                .unwrap()
        };
        Self {
            root: TempDir::new().unwrap(),
            peers: list(),
            servers: list(),
        }
    }

    pub(crate) fn data(&self, id: u64) -> PathBuf {
        self.root.path().join(id.to_string())
    }

    pub(crate) fn node(&self, id: u64) -> ServerBuilder {
        Server::builder("orders", id)
            .peers(&self.peers)
            .clients(&self.servers[&synod::NodeId(id)])
            .data(self.data(id))
    }

    pub(crate) async fn found(
        &self,
        configure: impl Fn(ServerBuilder) -> ServerBuilder,
    ) -> Vec<Server<Counters>> {
        let start =
            |id: &synod::NodeId| configure(self.node(id.0).found(true)).start(Counters::default());
        futures::future::try_join_all(self.peers.keys().map(start))
            .await
            .unwrap()
    }

    pub(crate) async fn client<S: Replicated>(&self) -> Client<S> {
        Client::connect("orders", &self.servers)
            .await
            .unwrap()
            .with_timeout(PATIENCE)
    }
}

/// Stops the follower of two nodes, and lets all time-outs of the leader pass in virtual time.
pub(crate) async fn outlast_the_follower(nodes: [&synod::node::Handle; 2]) {
    let led = nodes[0].wait_for_status(|status| status.leader.is_some(), PATIENCE);
    let first_leads = led.await.unwrap().leader == Some(nodes[0].node());
    nodes[usize::from(first_leads)].shutdown().await;
    tokio::time::pause();
    tokio::time::sleep(PATIENCE).await;
}

/// Asserts that `result` is an error with this text in it.
#[track_caller]
pub(crate) fn assert_says<T>(result: Result<T, impl std::fmt::Display>, text: &str) {
    let said = result.map_or_else(|error| error.to_string(), |_| "no error".into());
    assert!(said.contains(text), "{said:?} lacks {text:?}");
}
