//! Tests of accepted and refused connections, and of the reasons that both nodes report.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::io::AsyncReadExt as _;
use synod_core::io::Delivery;
use synod_core::machine::{ClusterKey, Link};
use synod_core::{ClusterId, Decode, DecodeError, Encode, GroupId, NodeId, Transport as _};
use synod_node::clock::TokioClock;
use synod_node::stream::{
    Greeting, Groups, HandshakeError, InsecurePlaintext, Refusal, StreamConfig, StreamTransport,
    TransportEvent,
};
use synod_testkit::capture::Capture;

use crate::stream_pipe::Hub;
use crate::stream_support::{
    ByHand, CLUSTER, LONG, Node, alone, config, envelope, failed, framed, hello, host, pair,
    refused, refused_by,
};
use crate::stream_tls::assert_says;

#[tokio::test(start_paused = true)]
async fn two_nodes_link_and_talk_in_both_directions() {
    let (mut one, mut two, at_one, at_two) = pair(&Hub::default()).await;

    one.send(2, at_one, &[b"to two"]).await;
    two.send(1, at_two, &[b"to one"]).await;
    assert_eq!(two.message(at_two).await, "to two");
    assert_eq!(one.message(at_one).await, "to one");
    assert_eq!(one.transport.links(), [(NodeId(2), at_one)]);
    one.event(|event| matches!(event, TransportEvent::Up { .. }).then_some(()))
        .await;
}

