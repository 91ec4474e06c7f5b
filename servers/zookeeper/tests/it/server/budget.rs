//! Many clients, each within its own limits, and the memory that they share.

use std::iter;
use std::time::Duration;

use bytes::BytesMut;
use synod_zookeeper::wire::{Request, WatchMode, Xid};
use synod_zookeeper::{CloseReason, Config};

use super::cluster::{Cluster, Handle, STEP, TIMEOUT, put};
use crate::client::{add_watch, exists, get_children, get_data, set_data, sync};

const BUDGET: usize = 8 << 20;
const LARGE: usize = 300 << 10;

/// Returns a cluster, an ordinary client, and `count` clients that do not read.
fn with_stalled(count: usize) -> (Cluster, Handle, Vec<Handle>) {
    let mut cluster = Cluster::with(Config::builder().client_memory_bytes(BUDGET));
    let ordinary = cluster.connect(1);
    cluster.succeeds(ordinary, put("/large", vec![0; LARGE]));
    let stalled = Vec::from_iter((0..count).map(|_| cluster.connect(1)));
    for &client in &stalled {
        cluster[client].reads = false;
    }
    (cluster, ordinary, stalled)
}

fn used(cluster: &Cluster) -> usize {
    cluster.nodes[1].server.statistics().client_memory_bytes
}

fn is_evicted(cluster: &Cluster, client: Handle) -> bool {
    matches!(cluster[client].closed, Some(CloseReason::MemoryFull(_)))
}

/// Lets the clients read, and checks that each gets its replies, and that all memory is free again.
fn drain(cluster: &mut Cluster, clients: &[Handle], replies: usize) {
    for &client in clients {
        cluster[client].reads = true;
        cluster.send(client, []);
    }
    for &client in clients {
        assert_eq!(cluster[client].frames.len(), replies);
    }
    assert_eq!(used(cluster), 0);
}

fn large_write() -> BytesMut {
    let mut frame = BytesMut::new();
    set_data("/large", vec![0; LARGE]).encode(Xid(1), &mut frame);
    frame
}

/// Adds to the input of a client, and returns whether the server asks for more.
fn write(cluster: &mut Cluster, client: Handle, bytes: &[u8]) -> bool {
    let mut input = std::mem::take(&mut cluster[client].input);
    input.extend_from_slice(bytes);
    let id = cluster[client].id;
    let may_read = cluster.nodes[1].server.receive(id, &mut input, cluster.now);
    cluster[client].input = input;
    may_read
}

#[test]
fn large_replies_wait_for_their_turn_and_small_requests_pass() {
    let read = || get_data("/large", false);
    for requests in [
        vec![read(), read()],
        vec![sync(), read(), sync()],
        vec![get_children("/large", false)],
    ] {
        let (mut cluster, ordinary, stalled) = with_stalled(40);
        if requests.len() == 1 {
            let child = |name| put(&format!("/large/{name:0400}"), "");
            cluster.send(ordinary, (0..600).map(child));
        }
        for &client in &stalled {
            cluster.send(client, requests.clone());
        }
        assert!((BUDGET / 2..BUDGET).contains(&used(&cluster)));
        assert!(!cluster[stalled[39]].input.is_empty());

        cluster.send(ordinary, [Request::Ping, put("/small", "")]);
        cluster.succeeds(ordinary, get_data("/small", false));
        drain(&mut cluster, &stalled, requests.len());
    }
}

#[test]
fn a_long_wait_closes_the_largest_holders_and_keeps_their_sessions() {
    let (mut cluster, ordinary, stalled) = with_stalled(15);
    cluster.send(stalled[0], [get_data("/large", false)]);
    for &client in stalled.iter().chain([&ordinary]) {
        cluster.send(client, [get_data("/large", false)]);
    }
    cluster.run(TIMEOUT / 4 - STEP);
    assert!(cluster[ordinary].frames.is_empty());
    assert_eq!(cluster[stalled[0]].closed, None);

    cluster.run(3 * STEP);
    assert_eq!(cluster[ordinary].frames.len(), 1);
    assert!(is_evicted(&cluster, stalled[0]));
    assert_eq!(cluster[stalled[1]].closed, None);
    let resumed = cluster.resume(stalled[0], 1);
    cluster.succeeds(resumed, sync());
}

