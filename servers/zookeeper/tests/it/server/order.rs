//! The requests of a connection take effect once, in order and without holes.

use std::time::Duration;

use synod_zookeeper::wire::{CreateFlags, ErrorCode, Request, Response, Zxid};
use synod_zookeeper::{CloseReason, Config};

use super::cluster::{Cluster, STEP, put};
use crate::client::{create, delete, get_data, set_data, sync};

#[test]
fn a_read_sees_the_earlier_writes_of_its_connection_and_no_later_one() {
    let (mut cluster, client) = Cluster::with_client();
    let read = || get_data("/a", false);
    let entries = cluster.log.len();
    cluster.send(
        client,
        [
            read(),
            put("/a", "1"),
            read(),
            set_data("/a", "2"),
            read(),
            delete("/a"),
            read(),
        ],
    );
    assert_eq!(
        cluster[client].take(),
        ["NoNode", "ok", "data 1", "ok", "data 2", "ok", "NoNode"]
    );
    assert_eq!(cluster.log.len(), entries + 1, "the writes share a batch");
}

#[test]
fn a_change_of_leader_loses_no_write_no_connection_and_no_event() {
    let (mut cluster, client) = Cluster::with_client();
    cluster.succeeds(client, put("/a", "1"));
    cluster.succeeds(client, get_data("/a", true));
    cluster.nodes[1].is_cut_off = true;
    for value in ["2", "3", "4"] {
        cluster.send(client, [set_data("/a", value), get_data("/a", false)]);
    }
    assert_eq!(cluster.nodes[1].lost.len(), 2, "the window is full");
    cluster.nodes[0].is_stopped = true;
    cluster.rejoin(1, 2);
    assert_eq!(
        cluster[client].take(),
        ["changed /a", "ok", "data 2", "ok", "data 3", "ok", "data 4"]
    );
    assert_eq!(cluster[client].closed, None);
}

#[test]
fn a_batch_that_overtakes_another_is_ignored_and_both_are_proposed_again() {
    let (mut cluster, client) = Cluster::with_client();
    cluster.nodes[1].is_cut_off = true;
    cluster.send(client, [put("/config", "")]);
    cluster.nodes[1].is_cut_off = false;
    cluster.send(client, [put("/config/ready", "")]);
    assert_eq!(cluster[client].take(), ["ok", "ok"]);
}

#[test]
fn a_batch_that_is_in_the_log_twice_takes_effect_once() {
    let (mut cluster, client) = Cluster::with_client();
    let request = create("/n", "", CreateFlags::PERSISTENT_SEQUENTIAL);
    cluster.succeeds(client, request);
    let zxid = cluster.state().zxid();
    cluster.log.extend(cluster.log.clone());
    cluster.settle();
    assert_eq!(cluster.state().zxid(), zxid);
    assert!(cluster[client].frames.is_empty() && cluster[client].closed.is_none());
}

#[test]
fn a_lost_proposal_is_repeated_after_a_time_out_and_sooner_after_a_failure() {
    let (mut cluster, client) = Cluster::with_client();
    for (path, is_reported, wait) in [("/a", false, 2 * STEP), ("/b", true, STEP / 10)] {
        cluster.nodes[1].is_cut_off = true;
        cluster.send(client, [put(path, "")]);
        cluster.nodes[1].is_cut_off = false;
        if is_reported {
            cluster.nodes[1].server.proposal_failed(cluster.now);
        }
        cluster.run(wait / 2);
        assert!(!cluster.has(path));
        cluster.run(wait / 2);
        assert_eq!(cluster[client].take(), ["ok"]);
    }
}

#[test]
fn the_writes_of_a_closed_connection_still_take_effect() {
    let (mut cluster, client) = Cluster::with_client();
    cluster.nodes[1].is_cut_off = true;
    cluster.send(
        client,
        [put("/a", ""), get_data("/a", true), put("/a/b", "")],
    );
    cluster.disconnect(client);
    cluster.rejoin(1, 0);
    assert!(cluster.has("/a/b"));
    assert_eq!(cluster.nodes[1].server.statistics().watches, 0);
}

#[test]
fn a_late_write_of_an_earlier_connection_has_no_effect() {
    let (mut cluster, first) = Cluster::with_client();
    cluster.succeeds(first, put("/a", "1"));
    cluster.nodes[1].is_cut_off = true;
    cluster.send(first, [set_data("/a", "late")]);
    let second = cluster.resume(first, 2);
    cluster.succeeds(second, set_data("/a", "2"));
    cluster.rejoin(1, 0);
    cluster[first].assert_closed(CloseReason::SessionMoved);
    cluster.send(second, [get_data("/a", false)]);
    assert_eq!(cluster[second].take(), ["data 2"]);
}

#[test]
fn a_sync_waits_for_the_writes_of_other_nodes() {
    let mut cluster = Cluster::new();
    let writer = cluster.connect(0);
    let reader = cluster.connect(1);
    cluster.nodes[1].is_cut_off = true;
    cluster.succeeds(writer, put("/a", "1"));
    cluster.send(
        reader,
        [get_data("/a", false), sync(), get_data("/a", false)],
    );
    assert_eq!(cluster[reader].take(), ["NoNode"]);
    cluster.rejoin(1, 0);
    assert_eq!(cluster[reader].take(), ["ok", "data 1"]);
}

