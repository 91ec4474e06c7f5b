//! Voters that restart behind a linked peer, on a copy that no peer can recognise or after a crash.

use synod_core::replicated_log::MemoryLog;
use synod_core::{Change, Machine as _, NodeId};
use synod_testkit::cluster::n;

use super::cluster::{Cluster, MultiPaxos, Open, Raft, Zab};
use super::{formed, stories};

stories! {
    a_leader_on_its_latest_copy_loses_no_write_of_a_linked_peer
    a_follower_on_a_copy_loses_no_write_of_a_leader_that_has_restarted
    a_quorum_that_lacks_a_commit_of_a_learner_waits_for_a_voter_that_has_it
    a_crashed_leader_and_the_peer_with_its_last_entry_elect_at_once
    a_peer_that_is_ahead_and_cannot_lead_only_delays_the_election
    a_peer_that_has_caught_up_since_the_link_began_is_heard
    a_leader_that_has_joined_since_the_crash_is_heard_at_once
    a_sole_founder_without_its_disk_stops_when_a_former_peer_calls
    the_last_voter_of_a_cluster_is_no_sole_founder
    a_sole_founder_keeps_its_data_when_a_stranger_calls
}

/// Commits a command while no time passes, so that the leader announces nothing.
fn write_at_once<L: Open>(cluster: &mut Cluster<L>, leader: u64) {
    cluster.0.propose(leader, "acknowledged").unwrap();
    cluster.0.settle();
    let status = cluster.0.status(leader);
    assert_eq!(status.committed, status.last);
}

/// The rig also panics if another entry is committed at the index of this one.
fn assert_kept<L: Open>(cluster: &mut Cluster<L>, nodes: [u64; 3]) {
    let leader = cluster.elect();
    cluster.write(leader);
    cluster.run(3_000);
    for id in nodes {
        assert_eq!(cluster.stopped(id), None);
        assert!(
            cluster.0.commands(id).iter().any(|it| it == "acknowledged"),
            "node {id}"
        );
    }
}

/// Starts `back` and `stale` together. `holder` reaches only the first, and is slow to answer.
fn race<L: Open>(cluster: &mut Cluster<L>, back: (u64, MemoryLog), holder: u64, stale: u64) {
    cluster.start(back.0, back.1);
    cluster.0.hung.push(n(holder));
    let image = cluster.image(stale);
    cluster.0.start_unlinked(stale, image);
    cluster.0.connect(back.0, stale);
    cluster.run(1_000);
    cluster.0.hung.clear();
    cluster.0.connect(holder, stale);
}

fn a_leader_on_its_latest_copy_loses_no_write_of_a_linked_peer<L: Open>() {
    for seed in 0..6 {
        let (mut cluster, [a, b, c]) = formed::<L>(seed);
        cluster.crash(c);
        let copy = cluster.image(a);
        write_at_once(&mut cluster, a);
        cluster.crash(a);
        race(&mut cluster, (a, copy), b, c);
        assert!(
            !cluster.told(a, "Abstains"),
            "no peer has recognised the copy"
        );
        assert_kept(&mut cluster, [a, b, c]);
    }
}

fn a_follower_on_a_copy_loses_no_write_of_a_leader_that_has_restarted<L: Open>() {
    for seed in 0..6 {
        let (mut cluster, [a, b, c]) = formed::<L>(seed);
        cluster.crash(c);
        let copy = cluster.image(b);
        write_at_once(&mut cluster, a);
        [a, b].into_iter().for_each(|id| cluster.crash(id));
        cluster.restart(a);
        race(&mut cluster, (b, copy), a, c);
        assert_kept(&mut cluster, [a, b, c]);
    }
}

/// Returns a cluster with its leader and the two other voters. Node 4 is its learner.
fn with_learner<L: Open>() -> (Cluster<L>, [u64; 3]) {
    let (mut cluster, voters) = formed::<L>(7);
    cluster.0.join(4);
    cluster
        .0
        .reconfigure(voters[0], Change::AddLearner(n(4)))
        .unwrap();
    cluster.run(3_000);
    (cluster, voters)
}

fn a_quorum_that_lacks_a_commit_of_a_learner_waits_for_a_voter_that_has_it<L: Open>() {
    let (mut cluster, [a, b, c]) = with_learner::<L>();
    cluster.crash(c);
    let copy = cluster.image(b);
    cluster.0.propose(a, "acknowledged").unwrap();
    cluster.run(200);
    [a, b].into_iter().for_each(|id| cluster.crash(id));
    cluster.start(b, copy);
    cluster.restart(c);
    cluster.run(10_000);
    assert_eq!(cluster.leader(), None);

    cluster.restart(a);
    assert_kept(&mut cluster, [a, b, c]);
}

/// Lets `leader` crash after it has sent an entry to `holder` alone, and before its own write.
fn crash_before_write<L: Open>(cluster: &mut Cluster<L>, leader: u64) {
    cluster.0.stuck.push(n(leader));
    cluster.0.propose(leader, "sent").unwrap();
    cluster.0.settle();
    cluster.crash(leader);
    cluster.0.stuck.clear();
}

fn a_crashed_leader_and_the_peer_with_its_last_entry_elect_at_once<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(8);
    cluster.crash(c);
    crash_before_write(&mut cluster, a);
    cluster.restart(a);
    assert!(cluster.0.status(a).last < cluster.0.status(b).last || cluster.leader().is_some());
    cluster.run(1_500);
    let leader = cluster.leader().expect("two of three elect");
    cluster.write(leader);
}

