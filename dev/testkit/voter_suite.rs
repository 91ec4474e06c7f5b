//! Lost disks and older copies, for the machines without a log. Three voters agree on "first". Whatever happens to one
//! disk, no node may then report anything else, and no other node may withdraw.

use std::time::Duration;

use bytes::Bytes;
use synod_core::machine::{Envelope, Rng};
use synod_core::{Decode, Machine, NodeId};
use synod_sim::{Disk as _, Journal};
use synod_testkit::cluster::{Cluster, Event, Message, Polling, Protocol, Record, n};
use synod_testkit::recorded;
use synod_testkit::recording::{lines, parse_words};

pub(crate) const VOTERS: [NodeId; 3] = [n(1), n(2), n(3)];
pub(crate) const FIRST: &str = "first";
/// Longer than the time-out of a request.
const PAUSE: Duration = Duration::from_secs(6);

/// The settings of the nodes that start next.
#[derive(Clone, Copy, Default)]
pub(crate) struct Settings {
    /// Whether they neither send nor read markers, and so leave storages like those of 0.1.6.
    pub(crate) is_silent: bool,
    /// Whether they have the planted bug `MarkerNotRenewed`.
    pub(crate) has_bug: bool,
}

pub(crate) trait Voters: Protocol<Disk = Journal<Record<Self>>> + From<Settings> {
    /// The name of the file with the disks that a release has written.
    const RECORDING: &str;

