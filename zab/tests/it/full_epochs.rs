//! The limits of epochs and leaders.

use bytes::Bytes;
use synod_core::ReplicatedLog;
use synod_testkit::with_limits;

use crate::cluster::{Cluster, ms};

/// An epoch has room for one more proposal, and followers forward two at a time. A refusal for this
/// reason must begin the next epoch, or the leader never accepts a proposal again.
#[test]
fn an_epoch_that_has_no_room_for_a_message_is_renewed() {
    let mut cluster = Cluster::with(3, |config| config.epoch_entries(4));
    cluster.run(ms(1_000));
    let leader = cluster.leader().unwrap();
    for _ in 0..3 {
        cluster.propose(leader, "a").unwrap();
    }
    cluster.run(ms(100));
    let follower = (1..=3).find(|id| *id != leader.0).unwrap();
    let mut fates = Vec::new();
    for _ in 0..3 {
        let pair = ["b", "c"].map(|command| cluster.propose(follower, command).unwrap());
        cluster.run(ms(500));
        fates.push(pair.map(|ticket| cluster.outcome(follower, ticket)));
    }
    let is_committed = |fate: &String| fate.starts_with("committed");
    assert!(fates[2].iter().all(is_committed), "{fates:?}");
}

/// The followers commit entries without the leader's disk. Entries that the leader has not written
/// stay in memory, so it must not accept more and more of them.
#[test]
fn a_leader_whose_disk_hangs_takes_on_no_more_than_its_limit() {
    let mut cluster = Cluster::with(
        3,
        with_limits!(uncommitted_bytes: 10_000, command_bytes: 1_000, log_bytes: 10_000),
    );
    cluster.run(ms(1_000));
    let leader = cluster.leader().unwrap();
    cluster.stuck.push(leader);
    let mut taken = 0;
    for _ in 0..100 {
        let now = cluster.now;
        let command = Bytes::from(vec![0; 900]);
        taken += u32::from(cluster.machine(leader).propose(now, command).is_ok());
        cluster.run(ms(5));
    }
    assert!(taken <= 25, "{taken} of 1 kB each");

    cluster.free(leader);
    cluster.run(ms(100));
    cluster.propose(leader, "it goes on").unwrap();
}
