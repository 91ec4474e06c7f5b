//! Transport events as `tracing` events.

use synod_core::{ClusterId, NodeId};
use synod_node::stream::{StreamConfig, TransportEvent};
use synod_testkit::capture::Capture;

use crate::stream_pipe::Hub;
use crate::stream_support::{CLUSTER, Node, config, host};

#[tokio::test(start_paused = true)]
async fn a_refusal_is_a_clear_line_at_both_ends() {
    let capture = Capture::start();
    let hub = Hub::default();
    let one = Node::start(&hub, config(1, &[]).accept_unknown(true));
    let other = StreamConfig::builder(NodeId(2), ClusterId(8)).peer(NodeId(1), host(1));
    let two = Node::start(&hub, other);
    let refused =
        |event: &TransportEvent| matches!(event, TransportEvent::RefusedBy { .. }).then_some(());
    two.event(refused).await;
    let mut three = Node::start(&hub, config(3, &[1]));
    three.up(1).await;
    assert_eq!(CLUSTER, ClusterId(7));
    drop(one);
    for line in [
        "WARN synod::stream message=refused n2 at host2: wrong cluster: ours is c7, theirs is c8",
        "WARN synod::stream message=refused by n1 at host1: wrong cluster: ours is c7, theirs is c8",
        "INFO synod::stream message=link1 to n1 at host1 is up (dialled it)",
        "INFO synod::stream message=link1 to n3 at host3 is up (dialled by it)",
    ] {
        capture.assert_lines(&[line]);
    }
}
