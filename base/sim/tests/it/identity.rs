//! Lost disks, older copies of disks, and nodes of different clusters under one address list, for
//! every replicated log. A node may take part only with the storage on which it made its promises.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod absent;
pub(crate) mod cluster;
mod founding;
mod minority;
mod restarts;

use synod_core::replicated_log::{LogEvent, MemoryLog};
use synod_core::{Change, ReplicatedLog, Role};
use synod_testkit::cluster::{LogStart, n};

use self::cluster::{Cluster, MultiPaxos, Open, Raft, Zab};

/// Defines a test for each log and each schedule.
macro_rules! stories {
    ($($story:ident)+) => {
        mod raft { $(#[test] fn $story() { super::$story::<super::Raft>(); })+ }
        mod multi_paxos { $(#[test] fn $story() { super::$story::<super::MultiPaxos>(); })+ }
        mod zab { $(#[test] fn $story() { super::$story::<super::Zab>(); })+ }
    };
}
pub(crate) use stories;

stories! {
    followers_know_each_other_s_disks
    late_founders_refuse_an_empty_disk
    late_founders_refuse_an_older_copy
    a_lost_disk_stops_its_node
    an_older_copy_waits_for_a_leader_that_the_others_elect
    a_copy_of_any_age_and_role_catches_up_and_votes_again
    a_copy_that_lacks_one_entry_does_not_count
    a_copy_that_lacks_nothing_is_welcome
    a_copy_that_has_only_followed_reports_no_vote
    young_copies_are_noticed_after_a_restart_of_all_nodes
    a_node_without_a_leader_gives_up_its_votes_when_it_hears_of_a_copy
    a_learner_catches_up_from_an_older_copy
    a_clone_that_takes_turns_with_its_original_stops
    a_write_that_a_copy_has_voted_away_is_reported
    a_healthy_disk_is_welcome_after_any_number_of_starts
    clusters_that_are_mixed_up_go_on_by_themselves
    one_peer_stops_no_healthy_node
    a_new_cluster_does_not_take_over_an_old_key
    a_leader_without_a_key_stays_out_of_another_cluster
    two_clusters_without_keys_stay_apart
    a_restart_does_not_change_who_votes
    a_busy_leader_introduces_itself_first
    a_restarted_node_introduces_itself_first
    a_start_is_not_announced_before_it_is_durable
}

/// Returns a cluster with its leader and the two other nodes.
pub(crate) fn formed<L: Open>(seed: u64) -> (Cluster<L>, [u64; 3]) {
    let mut cluster = Cluster::new(3, 3, seed);
    let a = cluster.elect();
    cluster.run(500);
    let others = [a % 3 + 1, (a + 1) % 3 + 1];
    (cluster, [a, others[0], others[1]])
}

/// C is down while A and B acknowledge a write. A stops, B restarts with an empty disk, then C
/// restarts. If B voted for C, the write would be lost.
fn followers_know_each_other_s_disks<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(1);
    cluster.crash(c);
    let written = cluster.write(a);
    assert!(cluster.committed(b) >= written);
    cluster.crash(a);
    cluster.crash(b);
    cluster.start(b, MemoryLog::new());
    cluster.restart(c);
    cluster.run(8_000);
    assert_eq!(
        cluster.leader(),
        None,
        "an acknowledged write would be lost"
    );
    assert!(cluster.told(c, "Amnesia"));
    cluster.restart(a);
    cluster.run(5_000);
    assert!(cluster.committed(c) >= written);
    let why = cluster.stopped(b).expect("two of three know another disk");
    assert!(why.contains("under a new id"), "{why}");
}

/// Nodes 4 and 5 have missed the founding, and meet only node 1, while there is no leader. Then node 1 returns with the
/// disk that `replace` makes of an older copy. With its vote, the three would be a quorum without the write.
fn late_founders_refuse<L: Open>(replace: fn(MemoryLog) -> MemoryLog) -> Cluster<L> {
    let mut cluster = Cluster::<L>::new(3, 5, 1);
    cluster.elect();
    cluster.run(500);
    cluster.crash(1);
    let copy = cluster.image(1);
    cluster.restart(1);
    cluster.run(3_000);
    let leader = cluster.elect();
    let written = cluster.write(leader);
    (1..=3).for_each(|id| cluster.crash(id));
    cluster.restart(1);
    for late in [4, 5] {
        cluster.start(late, MemoryLog::new());
        cluster.crash(late);
    }
    cluster.crash(1);
    cluster.start(1, replace(copy));
    (4..=5).for_each(|id| cluster.restart(id));
    cluster.run(8_000);
    assert_eq!(cluster.leader(), None, "the write would be lost");
    (2..=3).for_each(|id| cluster.restart(id));
    cluster.run(8_000);
    assert!(cluster.committed(5) >= written);
    cluster
}

fn late_founders_refuse_an_empty_disk<L: Open>() {
    let cluster = late_founders_refuse::<L>(|_| MemoryLog::new());
    assert!(cluster.stopped(1).is_some());
}

fn late_founders_refuse_an_older_copy<L: Open>() {
    assert!(late_founders_refuse::<L>(|copy| copy).told(1, "CaughtUp"));
}

fn a_lost_disk_stops_its_node<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(2);
    cluster.crash(b);
    cluster.start(b, MemoryLog::new());
    cluster.run(3_000);
    assert!(cluster.stopped(b).is_some());
    assert_eq!([a, c].map(|id| cluster.stopped(id)), [None, None]);
    cluster.write(a);
}

/// B acknowledges a write, and then restarts with a copy of its disk from before its last start.
fn an_older_copy_waits_for_a_leader_that_the_others_elect<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(3);
    cluster.crash(b);
    let copy = cluster.image(b);
    cluster.restart(b);
    cluster.run(500);
    cluster.crash(c);
    let written = cluster.write(a);
    cluster.crash(a);
    cluster.crash(b);
    cluster.start(b, copy);
    cluster.restart(c);
    // C accepts the starts of B by now, so only B itself knows.
    cluster.crash(b);
    cluster.restart(b);
    cluster.run(5_000);
    assert_eq!(
        cluster.leader(),
        None,
        "an acknowledged write would be lost"
    );
    assert!(cluster.told(b, "Abstains"));
    cluster.restart(a);
    cluster.run(5_000);
    assert!(cluster.committed(b).min(cluster.committed(c)) >= written);
}

fn a_copy_of_any_age_and_role_catches_up_and_votes_again<L: Open>() {
    for (place, age) in [(0, 0), (1, 0), (1, 11_000)] {
        let (mut cluster, nodes) = formed::<L>(4);
        let back = nodes[place];
        cluster.write(nodes[0]);
        let copy = cluster.image(back);
        cluster.run(age);
        let written = cluster.write(nodes[0]);

        cluster.restore(back, copy);
        cluster.run(2_000);
        assert!(cluster.told(back, "CaughtUp"), "{place}, {age}");
        assert!(!cluster.told(back, "NoticedLate"));
        assert!(cluster.committed(back) >= written);

        let leader = cluster.elect();
        cluster.crash(leader);
        let leader = cluster.elect();
        cluster.write(leader);
    }
}

fn a_copy_that_lacks_one_entry_does_not_count<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(5);
    cluster.crash(c);
    let copy = cluster.image(b);
    let written = cluster.write(a);

    cluster.restore(b, copy);
    cluster.0.propose(a, "without a quorum").unwrap();
    cluster.run(3_000);
    assert_eq!(cluster.committed(a), written);

    cluster.crash(a);
    cluster.restart(c);
    cluster.run(3_000);
    assert_eq!(cluster.leader(), None, "the write would be lost");
}

/// The node never meets the copy, whose forgotten vote it may still count.
fn a_node_without_a_leader_gives_up_its_votes_when_it_hears_of_a_copy<L: Open>() {
    let mut cluster = Cluster::<L>::new(4, 5, 24);
    let leader = cluster.elect();
    let back = leader % 4 + 1;
    let copy = cluster.image(back);
    cluster.write(leader);
    cluster.restore(back, copy);
    cluster.crash(back);

    cluster.start(5, MemoryLog::new());
    assert!(cluster.0.events().any(|(at, event)| {
        at == n(5) && matches!(event, LogEvent::Role(it) if it.why.contains("earlier state"))
    }));
}

fn young_copies_are_noticed_after_a_restart_of_all_nodes<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(25);
    cluster.run(2_000);
    let copies = [a, b].map(|id| (id, cluster.image(id)));
    cluster.write(a);
    cluster.run(700);

    [a, b, c].into_iter().for_each(|id| cluster.crash(id));
    cluster.restart(c);
    for (id, copy) in copies {
        cluster.start(id, copy);
    }
    cluster.run(3_000);
    assert_eq!(cluster.leader(), None, "the write would be lost");
}

fn a_copy_that_lacks_nothing_is_welcome<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(21);
    cluster.write(a);
    cluster.run(1_000);
    let copy = cluster.image(b);
    cluster.run(11_000);

    cluster.restore(b, copy);
    cluster.crash(c);
    cluster.write(a);
    assert!(!cluster.told(b, "Abstains"));
}