#[tokio::test(start_paused = true)]
async fn another_cluster_is_refused_and_both_ends_say_why() {
    let (hub, one) = alone(config(1, &[2]));
    let other = StreamConfig::builder(NodeId(2), ClusterId(8));
    let two = Node::start(&hub, other.peer(NodeId(1), host(1)));

    for (node, peer, clusters) in [(&one, &two, [7, 8]), (&two, &one, [8, 7])] {
        let [ours, theirs] = clusters.map(ClusterId);
        let why = Refusal::Cluster { ours, theirs };
        assert_eq!(node.event(refused).await, (peer.id, why.clone()));
        assert_eq!(peer.event(refused_by).await, why);
    }
    assert!(one.transport.stats().refused > 0 && one.transport.stats().refused_by > 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_our_own_id_is_refused() {
    let (hub, one) = alone(config(1, &[]));
    // This node also claims to be node 1, and has node 1 in its address book as node 2.
    let double = StreamConfig::builder(NodeId(1), CLUSTER).peer(NodeId(2), host(1));
    let double = Node::with_network(double, hub.host("double"));
    let why = Refusal::OwnId(NodeId(1));
    assert_eq!(one.event(refused).await, (NodeId(1), why.clone()));
    assert_eq!(double.event(refused_by).await, why);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_dials_itself_is_refused() {
    let hub = Hub::default();
    let wrong_book = StreamConfig::builder(NodeId(1), CLUSTER).peer(NodeId(2), host(1));
    let one = Node::start(&hub, wrong_book);
    assert_eq!(one.event(refused_by).await, Refusal::OwnId(NodeId(1)));
}

#[tokio::test(start_paused = true)]
async fn a_dialler_that_wants_somebody_else_is_refused() {
    let (hub, three) = alone(config(3, &[1]));
    let wrong_book = StreamConfig::builder(NodeId(1), CLUSTER).peer(NodeId(2), host(3));
    let one = Node::with_network(wrong_book, hub.host("elsewhere"));
    let why = Refusal::Recipient {
        ours: NodeId(3),
        wanted: NodeId(2),
    };
    assert_eq!(three.event(refused).await, (NodeId(1), why.clone()));
    assert_eq!(one.event(refused_by).await, why);
}

#[tokio::test(start_paused = true)]
async fn somebody_else_than_was_dialled_is_refused() {
    let hub = Hub::default();
    let two = hub.host(&host(2));
    let one = Node::start(&hub, config(1, &[2]));
    let mut three = ByHand::accept(&two).await;
    three.say(Greeting::Hello(hello(3, 1))).await;
    let why = Refusal::Unexpected {
        dialled: NodeId(2),
        theirs: NodeId(3),
    };
    assert_eq!(one.event(refused).await, (NodeId(2), why));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_peer_is_refused_unless_they_are_welcome() {
    let (hub, one) = alone(config(1, &[]));
    let mut two = Node::start(&hub, config(2, &[]).accept_unknown(true));
    let mut three = Node::start(&hub, config(3, &[1, 2]));

    let why = Refusal::UnknownPeer(NodeId(3));
    assert_eq!(one.event(refused).await, (NodeId(3), why.clone()));
    assert_eq!(three.event(refused_by).await, why);
    three.up(2).await;
    two.up(3).await;
    one.transport.set_peer(NodeId(3), host(3)).unwrap();
    three.up(1).await;
}

#[tokio::test(start_paused = true)]
async fn there_is_a_limit_to_unknown_peers() {
    let (hub, one) = alone(config(1, &[2]).accept_unknown(true).max_peers(2));
    let mut three = Node::start(&hub, config(3, &[1]));
    three.up(1).await;
    let four = Node::start(&hub, config(4, &[1]));
    assert_eq!(four.event(refused_by).await, Refusal::Full(2));
    assert_eq!(one.event(refused).await, (NodeId(4), Refusal::Full(2)));
}

#[tokio::test(start_paused = true)]
async fn other_versions_and_groups_are_refused() {
    let (hub, one) = alone(config(1, &[2]));
    let check = async |hello, why: Refusal| {
        ByHand::assert_refused(&hub, hello, why.clone()).await;
        let is_reported = |event: &_| refused(event).filter(|(_, it)| *it == why);
        one.event(is_reported).await;
    };

    let (ours, theirs) = ((7, 8), (9, 10));
    let mut newer = hello(2, 1);
    (newer.oldest, newer.newest) = theirs;
    check(newer, Refusal::Version { ours, theirs }).await;

    let ours = Groups::One(GroupId(0));
    for theirs in [Groups::Many, Groups::One(GroupId(5))] {
        let mut other = hello(2, 1);
        other.groups = theirs;
        check(other, Refusal::Groups { ours, theirs }).await;
    }

    // A peer with a range of versions that includes this one is accepted.
    let mut both = hello(2, 1);
    both.newest = 9;
    ByHand::welcomed(&hub, both).await;
}

#[tokio::test(start_paused = true)]
async fn strangers_that_say_nothing_are_closed_in_time() {
    let hub = Hub::default();
    let timeout = Duration::from_secs(3);
    let one = Node::start(&hub, config(1, &[]).handshake_timeout(timeout));
    let mut stranger = ByHand::dial(&hub, 1).await;
    let start = tokio::time::Instant::now();
    stranger.closed().await;
    assert_eq!(start.elapsed().as_secs(), 3);
    assert_eq!(one.event(failed).await, HandshakeError::Timeout(timeout));
}

#[tokio::test(start_paused = true)]
async fn a_thousand_idle_strangers_do_not_keep_a_peer_out() {
    let (hub, mut one) = alone(config(1, &[2]).max_pending_handshakes(10));
    let mut strangers = Vec::new();
    for _ in 0..1000 {
        strangers.push(ByHand::dial(&hub, 1).await);
    }
    let _peer = ByHand::link(&hub, 2, 1).await;
    one.up(2).await;
    for stranger in &mut strangers[..990] {
        stranger.closed().await;
    }
    assert_eq!(one.event(failed).await, HandshakeError::Crowded(10));
    let failed = one.transport.stats().failed;
    assert!(failed >= 990, "{failed}");
}

#[tokio::test(start_paused = true)]
async fn what_is_no_greeting_ends_the_connection() {
    let (hub, mut one) = alone(config(1, &[2]));
    let mut damaged = BytesMut::new();
    Greeting::Hello(hello(2, 1)).encode(&mut damaged);
    damaged[20] ^= 1;
    let mut endless = damaged.clone();
    endless[6..8].copy_from_slice(&[0xff, 0xff]);
    let cases: [&[u8]; 4] = [b"GET / HTTP/1.1\r\n\r\n", &[0; 64], &damaged, &endless];
    for bytes in cases {
        let mut stranger = ByHand::dial(&hub, 1).await;
        stranger.write(bytes).await;
        stranger.closed().await;
    }
    assert!(matches!(
        one.event(failed).await,
        HandshakeError::Malformed(_)
    ));
    // Node 1 also tries to reach its missing peer.
    let dials = count_failures(&one, |why| matches!(why, HandshakeError::Connect(_)));
    assert_eq!(one.transport.stats().failed, 4 + dials);
    one.silent_for(Duration::from_secs(1)).await;
}

fn count_failures(node: &Node, counts: fn(&HandshakeError) -> bool) -> u64 {
    let events = node.events();
    events.iter().filter_map(failed).filter(counts).count() as u64
}

#[tokio::test(start_paused = true)]
async fn words_out_of_turn_end_the_connection() {
    let (hub, one) = alone(config(1, &[2]));
    let mut early = ByHand::dial(&hub, 1).await;
    early.say(Greeting::Confirm(1)).await;
    early.closed().await;
    let mut twice = ByHand::welcomed(&hub, hello(2, 1)).await;
    twice.say(Greeting::Hello(hello(2, 1))).await;
    twice.closed().await;
    let turns = count_failures(&one, |why| *why == HandshakeError::OutOfTurn);
    assert_eq!(turns, 2);
}

/// A message of this version of the protocol, which is also its content.
struct Since(u16);

impl Encode for Since {
    fn encode(&self, out: &mut BytesMut) {
        self.0.to_bytes().encode(out);
    }

    fn since_protocol(&self) -> u16 {
        self.0
    }
}

impl Decode for Since {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        u16::decode_all(Bytes::decode(input)?).map(Self)
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_gets_only_the_messages_of_the_common_version() {
    for newest in [7, 8, 9] {
        let hub = Hub::default();
        let config = config(1, &[2]).build().unwrap();
        let clock = Arc::new(TokioClock::new());
        let (transport, connections) =
            StreamTransport::<Since>::new(config, clock, hub.host(&host(1)), InsecurePlaintext);
        let connections = tokio::spawn(connections);
        let mut said = hello(2, 1);
        said.newest = newest;
        let mut peer = ByHand::link_as(&hub, said).await;
        let mut deliveries = Vec::new();
        let received = tokio::time::timeout(LONG, transport.recv(&mut deliveries));
        received.await.unwrap().unwrap();
        let [Delivery::Link(to, Link::Up(link))] = deliveries[..] else {
            panic!("the link comes up");
        };

        let envelope = |version| envelope(1, to.0, link, Since(version));
        let versions = (1..=9).rev();
        transport.send(&mut versions.map(envelope).collect()).await;
        let expected = framed(GroupId(0), 0, &newest.min(8).to_bytes());
        let mut first = vec![0; expected.len()];
        let read = tokio::time::timeout(LONG, peer.end.read_exact(&mut first));
        read.await.unwrap().unwrap();
        assert_eq!(first, expected, "version {newest}");
        connections.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_below_version_7_is_refused_with_advice() {
    let (hub, one) = alone(config(1, &[2]));
    let (ours, theirs) = ((7, 8), (1, 6));
    let mut older = hello(2, 1);
    (older.oldest, older.newest) = theirs;
    ByHand::assert_refused(&hub, older, Refusal::Version { ours, theirs }).await;

    let (_, why) = one.event(refused).await;
    let text = "no common protocol version: ours are 7 to 8, theirs are 1 to 6; run 0.2.0 on all \
        nodes and clients first, or stop them all and start the new release";
    assert_eq!(why.to_string(), text);
}

/// A node of 0.2.0 names these versions, and refuses a hello whose oldest version is above 7.
#[tokio::test(start_paused = true)]
async fn a_hello_with_the_versions_1_to_7_is_answered_with_a_range_that_has_the_last() {
    let (hub, _one) = alone(config(1, &[2]));
    let mut said = hello(2, 1);
    (said.oldest, said.newest) = (1, 7);
    let mut peer = ByHand::dial(&hub, 1).await;
    peer.say(Greeting::Hello(said)).await;
    let Greeting::Hello(answer) = peer.hear().await else {
        panic!("the hello is answered");
    };
    assert_eq!((answer.oldest, answer.newest), (7, 8));
}

/// A node of one cluster cannot replace a node of another, and both nodes report the keys of their
/// clusters.
#[tokio::test]
async fn nodes_of_clusters_with_other_keys_refuse_each_other() {
    let hub = Hub::default();
    let (ours, theirs) = (ClusterKey(7), ClusterKey(8));
    let first = Node::start(&hub, config(1, &[2]));
    first.transport.enter_cluster(ours);
    let stray = Node::start(&hub, config(2, &[1]));
    stray.transport.enter_cluster(theirs);
    let (_, why) = first.event(refused).await;
    assert_eq!(why, Refusal::ClusterKey { ours, theirs });
    let said = stray.event(refused_by).await;
    assert_says(said, &["0000000000000007", "0000000000000008"]);
}

/// A node without a cluster may join any.
#[tokio::test]
async fn a_node_without_a_cluster_is_let_in() {
    let (hub, mut first) = alone(config(1, &[2]));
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
    let mut new = Node::start(&hub, config(2, &[]).peer(NodeId(1), "elsewhere"));
    assert_eq!(member.event(refused_by).await, Refusal::NewNode);
    new.up(1).await;
    assert!(began.elapsed().as_secs() >= 5);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_a_clear_line_at_both_ends() {
    let capture = Capture::start();
    let (hub, one) = alone(config(1, &[]).accept_unknown(true));
    let other = StreamConfig::builder(NodeId(2), ClusterId(8)).peer(NodeId(1), host(1));
    let two = Node::start(&hub, other);
    two.event(refused_by).await;
    let mut three = Node::start(&hub, config(3, &[1]));
    three.up(1).await;
    assert_eq!(CLUSTER, ClusterId(7));
    drop(one);
    for line in [
        "WARN synod::stream message=refused n2 at host2: wrong cluster: ours is c7, theirs is c8 node=n1",
        "WARN synod::stream message=refused by n1 at host1: wrong cluster: ours is c7, theirs is c8",
        "INFO synod::stream message=link1 to n1 at host1 is up (dialled it)",
        "INFO synod::stream message=link1 to n3 at host3 is up (dialled by it)",
    ] {
        capture.assert_lines(&[line]);
    }
}
