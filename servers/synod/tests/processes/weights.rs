//! The weights of the first voters.

use std::time::Duration;

use futures::StreamExt as _;
use synod::test::MemoryCluster;
use synod::{Server, ServerBuilder};

use crate::pods::Log;
use crate::support::{
    Counters, PATIENCE, PROTOCOLS, all_founded, as_voter, id, join_clusters, patient, refuses,
    serve, stop_all,
};

/// Of these four voters, node 1 and any other one are a quorum.
const WEIGHTS: &str = "node-1=2";

const IGNORES: &str = "ignores the setting `weights`";

async fn start(
    cluster: &MemoryCluster,
    adjust: impl Fn(u64, ServerBuilder) -> ServerBuilder,
) -> Vec<Server<Counters>> {
    let start = |k, node| adjust(k, node).start(Counters::default());
    let servers = cluster.start(start).await.unwrap();
    all_founded(&servers).await;
    servers
}

/// Asserts that the nodes 1 and 2 are a quorum, and the nodes 3 and 4 none.
async fn assert_weighted(cluster: &MemoryCluster, servers: &[Server<Counters>]) {
    for (isolated, writer, is_quorum) in [([3, 4], 0, true), ([1, 2], 2, false)] {
        isolated.into_iter().for_each(|k| cluster.isolate(k));
        tokio::time::sleep(Duration::from_secs(5)).await;
        let client = servers[writer]
            .client()
            .with_timeout(Duration::from_secs(5));
        let written = client.submit("probe".into()).await;
        assert_eq!(written.is_ok(), is_quorum, "{written:?}");
        isolated.into_iter().for_each(|k| cluster.reconnect(k));
    }
    patient(&servers[0]).submit("probe".into()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn founders_have_their_weights_through_a_replacement_and_restarts() {
    join_clusters(PROTOCOLS.map(async |protocol| {
        let (cluster, log) = (MemoryCluster::new(4), Log::default());
        let adjust = |k, node| log.of(node, k).protocol(protocol).weights(WEIGHTS);
        let mut servers = start(&cluster, adjust).await;
        assert_weighted(&cluster, &servers).await;

        let (admin, former) = (cluster.client().build_admin().unwrap(), id(&servers[0]));
        servers[0].shutdown().await.unwrap();
        cluster.wipe(1);
        servers[0] = as_voter(&admin, 1, serve(adjust(1, cluster.node(1)))).await;
        assert_ne!(id(&servers[0]), former);
        assert_weighted(&cluster, &servers).await;

        stop_all(&servers).await;
        let servers = start(&cluster, adjust).await;
        assert_weighted(&cluster, &servers).await;
        assert!(!log.has(&[IGNORES]), "{}", log.text());

        stop_all(&servers).await;
        let servers = start(&cluster, |k, it| adjust(k, it).weights("node-3=2")).await;
        assert_weighted(&cluster, &servers).await;
        assert!(log.has(&[IGNORES]), "{}", log.text());
    }))
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_takes_the_weights() {
    let root = tempfile::tempdir().unwrap();
    let backup = root.path().join("backup");
    let old = serve(MemoryCluster::new(1).node(1)).await;
    patient(&old).submit("a".into()).await.unwrap();
    old.node().backup_to(&backup).await.unwrap();

    join_clusters(PROTOCOLS.map(async |protocol| {
        let (cluster, log) = (MemoryCluster::new(4), Log::default());
        let adjust = |k: u64, node| {
            let node = log.of(node, k).protocol(protocol).weights(WEIGHTS);
            node.data(root.path().join(format!("{protocol}-{k}")))
        };
        adjust(1, cluster.node(1)).restore(&backup).await.unwrap();
        let servers = start(&cluster, adjust).await;
        assert_eq!(patient(&servers[0]).query("a").await, Ok(1));
        assert_weighted(&cluster, &servers).await;
        assert!(!log.has(&[IGNORES]), "{}", log.text());
    }))
    .await;
}

#[tokio::test(start_paused = true)]
async fn founders_with_different_weights_found_nothing() {
    let (cluster, log) = (MemoryCluster::new(3), Log::default());
    let start = cluster.start(|k, node| {
        let node = log.of(node, k).weights(format!("node-{k}=3"));
        node.start(Counters::default())
    });
    assert!(tokio::time::timeout(PATIENCE, start).await.is_err());
    assert!(log.has(&["node-2 has other weights"]), "{}", log.text());
}

#[tokio::test(start_paused = true)]
async fn wrong_weights_are_refused() {
    for (weights, text) in [
        ("", r#""" must be NAME=WEIGHT"#),
        ("node-1", r#""node-1" must be NAME=WEIGHT"#),
        ("node-1=0", "from 1 to 1000"),
        ("node-1=1001", "from 1 to 1000"),
        ("node-1=1, NODE-1=2", "for the second time"),
        ("node-9=2", r#""node-9" must be one of the first voters"#),
    ] {
        refuses(MemoryCluster::new(3).node(1).weights(weights), text).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_quorum_that_is_no_majority_starts_the_services() {
    let cluster = MemoryCluster::new(3);
    let adjust = |_, node: ServerBuilder| node.weights("node-1=3");
    stop_all(&start(&cluster, adjust).await).await;

    // The first ordered commands need the time of the other clocks, as a service does.
    let alone = serve(adjust(1, cluster.node(1))).await;
    let mut responses = patient(&alone).submit_all(["a".into()]);
    assert_eq!(responses.next().await, Some(Ok(1)));
}