/// The introductions wait for a write, so the copy first hears the leader of a later term.
fn a_copy_that_has_only_followed_reports_no_vote<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(25);
    let copy = cluster.image(b);
    cluster.write(a);
    cluster.run(3_000);
    (1..=3).for_each(|id| cluster.crash(id));
    cluster.restart(a);
    cluster.restart(c);
    let leader = cluster.elect();

    cluster.0.stuck = vec![n(a), n(c)];
    cluster.0.propose(leader, "waits").unwrap();
    cluster.run(1);
    cluster.start(b, copy);
    cluster.run(150);
    cluster.0.free(a);
    cluster.0.free(c);

    cluster.run(3_000);
    assert!(cluster.told(b, "CaughtUp"));
    assert!(!cluster.told(b, "NoticedLate"));
}

fn a_learner_catches_up_from_an_older_copy<L: Open>() {
    let (mut cluster, [a, ..]) = formed::<L>(18);
    cluster.start(4, MemoryLog::new());
    cluster.0.reconfigure(a, Change::AddLearner(n(4))).unwrap();
    cluster.run(1_000);
    cluster.crash(4);
    let copy = cluster.image(4);
    cluster.restart(4);
    let written = cluster.write(a);

    cluster.restore(4, copy);
    cluster.run(2_000);
    assert_eq!(cluster.committed(4), written);
}

