//! Changes of the membership (dissertation §4).

use synod_core::replicated_log::{Entries, Entry, EntryKind, LogEvent};
use synod_core::replication::IdentitySource;
use synod_core::{Change, Encode, LogIndex, Machine, NodeId, Refusal, ReplicatedLog, Role};
use synod_raft::{Append, Body, Config, RaftEvent, Round, Term};
use synod_testkit::with_limits;

use crate::cluster::{Cluster, add, ms, n};
use crate::solo::{Peers, Solo, append, appended, at};

#[test]
fn a_learner_gets_the_log_and_does_not_count() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.propose(leader, "a").unwrap();
    cluster.settle();
    cluster.join(4);
    add(&mut cluster, leader, Change::AddLearner(n(4)));
    cluster.run(ms(100));
    assert_eq!(cluster.commands(4), ["a"]);
    assert_eq!(cluster.status(4).role, Role::Learner);
    let others: Vec<NodeId> = (1..=3).map(n).filter(|id| *id != leader).collect();
    others.iter().for_each(|id| cluster.isolate(*id));
    let ticket = cluster.propose(leader, "b").unwrap();
    cluster.run(ms(50));
    assert_eq!(
        cluster.outcome(leader, ticket),
        "",
        "the leader and a learner are not a majority"
    );
    cluster.heal();
    cluster.run(ms(500));
    assert_ne!(cluster.outcome(leader, ticket), "");
}

#[test]
fn a_removed_learner_gets_no_entries_and_starts_no_election() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.join(4);
    add(&mut cluster, leader, Change::AddLearner(n(4)));
    add(&mut cluster, leader, Change::RemoveLearner(n(4)));
    let term = cluster.status(leader).era;
    cluster.propose(leader, "after").unwrap();
    cluster.run(ms(3000));
    assert!(!cluster.commands(4).contains(&"after".to_owned()));
    assert_eq!(cluster.status(leader).era, term);
    assert_eq!(
        cluster.machine(4).deadline(),
        None,
        "a learner starts no election"
    );
}

#[test]
fn invalid_changes_are_refused() {
    let mut solo = Solo::leading(|builder| builder);
    let mut refusal = |change| {
        solo.machine
            .reconfigure(solo.now, change)
            .unwrap_err()
            .refusal
    };
    let text = |refusal: Refusal| refusal.to_string();
    assert_eq!(
        text(refusal(Change::AddLearner(n(2)))),
        "n2 is a member already"
    );
    assert_eq!(
        text(refusal(Change::RemoveLearner(n(7)))),
        "n7 is not a learner"
    );
    let voters = refusal(Change::Voters(vec![n(1), n(7)]));
    assert_eq!(text(voters), "n7 must be a learner before it votes");
}

#[test]
fn no_change_before_the_term_has_committed_and_one_at_a_time() {
    let mut solo = Solo::new(1, 3);
    solo.win(&[2]);
    let early = solo.machine.reconfigure(solo.now, Change::AddLearner(n(7)));
    assert_eq!(
        early.unwrap_err().refusal,
        Refusal::ChangeUnderWay(LogIndex(1))
    );
    solo.say(2, 1, appended(1, 0));
    solo.machine
        .reconfigure(solo.now, Change::AddLearner(n(7)))
        .unwrap();
    solo.settle();
    let second = solo.machine.reconfigure(solo.now, Change::AddLearner(n(8)));
    assert_eq!(
        second.unwrap_err().refusal,
        Refusal::ChangeUnderWay(LogIndex(2))
    );
    solo.say(2, 1, appended(2, 0));
    assert!(
        solo.machine
            .reconfigure(solo.now, Change::AddLearner(n(8)))
            .is_ok()
    );
}

/// The entry with which a leader of three nodes adds node 7, as an append after `before`.
fn config_entry(before: synod_raft::Position, term: u64) -> Body {
    let mut leader = Solo::leading(|builder| builder);
    leader
        .machine
        .reconfigure(leader.now, Change::AddLearner(n(7)))
        .unwrap();
    leader.settle();
    let config = leader.disk.get(LogIndex(2)).unwrap().1.clone();
    assert_eq!(config.kind, EntryKind::Config);
    Body::Append(Append {
        before: before.term,
        entries: Entries::new(before.index.next(), Term(term).stamp(), [config]),
        commit: LogIndex(0),
        round: Round(0),
    })
}

