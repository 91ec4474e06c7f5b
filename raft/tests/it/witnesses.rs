//! Witnesses: two full voters, and node 3 without a state machine.

use synod_core::replicated_log::{
    Entry, LogEvent, LogLimits, Retention, StorageLimit, TransferPhase, TransferWatch,
};
use synod_core::{Change, LogIndex, ReadLevel, Refusal, ReplicatedLog, Role};
use synod_raft::{Config, ConfigBuilder, Content};

use crate::cluster::{Cluster, i, led_with, ms, n};
use crate::snapshot_flow::{LEADERS, commit_and_compact, slow, staged, stored};

fn witness(builder: ConfigBuilder) -> ConfigBuilder {
    builder.witness(true)
}

fn witnessed() -> Cluster {
    let mut cluster = led_with(3, 0, slow);
    cluster.restart_with(3, witness);
    cluster.settle();
    cluster
}

fn has_delivered(cluster: &Cluster) -> bool {
    let mut events = cluster.node(3).events.iter();
    events.any(|event| matches!(event, LogEvent::Committed(_) | LogEvent::Restore(_)))
}

#[test]
fn a_witness_serves_no_application_and_is_not_a_successor() {
    let mut cluster = witnessed();
    assert_eq!(cluster.status(3).role, Role::Witness);
    let rejected = cluster.propose(3, "b").unwrap_err();
    assert_eq!(
        (rejected.refusal, rejected.leader, rejected.command),
        (Refusal::NotLeader, Some(n(1)), Some("b".into()))
    );
    assert!(cluster.read(3, ReadLevel::Stale).is_err());
    assert_eq!(cluster.machine(3).describe(i(1)), None);
    assert_eq!(cluster.machine(1).successor(), Some(n(2)));

    // The leader learns again on a new link that the node is a witness.
    cluster.connect_to_all(3);
    cluster.settle();
    let rejected = cluster.transfer(1, 3).unwrap_err();
    assert_eq!(rejected.refusal.to_string(), "n3 is a witness");
    assert!(witness(Config::builder(n(1))).priority(1).build().is_err());
}

#[test]
fn a_witness_reports_the_entries_since_its_copy_also_if_they_have_left_memory() {
    let mut cluster = witnessed();
    let limits = LogLimits {
        log_bytes: 1,
        ..LogLimits::default()
    };
    cluster.restart_with(3, move |builder| witness(builder).limits(limits.clone()));
    cluster.settle();
    let before = cluster.status(3).witnessed_bytes;
    cluster.propose(1, "b").unwrap();
    cluster.run(ms(800));

    let status = cluster.status(3);
    assert_eq!(status.log_bytes, 0);
    assert_eq!(status.witnessed_bytes, before + 1 + Entry::OVERHEAD as u64);
    assert_eq!(cluster.status(2).witnessed_bytes, 0);
}

#[test]
fn a_full_voter_campaigns_first() {
    let mut cluster = witnessed();
    cluster.crash(1);
    assert_eq!(cluster.elect(), n(2));
}

#[test]
fn a_witness_that_alone_has_compacted_entries_passes_them_on() {
    let mut cluster = witnessed();
    cluster.crash(2);
    commit_and_compact(&mut cluster, "b", &[(1, LEADERS)]);
    cluster.propose(1, "c").unwrap();
    cluster.run(ms(800));
    assert_eq!(cluster.status(3).compacted, cluster.status(1).compacted);

    cluster.crash(1);
    cluster.restart(2);
    assert_eq!(cluster.elect(), n(3));
    let rejected = cluster
        .reconfigure(3, Change::AddLearner(n(4)))
        .unwrap_err();
    assert_eq!(
        (rejected.refusal, rejected.leader),
        (Refusal::NoLeader, None)
    );
    cluster.run(ms(500));
    assert_eq!(cluster.leader(), Some(n(2)));
    assert_eq!(stored(&cluster, 2), LEADERS);
    assert_eq!(cluster.commands(2), ["c"]);
    assert!(!has_delivered(&cluster));
}