#[test]
fn zxids_count_writes_and_sessions_but_no_heartbeat_sync_or_move() {
    let (mut cluster, client) = Cluster::with_client();
    cluster.run(Duration::from_secs(2));
    let client = cluster.resume(client, 2);
    cluster.send(
        client,
        [
            put("/a", ""),
            put("/a", ""),
            sync(),
            Request::Multi(Vec::new()),
            Request::Close,
        ],
    );
    let zxids = cluster[client].frames.iter().map(|reply| reply.zxid.0);
    assert_eq!(Vec::from_iter(zxids), [2, 3, 3, 4, 5]);
}

#[test]
fn the_restore_of_a_backup_skips_zxids_and_ends_all_sessions() {
    let (mut cluster, client) = Cluster::with_client();
    cluster.index_gap = 1000;
    cluster.succeeds(client, create("/held", "", CreateFlags::EPHEMERAL));
    assert_eq!(cluster.state().zxid(), Zxid(2));
    cluster.index_gap = 1 << 40;
    let client = cluster.resume(client, 2);
    assert!(matches!(
        cluster[client].closed,
        Some(CloseReason::UnknownSession(_))
    ));
    assert!(cluster.state().zxid() > Zxid(1 << 39) && !cluster.has("/held"));
    cluster.assert_equal_replicas();
}

#[test]
fn the_replay_of_the_log_answers_nothing_and_leads_to_the_same_state() {
    let mut cluster = Cluster::new();
    for round in 0..3 {
        let client = cluster.connect(1);
        cluster.succeeds(client, put(&format!("/{round}"), ""));
        cluster.restart(1);
        assert!(cluster.nodes[1].server.is_serving(cluster.now));
        assert_eq!(cluster.nodes[1].server.statistics().traffic.sent, 0);
        cluster.assert_equal_replicas();
    }
}

#[test]
fn late_entries_of_a_crashed_start_displace_nothing() {
    let (mut cluster, before) = Cluster::with_client();
    cluster.nodes[1].is_cut_off = true;
    cluster.send(before, [put("/late", "")]);
    let mut late = cluster.log.clone();
    late.append(&mut cluster.nodes[1].lost);
    cluster.restart(1);
    let after = cluster.connect(1);
    cluster.log.append(&mut late);
    cluster.fails(after, get_data("/late", false), ErrorCode::NoNode);
    assert_eq!(
        cluster.call(after, put("/late", "")),
        Ok(Response::Create("/late".into()))
    );
}

#[test]
fn a_node_whose_origin_is_displaced_closes_its_connections_and_registers_again() {
    let mut other = Cluster::new();
    other.restart(1);
    let (mut cluster, client) = Cluster::with_client();
    cluster.log.push(other.log.pop().unwrap());
    cluster.settle();
    cluster[client].assert_closed(CloseReason::Reset);
    let client = cluster.resume(client, 1);
    cluster.succeeds(client, put("/a", ""));
}

#[test]
fn a_snapshot_closes_connections_and_keeps_their_sessions() {
    let mut cluster = Cluster::with(Config::builder().batches_in_flight(1));
    let client = cluster.hold(1, "/held");
    cluster.nodes[1].is_cut_off = true;
    cluster.send(client, [put("/in the snapshot", "")]);
    cluster.send(client, [put("/never proposed", "")]);
    cluster.log.push(cluster.nodes[1].lost[0].clone());
    cluster.settle();
    cluster.install_snapshot(1);
    cluster.nodes[1].is_cut_off = false;
    cluster.settle();
    cluster[client].assert_closed(CloseReason::Reset);
    let client = cluster.resume(client, 1);
    cluster.succeeds(client, delete("/in the snapshot"));
    assert!(cluster.has("/held") && !cluster.has("/never proposed"));
    cluster.assert_equal_replicas();
}

#[test]
fn a_pending_proposal_is_repeated_only_after_a_failure_or_when_the_log_is_done_with_it() {
    let (mut cluster, client) = Cluster::with_client();
    let wait_for_log = |cluster: &mut Cluster| {
        cluster.nodes[1].server.proposal_pending(cluster.now + STEP);
        cluster.run(STEP);
    };
    for (path, fails) in [("/a", true), ("/b", false)] {
        cluster.nodes[1].is_cut_off = true;
        cluster.send(client, [put(path, "")]);
        cluster.nodes[1].is_cut_off = false;
        (0..4).for_each(|_| wait_for_log(&mut cluster));
        assert!(!cluster.has(path));
        if fails {
            cluster.nodes[1].server.proposal_failed(cluster.now);
            wait_for_log(&mut cluster);
        } else {
            cluster.run(10 * STEP);
        }
        assert_eq!(cluster[client].take(), ["ok"]);
    }
}