/// The transport links whichever process has called last.
fn a_clone_that_takes_turns_with_its_original_stops<L: Open>() {
    let (mut cluster, [a, b, _]) = formed::<L>(22);
    let copy = cluster.image(b);
    cluster.write(a);

    let mut unlinked = cluster.take(b);
    cluster.start(b, copy);
    for _ in 0..2 {
        assert_eq!(cluster.stopped(b), None);
        let linked = cluster.take(b);
        cluster.adopt(b, core::mem::replace(&mut unlinked, linked));
    }
    assert!(cluster.stopped(b).unwrap().contains("another process"));

    cluster.crash(b);
    cluster.adopt(b, unlinked);
    cluster.run(2_000);
    let leader = cluster.elect();
    assert_eq!(cluster.write(leader), cluster.committed(b));
}

/// Only A knows what B has acknowledged, and A is cut off while B and C elect a leader.
fn a_write_that_a_copy_has_voted_away_is_reported<L: Open>() {
    for later_writes in [0, 3] {
        let (mut cluster, [a, b, c]) = formed::<L>(23);
        cluster.crash(c);
        let copy = cluster.image(b);
        cluster.0.propose(a, "lost").unwrap();
        cluster.run(500);

        let witness = cluster.take(a);
        // The rig would report the loss first.
        cluster.0.protocol.committed.clear();
        cluster.restore(b, copy);
        cluster.restart(c);
        let leader = cluster.elect();
        for _ in 0..later_writes {
            cluster.write(leader);
        }

        cluster.adopt(a, witness);
        cluster.run(3_000);
        assert!(cluster.told(b, "NoticedLate"));
        // A reports the loss, or has led again in time to keep the write.
        let why = cluster.stopped(a).unwrap_or_default();
        let mut kept = cluster.0.protocol.committed.values();
        assert!(why.contains("committed") || kept.any(|(_, entry)| entry.payload == "lost"));
    }
}