#[test]
fn a_witness_compacts_only_after_its_copy_which_resumes_after_a_crash() {
    let mut cluster = witnessed();
    commit_and_compact(&mut cluster, "b", &[(1, LEADERS)]);
    cluster.run(ms(550));
    assert!(staged(&cluster, 3) >= 25);
    assert!(cluster.machine(1).is_sending_snapshot());
    assert_eq!(cluster.status(3).compacted, LogIndex::START);
    cluster.restart_with(3, witness);
    cluster.run(ms(150));
    assert_eq!(stored(&cluster, 3), LEADERS);
    cluster.run(ms(2_000));
    assert!(!cluster.machine(1).is_sending_snapshot());

    commit_and_compact(&mut cluster, "c", &[(1, "later")]);
    cluster.run(ms(400));
    assert_eq!(stored(&cluster, 3), "later");
}

#[test]
fn a_witness_restores_no_snapshot_until_it_restarts_as_a_full_voter() {
    let mut cluster = witnessed();
    cluster.crash(3);
    commit_and_compact(&mut cluster, "b", &[(1, LEADERS)]);
    cluster.propose(1, "c").unwrap();
    for _ in 0..2 {
        cluster.restart_with(3, witness);
        cluster.run(ms(500));
        assert_eq!(stored(&cluster, 3), LEADERS);
        assert!(!has_delivered(&cluster));
    }
    cluster.restart_with(3, |builder| builder);
    cluster.settle();
    let mut events = cluster.node(3).events.iter();
    assert!(events.any(|event| matches!(event, LogEvent::Restore(_))));
    assert_eq!(cluster.commands(3), ["c"]);
}

#[test]
fn a_witness_that_alone_reaches_a_quorum_leads_most_of_the_time() {
    let mut cluster = led_with(5, 0, slow);
    cluster.restart_with(3, witness);
    let others = [1, 2, 4, 5].map(n);
    cluster.cut = others
        .iter()
        .flat_map(|a| others.map(|b| (*a, b)))
        .collect();
    let term = cluster.status(3).term;
    cluster.run(ms(10_000));
    assert!(cluster.status(3).term <= term + 7);
}

#[test]
fn a_voter_gets_its_snapshot_before_a_witness_gets_a_copy() {
    let mut cluster = led_with(5, 0, |builder| slow(builder).snapshot_bandwidth(60));
    cluster.restart_with(3, witness);
    cluster.crash(4);
    commit_and_compact(&mut cluster, "b", &[(1, LEADERS)]);
    cluster.restart(4);
    cluster.run(ms(700));
    assert_eq!(stored(&cluster, 4), LEADERS);
    cluster.run(ms(700));
    assert_eq!(stored(&cluster, 3), LEADERS);
}

#[test]
fn a_diverged_state_is_replaced_by_a_restart_as_a_witness() {
    let mut cluster = led_with(3, 0, slow);
    commit_and_compact(&mut cluster, "b", &[(3, "diverged")]);
    cluster.restart_with(3, witness);
    commit_and_compact(&mut cluster, "c", &[(1, LEADERS)]);
    cluster.run(ms(2_000));
    cluster.restart(3);
    cluster.settle();
    assert_eq!(stored(&cluster, 3), LEADERS);
    assert!(has_delivered(&cluster));
}

#[test]
fn the_voters_keep_a_replica() {
    let refuses = |cluster: &mut Cluster, change: Change| {
        let refusal = cluster.reconfigure(1, change).unwrap_err().refusal;
        assert!(refusal.to_string().contains("need a replica"), "{refusal}");
    };
    let mut cluster = witnessed();
    refuses(&mut cluster, Change::Voters(vec![n(3)]));
    refuses(&mut cluster, Change::EnterJoint(vec![n(3)]));
    cluster.let_vote(1, &[2, 3]);

    // The leader does not know whether a voter without a link is a witness.
    let mut cluster = led_with(5, 0, slow);
    (3..=5).for_each(|id| cluster.restart_with(n(id), witness));
    cluster.crash(5);
    cluster.run(ms(500));
    refuses(&mut cluster, Change::Voters(vec![n(3), n(4), n(5)]));
}

