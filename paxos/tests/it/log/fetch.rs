//! Missing entries: how nodes fetch chosen slots and snapshots in chunks, and which entries a node
//! may remove.

use synod_core::replicated_log::{LogLimits, SnapshotId, SnapshotMeta, Stamp};
use synod_core::{LogIndex, NodeId, ReplicatedLog, Role};
use synod_paxos::log::{Body, ConfigBuilder, PaxosEvent, SlotRange, SnapshotChunk};
use synod_testkit::records::snapshot_id;
use synod_testkit::with_limits;

use super::cluster::{Actions, Cluster, DELAY, i, ms, n};
use super::solo::{Peers, Solo, accept, accepted, b, page, votes};

fn asked(after: u64, staged: Option<(SnapshotId, u64)>) -> Body {
    Body::Fetch {
        after: i(after),
        through: None,
        votes: false,
        staged,
    }
}

/// A node that was down fetches the entries that an earlier leader has chosen. The present leader
/// does not push them.
#[test]
fn who_was_away_fetches_what_the_leader_does_not_push() {
    let mut cluster = Cluster::new(3);
    cluster.led_by(n(1));
    cluster.crash(n(3));
    for k in 0..30 {
        cluster.commit(n(1), &k.to_string());
    }
    // Node 2 starts to push after all of these slots.
    let now = cluster.now;
    cluster.machine(n(1)).transfer(now, n(2)).unwrap();
    cluster.run(ms(100));
    assert_eq!(cluster.leader(), Some(n(2)));
    cluster.sent.clear();
    cluster.restart(n(3));
    cluster.run(ms(300));
    assert_eq!(cluster.commands(n(3)).len(), 30);
    assert!(cluster.count("Fetch") >= 1 && cluster.count("Page") >= 1);
    let fetching = cluster.node(3).details().find_map(|detail| match detail {
        PaxosEvent::Fetching { after, from } => Some((*after, *from)),
        _ => None,
    });
    assert_eq!(fetching, Some((i(0), n(2))));
}

/// Entries that are no longer in the leader's memory are read from its disk.
#[test]
fn what_is_on_disk_only_is_read_for_who_asks() {
    let mut cluster = Cluster::with(3, with_limits!(log_bytes: 100, message_bytes: 100));
    cluster.led_by(n(1));
    cluster.isolate(n(3));
    for k in 0..60 {
        cluster.commit(n(1), &format!("command {k}"));
    }
    cluster.run(ms(50));
    assert!(cluster.status(n(1)).log_bytes <= 200);
    cluster.heal();
    cluster.run(ms(1000));
    assert_eq!(cluster.commands(n(3)).len(), 60);
}

#[test]
fn a_fetch_that_is_not_answered_is_sent_again() {
    let mut solo = Solo::new(1, 3);
    let ballot = b(4, 2);
    solo.say(2, ballot, accept(votes(9, ballot, &["i"]), 8, 9));
    solo.settle();
    assert!(solo.take_to(2).contains(&asked(0, None)));
    solo.wait(ms(250));
    solo.say(2, ballot, accept(votes(10, ballot, &[]), 8, 9));
    assert!(
        solo.take_to(2).contains(&asked(0, None)),
        "the first was lost"
    );
}

/// A page that omits a slot is invalid: chosen entries have no gap.
#[test]
fn a_page_with_a_hole_is_not_taken() {
    let mut solo = Solo::new(1, 3);
    let ballot = b(4, 2);
    solo.say(2, ballot, accept(votes(9, ballot, &["i"]), 8, 9));
    solo.settle();
    let dropped = solo.status().dropped_messages;
    solo.say(
        2,
        ballot,
        Body::Page(page(0, 8, 9, &[votes(2, b(2, 3), &["b", "c"])])),
    );
    solo.settle();
    assert_eq!(solo.status().committed, i(0));
    assert_eq!(solo.status().dropped_messages, dropped + 1);
    let from_later = SlotRange {
        through: i(8),
        ..page(4, 8, 9, &[votes(5, b(2, 3), &["e", "f", "g", "h"])])
    };
    solo.say(2, ballot, Body::Page(from_later));
    solo.settle();
    assert_eq!(solo.status().committed, i(0));
}

// Snapshots.