fn a_healthy_disk_is_welcome_after_any_number_of_starts<L: Open>() {
    let (mut cluster, [a, b, c]) = formed::<L>(6);
    cluster.crash(c);
    for _ in 0..70 {
        cluster.crash(b);
        cluster.restart(b);
        cluster.run(20);
    }
    cluster.restart(c);
    cluster.run(10_000);
    for id in [a, b, c] {
        assert_eq!(cluster.stopped(id), None);
        assert!(!cluster.told(id, "Amnesia") && !cluster.told(id, "OlderCopy"));
        assert!(!cluster.told(id, "Abstains"));
    }
    let leader = cluster.leader().unwrap();
    let written = cluster.write(leader);
    assert!([a, b, c].iter().all(|id| cluster.committed(*id) >= written));
}

/// The address list of one cluster contains a node of another. Neither cluster accepts data from
/// the other, and no node stops.
fn clusters_that_are_mixed_up_go_on_by_themselves<L: Open>() {
    let (mut ours, [a, b, c]) = formed::<L>(7);
    let (mut theirs, _) = formed::<L>(8);
    let written = ours.write(a);
    ours.crash(b);
    // The process at this address belongs to the other cluster.
    let before = theirs.committed(b);
    ours.adopt(b, theirs.take(b));
    ours.run(5_000);
    assert_eq!([a, b, c].map(|id| ours.stopped(id)), [None, None, None]);
    assert!(ours.told(b, "OtherCluster") && ours.told(a, "OtherCluster"));
    assert!(ours.committed(b) == before && ours.committed(a) >= written);
    ours.write(a);
}

/// A node of an old cluster runs at an address that a new cluster uses for a node with the same id.
fn one_peer_stops_no_healthy_node<L: Open>() {
    let (mut old, [_, b, _]) = formed::<L>(9);
    let mut new = Cluster::<L>::new(0, 3, 10);
    let others: Vec<u64> = (1..=3).filter(|id| *id != b).collect();
    new.start(others[0], MemoryLog::new());
    new.adopt(b, old.take(b));
    new.run(2_000);
    assert_eq!(new.stopped(others[0]), None);
    correct_the_address(new, b, others[0]);
}

/// An address in the list of a new cluster leads to a node of an old one. To the two other nodes
/// this looks like the loss of their disks, so they found the cluster only once the address is corrected.
fn a_new_cluster_does_not_take_over_an_old_key<L: Open>() {
    let (mut old, [_, b, _]) = formed::<L>(12);
    let mut new = Cluster::<L>::new(0, 3, 13);
    new.adopt(b, old.take(b));
    let others = (1..=3).filter(|id| *id != b);
    others.for_each(|id| new.start(id, MemoryLog::new()));
    new.run(2_000);
    assert_eq!(new.leader(), None);
    new.crash(b);
    new.start(b, MemoryLog::new());
    let leader = new.elect();
    new.write(leader);
    new.run(5_000);
    assert_eq!([1, 2, 3].map(|id| new.stopped(id)), [None, None, None]);
    assert_eq!(new.committed(b), new.committed(leader));
}

/// If a node could restart with a longer list of voters, it would continue its own cluster while
/// the new nodes found another.
fn a_restart_does_not_change_who_votes<L: Open>() {
    let mut cluster = Cluster::<L>::new(1, 1, 11);
    let alone = cluster.elect();
    cluster.write(alone);
    cluster.crash(1);
    let image = cluster.image(1);
    let opened = |voters: &[u64]| {
        L::open(LogStart {
            id: n(1),
            seed: 12,
            voters: voters.iter().copied().map(n).collect(),
            learners: Vec::new(),
            configure: &|allow| allow,
            restored: image.restored(usize::MAX),
            now: cluster.0.now,
        })
    };
    assert!(opened(&[1]).is_ok_and(|log| log.status().role != Role::Stopped));
    assert!(opened(&[]).is_ok());
    let Err(error) = opened(&[1, 2, 3]) else {
        panic!("who votes has changed by a restart");
    };
    assert!(
        error.contains("n1, the configuration names n1, n2, n3"),
        "{error}"
    );
}

