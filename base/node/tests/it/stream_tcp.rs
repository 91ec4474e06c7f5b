//! Tests of TCP on loopback, equal on both runtimes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join;
use synod_core::io::Delivery;
use synod_core::machine::{Link, LinkId};
use synod_core::{NodeId, Transport};
use synod_node::stream::{InsecurePlaintext, StreamConfigBuilder, StreamTransport};

use crate::driver_support::Rt;
use crate::stream_support::{Node, config, envelope};

async fn up(transport: &StreamTransport<Bytes>) -> LinkId {
    let mut arrived = Vec::new();
    loop {
        transport.recv(&mut arrived).await.unwrap();
        let up = arrived.iter().rev().find_map(|delivery| match delivery {
            Delivery::Link(_, Link::Up(link)) => Some(*link),
            _ => None,
        });
        if let Some(link) = up {
            return link;
        }
    }
}

async fn message(transport: &StreamTransport<Bytes>, pending: &mut Vec<Delivery<Bytes>>) -> Bytes {
    loop {
        while !pending.is_empty() {
            if let Delivery::Message(envelope) = pending.remove(0) {
                return envelope.message;
            }
        }
        transport.recv(pending).await.unwrap();
    }
}

/// Sends large and small messages, breaks the link and sends again, in one task.
async fn story(dialler: Rt, listener: Rt, host: &str) {
    let clock = dialler.clock();
    let start = |config: StreamConfigBuilder, network| {
        let config = config.accept_unknown(true).build().unwrap();
        StreamTransport::new(config, Arc::clone(&clock), network, InsecurePlaintext)
    };
    let (network, address) = listener.bind().await;
    let (one, one_runs) = start(config(1, &[]), dialler.bind().await.0);
    let (two, two_runs) = start(config(2, &[]), network);
    let address = address.replace("127.0.0.1", host);
    one.set_peer(NodeId(2), address).unwrap();
    let talk = async {
        let mut pending = Vec::new();
        for round in 0..3_u8 {
            let (link, _) = join(up(&one), up(&two)).await;
            for size in [0, 100, 5_000_000] {
                let sent = Bytes::from(vec![round; size]);
                let mut batch = vec![envelope(1, 2, link, sent.clone())];
                one.send(&mut batch).await;
                assert_eq!(message(&two, &mut pending).await, sent);
            }
            one.reset_links();
        }
        one.close();
        two.close();
    };
    let work = join(talk, join(one_runs, two_runs));
    let ended = synod_time::timeout(&*clock, Duration::from_secs(60), work).await;
    assert!(ended.is_ok(), "{:?} {:?}", one.stats(), two.stats());
}

#[tokio::test]
async fn tcp_on_tokio() {
    story(Rt::Tokio, Rt::Tokio, "127.0.0.1").await;
}

#[test]
fn tcp_on_smol() {
    // The name is resolved when it is dialled.
    smol::block_on(story(Rt::Smol, Rt::Smol, "localhost"));
}

#[tokio::test]
async fn runtimes_mix() {
    story(Rt::Tokio, Rt::Smol, "127.0.0.1").await;
}

/// A socket that is closed with unread input resets the connection and drops what it has not sent.
#[tokio::test]
async fn closing_delivers_what_was_sent_although_nobody_reads_what_came() {
    let slow = |id| config(id, &[]).accept_unknown(true).max_inbound_messages(1);
    // A busy machine may need more than the default time to deliver the messages.
    let slow = |id| slow(id).linger(Duration::from_secs(60));
    let (network, address) = Rt::Tokio.bind().await;
    let mut one = Node::with_network(slow(1).peer(NodeId(2), address), Rt::Tokio.bind().await.0);
    let mut two = Node::with_network(slow(2), network);
    let (at_one, at_two) = join(one.up(2), two.up(1)).await;

    for number in 0..200 {
        two.send(1, at_two, &[&[number; 10_000]]).await;
        one.send(2, at_one, &[&[number; 10_000]]).await;
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
    one.transport.close();
    tokio::time::sleep(Duration::from_millis(100)).await;

    for number in 0..200 {
        assert_eq!(two.message(at_two).await, vec![number; 10_000]);
    }
}
