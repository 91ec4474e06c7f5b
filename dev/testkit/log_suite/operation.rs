//! Normal operation, crashes, and slow links.

use synod_core::ReadLevel::Linearizable;
use synod_core::replicated_log::{LogConfig, Restored};
use synod_core::{Instant, NodeId, ReplicatedLog, Role};
use synod_sim::slow_links;
use synod_testkit::cluster::ms;
use synod_testkit::with_limits;

use super::rig::{all_have, led, led_with, numbers, rejoin, with_learners};
use super::subject::{Cluster, Config};

#[test]
fn a_commit_needs_no_timer_and_reaches_all_nodes_within_a_millisecond() {
    let mut cluster = led(3);
    let ticket = cluster.propose(1, "a").unwrap();
    cluster.settle();
    assert_eq!(cluster.outcome(1, ticket), "committed i3");

    cluster.run(ms(1));
    all_have(&cluster, "a");
}

#[test]
fn a_single_node_leads_at_once_and_sends_nothing() {
    let mut cluster = Cluster::new(1);
    for command in ["a", "b"] {
        cluster.reboot([1]);
        cluster.run(ms(1));
        let last = cluster.status(1).last;
        let read = cluster.read(1, Linearizable).unwrap();

        assert_eq!(cluster.write(1, command), last.next());
        assert_eq!(cluster.outcome(1, read), format!("read {last}"));
    }
    all_have(&cluster, "a b");
    assert_eq!(cluster.sent, []);
}

#[test]
fn a_crashed_leader_is_replaced_and_returns_as_a_follower() {
    let mut cluster = led(3);
    cluster.write(1, "a b");
    cluster.crash(1);
    let leader = cluster.elect();
    cluster.write(leader, "c");

    cluster.restart(1);
    cluster.run(ms(200));
    all_have(&cluster, "a b c");
    assert_eq!(cluster.status(1).role, Role::Follower);
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn committed_entries_survive_a_restart_of_all_nodes() {
    let mut cluster = with_learners(3, 1);
    cluster.write(1, "a b");
    cluster.compact(2, 3);

    for (command, all) in [("c", "a b c"), ("d", "a b c d")] {
        let before = cluster.applied(1);
        cluster.reboot(1..=4);
        let leader = cluster.elect();
        cluster.run(ms(100));
        all_have(&cluster, &before);

        let index = cluster.write(leader, command);
        cluster.run(ms(100));
        all_have(&cluster, all);
        assert!(cluster.machine(leader).describe(index).is_some());
    }
}

#[test]
fn evicted_entries_are_loaded_for_a_follower() {
    let mut cluster = led_with(3, with_limits!(log_bytes: 1, message_bytes: 100));
    cluster.isolate(3);
    cluster.write(1, &numbers(60));
    assert!(cluster.status(1).log_bytes < 40);

    rejoin(&mut cluster, 3);
    all_have(&cluster, &numbers(60));
}

fn open(
    id: NodeId,
    voters: &[NodeId],
    restored: Restored,
    now: Instant,
) -> <Config as LogConfig>::Log {
    let builder = Config::builder(id).voters(voters.to_vec()).seed(id.0);
    builder.build().unwrap().start(restored, now).unwrap()
}

#[test]
fn a_follower_on_a_slow_link_catches_up() {
    assert_eq!(slow_links::a_follower_catches_up(&open), Ok(()));
}

#[test]
fn large_commands_on_slow_links_depose_no_leader() {
    assert_eq!(slow_links::large_commands_are_committed(&open), Ok(()));
}

#[test]
fn a_leader_with_a_large_command_on_slow_links_is_replaced_within_3_s() {
    let outcome = slow_links::a_leader_with_a_large_command_is_replaced(&open);
    assert_eq!(outcome, Ok(()));
}

#[test]
fn leaders_are_kept_and_replaced_on_slow_links_with_loss() {
    for seed in synod_testkit::seeds::fresh(8) {
        let outcome = slow_links::leaders_are_kept_and_replaced(&open, seed);
        assert_eq!(outcome, Ok(()));
    }
}

#[test]
fn distant_voters_keep_their_leader() {
    for seed in synod_testkit::seeds::fresh(8) {
        let outcome = slow_links::distant_voters_keep_their_leader(&open, seed);
        assert_eq!(outcome, Ok(()));
    }
}