fn meta(origin: u64, index: u64, size: u64) -> SnapshotMeta {
    SnapshotMeta {
        id: snapshot_id(origin, index),
        stamp: Stamp { number: 2, node: 2 },
        config: config(),
        size,
    }
}

/// Returns the encoded configuration of three voters.
fn config() -> bytes::Bytes {
    let mut solo = Solo::new(1, 3);
    solo.say(2, b(2, 2), accept(votes(1, b(2, 2), &["a"]), 1, 1));
    solo.settle();
    solo.machine.describe(i(1)).unwrap().config
}

fn piece(meta: &SnapshotMeta, offset: u64, chunk: &'static str) -> Body {
    Body::Piece(Box::new(SnapshotChunk {
        meta: meta.clone(),
        offset,
        chunk: chunk.into(),
    }))
}

/// Returns a follower that knows that slot 9 is chosen and lacks the earlier entries.
fn behind() -> Solo {
    let mut solo = Solo::new(1, 3);
    let ballot = b(4, 2);
    solo.say(2, ballot, accept(votes(9, ballot, &["i"]), 8, 9));
    solo.settle();
    solo.take();
    solo
}

#[test]
fn a_snapshot_comes_in_pieces_and_keeps_the_votes_behind_it() {
    let (mut solo, snapshot, ballot) = (behind(), meta(2, 8, 6), b(4, 2));
    solo.say(2, ballot, piece(&snapshot, 0, "abc"));
    assert!(
        solo.take_to(2).contains(&asked(0, Some((snapshot.id, 3)))),
        "the next, at once"
    );
    solo.say(2, ballot, piece(&snapshot, 3, "def"));
    assert_eq!(solo.status().committed, i(8));
    solo.settle();
    let held = solo.take_to(2);
    assert!(
        held.contains(&accepted(9, &[])),
        "slot 9 is still voted for: {held:?}"
    );
    solo.say(2, ballot, accept(votes(10, ballot, &[]), 9, 9));
    let contents = solo.disk.snapshot_contents().unwrap();
    assert_eq!(&contents[..], b"abcdef");
    assert_eq!(solo.handed(), ["i"]);
    let mut again = solo.restarted(3);
    assert!(again.status().committed >= i(8));
    again.settle();
}

/// Chunks that do not match the transfer, or that repeat earlier ones, have no effect.
#[test]
fn a_piece_fits_or_is_dropped() {
    let (mut solo, snapshot, ballot) = (behind(), meta(2, 8, 6), b(4, 2));
    solo.say(2, ballot, piece(&snapshot, 0, "abc"));
    for (offset, chunk) in [(0, "abc"), (4, "ef"), (3, ""), (3, "defg")] {
        let before = solo.status().dropped_messages;
        solo.say(2, ballot, piece(&snapshot, offset, chunk));
        assert_eq!(
            solo.status().dropped_messages,
            before + 1,
            "{offset} {chunk:?}"
        );
    }
    solo.say(2, ballot, piece(&snapshot, 3, "def"));
    assert_eq!(solo.status().snapshot, i(8));
}

/// Two peers have different snapshots. While the node receives one, the other does not restart the
/// transfer. When the first peer stops sending, the other snapshot may replace it.
#[test]
fn pieces_of_two_sources_do_not_mix() {
    let ballot = b(4, 2);
    let (one, other) = (meta(2, 8, 6), meta(3, 7, 4));
    let mut solo = behind();
    solo.say(2, ballot, piece(&one, 0, "abc"));
    solo.say(3, ballot, piece(&other, 0, "xy"));
    solo.say(2, ballot, piece(&one, 3, "def"));
    solo.settle();
    assert_eq!(&solo.disk.snapshot_contents().unwrap()[..], b"abcdef");

    let mut solo = behind();
    solo.say(2, ballot, piece(&one, 0, "abc"));
    solo.wait(ms(450));
    solo.say(3, ballot, piece(&other, 0, "xy"));
    solo.say(2, ballot, piece(&one, 3, "def"));
    solo.say(3, ballot, piece(&other, 2, "z!"));
    solo.settle();
    assert_eq!(&solo.disk.snapshot_contents().unwrap()[..], b"xyz!");

    // If the link is gone, it may do so at once.
    let mut solo = behind();
    solo.say(2, ballot, piece(&one, 0, "abc"));
    synod_core::Machine::link(
        &mut solo.machine,
        solo.now,
        n(2),
        synod_core::machine::Link::Down,
    );
    solo.say(3, ballot, piece(&other, 0, "xyz!"));
    assert_eq!(solo.status().snapshot, i(7));
}