#[test]
fn a_witness_hands_over_to_the_replica_that_has_applied_most() {
    for (worse, better) in [(1, 2), (2, 1)] {
        let mut cluster = witnessed();
        for id in [worse, better] {
            cluster.node_mut(id).application.is_idle = true;
            cluster.propose(1, "b").unwrap();
            cluster.run(ms(600));
        }
        // Only the witness can win, because the replicas do not reach each other and their requests are lost.
        cluster.lose_unless(|envelope| {
            let is_request = matches!(envelope.message.body, Content::RequestVote { .. });
            envelope.from == n(3) || envelope.to == n(3) && !is_request
        });
        cluster.cut.push((n(1), n(3)));
        let took = cluster.wait("the witness", |it| it.status(3).role == Role::Leader);
        assert!(took < ms(8_000), "{took:?}");
        cluster.heal();
        cluster.connect_to_all(3);
        cluster.run(ms(500));
        assert_eq!(cluster.leader(), Some(n(better)));
    }
}

/// The size of a snapshot, the bytes of entries between two snapshots, and those in flight.
const STATE: usize = 8_000;
const INTERVAL: usize = 2 * STATE;
const WINDOW: usize = 2_000;

/// A cluster whose clients write 20 times faster than `snapshot_bandwidth` allows for snapshots.
struct Load {
    cluster: Cluster,
    /// The size of the witness's volume, if its driver knows it.
    volume: Option<usize>,
    /// The most bytes that the witness has stored.
    peak: usize,
    /// The size of the leader's snapshots.
    state: usize,
    /// Whether the leader retains the entries that its snapshot covers.
    retains: bool,
}

impl Load {
    fn new() -> Self {
        let mut cluster = led_with(3, 0, |builder| {
            let limits = LogLimits {
                in_flight_bytes: WINDOW,
                message_bytes: WINDOW / 2,
                command_bytes: WINDOW / 2,
                snapshot_chunk_bytes: WINDOW / 2,
                ..LogLimits::default()
            };
            builder.limits(limits).snapshot_bandwidth(1_000)
        });
        cluster.restart_with(3, witness);
        cluster.settle();
        Self {
            cluster,
            volume: None,
            peak: 0,
            state: STATE,
            retains: true,
        }
    }

    /// Proposes up to `count` commands, and acts as the drivers. Returns the number of commits.
    fn write(&mut self, count: u64) -> u64 {
        let cluster = &mut self.cluster;
        let before = cluster.status(1).committed;
        for _ in 0..count {
            let used = cluster.node(3).disk.weight() + stored(cluster, 3).len();
            let used = used + staged(cluster, 3) as usize;
            self.peak = self.peak.max(used);
            let mut limit = StorageLimit::default();
            limit.room_bytes = self.volume.map(|it| it.saturating_sub(used) as u64);
            if limit
                .room_bytes
                .is_some_and(|it| it < (STATE + WINDOW) as u64)
            {
                limit.retention = Retention::Nothing;
            }
            cluster.input(3, |log, _| log.limit_storage(limit));

            if cluster.status(1).uncommitted_bytes < WINDOW {
                cluster.propose(1, &"x".repeat(400)).unwrap();
            }
            cluster.run(ms(20));
            let status = cluster.status(1);
            if status.applied.since(status.snapshot) as usize * 400 >= INTERVAL {
                cluster.snapshot(1, status.applied, &vec![7; self.state]);
                if !self.retains {
                    let mut limit = StorageLimit::default();
                    limit.retention = Retention::Nothing;
                    cluster.input(1, |log, _| log.limit_storage(limit));
                }
            }
        }
        cluster.status(1).committed.since(before)
    }
}

#[test]
fn a_copy_keeps_pace_with_the_entries() {
    for (is_replica_down, is_copy_lost) in
        [(false, false), (true, false), (false, true), (true, true)]
    {
        let row = format!("{is_replica_down}, {is_copy_lost}");
        let mut load = Load::new();
        if is_replica_down {
            load.cluster.crash(2);
        }
        if is_copy_lost {
            let passes = |text: String| !text.contains("Chunk") && !text.contains("Snapshot {");
            (load.cluster).lose_unless(move |it| passes(format!("{:?}", it.message)));
        }
        let commits = load.write(200);
        assert_eq!(commits < 200, is_replica_down && is_copy_lost, "{row}");

        load.cluster.heal();
        load.write(100);
        let leader = load.cluster.status(1);
        assert_eq!(load.cluster.status(3).last, leader.last, "{row}");
        assert_eq!(leader.committed, leader.last, "{row}");
        let most = 2 * STATE + INTERVAL + STATE / 2 + 3 * WINDOW;
        assert!(load.peak <= most, "{row}: {} bytes", load.peak);
    }
}

