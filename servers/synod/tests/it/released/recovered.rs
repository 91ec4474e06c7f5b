//! A cluster that a release has recovered from one survivor, and the nodes that it has superseded.

use std::fs;
use std::time::Duration;

use futures::future::join_all;
use synod::{Protocol, Server};
use synod_testkit::recorded;
use synod_testkit::recording::unpack;
use synod_testkit::wait::eventually;

use super::Cluster;
use crate::support::*;

const RELEASES: [&str; 2] = ["92fbec9e", "0d6dc23b"];

fn unpack_cluster(release: &str, name: &str, protocol: Protocol) -> Cluster {
    let recording = recorded!(release, "recovered.txt");
    Cluster::unpack(&recording, &format!("{name}/{protocol}"))
}

/// Unpacks the former cluster, with the directory of one node from the recovered cluster.
fn beside_former_nodes(release: &str, protocol: Protocol, id: u64) -> Cluster {
    let cluster = unpack_cluster(release, "former", protocol);
    let directory = cluster.site.data(id);
    if directory.exists() {
        fs::remove_dir_all(&directory).unwrap();
    }
    let recording = recorded!(release, "recovered.txt");
    unpack(
        &recording,
        &format!("recovered/{protocol}/{id}"),
        &directory,
    );
    cluster
}

async fn start(cluster: &Cluster, protocol: Protocol, nodes: &[u64]) -> Vec<Server<Counters>> {
    let start = |id: &u64| serve(cluster.node(*id).protocol(protocol));
    soon(join_all(nodes.iter().map(start))).await
}

async fn assert_superseded(servers: &[Server<Counters>]) {
    for server in servers {
        let ready = async || server.ready(Duration::from_millis(100)).await;
        eventually(async || {
            ready()
                .await
                .is_err_and(|it| it.to_string().contains("is superseded"))
        })
        .await;
    }
}

#[tokio::test]
async fn a_recovered_cluster_continues() {
    for release in RELEASES {
        on_each_log(async |protocol| {
            let cluster = unpack_cluster(release, "recovered", protocol);
            cluster.count_on(protocol).await;
        })
        .await;
    }
}

/// Only the directory of node 3 exists, and has the order to recover.
#[tokio::test(start_paused = true)]
async fn a_survivor_carries_out_its_stored_order() {
    let cluster = unpack_cluster("0d6dc23b", "ordered", Protocol::Raft);
    let servers = start(&cluster, Protocol::Raft, &[1, 2, 3]).await;
    wait_for(servers[0].node(), |it| it.voters.len() == 3).await;
    let client = patient(&servers[0]);
    assert_eq!(client.query("early").await, Ok(3));
    assert_eq!(client.submit("late".into()).await, Ok(1));
}

/// Only the lineage of the survivor shows that the other two belong to its former cluster.
#[tokio::test]
async fn a_survivor_stops_the_nodes_of_its_former_cluster() {
    for release in RELEASES {
        on_each_log(async |protocol| {
            let cluster = beside_former_nodes(release, protocol, 3);
            assert_superseded(&start(&cluster, protocol, &[1, 2, 3]).await[..2]).await;
        })
        .await;
    }
}

/// The answer of another node than the survivor counts only if its lineage has the survivor's
/// address.
#[tokio::test(start_paused = true)]
async fn a_node_that_has_joined_the_survivor_stops_a_former_node() {
    let cluster = beside_former_nodes("0d6dc23b", Protocol::Raft, 2);
    assert_superseded(&start(&cluster, Protocol::Raft, &[1, 2]).await[..1]).await;
}

/// The two nodes are a majority, and the survivor does not run.
#[tokio::test]
async fn superseded_nodes_remember_their_stop() {
    for release in RELEASES {
        on_each_log(async |protocol| {
            let cluster = unpack_cluster(release, "superseded", protocol);
            assert_superseded(&start(&cluster, protocol, &[1, 2]).await).await;
        })
        .await;
    }
}