/// Received chunks survive a crash, and only the others are requested.
#[test]
fn a_snapshot_resumes_after_a_crash() {
    let (mut solo, snapshot, ballot) = (behind(), meta(2, 8, 6), b(4, 2));
    solo.say(2, ballot, piece(&snapshot, 0, "abc"));
    solo.settle();
    let mut again = solo.restarted(3);
    again.say(2, ballot, accept(votes(10, ballot, &[]), 8, 9));
    assert!(again.take_to(2).contains(&asked(0, Some((snapshot.id, 3)))));
    again.say(2, ballot, piece(&snapshot, 3, "def"));
    again.settle();
    assert_eq!(&again.disk.snapshot_contents().unwrap()[..], b"abcdef");
}

/// A follower that lacks many entries gets a snapshot, over a link that breaks during the transfer.
#[test]
fn a_follower_far_behind_gets_the_snapshot() {
    let mut cluster = Cluster::with(
        3,
        with_limits!(retained_entries: 2, snapshot_chunk_bytes: 3),
    );
    cluster.led_by(n(1));
    cluster.isolate(n(3));
    for k in 0..20 {
        cluster.commit(n(1), &k.to_string());
    }
    cluster.run(ms(10));
    for id in [n(1), n(2)] {
        cluster.snapshot(id, i(18), b"the state at eighteen");
    }
    cluster.heal();
    cluster.run(ms(60));
    assert!(cluster.status(n(3)).snapshot < i(18), "it is on its way");
    cluster.crash(n(3));
    cluster.restart(n(3));
    cluster.run(ms(1000));
    let status = cluster.status(n(3));
    assert_eq!((status.committed, status.snapshot), (i(20), i(18)));
    let contents = cluster.node(3).disk.snapshot_contents().unwrap();
    assert_eq!(&contents[..], b"the state at eighteen");
    assert_eq!(cluster.commands(n(3)), ["18", "19"]);
    cluster.crash(n(3));
    cluster.restart(n(3));
    cluster.run(ms(200));
    assert_eq!(cluster.commands(n(3)), ["18", "19"]);
}

// Compaction.

/// Compaction removes only entries that a snapshot covers and the state machine has applied. It
/// keeps the configured number of entries before the snapshot.
#[test]
fn compaction_is_bounded_by_what_is_applied_and_kept() {
    let mut cluster = Cluster::with(3, with_limits!(retained_entries: 3, unapplied_bytes: 1));
    cluster.led_by(n(1));
    cluster.node_mut(2).application.is_idle = true;
    for k in 0..10 {
        cluster.commit(n(1), &k.to_string());
    }
    cluster.run(ms(10));
    cluster.snapshot(n(1), i(8), b"eight");
    assert_eq!(cluster.status(n(1)).compacted, i(5));
    // Node 2 has delivered one entry and applied none. A snapshot at that index would be wrong.
    assert_eq!(cluster.commands(n(2)).len(), 1);
    assert_eq!(cluster.status(n(2)).applied, i(0));
    cluster.snapshot(n(2), i(8), b"eight");
    assert!(cluster.status(n(2)).compacted <= i(1));
    cluster.node_mut(2).application.is_idle = false;
    let now = cluster.now;
    cluster.machine(n(2)).applied(now, i(1));
    cluster.run(ms(10));
    assert_eq!(cluster.commands(n(2)).len(), 10, "nothing is missing");
    // An older snapshot changes nothing.
    cluster.snapshot(n(1), i(10), b"ten");
    assert_eq!(cluster.status(n(1)).compacted, i(7));
    let old = cluster.machine(n(1)).describe(i(9)).unwrap();
    cluster.machine(n(1)).compact(now, old);
    assert_eq!(cluster.status(n(1)).snapshot, i(10));
    assert_eq!(cluster.machine(n(1)).describe(i(11)), None, "not chosen");
    assert_eq!(
        cluster.machine(n(1)).describe(i(0)),
        None,
        "nothing to describe"
    );
}