#[test]
fn a_configuration_is_in_force_when_appended_and_until_truncated() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, config_entry(at(0, 0), 1));
    assert_eq!(
        solo.status().learners,
        [n(7)],
        "before it is durable, before it is committed"
    );
    solo.settle();
    solo.say(3, 2, append(at(0, 0), 2, 1, 0));
    assert_eq!(solo.status().learners, []);
    let last = solo.events.iter().rev().find_map(|event| match event {
        LogEvent::Detail(RaftEvent::Membership { learners, .. }) => Some(learners.len()),
        _ => None,
    });
    assert_eq!(last, Some(0), "and the application is told");
}

#[test]
fn a_restart_finds_the_configuration_in_the_log_and_in_the_snapshot() {
    let mut solo = Solo::with(1, 1, with_limits!(retained_entries: 0));
    solo.wake();
    solo.settle();
    solo.machine
        .reconfigure(solo.now, Change::AddLearner(n(7)))
        .unwrap();
    solo.settle();
    let again = Solo::on(1, 1, solo.disk.clone(), |builder| builder);
    assert_eq!(again.status().learners, [n(7)], "from the log");
    solo.snapshot(LogIndex(2), b"");
    solo.settle();
    let again = Solo::on(1, 1, solo.disk, |builder| builder);
    assert_eq!(again.status().compacted, LogIndex(2));
    assert_eq!(again.status().learners, [n(7)], "from the snapshot");
}

#[test]
fn a_node_that_lost_its_disk_is_recognised_and_stops() {
    let mut cluster = Cluster::with(3, |builder| builder.identities(IdentitySource::Seed));
    cluster.protocol.may_stop = true;
    let leader = cluster.elect();
    let victim = n(leader.0 % 3 + 1);
    cluster.crash(victim);
    cluster.join(victim);
    cluster.run(ms(1000));
    assert_eq!(cluster.status(victim).role, Role::Stopped);
    let told = cluster.node(leader).events.iter().any(
        |event| matches!(event, LogEvent::Detail(RaftEvent::Amnesia { peer, .. }) if *peer == victim),
    );
    assert!(told, "the application of the leader learns of it");
    assert_eq!(cluster.status(leader).role, Role::Leader);
}

#[test]
fn a_removed_learner_may_return_with_a_new_disk() {
    // The node forgets a removed learner durably, so also after a restart.
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.join(4);
    add(&mut cluster, leader, Change::AddLearner(n(4)));
    cluster.run(ms(200));
    add(&mut cluster, leader, Change::RemoveLearner(n(4)));
    cluster.run(ms(200));
    cluster.crash(n(4));
    cluster.nodes.remove(&n(4));
    let image = cluster.node(leader).disk.clone();
    let config = Config::builder(leader)
        .voters((1..=3).map(n))
        .build()
        .unwrap();
    let again = synod_raft::Raft::new(config, image.restored(usize::MAX), cluster.now).unwrap();
    let mut raft = again;
    // The answer to a new disk under the old id shows what the node remembers.
    raft.link(
        cluster.now,
        n(4),
        synod_core::machine::Link::Up(synod_core::machine::LinkId(1)),
    );
    let envelope = synod_core::machine::Envelope {
        from: n(4),
        to: leader,
        link: synod_core::machine::LinkId(1),
        message: synod_raft::Message {
            generation: synod_core::machine::StorageId(77),
            term: Term(0),
            body: Body::Read {
                life: 1,
                ticket: synod_core::machine::Ticket(1),
            },
        },
    };
    raft.step(cluster.now, envelope);
    while let Some(output) = raft.poll() {
        if let synod_core::machine::Output::Send(envelope) = output {
            let stranger = matches!(envelope.message.body, Body::Stranger { .. });
            assert!(!stranger, "the disk that it had is forgotten");
        }
    }
}

#[test]
fn an_unreadable_configuration_in_the_log_stops_the_node() {
    let mut solo = Solo::new(1, 3);
    let entry = Entry {
        kind: EntryKind::Config,
        payload: bytes::Bytes::from_static(b"nonsense"),
    };
    let body = Body::Append(Append {
        before: Term(0),
        entries: Entries::new(LogIndex(1), Term(1).stamp(), [entry]),
        commit: LogIndex(0),
        round: Round(0),
    });
    solo.say(2, 1, body);
    assert_eq!(
        solo.stopped(),
        Some("configurations in the log are readable")
    );
}

#[test]
fn a_membership_has_one_encoding() {
    use synod_core::Decode;
    let solo = Solo::leading(|builder| builder.learners([n(9), n(5)]));
    let bytes = solo.machine.describe(LogIndex(1)).unwrap().config;
    let membership = synod_raft::Membership::decode_all(bytes.clone()).unwrap();
    assert_eq!(membership.learners(), [n(5), n(9)]);
    assert_eq!(Encode::to_bytes(&membership), bytes);
}
