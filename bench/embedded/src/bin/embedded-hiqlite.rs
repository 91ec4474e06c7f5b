//! A node of hiqlite, for the program `embedded`. The kinds are `memory` and `sqlite`.

use clap::Parser as _;
use hiqlite::{CacheVariants, Client, LogSync, Node, NodeConfig, Param, Row};
use synod_bench::Result;
use synod_bench_embedded::{Level, Place, START, Store, serve};

const CREATE: &str = "CREATE TABLE IF NOT EXISTS pairs (key TEXT PRIMARY KEY, value BLOB)";
const PUT: &str = "INSERT OR REPLACE INTO pairs VALUES ($1, $2)";
const GET: &str = "SELECT value FROM pairs WHERE key = $1";

#[tokio::main]
async fn main() -> Result {
    let place = Place::parse();
    let nodes = (1..).zip(place.addresses.chunks(2));
    let nodes = nodes.map(|(id, addresses)| Node {
        id,
        addr_raft: addresses[0].clone(),
        addr_api: addresses[1].clone(),
    });
    let config = NodeConfig {
        node_id: place.position as u64 + 1,
        nodes: nodes.collect(),
        listen_addr_api: "127.0.0.1".into(),
        listen_addr_raft: "127.0.0.1".into(),
        secret_api: "only for a benchmark".into(),
        secret_raft: "only for a benchmark".into(),
        // By default, hiqlite acknowledges a write before it is on disk.
        wal_sync: LogSync::Immediate,
        ..NodeConfig::default()
    };
    let start = async {
        let client = hiqlite::start_node_with_cache::<Pairs>(config).await?;
        client.wait_until_healthy_db().await;
        client.execute(CREATE, Vec::new()).await?;
        Result::Ok(client)
    };
    let client = tokio::time::timeout(START, start).await??;
    match place.kind.as_str() {
        "memory" => serve(InMemory(client)).await,
        _ => serve(InSqlite(client)).await,
    }
}

#[derive(Debug)]
struct Pairs;

impl CacheVariants for Pairs {
    fn hiqlite_cache_index(&self) -> usize {
        0
    }

    fn hiqlite_cache_variants() -> &'static [(usize, &'static str)] {
        &[(0, "Pairs")]
    }
}

/// The state is in memory, and its log on disk.
struct InMemory(Client);

impl Store for InMemory {
    async fn leads(&self) -> bool {
        let metrics = self.0.metrics_cache().await;
        metrics
            .is_ok_and(|it| it.state.is_leader() && it.membership_config.voter_ids().count() == 3)
    }

    async fn put(&self, key: String, value: Vec<u8>) -> Result {
        Ok(self.0.put_bytes(Pairs, key, value, None).await?)
    }

    /// This store has only local reads.
    async fn get(&self, key: String, _: Level) -> Result<Option<impl AsRef<[u8]>>> {
        Ok(self.0.get_bytes(Pairs, key).await?)
    }
}

struct InSqlite(Client);

impl Store for InSqlite {
    async fn leads(&self) -> bool {
        let metrics = self.0.metrics_db().await;
        metrics
            .is_ok_and(|it| it.state.is_leader() && it.membership_config.voter_ids().count() == 3)
    }

    async fn put(&self, key: String, value: Vec<u8>) -> Result {
        self.0.execute(PUT, vec![key.into(), value.into()]).await?;
        Ok(())
    }

    async fn get(&self, key: String, level: Level) -> Result<Option<impl AsRef<[u8]>>> {
        let key = vec![Param::from(key)];
        let mut rows: Vec<Value> = match level {
            Level::Local => self.0.query_map(GET, key).await?,
            Level::Linearizable | Level::Lease => self.0.query_consistent_map(GET, key).await?,
        };
        Ok(rows.pop().map(|Value(bytes)| bytes))
    }
}

struct Value(Vec<u8>);

impl From<&mut Row<'_>> for Value {
    fn from(row: &mut Row<'_>) -> Self {
        Self(row.get("value"))
    }
}
