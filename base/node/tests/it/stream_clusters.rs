//! Tests of two clusters with the same id and a wrong address.

use synod_core::Transport as _;
use synod_core::machine::ClusterKey;
use synod_node::stream::{Refusal, TransportEvent};

use crate::stream_pipe::Hub;
use crate::stream_support::{Node, config};

/// A node of one cluster cannot replace a node of another, and both nodes report the keys of their
/// clusters.
#[tokio::test]
async fn nodes_of_clusters_with_other_keys_refuse_each_other() {
    let hub = Hub::default();
    let (one, two) = (ClusterKey(7), ClusterKey(8));
    let first = Node::start(&hub, config(1, &[2]));
    first.transport.enter_cluster(one);
    let stray = Node::start(&hub, config(2, &[1]));
    stray.transport.enter_cluster(two);
    let (ours, theirs) = first
        .event(|event| match event {
            TransportEvent::Refused {
                why: Refusal::ClusterKey { ours, theirs },
                ..
            } => Some((*ours, *theirs)),
            _ => None,
        })
        .await;
    assert_eq!((ours, theirs), (one, two));
    let said = stray
        .event(|event| match event {
            TransportEvent::RefusedBy { why, .. } => Some(why.to_string()),
            _ => None,
        })
        .await;
    assert!(
        said.contains("0000000000000007") && said.contains("0000000000000008"),
        "{said}"
    );
}

/// A node without a cluster may join any.
#[tokio::test]
async fn a_node_without_a_cluster_is_let_in() {
    let hub = Hub::default();
    let mut first = Node::start(&hub, config(1, &[2]));
    first.transport.enter_cluster(ClusterKey(7));
    let _new = Node::start(&hub, config(2, &[1]));
    first.up(2).await;
}

/// The new node cannot reach the member that dials it. Either the member has a wrong address, or
/// the network permits one direction only.
#[tokio::test(start_paused = true)]
async fn a_new_node_tries_its_own_addresses_first() {
    let hub = Hub::default();
    let began = tokio::time::Instant::now();
    let member = Node::start(&hub, config(1, &[2]));
    member.transport.enter_cluster(ClusterKey(7));
    let mut new = Node::start(
        &hub,
        config(2, &[]).peer(synod_core::NodeId(1), "elsewhere"),
    );
    let refusal = member.event(|event| match event {
        TransportEvent::RefusedBy { why, .. } => Some(why.to_string()),
        _ => None,
    });
    assert_eq!(refusal.await, Refusal::NewNode.to_string());
    new.up(1).await;
    assert!(began.elapsed().as_secs() >= 5);
}