/// Returns a new cluster of the node `fresh`, which has a link to the node `foreign` of `old`.
fn linked_to_old<L: Open>(mut old: Cluster<L>, foreign: u64, fresh: u64) -> Cluster<L> {
    let mut new = Cluster::new(0, 3, 14);
    new.0.now = old.0.now;
    new.0.stuck.clone_from(&old.0.stuck);
    new.start(fresh, MemoryLog::new());
    new.adopt(foreign, old.take(foreign));
    new
}

/// Replaces the node `foreign` by the correct one, which `fresh` must accept once the third node runs. Until then, the
/// correct node looks like `foreign` with a lost disk.
fn correct_the_address<L: Open>(mut new: Cluster<L>, foreign: u64, fresh: u64) {
    new.run(2_000);
    new.crash(foreign);
    new.0.stuck.clear();
    new.start(foreign, MemoryLog::new());
    assert!(!new.told(fresh, "Amnesia"), "the correct node is refused");
    let third = 6 - foreign - fresh;
    new.start(third, MemoryLog::new());
    new.run(5_000);
    new.crash(third);
    new.run(5_000);
    let leader = new.elect();
    let written = new.write(leader);
    assert!(new.committed(foreign).min(new.committed(fresh)) >= written);
}

/// The leader of an old cluster gets a link to a voter of a new one during a write.
fn a_busy_leader_introduces_itself_first<L: Open>() {
    let (mut old, [a, b, _]) = formed::<L>(15);
    old.0.stuck.push(n(a));
    old.0.propose(a, "written").unwrap();
    old.run(1);
    correct_the_address(linked_to_old(old, a, b), a, b);
}

/// An old cluster has never met its third node. That address leads to the first leader of a new cluster.
fn a_leader_without_a_key_stays_out_of_another_cluster<L: Open>() {
    with_a_stray_leader::<L>(true);
}

/// The same, and the other cluster has no key yet either.
fn two_clusters_without_keys_stay_apart<L: Open>() {
    with_a_stray_leader::<L>(false);
}

fn with_a_stray_leader<L: Open>(has_key: bool) {
    let elected = |id| Some((id, Cluster::<L>::led_without_key(id)?));
    let (stray, mut new) = (1..=2).find_map(elected).unwrap();

    let mut old = Cluster::<L>::new(0, 3, 20);
    let others = [stray % 3 + 1, (stray + 1) % 3 + 1];
    for id in others {
        old.start(id, MemoryLog::new());
    }
    if has_key {
        let leader = old.elect();
        old.write(leader);
    }
    // Its last write hangs for a time, and then completes.
    old.0.stuck.push(n(stray));
    old.adopt(stray, new.take(stray));
    old.run(2_000);
    old.0.free(stray);
    old.run(2_000);
    for id in others {
        assert_eq!(old.stopped(id), None);
    }
    // The right node is still welcome.
    old.crash(stray);
    old.start(stray, MemoryLog::new());
    old.run(2_000);
    let leader = old.elect();
    let written = old.write(leader);
    assert!(old.committed(stray) >= written);
}

/// The link comes up during the first write of a start, while a second write gathers.
fn a_restarted_node_introduces_itself_first<L: Open>() {
    let (mut old, [a, b, c]) = formed::<L>(16);
    old.crash(a);
    old.0.stuck.push(n(a));
    old.restart(a);
    old.crash(c);
    old.restart(c);
    let mut new = linked_to_old(old, a, b);
    new.0.sync(a);
    correct_the_address(new, a, b);
}

/// B gets new links while it writes another start, and loses that write in a crash.
fn a_start_is_not_announced_before_it_is_durable<L: Open>() {
    let (mut cluster, [a, b, _]) = formed::<L>(17);
    cluster.run(2_000);
    cluster.write(a);
    cluster.0.stuck.push(n(b));
    cluster.run(1_000);
    let server = cluster.take(b);
    cluster.adopt(b, server);
    cluster.crash(b);
    cluster.0.stuck.clear();
    cluster.restart(b);
    cluster.run(1_000);
    assert!(!cluster.told(b, "Abstains"));
}
