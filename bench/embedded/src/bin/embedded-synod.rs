//! A node of synod, for the program `embedded`. The kinds are `memory`, `lease` and `tables`.

#[expect(dead_code, reason = "the part `service` has more commands")]
#[path = "../../../servers/src/bin/service/map.rs"]
mod map;

use std::time::Duration;

use bytes::Bytes;
use clap::Parser as _;
use synod::tables::Tables;
use synod::{Api, Client, ReadLevel, Server};
use synod_bench::Result;
use synod_bench_embedded::{Level, Place, Store, serve};

use map::{CLUSTER, Command, DiskMap, Map};

#[tokio::main]
async fn main() -> Result {
    let place = Place::parse();
    let peers = place.addresses.iter().step_by(2).enumerate();
    let peers = Vec::from_iter(peers.map(|(position, address)| format!("n{position}={address}")));
    let mut server = Server::named(CLUSTER, format!("n{}", place.position))
        .peers(peers.join(","))
        .data("db");
    if place.kind == "lease" {
        let (lease, drift) = (Duration::from_millis(100), Duration::from_millis(10));
        server = server.raft(move |raft| raft.leader_lease(lease, drift));
    }
    if place.kind == "tables" {
        let server = server.start_durable(Tables::<DiskMap>::open("tables")?);
        serve(Node::from(server.await?)).await
    } else {
        serve(Node::from(server.start(Map::default()).await?)).await
    }
}

struct Node<S> {
    client: Client<S>,
    server: Server<S>,
}

impl<S: Api> From<Server<S>> for Node<S> {
    fn from(server: Server<S>) -> Self {
        let client = server.client();
        Self { client, server }
    }
}

/// The results of the two maps, of which only the one on tables can fail.
trait Outcome<T> {
    fn result(self) -> Result<T>;
}

impl<T> Outcome<T> for T {
    fn result(self) -> Result<T> {
        Ok(self)
    }
}

impl<T> Outcome<T> for std::result::Result<T, synod::tables::Error> {
    fn result(self) -> Result<T> {
        Ok(self?)
    }
}

impl<S> Store for Node<S>
where
    S: Api<Command = Command, Query = String>,
    S::Response: Outcome<()>,
    S::Answer: Outcome<Option<Bytes>>,
{
    async fn leads(&self) -> bool {
        let node = self.server.node();
        node.leader() == Some(node.node())
    }

    async fn put(&self, key: String, value: Vec<u8>) -> Result {
        let value = value.into();
        let response = self.client.submit(Command::Put { key, value });
        response.await?.result()
    }

    async fn get(&self, key: String, level: Level) -> Result<Option<impl AsRef<[u8]>>> {
        let level = match level {
            Level::Linearizable => ReadLevel::Linearizable,
            Level::Lease => ReadLevel::Lease,
            Level::Local => ReadLevel::Stale,
        };
        self.client.query_at(&key, level).await?.result()
    }
}
