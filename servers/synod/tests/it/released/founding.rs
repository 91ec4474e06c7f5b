//! The directories of clusters that a release has begun to found or to restore.

use synod::Protocol;
use synod_testkit::recorded;
use synod_testkit::recording::lines;

use super::Cluster;
use crate::support::*;

fn recording() -> String {
    recorded!("0d6dc23b", "founding.txt")
}

/// Starts the founders with their recorded settings, and runs `init`. Returns their ids.
async fn found(name: &str) -> Vec<u64> {
    let cluster = Cluster::unpack(&recording(), name);
    let started = cluster.start(|_, node| {
        let node = node.wait_for_init(true).weights("node-1=3");
        node.start(Counters::default())
    });
    let admin = cluster.client().build_admin().unwrap();
    let (servers, init) = tokio::join!(started, admin.init());
    init.unwrap();
    assert_eq!(patient(&servers[0]).submit("new".into()).await, Ok(1));
    Vec::from_iter(servers.iter().map(id))
}

#[tokio::test(start_paused = true)]
async fn nodes_that_have_waited_for_init_found_their_cluster() {
    found("waiting").await;
}

/// A node draws a new id unless its file `members` has an offer with the weights of its settings.
#[tokio::test(start_paused = true)]
async fn founders_keep_the_ids_that_they_have_offered() {
    let ids = format!("{:?}", found("offered").await);
    assert_eq!(ids, lines(&recording(), "ids ")[0]);
}

#[tokio::test(start_paused = true)]
async fn a_restored_node_that_has_never_started_makes_the_others_voters() {
    let cluster = Cluster::unpack(&recording(), "restored");
    cluster.count_on(Protocol::Raft).await;
}
