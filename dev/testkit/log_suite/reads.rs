//! Reads at each level, and the schedules in which they could be stale (dissertation §6.4).

use synod_core::ReadLevel::{Lease, Linearizable, Session, Stale};
use synod_core::{Role, SessionToken};
use synod_testkit::cluster::{NANO, i, ms, n};
use synod_testkit::with_limits;

use super::rig::{NOT_LEADER, TIMED_OUT, all_have, led, led_with, refusal, rejoin, sent};
use super::subject::{Cluster, ConfigBuilder};

#[test]
fn a_linearizable_read_sees_all_earlier_commits() {
    let mut cluster = led(3);
    cluster.held = vec![(n(1), n(3))];
    cluster.write(1, "a b");
    let reads = [1, 2, 3].map(|id| (id, cluster.read(id, Linearizable).unwrap()));
    let outcomes = |cluster: &Cluster| reads.map(|(id, read)| cluster.outcome(id, read));
    cluster.settle();
    assert_eq!(outcomes(&cluster), ["read i4", "read i4", ""]);

    cluster.held.clear();
    cluster.run(ms(1));
    assert_eq!(outcomes(&cluster), ["read i4"; 3]);
    all_have(&cluster, "a b");
}

#[test]
fn reads_do_not_wait_for_disks() {
    let mut cluster = led(3);
    cluster.stuck = cluster.ids();
    let write = cluster.propose(1, "a").unwrap();
    for id in [1, 2] {
        let read = cluster.read(id, Linearizable).unwrap();
        cluster.settle();
        assert_eq!(cluster.outcome(id, read), "read i2", "n{id}");
    }
    assert_eq!(cluster.outcome(1, write), "");
}

#[test]
fn reads_that_come_together_share_a_round() {
    let mut cluster = led(3);
    let mut levels = [Linearizable; 50];
    levels[3] = Stale;
    let reads = levels.map(|level| cluster.read(1, level).unwrap());
    cluster.settle();

    assert_eq!(reads.map(|it| cluster.outcome(1, it)), ["read i2"; 50]);
    assert_eq!(cluster.sent.len(), 4, "two requests and their answers");
}

/// The schedule of etcd-io/etcd #20418: an answer to the round of one read is still in flight when
/// the next read arrives. Another leader may have committed entries in between.
#[test]
fn a_delayed_or_repeated_answer_confirms_no_later_read() {
    let mut cluster = led(3);
    cluster.held = vec![(n(2), n(1)), (n(3), n(1))];
    let [(first, early), (second, late)] = [(); 2].map(|()| {
        let read = cluster.read(1, Linearizable).unwrap();
        cluster.settle();
        (read, cluster.take(|_| true))
    });

    for answer in early.iter().cycle().take(6) {
        cluster.deliver(answer.clone());
        cluster.settle();
        assert_eq!(cluster.outcome(1, first), "read i2");
        assert_eq!(cluster.outcome(1, second), "");
    }

    cluster.deliver(late[0].clone());
    cluster.settle();
    assert_eq!(cluster.outcome(1, second), "read i2");
}

/// The other nodes may elect a leader and commit before the old leader steps down.
#[test]
pub(crate) fn a_partitioned_leader_answers_no_read() {
    let mut cluster = led(3);
    cluster.isolate(1);
    let mut reads = Vec::new();
    for _ in 0..750 {
        reads.extend(cluster.read(1, Linearizable));
        cluster.read(1, Lease).unwrap_err();
        cluster.run(ms(2));
        if cluster.leader() > Some(n(1)) && cluster.applied(2).is_empty() {
            cluster.write(2, "a");
        }
    }

    assert_ne!(cluster.status(1).role, Role::Leader);
    assert!(reads.len() > 50);
    rejoin(&mut cluster, 1);
    all_have(&cluster, "a");
    for read in reads {
        assert_eq!(cluster.outcome(1, read), NOT_LEADER);
    }

    let read = cluster.read(1, Linearizable).unwrap();
    cluster.settle();
    let index = cluster.status(2).committed;
    assert_eq!(cluster.outcome(1, read), format!("read {index}"));
}

#[test]
fn a_session_reads_its_own_writes() {
    let mut cluster = led(3);
    cluster.held = vec![(n(1), n(3))];
    let level = Session(SessionToken(cluster.write(1, "a")));
    let near = cluster.read(1, level).unwrap();
    cluster.pump(1);
    assert_eq!(cluster.outcome(1, near), "read i3");

    let far = [Stale, level].map(|level| cluster.read(3, level).unwrap());
    cluster.run(ms(100));
    assert_eq!(far.map(|it| cluster.outcome(3, it)), ["read i2", ""]);

    cluster.held.clear();
    cluster.run(ms(1));
    assert_eq!(cluster.outcome(3, far[1]), "read i3");
}

#[test]
fn a_read_of_an_index_that_is_never_committed_times_out() {
    let limit: fn(ConfigBuilder) -> ConfigBuilder = with_limits!(pending_reads: 2);
    let mut cluster = led_with(3, move |builder| limit(builder).request_timeout(ms(500)));
    let levels = [1 << 40, 3].map(|index| Session(SessionToken(i(index))));
    let reads = levels.map(|level| cluster.read(2, level).unwrap());
    cluster.read(2, Stale).unwrap_err();
    cluster.propose(1, "a").unwrap();
    cluster.run(ms(500) - NANO);
    assert_eq!(reads.map(|it| cluster.outcome(2, it)), ["", "read i3"]);

    cluster.run(NANO);
    assert_eq!(cluster.outcome(2, reads[0]), TIMED_OUT);
    for level in levels {
        cluster.read(2, level).expect("the limit is free again");
    }
}

#[test]
fn only_a_stale_read_needs_no_leader() {
    for (mut cluster, outcome) in [(Cluster::new(3), "read i0"), (led(3), "read i2")] {
        cluster.crash(1);
        cluster.crash(3);
        assert_eq!(refusal(cluster.read(2, Linearizable)), "no leader is known");

        let read = cluster.read(2, Stale).unwrap();
        assert_eq!(sent(&mut cluster, 2, 1), []);
        assert_eq!(cluster.outcome(2, read), outcome);
    }
}

#[test]
fn reads_by_lease_are_refused_by_default() {
    let mut cluster = led(3);
    for id in [1, 2] {
        let rejected = cluster.read(id, Lease).unwrap_err();
        let text = "a read by lease is not supported (the leader is n1)";
        assert_eq!(rejected.to_string(), text);
        assert_eq!(rejected.command, None);
    }
}

/// The messages of the followers still arrive.
#[test]
fn reads_end_if_no_message_of_the_leader_arrives() {
    let mut cluster = led(3);
    cluster.held = vec![(n(1), n(2)), (n(1), n(3))];
    let [near, far] = [1, 2].map(|id| cluster.read(id, Linearizable).unwrap());

    cluster.run(ms(1_500));
    assert_eq!(cluster.outcome(1, near), NOT_LEADER);
    cluster.run(ms(500));
    assert!(cluster.outcome(2, far).starts_with("refused"));
}
