//! The exact values of limits: the last request that is accepted, and the first one beyond it.

use synod_core::ReadLevel::{Linearizable, Session, Stale};
use synod_core::SessionToken;
use synod_core::replicated_log::LogLimits;
use synod_core::replication::ForwardOutcome::Accepted;
use synod_testkit::cluster::{i, ms, n};
use synod_testkit::with_limits;

use super::rig::{
    Kind, REQUEST_TIMEOUT, TEN, WEIGHT, all_have, answer, at_leader, led_with, lose_requests, sent,
};
use super::subject::{Cluster, ConfigBuilder, proposed};

const UNCOMMITTED: &str = "the bytes of uncommitted proposals";
const FORWARDED: &str = "the bytes of forwarded proposals";
const AT_LEADER: &str = "refused: what is under way at the leader";

fn exceeds(what: &str, limit: usize) -> String {
    format!("{what} would exceed the limit of {limit}")
}

/// Leaves room for exactly two commands of ten bytes.
fn two(builder: ConfigBuilder) -> ConfigBuilder {
    builder.limits(LogLimits {
        uncommitted_bytes: 2 * WEIGHT,
        command_bytes: 10,
        ..LogLimits::default()
    })
}

/// Checks that a node rejects a command, returns it, and names the leader.
#[track_caller]
fn rejects(cluster: &mut Cluster, id: u64, command: &str, why: &str) {
    let rejected = cluster.propose(id, command).unwrap_err();
    assert_eq!(rejected.to_string(), format!("{why} (the leader is n1)"));
    assert_eq!(rejected.command.unwrap(), command);
}

/// Lets node 2 forward commands in one message, and returns their outcomes so far.
fn forward<const N: usize>(cluster: &mut Cluster, commands: [&str; N]) -> [String; N] {
    let tickets = commands.map(|it| cluster.propose(2, it).unwrap());
    cluster.settle();
    tickets.map(|it| cluster.outcome(2, it))
}

#[test]
fn a_command_has_a_longest_length() {
    let why = "the command has 11 bytes, the limit is 10";
    let mut cluster = led_with(3, two);
    for id in [1, 2] {
        cluster.write(id, TEN);
        rejects(&mut cluster, id, "eleven long", why);
    }

    let mut cluster = led_with(3, at_leader(two));
    let outcomes = forward(&mut cluster, ["a", "eleven long"]);
    assert_eq!(outcomes, [format!("refused: {why}").as_str(); 2]);
    assert_eq!(cluster.status(1).last, i(2));
}

#[test]
fn a_leader_accepts_exactly_its_limit() {
    let mut cluster = led_with(3, two);
    cluster.stuck = vec![n(2), n(3)];
    for count in 1..=2 {
        cluster.propose(1, TEN).unwrap();
        assert_eq!(cluster.status(1).uncommitted_bytes, count * WEIGHT);
        cluster.settle();
    }
    rejects(&mut cluster, 1, "", &exceeds(UNCOMMITTED, 2 * WEIGHT));

    // The first write of node 2 commits the first command.
    cluster.sync(2);
    cluster.settle();
    assert_eq!(cluster.status(1).uncommitted_bytes, WEIGHT);
    cluster.propose(1, TEN).unwrap();
    rejects(&mut cluster, 1, "", &exceeds(UNCOMMITTED, 2 * WEIGHT));

    cluster.stuck.clear();
    cluster.run(ms(1));
    assert_eq!(cluster.status(1).uncommitted_bytes, 0);
    all_have(&cluster, &[TEN; 3].join(" "));
}

#[test]
fn a_leader_accepts_exactly_its_limit_of_forwarded_commands() {
    let mut cluster = led_with(3, at_leader(two));
    cluster.stuck = cluster.ids();
    let busy = &*exceeds(AT_LEADER, 2 * WEIGHT);

    assert_eq!(forward(&mut cluster, [TEN]), [""]);
    assert_eq!(forward(&mut cluster, [TEN, ""]), [busy; 2], "all or none");
    assert_eq!(forward(&mut cluster, [TEN]), [""]);
    assert_eq!(forward(&mut cluster, [""]), [busy]);
    assert_eq!(cluster.status(1).uncommitted_bytes, 2 * WEIGHT);
}