    /// Returns the command that offers a value, which wins only if the cluster has none.
    fn offer(value: &'static str) -> <Self::Machine as Machine>::Command;

    /// Returns the value that a node reports, with these events since the offer.
    fn outcome(machine: &Self::Machine, events: &[Event<Self>]) -> Option<Bytes>;

    /// Returns whether the node says with this event that it no longer votes.
    fn withdraws(event: &Event<Self>) -> bool;

    fn is_introduction(message: &Message<Self>) -> bool;
}

pub(crate) fn started<V: Voters>(voters: V, ids: &[u64]) -> Cluster<V> {
    let mut cluster = Cluster::empty(voters, Polling::EachInput);
    run_only(&mut cluster, ids);
    cluster
}

/// Stops all other nodes, starts these, and lets them meet.
pub(crate) fn run_only<V: Voters>(cluster: &mut Cluster<V>, ids: &[u64]) {
    let running = cluster.running();
    for id in running.iter().filter(|id| !ids.contains(&id.0)) {
        cluster.crash(*id);
    }
    for id in ids.iter().filter(|id| !running.contains(&n(**id))) {
        cluster.restart(*id);
    }
    cluster.run(PAUSE);
}

pub(crate) fn offer<V: Voters>(
    cluster: &mut Cluster<V>,
    id: u64,
    value: &'static str,
) -> Option<Bytes> {
    let before = cluster.node(id).events.len();
    cluster.input(id, |node, now| drop(node.call(now, V::offer(value))));
    cluster.run(PAUSE);
    let node = cluster.node(id);
    V::outcome(&node.machine, &node.events[before..])
}

pub(crate) fn replace_disk<V: Voters>(cluster: &mut Cluster<V>, id: u64, disk: V::Disk) {
    cluster.crash(id);
    cluster.node_mut(id).disk = disk;
}

/// Returns the nodes that have ever withdrawn.
pub(crate) fn withdrawn<V: Voters>(cluster: &Cluster<V>) -> Vec<u64> {
    let has = |id: &u64| {
        cluster
            .events()
            .any(|(at, event)| at.0 == *id && V::withdraws(event))
    };
    (1..=4).filter(has).collect()
}

#[track_caller]
pub(crate) fn assert_first<V: Voters>(cluster: &mut Cluster<V>, id: u64, value: &'static str) {
    assert_eq!(offer(cluster, id, value), Some(FIRST.into()));
}

/// All voters meet, and then 1 and 2 agree. Returns the disk that node 2 had before.
pub(crate) fn agreed_without_3<V: Voters>(settings: Settings) -> (Cluster<V>, V::Disk) {
    let mut cluster = started(V::from(settings), &[1, 2, 3]);
    run_only(&mut cluster, &[1, 2]);
    let copy = cluster.node(2).disk.clone();
    assert_first(&mut cluster, 1, FIRST);
    (cluster, copy)
}

pub(crate) fn a_founding_waits_for_all_voters<V: Voters>() {
    let mut cluster = started(V::from(Settings::default()), &[1, 2]);
    assert_eq!(offer(&mut cluster, 1, FIRST), None);
    run_only(&mut cluster, &[]);
    run_only(&mut cluster, &[1, 2]);
    assert_eq!(offer(&mut cluster, 1, FIRST), None, "also after a restart");
    run_only(&mut cluster, &[1, 2, 3]);
    run_only(&mut cluster, &[]);
    run_only(&mut cluster, &[2, 3]);
    assert_first(&mut cluster, 3, FIRST);
}

pub(crate) fn a_torn_first_write_does_not_end_the_wait<V: Voters>() {
    let whole = started(V::from(Settings::default()), &[2]);
    let records = whole.node(2).disk.records().len();
    for kept in 0..=records {
        let mut cluster = Cluster::empty(V::from(Settings::default()), Polling::EachInput);
        for id in [1, 2] {
            cluster.stuck.push(n(id));
            cluster.restart(id);
            cluster.crash_keeping(id, if id == 2 { kept } else { records });
            cluster.free(id);
        }
        // Node 1 meets both others, and would form a quorum with node 2.
        run_only(&mut cluster, &[1, 3]);
        run_only(&mut cluster, &[1, 2]);
        assert_eq!(offer(&mut cluster, 1, FIRST), None, "{kept}");
        run_only(&mut cluster, &[1, 2, 3]);
        assert_first(&mut cluster, 1, FIRST);
    }
}

pub(crate) fn two_empty_voters_found_no_second_cluster<V: Voters>() {
    let (mut cluster, _) = agreed_without_3::<V>(Settings::default());
    replace_disk(&mut cluster, 2, Journal::default());
    replace_disk(&mut cluster, 3, Journal::default());
    run_only(&mut cluster, &[2, 3]);
    assert_eq!(offer(&mut cluster, 3, "second"), None);
    run_only(&mut cluster, &[1, 2, 3]);
    assert_eq!(withdrawn(&cluster), [2, 3]);
}

pub(crate) fn a_known_older_copy_never_votes<V: Voters>() {
    for has_bug in [false, true] {
        let (mut cluster, copy) = agreed_without_3::<V>(Settings {
            has_bug,
            ..Settings::default()
        });
        replace_disk(&mut cluster, 2, copy);
        run_only(&mut cluster, &[1, 2]);
        run_only(&mut cluster, &[2, 3]);
        let found = offer(&mut cluster, 3, "second");
        if has_bug {
            assert!(
                found.is_some_and(|value| value != FIRST),
                "the value is lost"
            );
            continue;
        }
        assert_eq!((found, withdrawn(&cluster)), (None, vec![2]));
        cluster.restart(2);
        assert_eq!(
            offer(&mut cluster, 3, "second"),
            None,
            "also after a restart"
        );
        assert_eq!(offer(&mut cluster, 2, "second"), None);
        run_only(&mut cluster, &[1, 2, 3]);
        assert_first(&mut cluster, 3, "second");
        assert_eq!(withdrawn(&cluster), [2]);
    }
}

/// A storage keeps the tokens of 64 markers, and peers accept any token for an earlier one.
pub(crate) fn a_copy_that_was_asked_while_alone_is_recognised<V: Voters>() {
    let (mut cluster, copy) = agreed_without_3::<V>(Settings::default());
    replace_disk(&mut cluster, 2, copy);
    run_only(&mut cluster, &[2]);
    for _ in 0..70 {
        assert_eq!(offer(&mut cluster, 2, "second"), None);
    }
    run_only(&mut cluster, &[1, 2]);
    assert_eq!(withdrawn(&cluster), [2]);
}

/// Node 3 knows a marker whose token the others have dropped since, if they have written that often.
pub(crate) fn a_long_absence_makes_no_copy<V: Voters>() {
    let (mut cluster, _) = agreed_without_3::<V>(Settings::default());
    for id in [1, 2].repeat(35) {
        assert_first(&mut cluster, id, FIRST);
    }
    run_only(&mut cluster, &[2, 3]);
    assert_first(&mut cluster, 3, "second");
    assert_eq!(withdrawn(&cluster), [0; 0]);
}

/// Nodes 2 and 3 agree. Node 1 lacks the value, and knows only the marker of node 2.
pub(crate) fn a_peer_refuses_a_copy_that_does_not_know_yet<V: Voters>() {
    for asked in [1, 2] {
        let mut cluster = started(V::from(Settings::default()), &[1, 2, 3]);
        let copy = cluster.node(2).disk.clone();
        run_only(&mut cluster, &[2, 3]);
        assert_first(&mut cluster, 3, FIRST);
        run_only(&mut cluster, &[1, 2]);
        replace_disk(&mut cluster, 2, copy);

        cluster.start_unlinked(2, cluster.node(2).disk.clone());
        let before = cluster.node(asked).events.len();
        cluster.input(asked, |node, now| drop(node.call(now, V::offer("second"))));
        let is_marker =
            |it: &Envelope<Message<V>>| it.to == n(2) && V::is_introduction(&it.message);
        cluster.passes = Some(std::rc::Rc::new(move |it| !is_marker(it)));
        cluster.connect(1, 2);
        cluster.run(PAUSE);
        let node = cluster.node(asked);
        assert_eq!(V::outcome(&node.machine, &node.events[before..]), None);
        assert_eq!(withdrawn(&cluster), [0; 0]);
    }
}

pub(crate) fn the_latest_storage_returns_after_a_copy<V: Voters>() {
    let (mut cluster, copy) = agreed_without_3::<V>(Settings::default());
    let latest = cluster.node(2).disk.clone();
    replace_disk(&mut cluster, 2, copy);
    run_only(&mut cluster, &[1, 2]);
    replace_disk(&mut cluster, 2, latest);
    run_only(&mut cluster, &[1, 2]);
    run_only(&mut cluster, &[2, 3]);
    assert_first(&mut cluster, 3, "second");
}

pub(crate) fn a_copy_that_lacks_only_restarts_votes<V: Voters>() {
    let (mut cluster, _) = agreed_without_3::<V>(Settings::default());
    let copy = cluster.node(2).disk.clone();
    for _ in 0..3 {
        run_only(&mut cluster, &[]);
        run_only(&mut cluster, &[1, 2, 3]);
    }
    replace_disk(&mut cluster, 2, copy);
    run_only(&mut cluster, &[1, 2]);
    run_only(&mut cluster, &[2, 3]);
    assert_first(&mut cluster, 3, "second");
    assert_eq!(withdrawn(&cluster), [0; 0]);
}

pub(crate) fn copies_of_a_stopped_cluster_serve_together<V: Voters>() {
    let (mut cluster, _) = agreed_without_3::<V>(Settings::default());
    run_only(&mut cluster, &[]);
    let copies = [1, 2, 3].map(|id| (id, cluster.node(id).disk.clone()));
    run_only(&mut cluster, &[2, 3]);
    assert_first(&mut cluster, 3, FIRST);
    for (id, copy) in copies {
        replace_disk(&mut cluster, id, copy);
    }
    run_only(&mut cluster, &[1, 2, 3]);
    assert_first(&mut cluster, 3, "second");
    assert_eq!(withdrawn(&cluster), [0; 0]);
}

pub(crate) fn a_crash_before_a_marker_is_durable_makes_no_copy<V: Voters>() {
    for kept in 0..4 {
        let mut cluster = started(V::from(Settings::default()), &[1, 2, 3]);
        cluster.stuck.push(n(2));
        assert_first(&mut cluster, 1, FIRST);
        cluster.crash_keeping(2, kept);
        cluster.free(2);
        run_only(&mut cluster, &[1, 2, 3]);
        run_only(&mut cluster, &[2, 3]);
        assert_first(&mut cluster, 2, "second");
        assert_eq!(withdrawn(&cluster), [0; 0]);
    }
}

pub(crate) fn storages_without_markers_serve_with_a_voter_down<V: Voters>() {
    let is_silent = true;
    let (mut cluster, _) = agreed_without_3::<V>(Settings {
        is_silent,
        ..Settings::default()
    });
    run_only(&mut cluster, &[]);
    cluster.protocol = V::from(Settings::default());
    run_only(&mut cluster, &[1, 2]);
    assert_first(&mut cluster, 2, "second");
    // Node 3 of a decree has met no peer, since a silent node sends no introduction.
    run_only(&mut cluster, &[1, 2, 3]);
    run_only(&mut cluster, &[2, 3]);
    assert_first(&mut cluster, 3, "second");
    assert_eq!(withdrawn(&cluster), [0; 0]);
}

/// Starts nodes on the disks with these names. The recording says what they contain.
fn released<V: Voters>(disks: &[(u64, &str)]) -> Cluster<V>
where
    Record<V>: Decode + PartialEq,
{
    let recording = recorded!("0d6dc23b", V::RECORDING);
    let mut cluster = Cluster::empty(V::from(Settings::default()), Polling::EachInput);
    for (id, name) in disks {
        let mut bytes = parse_words(lines(&recording, &format!("disk {name} "))[0]);
        let mut disk = Journal::default();
        while !bytes.is_empty() {
            disk.apply(Decode::decode(&mut bytes).unwrap()).unwrap();
        }
        cluster.start(*id, disk);
    }
    cluster.run(PAUSE);
    cluster
}

pub(crate) fn released_disks_keep_their_value_and_their_markers<V: Voters>()
where
    Record<V>: Decode + PartialEq,
{
    let mut cluster = released::<V>(&[(1, "founder-1"), (2, "founder-2")]);
    assert_eq!(offer(&mut cluster, 1, FIRST), None, "the founders wait");
    run_only(&mut cluster, &[1, 2, 3]);
    assert_first(&mut cluster, 1, FIRST);

    let mut cluster = released::<V>(&[(2, "voter-2"), (3, "voter-3")]);
    assert_first(&mut cluster, 3, "second");
    assert_eq!(withdrawn(&cluster), [0; 0]);

    let cluster = released::<V>(&[(1, "voter-1"), (2, "copy")]);
    assert_eq!(withdrawn(&cluster), [2]);

    // Node 3 cannot recognise the copy, which must remember what it is.
    let mut cluster = released::<V>(&[(2, "known-copy"), (3, "voter-3")]);
    assert_eq!(offer(&mut cluster, 3, "second"), None);
}

pub(crate) fn no_seed_loses_the_value_and_the_planted_bug_does<V: Voters>() {
    let mut refused = 0;
    for seed in 0..100 {
        let (is_kept, withdrawn) = play::<V>(seed, Settings::default());
        assert!(is_kept, "seed {seed}");
        assert!(withdrawn.iter().all(|id| *id == 2), "seed {seed}");
        refused += withdrawn.len();
    }
    assert!(refused > 30, "{refused}");
    let planted = Settings {
        has_bug: true,
        ..Settings::default()
    };
    assert!((0..500).any(|seed| !play::<V>(seed, planted).0));
}

/// Runs random sets of nodes, with torn writes. Once, node 2 loses its disk, or gets an older copy and meets node 1.
/// Returns whether the value is kept, and the nodes that have withdrawn.
fn play<V: Voters>(seed: u64, settings: Settings) -> (bool, Vec<u64>) {
    const SETS: [&[u64]; 4] = [&[1, 2], &[2, 3], &[1, 3], &[1, 2, 3]];
    let mut rng = Rng::new(seed);
    let mut cluster = started(V::from(settings), SETS[rng.below(2) as usize * 3]);
    let mut copies = vec![cluster.node(2).disk.clone()];
    let (mut is_agreed, fault) = (false, rng.within(1, 4));
    for step in 0..7 {
        if step == fault && rng.below(3) == 0 {
            replace_disk(&mut cluster, 2, Journal::default());
        } else if step == fault {
            run_only(&mut cluster, &[1, 2]);
            replace_disk(&mut cluster, 2, rng.pick(&copies).unwrap().clone());
            run_only(&mut cluster, &[1, 2]);
        }
        let ids = *rng.pick(&SETS).unwrap();
        run_only(&mut cluster, ids);
        copies.push(cluster.node(2).disk.clone());

        let torn = rng.pick(ids).copied().filter(|_| rng.below(4) == 0);
        cluster.stuck.extend(torn.map(n));
        let value = if is_agreed { "second" } else { FIRST };
        match offer(&mut cluster, *rng.pick(ids).unwrap(), value) {
            Some(found) if found != FIRST => return (false, Vec::new()),
            found => is_agreed |= found.is_some(),
        }
        if let Some(id) = torn {
            cluster.crash_keeping(id, rng.below(3) as usize);
            cluster.free(id);
        }
    }
    (true, withdrawn(&cluster))
}

/// Declares the tests of this file for a machine.
macro_rules! tests {
    ($voters:ty) => {
        crate::voter_suite::tests! {
            $voters:
            a_founding_waits_for_all_voters
            a_torn_first_write_does_not_end_the_wait
            two_empty_voters_found_no_second_cluster
            a_known_older_copy_never_votes
            a_copy_that_was_asked_while_alone_is_recognised
            a_long_absence_makes_no_copy
            a_peer_refuses_a_copy_that_does_not_know_yet
            the_latest_storage_returns_after_a_copy
            a_copy_that_lacks_only_restarts_votes
            copies_of_a_stopped_cluster_serve_together
            a_crash_before_a_marker_is_durable_makes_no_copy
            storages_without_markers_serve_with_a_voter_down
            released_disks_keep_their_value_and_their_markers
            no_seed_loses_the_value_and_the_planted_bug_does
        }
    };
    ($voters:ty: $($name:ident)*) => {$(
        #[test]
        fn $name() {
            crate::voter_suite::$name::<$voters>();
        }
    )*};
}
pub(crate) use tests;
