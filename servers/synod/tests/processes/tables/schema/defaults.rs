//! Rollouts that add a field with `#[serde(default)]` alone.

use std::collections::{BTreeMap, HashSet};

use super::*;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Inner {
    number: i64,
    share: f64,
    is_set: bool,
    text: String,
    bytes: bytes::Bytes,
    list: Vec<u8>,
    set: HashSet<u8>,
    map: BTreeMap<u8, u8>,
    time: Duration,
}

/// A type whose default is not empty.
#[derive(Default, Serialize, Deserialize)]
pub(super) enum Limit {
    #[default]
    Daily,
}

/// Restarts each node with the release `S`, and inserts a row after each one.
async fn roll<S>(nodes: &Nodes) -> Vec<Server<Tables<S>>>
where
    S: OnTables<Command = Command, Response = u64, Error = String>,
{
    let earlier = nodes.found::<Bank<u64, Plain, 1>>().await;
    let mut later = Vec::new();
    for (id, server) in (1..).zip(&earlier) {
        server.ready(PATIENCE).await.unwrap();
        server.shutdown().await.unwrap();
        later.push(nodes.start::<S>(id).await);
        let credit = patient(&later[0]).submit(Command::Credit(id as u8)).await;
        assert_eq!(credit, Ok(Ok(1)));
        if id < 3 {
            // A rollout goes on only while all nodes are ready.
            _ = nodes.verify().await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            all_ready(&later).await;
            all_ready(&earlier[id as usize..]).await;
        }
    }
    later
}

async fn agrees_after_rollout<const VERSION: u32>() {
    let nodes = Nodes::new(3);
    let later = roll::<Bank<u64, Defaulted, VERSION>>(&nodes).await;
    all_ready(&later).await;
    assert_eq!(nodes.verify().await.unwrap(), 3);
    assert!(!nodes.log.has(&["differ"]), "{}", nodes.log.text());
}

#[tokio::test(start_paused = true)]
async fn a_new_field_with_an_empty_default_makes_no_difference() {
    agrees_after_rollout::<2>().await;
}

#[tokio::test(start_paused = true)]
async fn nor_does_it_without_a_new_version() {
    agrees_after_rollout::<1>().await;
}

#[tokio::test(start_paused = true)]
async fn all_nodes_serve_after_a_rollout_that_adds_another_default() {
    let nodes = Nodes::new(3);
    let later = roll::<Bank<u64, Limited, 2>>(&nodes).await;
    assert!(nodes.log.text().contains("upgraded replicas differ"));
    let copied = "has replaced its state by that of node";
    eventually(async || nodes.log.text().matches(copied).count() == 2).await;
    all_ready(&later).await;
    eventually(async || nodes.verify().await.is_ok_and(|agreeing| agreeing == 3)).await;
    assert_eq!(submit(&later[0], Command::Count).await, Ok(3));
}