fn a_peer_that_is_ahead_and_cannot_lead_only_delays_the_election<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(9);
    cluster.crash(c);
    crash_before_write(&mut cluster, a);
    cluster.0.stuck.push(n(b));
    cluster.restart(a);
    cluster.0.hung.push(n(b));
    cluster.restart(c);
    cluster.run(8_000);
    let leader = cluster.leader().expect("a healthy quorum elects");
    assert_ne!(leader, b);
}

/// B restarts without a link to the leader, and knows only an earlier state of C.
fn a_peer_that_has_caught_up_since_the_link_began_is_heard<L: Open>() {
    let (mut cluster, [a, b, c]) = with_learner::<L>();
    cluster.crash(b);
    let image = cluster.image(b);
    cluster.0.start_unlinked(b, image);
    cluster.0.connect(b, c);
    cluster.0.settle();
    cluster.0.propose(a, "acknowledged").unwrap();
    cluster.run(200);
    cluster.0.connect(b, 4);
    cluster.crash(a);
    cluster.run(5_000);
    let leader = cluster.leader().expect("a healthy quorum elects");
    cluster.write(leader);
}

fn a_leader_that_has_joined_since_the_crash_is_heard_at_once<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(15);
    cluster.crash(c);
    cluster.0.join(4);
    cluster.0.reconfigure(a, Change::AddLearner(n(4))).unwrap();
    cluster.run(2_000);
    let voters = Change::Voters([a, b, c, 4].map(n).into());
    cluster.0.reconfigure(a, voters).unwrap();
    cluster.run(2_000);
    cluster.0.transfer(a, 4).unwrap();
    cluster.run(2_000);
    assert_eq!(cluster.leader(), Some(4));
    let written = cluster.write(4);

    cluster.restart(c);
    cluster.run(1_000);
    assert!(cluster.committed(c) >= written);
}

/// C votes for the last slot before it has fetched the earlier ones.
#[test]
fn on_paxos_a_vote_after_a_gap_does_not_pass_for_the_missed_writes() {
    for seed in 0..6 {
        let (mut cluster, [a, b, c]) = formed::<MultiPaxos>(seed);
        cluster.crash(c);
        let copy = cluster.image(a);
        write_at_once(&mut cluster, a);
        let missed = format!("[{}..", cluster.0.status(a).last);
        cluster
            .0
            .lose_unless(move |it| it.to != n(c) || !format!("{:?}", it.message).contains(&missed));
        cluster.restart(c);
        cluster.0.propose(a, "later").unwrap();
        cluster.0.settle();
        let (behind, ahead) = (cluster.0.status(c), cluster.0.status(b));
        assert!(behind.last == ahead.last && behind.committed < ahead.committed);

        [a, c].into_iter().for_each(|id| cluster.crash(id));
        cluster.0.lose_unless(|_| true);
        race(&mut cluster, (a, copy), b, c);
        assert!(!cluster.told(a, "Abstains"));
        assert_kept(&mut cluster, [a, b, c]);
    }
}

/// Returns a cluster that node 1 has founded alone, and in which it has got two more voters.
fn grown<L: Open>(seed: u64) -> Cluster<L> {
    let mut cluster = Cluster::<L>::new(1, 1, seed);
    cluster.elect();
    for id in [2, 3] {
        cluster.0.join(id);
        cluster.0.reconfigure(1, Change::AddLearner(n(id))).unwrap();
        cluster.run(1_000);
    }
    let voters: Vec<NodeId> = [1, 2, 3].map(n).into();
    cluster.0.reconfigure(1, Change::Voters(voters)).unwrap();
    cluster.run(2_000);
    cluster
}

fn a_sole_founder_without_its_disk_stops_when_a_former_peer_calls<L: Open>() {
    for has_founded in [false, true] {
        let mut cluster = grown::<L>(10);
        cluster.crash(1);
        if has_founded {
            let mut alone = Cluster::<L>::new(1, 1, 11);
            alone.elect();
            alone.run(500);
            assert!(alone.0.machine(1).admits_other_clusters());
            cluster.adopt(1, alone.take(1));
        } else {
            cluster.start(1, MemoryLog::new());
        }
        let why = cluster.stopped(1).expect("it stops at the first call");
        assert!(why.contains("the disk was lost or replaced"), "{why}");

        let leader = cluster.elect();
        cluster.write(leader);
        assert_eq!([2, 3].map(|id| cluster.stopped(id)), [None, None]);
    }
}

fn the_last_voter_of_a_cluster_is_no_sole_founder<L: Open>() {
    let mut cluster = grown::<L>(16);
    cluster.0.transfer(1, 2).unwrap();
    cluster.run(2_000);
    cluster
        .0
        .reconfigure(2, Change::Voters(vec![n(2)]))
        .unwrap();
    cluster.run(2_000);
    [1, 3].into_iter().for_each(|id| cluster.crash(id));
    cluster.write(2);
    assert!(!cluster.0.machine(2).admits_other_clusters());
}

/// The callers know no node 1, or this one has had a peer.
fn a_sole_founder_keeps_its_data_when_a_stranger_calls<L: Open>() {
    let mut stranger = Cluster::<L>::new(1, 1, 12);
    stranger.0.join(2);
    stranger.run(500);
    let mut with_peer = Cluster::<L>::new(1, 1, 13);
    with_peer.elect();
    with_peer.0.join(4);
    with_peer
        .0
        .reconfigure(1, Change::AddLearner(n(4)))
        .unwrap();
    with_peer.run(1_000);
    assert!(!with_peer.0.machine(1).admits_other_clusters());
    with_peer.adopt(2, grown::<L>(14).take(2));

    for mut cluster in [stranger, with_peer] {
        cluster.write(1);
        assert_eq!(cluster.stopped(1), None);
    }
}