#[test]
fn a_witness_stores_no_more_than_its_room_and_catches_up() {
    for is_replica_down in [false, true] {
        let volume = 2 * STATE + INTERVAL * 3 / 4;
        let mut load = Load::new();
        load.write(60);
        (load.volume, load.peak) = (Some(volume), 0);
        if is_replica_down {
            load.cluster.crash(2);
        }
        let commits = load.write(120);
        assert!(load.peak <= volume, "{} bytes", load.peak);
        assert_eq!(commits < 120, is_replica_down);
        let (leader, witness) = (load.cluster.status(1), load.cluster.status(3));
        assert!(witness.snapshot.plus(80) > leader.committed, "{witness:?}");
        assert_eq!(witness.leader, Some(n(1)));

        load.volume = None;
        load.write(100);
        assert_eq!(load.cluster.status(3).last, load.cluster.status(1).last);
    }
}

#[test]
fn a_copy_that_ends_with_its_witness_is_not_reported_as_sent() {
    for is_killed in [false, true] {
        let mut cluster = witnessed();
        commit_and_compact(&mut cluster, "b", &[(1, LEADERS)]);
        let (mut watch, mut phases) = (TransferWatch::default(), Vec::new());
        for _ in 0..120 {
            cluster.run(ms(100));
            let now = cluster.now;
            watch.observe(cluster.machine(1), now, (40, 0), |it| phases.push(it.phase));
            if is_killed && cluster.node(3).up && staged(&cluster, 3) > 0 {
                cluster.crash(3);
            }
        }
        let end = match is_killed {
            true => TransferPhase::Stalled,
            false => TransferPhase::Complete,
        };
        assert_eq!(phases, [TransferPhase::Begun, end]);
    }
}

fn set_lacks_state(cluster: &mut Cluster, id: u64, lacks_state: bool) {
    let mut limit = StorageLimit::default();
    limit.lacks_state = lacks_state;
    cluster.input(id, |raft, _| raft.limit_storage(limit));
}

#[test]
fn a_leader_without_a_state_gives_way_to_a_witness() {
    let mut cluster = witnessed();
    cluster.crash(2);
    commit_and_compact(&mut cluster, "b", &[(1, LEADERS)]);
    cluster.run(ms(800));
    set_lacks_state(&mut cluster, 1, true);
    cluster.run(ms(3_000));
    assert_eq!(cluster.leader(), Some(n(1)), "no peer needs a snapshot");

    let term = cluster.status(1).term;
    cluster.restart(2);
    cluster.wait("the witness", |it| it.leader() == Some(n(3)));
    cluster.run(ms(3_000));
    assert_eq!(cluster.leader(), Some(n(2)));
    assert_eq!(cluster.status(2).term, term + 2, "node 1 has not led again");
}

#[test]
fn a_replica_without_a_state_gets_no_copy_and_leads_only_once_it_has_one() {
    let mut cluster = led_with(3, 0, slow);
    cluster.restart_with(2, |builder| builder.priority(1));
    set_lacks_state(&mut cluster, 2, true);
    cluster.run(ms(100));
    commit_and_compact(&mut cluster, "b", &[(1, LEADERS)]);
    cluster.run(ms(5_000));
    let rejected = cluster.transfer(1, 2).unwrap_err();
    assert_eq!(rejected.refusal.to_string(), "n2 lacks its state");
    assert!(cluster.machine(1).snapshot_transfers().is_empty());

    set_lacks_state(&mut cluster, 2, false);
    cluster.wait("the hand-over", |it| it.leader() == Some(n(2)));
}

