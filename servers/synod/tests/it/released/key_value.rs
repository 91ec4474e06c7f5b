//! Logs in the rows of a key-value store, as a release has stored them.

use std::path::Path;

use synod::node::key_value::{Edit, KeyValue as _, KeyValueStorage, Result};
use synod_testkit::recorded;
use synod_testkit::recording::{lines, parse_words};

use super::Cluster;
use crate::key_value::sqlite::{self, Sqlite};
use crate::support::*;

fn open(directory: &Path) -> Result<Sqlite> {
    let store = sqlite::open(directory)?;
    // This test loses no power.
    store.0.pragma_update(None, "synchronous", "OFF")?;
    Ok(store)
}

fn put(row: &str) -> Edit {
    let (key, value) = row.split_once('=').unwrap();
    let key = parse_words(key)[..].try_into().unwrap();
    Edit::Put(key, parse_words(value).into())
}

#[tokio::test(start_paused = true)]
async fn a_cluster_continues_on_every_protocol() {
    let recording = recorded!("0d6dc23b", "key_value.txt");
    for protocol in PROTOCOLS {
        let mut cluster = Cluster::unpack(&recording, protocol.as_str());
        for id in 1..=3 {
            let rows = lines(&recording, &format!("row {protocol}/{id} "));
            let mut store = open(&cluster.site.data(id)).unwrap();
            store.write(rows.into_iter().map(put).collect()).unwrap();
        }
        cluster.configure = |node, data| node.storage(KeyValueStorage::open(data, open).unwrap());
        cluster.count_on(protocol).await;
    }
}