/// An answer frees the limit, and so does a time-out.
#[test]
fn a_follower_forwards_exactly_its_limit() {
    let mut cluster = led_with(3, two);
    for is_answered in [false, false, true, true] {
        let tickets = [TEN; 2].map(|it| cluster.propose(2, it).unwrap());
        rejects(&mut cluster, 2, "", &exceeds(FORWARDED, 2 * WEIGHT));
        let life = lose_requests(&mut cluster);
        rejects(&mut cluster, 2, "", &exceeds(FORWARDED, 2 * WEIGHT));

        if is_answered {
            answer(&mut cluster, proposed(life, tickets[0], 2, Accepted(i(3))));
        } else {
            cluster.run(REQUEST_TIMEOUT);
            assert_eq!(tickets.map(|it| cluster.outcome(2, it)), ["unknown"; 2]);
        }
    }
}

/// The longest command weighs more than the limit of uncommitted bytes.
#[test]
fn the_longest_command_is_accepted_when_no_other_is_pending() {
    for (id, what) in [(1, UNCOMMITTED), (2, FORWARDED)] {
        let mut cluster = led_with(3, with_limits!(uncommitted_bytes: 10, command_bytes: 10));
        cluster.stuck = cluster.ids();
        cluster.propose(id, TEN).unwrap();
        rejects(&mut cluster, id, "", &exceeds(what, 10));

        cluster.settle();
        assert_eq!(cluster.status(1).last, i(3));
        assert_eq!(forward(&mut cluster, [""]), [exceeds(AT_LEADER, 10)]);
    }
}

#[test]
fn a_node_accepts_exactly_its_limit_of_reads() {
    let mut cluster = led_with(3, with_limits!(pending_reads: 2));
    for level in [Stale, Linearizable, Session(SessionToken(i(99)))] {
        for id in [1, 2] {
            cluster.read(id, level).unwrap();
            cluster.read(id, level).unwrap();
            let text = "the pending reads would exceed the limit of 2 (the leader is n1)";
            assert_eq!(cluster.read(id, level).unwrap_err().to_string(), text);
            cluster.settle();
        }
    }
}

#[test]
fn a_leader_accepts_exactly_its_limit_of_forwarded_reads() {
    let mut cluster = led_with(3, at_leader(with_limits!(pending_reads: 2)));
    for _ in 0..2 {
        let reads = [Linearizable; 3].map(|level| {
            cluster.pump(2);
            cluster.read(2, level).unwrap()
        });
        cluster.settle();

        let outcomes = reads.map(|it| cluster.outcome(2, it));
        assert_eq!(outcomes, ["read i2", "read i2", &exceeds(AT_LEADER, 2)]);
    }
}

#[test]
fn entries_share_a_message_up_to_its_limit() {
    let mut cluster = led_with(3, with_limits!(message_bytes: 2 * WEIGHT));
    cluster.write(1, &[TEN; 5].join(" "));
    assert_eq!(sent(&mut cluster, 1, 3), [2, 2, 1].map(Kind::Entries));
}

#[test]
fn a_full_window_delays_entries_until_an_acknowledgement() {
    const TWO: usize = 2 * WEIGHT;
    let messages = led_with(3, with_limits!(in_flight_messages: 2));
    let bytes = led_with(3, with_limits!(message_bytes: TWO, in_flight_bytes: TWO));
    for (mut cluster, delayed) in [(messages, 7), (bytes, 1)] {
        cluster.stuck = vec![n(2)];
        for _ in 0..2 + delayed {
            cluster.write(1, TEN);
        }
        assert_eq!(sent(&mut cluster, 1, 2), [Kind::Entries(1); 2]);
        assert_eq!(cluster.node(1).peer(2).in_flight_bytes, TWO);

        cluster.sync(2);
        assert_eq!(sent(&mut cluster, 1, 2), [Kind::Entries(delayed)]);
        cluster.stuck.clear();
        cluster.run(ms(1));
        all_have(&cluster, &cluster.applied(1));
    }
}

#[test]
fn unapplied_entries_stay_within_their_limit() {
    for (limit, delivered) in [
        (1, 1),
        (WEIGHT, 1),
        (WEIGHT + 1, 2),
        (2 * WEIGHT, 2),
        (2 * WEIGHT + 1, 3),
    ] {
        let mut cluster = led_with(3, with_limits!(unapplied_bytes: limit, log_bytes: 300));
        cluster.node_mut(2).application.is_idle = true;
        cluster.write(1, &[TEN; 50].join(" "));
        assert_eq!(cluster.node(2).application.last, i(2 + delivered));
        assert_eq!(cluster.status(2).committed, i(52));
        assert!(cluster.status(2).log_bytes <= 300);

        cluster.resume_applying(2);
        assert_eq!(cluster.status(2).applied, i(52));
    }
}