/// A node restarts from a snapshot and the entries after it.
#[test]
fn a_compacted_log_is_a_start() {
    let mut cluster = Cluster::with(3, with_limits!(retained_entries: 0));
    cluster.led_by(n(1));
    for k in 0..10 {
        cluster.commit(n(1), &k.to_string());
    }
    cluster.run(ms(10));
    for id in cluster.ids() {
        cluster.snapshot(id, i(7), b"seven");
    }
    for id in cluster.ids() {
        cluster.crash(id);
    }
    for id in cluster.ids() {
        cluster.restart(id);
    }
    let leader = cluster.elect();
    cluster.commit(leader, "after");
    cluster.run(ms(50));
    for id in cluster.ids() {
        assert_eq!(cluster.commands(id), ["7", "8", "9", "after"], "{id}");
        assert_eq!(cluster.status(id).compacted, i(7));
    }
    assert_eq!(cluster.status(leader).role, Role::Leader);
}

/// Entries that a snapshot covers are not delivered again, even if they are still in the log.
#[test]
fn what_a_snapshot_covers_is_not_handed_out_after_it() {
    let mut cluster = Cluster::with(3, with_limits!(retained_entries: 5));
    cluster.led_by(n(1));
    for k in 0..10 {
        cluster.commit(n(1), &k.to_string());
    }
    cluster.run(ms(10));
    cluster.snapshot(n(2), i(8), b"eight");
    assert_eq!(cluster.status(n(2)).compacted, i(3));
    cluster.crash(n(2));
    cluster.restart(n(2));
    cluster.run(ms(200));
    assert_eq!(cluster.commands(n(2)), ["8", "9"]);
}

/// A durable state machine reports its index, and earlier entries are not delivered again.
#[test]
fn a_state_machine_may_be_ahead_of_what_a_start_knows() {
    let mut solo = Solo::new(1, 3);
    solo.say(
        2,
        b(2, 2),
        accept(votes(1, b(2, 2), &["a", "b", "c"]), 3, 1),
    );
    solo.settle();
    assert_eq!(solo.handed(), ["a", "b", "c"]);
    let config = synod_paxos::log::Config::builder(n(1))
        .voters([n(1), n(2), n(3)])
        .identities(synod_core::replication::IdentitySource::Silent);
    let config = config.build().unwrap();
    let restored = solo.disk.restored(usize::MAX);
    let mut again = solo.clone();
    again.events.clear();
    again.machine = synod_paxos::log::MultiPaxos::new(config, restored, solo.now).unwrap();
    again.machine.applied(solo.now, i(2));
    assert_eq!(
        again.status().committed,
        i(2),
        "what was applied was chosen"
    );
    again.pump();
    assert_eq!(again.handed(), [""; 0]);
}

// Several pages at once.

/// The approximate number of entries in a page in the clusters below.
const PAGE: u64 = 10;

/// Starts three members whose pages contain only a few entries.
fn with_pages(configure: fn(ConfigBuilder) -> ConfigBuilder) -> Cluster {
    Cluster::with(3, move |builder| {
        let weight = synod_core::replicated_log::Entry::command("command 123".into()).weight();
        configure(builder.limits(LogLimits {
            message_bytes: PAGE as usize * weight,
            ..LogLimits::default()
        }))
    })
}

/// Commits 300 entries and adds a learner.
fn with_a_learner(configure: fn(ConfigBuilder) -> ConfigBuilder) -> Cluster {
    let mut cluster = with_pages(configure);
    cluster.led_by(n(1));
    for k in 0..300 {
        cluster.commit(n(1), &format!("command {k:03}"));
    }
    cluster.run(ms(200));
    cluster.join(4);
    let now = cluster.now;
    let change = synod_core::Change::AddLearner(n(4));
    cluster.machine(n(1)).reconfigure(now, change).unwrap();
    cluster.settle();
    // The leader pushes the entries that it has in memory. The learner has to fetch the others.
    cluster.lose_unless(|envelope| match &envelope.message.body {
        Body::Accept(accept) => envelope.to != n(4) || accept.entries.is_empty(),
        _ => true,
    });
    cluster
}