#[test]
fn unread_events_of_all_watchers_stay_within_the_budget() {
    let (mut cluster, ordinary, stalled) = with_stalled(50);
    for &client in stalled.iter().chain([&ordinary]) {
        cluster.send(client, [add_watch("/", WatchMode::Recursive)]);
    }
    for name in 0..50 {
        cluster.succeeds(ordinary, put(&format!("/{name:05000}"), ""));
        assert!(used(&cluster) <= BUDGET);
    }
    assert!(stalled.iter().any(|&it| is_evicted(&cluster, it)));
    assert_eq!(cluster[ordinary].frames.len(), 1 + 50);
}

#[test]
fn watches_count_until_they_fire_or_their_connection_ends() {
    let (mut cluster, ordinary, _) = with_stalled(0);
    let greedy = cluster.connect(1);
    for client in [ordinary, greedy] {
        cluster.send(client, [exists("/shared", true)]);
    }
    for name in 0..BUDGET / 50_000 + 1 {
        cluster.send(
            greedy,
            [exists(&format!("/{name}{}", "p".repeat(50_000)), true)],
        );
    }
    assert!(is_evicted(&cluster, greedy));

    assert_ne!(used(&cluster), 0);
    cluster.succeeds(ordinary, put("/shared", ""));
    assert_eq!(used(&cluster), 0);
}

#[test]
fn the_default_limit_leaves_watches_out_and_has_room_for_eight_frames() {
    let mut cluster = Cluster::with(Config::builder());
    let client = cluster.connect(1);
    cluster.send(client, [exists("/absent", true)]);
    assert_eq!(cluster.nodes[1].server.statistics().watches, 1);
    assert_eq!(used(&cluster), 0);

    let config = Config::builder()
        .max_frame_bytes(100 << 20)
        .build()
        .unwrap();
    let limit = format!("client_memory_bytes: {}", 800 << 20);
    assert!(format!("{config:?}").contains(&limit), "{config:?}");
}

#[test]
fn a_large_frame_counts_from_its_header_until_it_is_applied() {
    let (mut cluster, _, mut writers) = with_stalled(40);
    cluster.nodes[1].is_cut_off = true;
    let frame = large_write();
    writers.retain(|&client| write(&mut cluster, client, &frame[..4]));
    assert_eq!(writers.len(), (BUDGET / 4 * 3).div_ceil(frame.len()));

    for &client in &writers {
        assert!(write(&mut cluster, client, &frame[4..]));
        cluster.disconnect(client);
    }
    cluster.run(STEP);
    assert_eq!(used(&cluster) / LARGE, writers.len());

    // The others now have their turns.
    cluster.rejoin(1, 0);
    assert_eq!(used(&cluster) / LARGE, 40 - writers.len());
}

#[test]
fn a_client_that_writes_before_it_reads_is_read_ahead_or_closed_but_never_left_waiting() {
    let (mut cluster, _, stalled) = with_stalled(1);
    let client = stalled[0];
    let reads = || iter::repeat_n(get_data("/large", false), 5);
    let writes = iter::repeat_n(set_data("/large", vec![0; LARGE]), 5);
    cluster.send(client, reads().chain(writes));
    assert!(write(&mut cluster, client, &[]));
    drain(&mut cluster, &stalled, 10);

    cluster[client].reads = false;
    cluster.send(client, reads());
    while write(&mut cluster, client, &large_write()) {}
    assert!((BUDGET / 2..BUDGET / 2 + 2 * LARGE).contains(&used(&cluster)));
    cluster.run(TIMEOUT / 4 + STEP);
    assert!(is_evicted(&cluster, client));
}

#[test]
fn a_long_batch_is_not_followed_or_repeated_while_it_travels() {
    let config = Config::builder().commit_timeout(TIMEOUT);
    let mut cluster = Cluster::with(config.max_frame_bytes(8 << 20));
    let clients = [(); 2].map(|()| cluster.connect(1));
    cluster.nodes[1].is_cut_off = true;
    for client in clients {
        cluster.send(client, [put("/long", vec![0; 4 << 20])]);
    }
    for copies in [1, 2] {
        cluster.run(Duration::from_millis(600));
        assert_eq!(cluster.nodes[1].lost.len(), copies);
    }
}