#[test]
fn a_leader_without_a_state_gives_way_to_another_one_that_has_the_entries() {
    let mut cluster = led_with(3, 0, slow);
    cluster.crash(3);
    commit_and_compact(&mut cluster, "b", &[(1, LEADERS)]);
    (1..=2).for_each(|id| set_lacks_state(&mut cluster, id, true));
    // The leader has no snapshot to send.
    cluster.lose_unless(|it| !format!("{:?}", it.message).contains("InstallSnapshot"));
    cluster.restart(3);
    cluster.wait("the longer log", |it| it.leader() == Some(n(2)));
    cluster.wait("the replica", |it| it.leader() == Some(n(3)));
}

#[test]
fn a_witness_hands_over_to_a_replica_without_a_state_which_can_change_the_members() {
    let mut cluster = witnessed();
    cluster.crash(2);
    cluster.propose(1, "b").unwrap();
    cluster.settle();
    cluster.crash(1);
    cluster.restart(2);
    set_lacks_state(&mut cluster, 2, true);
    cluster.wait("the witness", |it| it.leader() == Some(n(3)));
    cluster.wait("the replica", |it| it.leader() == Some(n(2)));
    let term = cluster.status(2).term;
    cluster.run(ms(5_000));
    assert_eq!(cluster.status(2).term, term);
}

#[test]
fn a_witness_keeps_room_for_a_state_that_grows_with_its_entries() {
    let mut load = Load::new();
    (load.volume, load.state) = (Some(INTERVAL * 3 / 2), STATE * 5 / 4);
    load.write(60);
    assert_eq!(stored(&load.cluster, 3).len(), load.state);
}

#[test]
fn a_witness_that_needs_a_snapshot_catches_up_under_load() {
    let mut load = Load::new();
    load.retains = false;
    load.cluster.crash(3);
    load.write(85);
    load.cluster.restart_with(3, witness);
    load.write(10);
    // The limit holds until a later snapshot replaces the one that is being sent.
    assert!((1..=300).contains(&staged(&load.cluster, 3)));
    load.write(100);
    assert_eq!(load.cluster.status(3).last, load.cluster.status(1).last);
}

#[test]
fn a_witness_is_offered_no_snapshot_whose_entries_it_has() {
    let mut load = Load::new();
    (load.cluster).restart_with(2, |builder| builder.serve_snapshots(true));
    load.write(5);
    let applied = load.cluster.status(2).applied;
    load.cluster.snapshot(2, applied, &[7; STATE]);
    load.volume = Some(INTERVAL * 3 / 4);
    load.write(60);
    load.volume = None;
    load.write(60);
    assert_eq!(load.cluster.status(3).last, load.cluster.status(1).last);
}

#[test]
fn a_full_witness_confirms_reads() {
    let mut load = Load::new();
    load.cluster.crash(2);
    load.volume = Some(0);
    load.write(1);
    let cluster = &mut load.cluster;
    let answers = |cluster: &Cluster| {
        let events = cluster.node(1).events.iter();
        (events.filter(|it| matches!(it, LogEvent::Read { .. }))).count()
    };
    for count in 1..=100 {
        cluster.propose(1, "b").unwrap();
        cluster.read(1, ReadLevel::Linearizable).unwrap();
        cluster.run(ms(10));
        assert_eq!(answers(cluster), count);
    }
}

#[test]
fn a_witness_retains_one_window_of_covered_entries() {
    let mut load = Load::new();
    load.write(110);
    let status = load.cluster.status(3);
    let retained = status.snapshot.since(status.compacted) as usize * 400;
    assert!((1..=WINDOW * 3 / 2).contains(&retained), "{status:?}");
}

#[test]
fn replicas_without_a_state_take_turns_until_one_has_the_entries() {
    let mut cluster = led_with(5, 0, slow);
    (4..=5).for_each(|id| cluster.crash(id));
    commit_and_compact(&mut cluster, "b", &[(2, LEADERS), (3, LEADERS)]);
    cluster.transfer(1, 2).unwrap();
    cluster.wait("the shorter log", |it| it.leader() == Some(n(2)));
    (1..=3).for_each(|id| set_lacks_state(&mut cluster, id, true));
    cluster.lose_unless(|it| !format!("{:?}", it.message).contains("InstallSnapshot"));
    cluster.restart(4);
    cluster.wait("the replica", |it| it.leader() == Some(n(4)));
}