/// Returns the number of round trips from a node's first request until it has all entries, and the
/// number of pages.
fn round_trips(cluster: &mut Cluster, id: NodeId) -> (u64, u64) {
    let asks = |detail: &PaxosEvent| matches!(detail, PaxosEvent::Fetching { .. });
    while !cluster.node(id).details().any(asks) {
        cluster.step_once();
    }
    let (start, pages) = (cluster.now, cluster.count("Page"));
    while cluster.commands(id).len() < 300 {
        assert!(
            cluster.now.since(start) < ms(2_000),
            "{:?}",
            cluster.status(id)
        );
        cluster.step_once();
    }
    let took = cluster.now.since(start).as_micros();
    let took = u64::try_from(took.div_ceil(2 * DELAY.as_micros())).unwrap();
    let pages = cluster.count("Page") - pages;
    assert!(pages >= 300 / PAGE, "{pages}");
    assert!(pages < 300 / PAGE + 12, "hardly any came twice: {pages}");
    (took, pages)
}

/// Makes node 2 the leader, which pushes no entries that were chosen before.
fn led_by_2(cluster: &mut Cluster) {
    let now = cluster.now;
    cluster.machine(n(1)).transfer(now, n(2)).unwrap();
    while cluster.leader() != Some(n(2)) {
        cluster.step_once();
    }
}

/// The learner has an empty disk and does not know the members before it has the log. The length of
/// the other nodes' pages does not follow from its own limits.
#[test]
fn who_joins_catches_up_in_fewer_round_trips_than_pages() {
    let mut cluster = with_a_learner(|builder| builder);
    led_by_2(&mut cluster);
    let (took, pages) = round_trips(&mut cluster, n(4));
    println!("{pages} pages in {took} round trips");
    assert!(took <= 9, "{took}");
}

#[test]
fn a_voter_catches_up_in_fewer_round_trips_than_pages() {
    let mut cluster = with_pages(|builder| builder);
    cluster.led_by(n(1));
    cluster.crash(n(3));
    for k in 0..300 {
        cluster.commit(n(1), &format!("command {k:03}"));
    }
    led_by_2(&mut cluster);
    cluster.restart(n(3));
    let (took, pages) = round_trips(&mut cluster, n(3));
    println!("{pages} pages in {took} round trips");
    assert!(took <= 10, "{took}");
}

/// A page that arrived early is used when the leader itself has sent the entries before it. Found
/// by seed 2031526676867082266.
#[test]
fn a_page_that_came_early_is_not_forgotten() {
    let mut solo = Solo::new(1, 3);
    let ballot = b(4, 2);
    let slots = |from: u64, through: u64| {
        let texts: Vec<String> = (from..=through).map(|slot| slot.to_string()).collect();
        let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
        votes(from, ballot, &texts)
    };
    let say_page = |solo: &mut Solo, from, run: &synod_core::replicated_log::Entries| {
        let after = run.first().0 - 1;
        let mut page = page(after, 20, 20, std::slice::from_ref(run));
        page.through = run.last();
        solo.say(from, ballot, Body::Page(page));
        solo.settle();
    };
    solo.say(2, ballot, accept(votes(21, ballot, &[]), 20, 21));
    solo.settle();
    say_page(&mut solo, 2, &slots(1, 2));
    let asked = |solo: &mut Solo, of| {
        let asked = solo.take_to(of).into_iter().filter_map(|body| match body {
            Body::Fetch { after, through, .. } => Some((after.0, through.map(|slot| slot.0))),
            _ => None,
        });
        asked.collect::<Vec<_>>()
    };
    let before = solo.clone();
    let of_3 = asked(&mut solo, 3);
    assert!(!of_3.is_empty(), "the other member, too");
    solo = before;
    for (after, through) in of_3 {
        say_page(&mut solo, 3, &slots(after + 1, through.unwrap()));
    }
    // The leader's own messages are lost. It sends the rest again.
    for slot in 3..=20 {
        solo.say(2, ballot, accept(slots(slot, slot), 20, 3));
        solo.settle();
    }
    solo.wait(ms(300));
    solo.say(2, ballot, accept(votes(21, ballot, &[]), 20, 21));
    solo.settle();
    assert_eq!(solo.status().committed, i(20));
}

/// A durable state machine whose log was lost.
#[test]
fn a_state_machine_ahead_of_its_log_stops_the_node() {
    let mut solo = Solo::new(1, 3);
    solo.machine.applied(solo.now, LogIndex(9));
    solo.pump();
    assert_eq!(solo.stopped(), Some("a state machine belongs to its log"));
}
