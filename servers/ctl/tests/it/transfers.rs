//! The snapshots on their way, in `status`.

use std::time::Duration;

use serde_json::Value;
use synod::ClientBuilder;
use synod::core::replicated_log::LogLimits;
use synod_testkit::wait::retry;

use crate::support::{Cluster, Sum};

#[test]
fn status_shows_a_transfer_at_both_ends_until_it_is_complete() {
    let cluster = Cluster::new();
    let start = |n, bytes_per_second| {
        let limits = LogLimits {
            retained_entries: 0,
            ..LogLimits::default()
        };
        let node = cluster.builder(n, 3);
        let node = node.node(|it| it.shutdown_grace(Duration::from_millis(100)));
        let node = node.raft(move |it| it.limits(limits).snapshot_bandwidth(bytes_per_second));
        cluster.runtime.spawn(node.start(Sum::default()))
    };
    let started = |start| -> synod::Server<Sum> {
        let joined: Result<Result<_, _>, _> = cluster.runtime.block_on(start);
        joined.unwrap().unwrap()
    };
    let servers = [0, 1, 2].map(|n| start(n, 20)).map(started);
    cluster.until("status --check", |it| it.is_ok());
    cluster.runtime.block_on(async {
        servers[2].shutdown().await.unwrap();
        for server in &servers[..2] {
            // Each session makes the snapshot longer, so that its transfer outlasts the checks.
            for _ in 0..20 {
                let client = ClientBuilder::new("orders", &cluster.nodes[0].client_address);
                let client = client.build::<Sum>().unwrap();
                client
                    .with_timeout(Duration::from_secs(30))
                    .submit(1)
                    .await
                    .unwrap();
            }
            server.node().snapshot().await.unwrap();
        }
    });

    let _receiver = started(start(2, 20));
    let lines = [
        " sends node orders-2 the snapshot up to entry ",
        "node orders-2 receives the snapshot up to entry ",
        " MB/s",
    ];
    cluster.until("status", |it| {
        lines.iter().all(|line| it.out.contains(line))
    });
    // A busy node may not answer in time, and a new leader begins the transfer again.
    let ends = || {
        let status: Value = serde_json::from_str(&cluster.run("status --json").out).ok()?;
        let nodes = status["nodes"].as_array()?.iter();
        let ends = nodes.filter_map(|it| it["details"]["transfers"].get(0));
        Some(Vec::from_iter(ends.filter(|it| it["bytes"] != 0).cloned()))
    };
    let is_slow = |end: &Value| end["bytes_per_second"].as_u64().unwrap() < 100;
    let is_steady = |ends: &Vec<Value>| {
        let senders = ends.iter().filter(|it| !it["to"].is_null()).count();
        (ends.len(), senders) == (2, 1) && ends.iter().all(is_slow)
    };
    for end in retry(|| ends().unwrap_or_default(), is_steady) {
        let number = |key: &str| end[key].as_u64().unwrap();
        assert!(
            (1..number("size_bytes")).contains(&number("bytes")),
            "{end}"
        );
    }

    for server in &servers[..2] {
        cluster.runtime.block_on(server.shutdown()).unwrap();
    }
    let _senders = [0, 1].map(|n| start(n, 1 << 20)).map(started);
    cluster.until("status --check", |it| {
        it.is_ok() && !it.out.contains("the snapshot")
    });
}
