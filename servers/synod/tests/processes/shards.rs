//! One server for each shard, as in `docs/using/groups.md`.

use std::path::Path;

use futures::future::try_join_all;
use synod::{Client, Server, StartError};
use synod_hashring::KeyHash;
use synod_testkit::net::reserve_ports;
use synod_testkit::open_files::reserve_clusters;

use crate::support::{Counters, all_ready, stop_all};

const SHARDS: u16 = 4;

/// The name of a host, its address, and its first port.
type Host<'a> = (&'a str, &'a str, u16);

async fn start(
    own: &str,
    hosts: &[Host<'_>],
    data: &Path,
) -> Result<Vec<Server<Counters>>, StartError> {
    let starts = (0..SHARDS).map(|shard| {
        let peer = |(name, ip, port): &Host<'_>| format!("{name}={ip}:{}", port + shard);
        Server::named(format!("orders-{shard}"), own)
            .peers(Vec::from_iter(hosts.iter().map(peer)).join(","))
            .data(data.join(shard.to_string()))
            .start(Counters::default())
    });
    try_join_all(starts).await
}

fn client(shards: &[Server<Counters>], key: &str) -> Client<Counters> {
    let shard = KeyHash::of(key.as_bytes()).0 % u64::from(SHARDS);
    shards[shard as usize].client()
}

#[tokio::test]
async fn each_host_reaches_each_key() {
    // Twelve nodes need a few more files than one cluster with clients.
    reserve_clusters(2);
    let root = tempfile::tempdir().unwrap();
    let mut ports = reserve_ports().step_by(SHARDS.into());
    let hosts = ["a", "b", "c"].map(|name| (name, "127.0.0.1", ports.next().unwrap()));
    let starts = hosts.map(async |(name, ..)| start(name, &hosts, &root.path().join(name)).await);
    let started = try_join_all(starts).await.unwrap();

    for (count, shards) in (1..).zip(&started) {
        all_ready(shards).await;
        for key in (0..20).map(|number| format!("key-{number}")) {
            assert_eq!(client(shards, &key).submit(key).await, Ok(count));
        }
    }
    for shards in &started {
        stop_all(shards).await;
    }
}
