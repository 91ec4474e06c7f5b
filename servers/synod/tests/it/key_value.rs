//! Servers whose logs are in SQLite, on virtual time.

#[path = "../../../../base/node/examples/own_io/sqlite.rs"]
pub(crate) mod sqlite;

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use synod::ServerBuilder;
use synod::node::key_value::{Edit, Key, KeyValue, KeyValueStorage, Result, Visit};
use tokio::time::sleep;

use crate::support::{
    Site, all_founded, assert_says, compacting, on_each_log, patient, serve, stop_all,
};

/// A store that the test can change while its node runs.
#[derive(Clone)]
struct Shared(Arc<Mutex<sqlite::Sqlite>>);

impl KeyValue for Shared {
    fn scan(&mut self, keys: RangeInclusive<Key>, visit: Visit<'_>) -> Result {
        self.0.lock().unwrap().scan(keys, visit)
    }

    fn write(&mut self, edits: Vec<Edit>) -> Result {
        self.0.lock().unwrap().write(edits)
    }
}

/// Returns node `k` with the directory `directory`, and its store.
fn on_sqlite(site: &Site, k: u64, directory: u64) -> (ServerBuilder, Shared) {
    let mut shared = None;
    let storage = KeyValueStorage::open(site.data(directory), |path| {
        let store = sqlite::open(path)?;
        // These tests lose no power.
        store.0.pragma_update(None, "synchronous", "OFF")?;
        Ok(shared.insert(Shared(Arc::new(Mutex::new(store)))).clone())
    });
    let node = site.node(k).data(site.data(directory));
    (node.storage(storage.unwrap()), shared.unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lags_gets_a_snapshot_and_all_restart() {
    let site = Site::new(3);
    let start = |k| serve(compacting(on_sqlite(&site, k, k).0));
    let mut servers = join_all((1..=3).map(start)).await;
    all_founded(&servers).await;
    servers.pop().unwrap().shutdown().await.unwrap();
    for count in 1..=5 {
        assert_eq!(patient(&servers[0]).submit("a".into()).await, Ok(count));
    }
    for server in &servers {
        assert_eq!(patient(server).query("a").await, Ok(5));
        server.node().snapshot().await.unwrap();
    }
    servers.push(start(3).await);
    assert_eq!(patient(&servers[2]).query("a").await, Ok(5));
    assert!(servers[2].node().status().await.unwrap().snapshot.0 > 5);
    stop_all(&servers).await;

    let servers = join_all((1..=3).map(start)).await;
    assert_eq!(patient(&servers[2]).submit("a".into()).await, Ok(6));
}

#[tokio::test(start_paused = true)]
async fn a_server_keeps_within_the_limit_of_its_storage() {
    const LIMIT: u64 = 2 << 20;
    let site = Site::new(1);
    let start = |limit| {
        let storage = KeyValueStorage::open(site.data(1), |path| {
            let store = sqlite::open(path)?;
            store.0.pragma_update(None, "synchronous", "OFF")?;
            Ok(store)
        });
        serve(site.node(1).storage(storage.unwrap().limit_bytes(limit)))
    };
    let key = |k: u64| format!("{k:30000}");

    // These commands have more bytes than the limit, but the state stays small.
    let server = start(LIMIT).await;
    for count in 1..=100 {
        assert_eq!(patient(&server).submit(key(0)).await, Ok(count));
    }
    let mut submitted = Ok(1);
    for k in 1..100 {
        if submitted.is_ok() {
            submitted = patient(&server).submit(key(k)).await;
        }
    }
    assert_says(submitted, "the disk is full");
    let file_bytes = site.data(1).join("log.db").metadata().unwrap().len();
    assert!(file_bytes <= LIMIT, "{file_bytes}");
    server.shutdown().await.unwrap();

    let server = start(4 * LIMIT).await;
    assert_eq!(patient(&server).submit(key(0)).await, Ok(101));
}

#[tokio::test(start_paused = true)]
async fn a_server_repairs_its_rows_and_is_restored_and_recovered() {
    on_each_log(|protocol| async move {
        let site = Site::new(1);
        let node = |directory| on_sqlite(&site, 1, directory).0.protocol(protocol);
        let (first, store) = on_sqlite(&site, 1, 1);
        let server = serve(first.protocol(protocol)).await;
        assert_eq!(patient(&server).submit("a".into()).await, Ok(1));
        let metrics = server.node().metrics();
        assert!(metrics.disk_used_bytes > 0 && metrics.disk_free_bytes > 0);

        // Only the head and the seal stay. A start would refuse this store.
        let sql = "DELETE FROM log WHERE key NOT IN (SELECT min(key) FROM log UNION SELECT max(key) FROM log)";
        assert!(store.0.lock().unwrap().0.execute(sql, ()).unwrap() > 0);
        drop(store);
        sleep(Duration::from_secs(70)).await;
        assert_eq!(patient(&server).submit("a".into()).await, Ok(2));
        sleep(Duration::from_secs(15)).await;
        assert_eq!(server.node().metrics().disk_damaged, 0);
        assert!(server.node().status().await.unwrap().compacted.0 > 0);

        let file = site.root.path().join("backup");
        site.admin().backup(&file).await.unwrap();
        server.shutdown().await.unwrap();
        let order = format!("{}\n", server.node().node().0);
        std::fs::write(site.data(1).join("recover"), order).unwrap();
        node(2).restore(&file).await.unwrap();
        for directory in [1, 2] {
            let server = serve(node(directory)).await;
            assert_eq!(patient(&server).submit("a".into()).await, Ok(3));
            server.shutdown().await.unwrap();
        }
        assert!(!site.data(1).join("recover").exists());
    })
    .await;
}
