//! Time-outs: no request waits forever, or for longer than it has to.

use core::time::Duration;

use bytes::Bytes;
use synod_core::machine::{Link, LinkId, Output, StorageId, Ticket};
use synod_core::replicated_log::{LogEvent, LogLoad};
use synod_core::{
    Change, Instant, LogIndex, Machine, ReadLevel, Refusal, ReplicatedLog, Role, SessionToken,
};
use synod_raft::{Body, Event, RaftEvent};
use synod_testkit::with_limits;

use crate::cluster::{Cluster, ms, n};
use crate::solo::{Peers, Solo, append, appended, at, conflict, got};

/// The default of `request_timeout`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

fn asks(solo: &mut Solo, peer: u64) -> usize {
    let appends = |(to, body): &&(u64, Body)| *to == peer && matches!(body, Body::Append(_));
    solo.take().iter().filter(appends).count()
}

/// Returns the outcome of a ticket.
fn outcome(events: &[Event], ticket: Ticket) -> Option<&'static str> {
    let mut outcomes = events.iter().filter_map(|event| match event {
        LogEvent::Unknown(t) if *t == ticket => Some("unknown"),
        LogEvent::Displaced(t) if *t == ticket => Some("displaced"),
        LogEvent::Refused(t, Refusal::TimedOut) if *t == ticket => Some("timed out"),
        LogEvent::Refused(t, _) if *t == ticket => Some("refused"),
        LogEvent::Read { ticket: t, .. } if *t == ticket => Some("read"),
        LogEvent::Committed(committed) if committed.iter().any(|(.., t)| t == Some(ticket)) => {
            Some("committed")
        }
        _ => None,
    });
    let outcome = outcomes.next();
    assert_eq!(outcomes.next(), None, "a ticket resolves once");
    outcome
}

/// During a long write, a follower still confirms the leader's quorum and its reads.
#[test]
fn a_follower_with_a_slow_disk_answers_heartbeats() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 1, 0));
    solo.settle();
    solo.take();
    solo.say(2, 1, append(at(1, 1), 1, 2, 0));
    assert_eq!(solo.writing.len(), 1, "i2 and i3 are being written");
    assert_eq!(solo.take(), [], "and not acknowledged");
    solo.say(2, 1, append(at(3, 1), 1, 0, 0));
    assert_eq!(
        solo.take(),
        [(2, appended(1, 0))],
        "here, with what is durable"
    );
    let Body::Append(mut asked) = append(at(3, 1), 1, 0, 0) else {
        unreachable!("an append")
    };
    asked.round = synod_raft::Round(7);
    solo.say(2, 1, Body::Append(asked));
    assert_eq!(
        solo.take(),
        [(2, appended(1, 7))],
        "for the round of a read, too"
    );
    solo.settle();
    assert_eq!(
        solo.take(),
        [(2, appended(3, 7))],
        "once, when it is durable"
    );
}

/// A follower answers in a term only once the term is durable, however slow the disk is.
#[test]
fn a_follower_does_not_answer_in_a_term_that_is_not_durable() {
    let mut solo = Solo::new(1, 3);
    solo.settle();
    solo.take();
    solo.say(2, 4, append(at(0, 0), 4, 1, 0));
    solo.say(2, 4, append(at(1, 4), 4, 0, 0));
    assert_eq!(solo.take(), []);
    solo.settle();
    assert_eq!(solo.take().last(), Some(&(2, appended(1, 0))));
}

#[test]
fn a_read_of_an_index_that_is_never_committed_times_out() {
    let mut solo = Solo::with(1, 3, with_limits!(pending_reads: 2));
    solo.say(2, 1, append(at(0, 0), 1, 3, 3));
    solo.settle();
    let far = ReadLevel::Session(SessionToken(LogIndex(1 << 40)));
    let near = ReadLevel::Session(SessionToken(LogIndex(4)));
    let (far, near) = (
        solo.machine.read(solo.now, far).unwrap(),
        solo.machine.read(solo.now, near).unwrap(),
    );
    solo.pump();
    let busy = solo.machine.read(solo.now, ReadLevel::Stale).unwrap_err();
    assert!(matches!(busy.refusal, Refusal::Busy { limit: 2, .. }));
    let start = solo.now;
    while solo.now < start + REQUEST_TIMEOUT {
        // The leader is alive all the time.
        let at = solo.machine.deadline().unwrap().at;
        solo.now = solo.now.max(at.min(solo.now + ms(50)));
        solo.machine.tick(solo.now);
        solo.pump();
        solo.say(2, 1, append(at_three(), 1, 0, 3));
        if solo.now == start + ms(1000) {
            solo.say(2, 1, append(at_three(), 1, 1, 4));
            solo.settle();
        }
    }
    assert_eq!(outcome(&solo.events, near), Some("read"));
    assert_eq!(outcome(&solo.events, far), Some("timed out"));
    solo.machine
        .read(solo.now, ReadLevel::Stale)
        .expect("the slot is free");
}

fn at_three() -> synod_raft::Position {
    at(3, 1)
}

/// A partitioned leader reports in the end that the outcome is unknown, so that its clients do not wait forever.
#[test]
fn proposals_of_a_partitioned_leader_become_unknown() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.isolate(leader);
    let ticket = cluster.propose(leader, "lost").unwrap();
    cluster.run(ms(1500));
    assert_ne!(cluster.status(leader).role, Role::Leader);
    assert_eq!(cluster.outcome(leader, ticket), "", "not yet");
    cluster.run(REQUEST_TIMEOUT);
    let events = &cluster.node(leader).events;
    assert_eq!(outcome(events, ticket), Some("unknown"));
    cluster.heal();
    cluster.run(ms(2000));
    let events = &cluster.node(leader).events;
    assert_eq!(outcome(events, ticket), Some("unknown"), "once");
}

/// While the leader is alive, a proposal that it has accepted does not expire.
#[test]
fn accepted_proposals_wait_while_the_leader_is_alive() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 1, 1));
    solo.settle();
    let ticket = solo.propose("slow").unwrap();
    let asked = solo.take();
    let (life, first) = asked
        .iter()
        .find_map(|(_, body)| match body {
            Body::Propose { life, first, .. } => Some((*life, *first)),
            _ => None,
        })
        .expect("forwarded");
    solo.say(
        2,
        1,
        Body::Proposed {
            life,
            first,
            count: 1,
            outcome: synod_raft::ForwardOutcome::Accepted(LogIndex(2)),
        },
    );
    for _ in 0..100 {
        solo.wait(ms(50));
        solo.say(2, 1, append(at(1, 1), 1, 0, 1));
    }
    assert_eq!(outcome(&solo.events, ticket), None);
    solo.wait(REQUEST_TIMEOUT);
    assert_eq!(
        outcome(&solo.events, ticket),
        Some("unknown"),
        "the leader is silent"
    );
}

/// Found by the simulator: a read at another level took a ticket between those of two reads that were forwarded
/// together.
#[test]
fn reads_of_all_levels_at_a_follower_resolve_once_each() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 1, 1));
    solo.settle();
    solo.take();
    let levels = [
        ReadLevel::Linearizable,
        ReadLevel::Stale,
        ReadLevel::Linearizable,
        ReadLevel::Linearizable,
    ];
    let tickets = levels.map(|level| solo.machine.read(solo.now, level).unwrap());
    solo.pump();
    for (_, body) in solo.take() {
        if let Body::Read { life, ticket } = body {
            let index = Ok(LogIndex(1));
            let answer = Body::ReadAt {
                life,
                ticket,
                index,
            };
            solo.say(2, 1, answer);
        }
    }
    for ticket in tickets {
        assert_eq!(outcome(&solo.events, ticket), Some("read"));
    }
}

/// The leader tells a removed learner of its removal.
#[test]
fn a_removed_learner_learns_of_its_removal() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.join(n(4));
    let now = cluster.now;
    let add = Change::AddLearner(n(4));
    cluster.machine(leader).reconfigure(now, add).unwrap();
    cluster.run(ms(100));
    assert_eq!(cluster.status(4).learners, [n(4)]);
    let (now, out) = (cluster.now, Change::RemoveLearner(n(4)));
    cluster.machine(leader).reconfigure(now, out).unwrap();
    cluster.run(ms(100));
    let status = cluster.status(4);
    assert_eq!(status.learners, [], "it knows");
    assert_eq!(status.committed, status.last, "that this is committed, too");
    let peers = cluster.status(leader).peers;
    assert!(
        peers.iter().all(|peer| peer.node != n(4)),
        "and the leader forgets it then"
    );
    cluster.propose(leader, "not for you").unwrap();
    cluster.run(ms(100));
    assert!(!cluster.commands(4).contains(&"not for you".to_owned()));
}

/// The leader forgets the progress of a removed learner: if the learner returns, it may have another disk.
#[test]
fn a_returning_learner_has_no_progress() {
    let mut solo = Solo::leading(|builder| builder.learners([n(7)]));
    let link = |solo: &mut Solo| {
        solo.machine.link(solo.now, n(7), Link::Up(LinkId(1)));
        solo.pump();
    };
    link(&mut solo);
    solo.say(7, 1, appended(1, 0));
    let matched = |solo: &Solo| {
        let peers = solo.status().peers;
        peers.iter().find(|p| p.node == n(7)).map(|p| p.matched.0)
    };
    assert_eq!(matched(&solo), Some(1));
    for (change, last) in [
        (Change::RemoveLearner(n(7)), 2),
        (Change::AddLearner(n(7)), 3),
    ] {
        solo.machine.reconfigure(solo.now, change).unwrap();
        solo.settle();
        solo.say(2, 1, appended(last, 0));
        solo.settle();
    }
    assert_eq!(matched(&solo), Some(0));
}

#[test]
fn a_removed_learner_gets_nothing_on_a_new_link() {
    let mut solo = Solo::leading(|builder| builder.learners([n(7)]));
    solo.machine.link(solo.now, n(7), Link::Up(LinkId(1)));
    solo.pump();
    let out = Change::RemoveLearner(n(7));
    solo.machine.reconfigure(solo.now, out).unwrap();
    solo.machine.link(solo.now, n(7), Link::Down);
    solo.machine.link(solo.now, n(7), Link::Up(LinkId(2)));
    solo.take();
    solo.settle();
    solo.wait(ms(50));
    assert_eq!(asks(&mut solo, 7), 0);
    assert!(asks(&mut solo, 2) == 0 && solo.status().peers.len() == 2);
}

/// If the storage lacks entries that the state machine needs, they are requested again later, not at once.
#[test]
fn a_storage_without_the_entries_is_asked_once_per_heartbeat() {
    let mut solo = Solo::with(1, 1, with_limits!(log_bytes: 1, unapplied_bytes: 1));
    solo.wake();
    solo.settle();
    for k in 0..10 {
        let command = Bytes::from(format!("c{k}"));
        solo.machine.propose(solo.now, command).unwrap();
        // The state machine applies nothing from here on, and committed entries leave memory.
        while let Some(output) = solo.machine.poll() {
            if let Output::Persist(write, records) = output {
                let applied = records
                    .into_iter()
                    .try_for_each(|record| solo.disk.apply(record));
                applied.unwrap();
                solo.machine.persisted(solo.now, write);
            }
        }
    }
    solo.machine.applied(solo.now, LogIndex(2));
    solo.pump();
    for _ in 0..3 {
        let (load, what) = solo.loads.remove(0);
        assert!(matches!(what, LogLoad::Entries { .. }));
        solo.machine.loaded(solo.now, load, None);
        solo.pump();
        assert_eq!(solo.loads, [], "not at once");
        solo.machine.read(solo.now, ReadLevel::Stale).unwrap();
        solo.pump();
        assert_eq!(solo.loads, [], "nor because something else happens");
        solo.wait(ms(49));
        assert_eq!(solo.loads, [], "nor before its time");
        solo.wait(ms(1));
        assert_eq!(solo.loads.len(), 1, "after a heartbeat");
    }
    while !solo.loads.is_empty() {
        solo.load();
    }
    assert_eq!(solo.status().applied, LogIndex(11));
}

/// Heartbeats arrive at most one and a half intervals apart, whatever else is sent.
#[test]
fn an_append_after_a_heartbeat_does_not_replace_the_next() {
    let mut solo = Solo::leading(|builder| builder);
    let mut last = solo.now;
    let mut beats = 0;
    for step in 0..200 {
        solo.now = solo.now + ms(1);
        if solo
            .machine
            .deadline()
            .is_some_and(|wake| wake.at <= solo.now)
        {
            solo.machine.tick(solo.now);
            solo.pump();
        }
        if step == 51 {
            solo.propose("just after a heartbeat");
            solo.settle();
        }
        if asks(&mut solo, 3) > 0 {
            last = solo.now;
            beats += 1;
        }
        assert!(solo.now.since(last) <= ms(75), "silent since {last:?}");
    }
    assert!(beats >= 4);
}

/// A node stops only if members of its cluster know another storage under its id.
#[test]
fn only_members_can_report_a_replaced_storage() {
    let mut solo = Solo::leading(|builder| builder.learners([n(7)]));
    solo.machine.link(solo.now, n(9), Link::Up(LinkId(1)));
    let known = StorageId(77);
    solo.say(9, 1, Body::Stranger { known });
    assert_eq!(solo.stopped(), None);
    solo.say(2, 1, Body::Stranger { known });
    assert_eq!(solo.stopped(), None, "one member may be mistaken");
    solo.say(3, 1, Body::Stranger { known });
    assert_eq!(solo.stopped(), Some("a node keeps its storage"));
}

/// A repeated answer starts no second transfer, and an offset beyond the end causes no load.
#[test]
fn a_repeated_answer_starts_no_second_snapshot_transfer() {
    let mut solo = Solo::leading(with_limits!(retained_entries: 0, snapshot_chunk_bytes: 4));
    for k in 0..4 {
        solo.propose(&format!("c{k}"));
        solo.settle();
        solo.say(2, 1, appended(k + 2, 0));
        solo.settle();
    }
    solo.machine.applied(solo.now, LogIndex(5));
    let meta = solo.snapshot(LogIndex(5), b"sixteen bytes...");
    solo.settle();
    solo.machine.link(solo.now, n(3), Link::Down);
    solo.machine.link(solo.now, n(3), Link::Up(LinkId(1)));
    solo.pump();
    solo.say(3, 1, conflict(5, at(0, 0)));
    let offered =
        |event: &Event| matches!(event, LogEvent::Detail(RaftEvent::SnapshotOffered { .. }));
    assert!(solo.events.iter().any(offered));
    assert_eq!(solo.loads.len(), 1);
    solo.load();
    solo.say(3, 1, got(meta.id, 4));
    assert_eq!(solo.loads.len(), 1, "the second piece");
    solo.load();
    for _ in 0..3 {
        solo.say(3, 1, got(meta.id, 4));
        assert_eq!(solo.loads, [], "it is under way");
    }
    solo.say(3, 1, got(meta.id, 17));
    assert_eq!(solo.loads, [], "beyond the end");
    solo.say(3, 1, got(meta.id, 8));
    assert_eq!(solo.loads.len(), 1, "the third piece");
}

/// Twice the longest possible time-out does not overflow.
#[test]
fn the_longest_times_do_not_overflow() {
    let most = Duration::from_nanos(u64::MAX / 2);
    let mut solo = Solo::leading(|builder| builder.election_timeout(ms(300)..=most));
    solo.wait(ms(50));
    solo.now = Instant::from_nanos(u64::MAX / 2);
    solo.machine.tick(solo.now);
    solo.pump();
    assert_eq!(solo.role(), Role::Leader);
}

/// A refusal does not wait for the disk either, because it promises nothing.
#[test]
fn a_follower_with_a_slow_disk_refuses_appends_at_once() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 1, 0));
    solo.settle();
    solo.take();
    solo.say(2, 1, append(at(1, 1), 1, 1, 0));
    solo.say(2, 1, append(at(5, 1), 1, 0, 0));
    let refusal = conflict(5, at(2, 1));
    assert_eq!(solo.take(), [(2, refusal)]);
}

/// While a snapshot replaces the log, no entry is certain to be durable. The follower still answers, and acknowledges
/// none.
#[test]
fn a_follower_answers_heartbeats_while_it_installs_a_snapshot() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 1, 0));
    solo.settle();
    solo.take();
    solo.say(2, 1, crate::tickets::snapshot(5, 1));
    assert_eq!(solo.writing.len(), 1);
    solo.say(2, 1, append(at(0, 0), 1, 0, 0));
    assert_eq!(solo.take(), [(2, appended(0, 0))]);
    solo.settle();
    assert_eq!(solo.take(), [(2, appended(5, 0))]);
}

/// A node whose disk hangs keeps one answer to all heartbeats.
#[test]
fn a_hung_disk_accumulates_no_answers() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 4, append(at(0, 0), 4, 1, 0));
    for _ in 0..100 {
        solo.say(2, 4, append(at(1, 4), 4, 0, 0));
    }
    assert_eq!(solo.take(), []);
    solo.settle();
    assert_eq!(solo.take(), [(2, appended(1, 0))]);
}

/// A peer may lack entries that it has acknowledged, as with an old copy of its disk, or may name no lower index than
/// the refused one. It is asked again with the next heartbeat, not at once and without end.
#[test]
fn a_peer_without_its_acknowledged_entries_is_probed_once_per_heartbeat() {
    let mut solo = Solo::leading(|builder| builder);
    solo.machine.link(solo.now, n(2), Link::Up(LinkId(1)));
    solo.pump();
    assert_eq!(
        asks(&mut solo, 2),
        1,
        "the probe after the entries that it had"
    );
    for _ in 0..3 {
        solo.say(2, 1, conflict(1, at(0, 0)));
        assert_eq!(asks(&mut solo, 2), 0);
    }
    solo.wait(ms(50));
    assert_eq!(asks(&mut solo, 2), 1);

    // The peer refuses every append, and never names a lower index.
    let mut solo = Solo::with(1, 3, with_limits!(message_bytes: 1));
    solo.say(2, 1, append(at(0, 0), 1, 5, 0));
    solo.settle();
    solo.win(&[2, 3]);
    solo.take();
    let mut asked = 5;
    for _ in 0..20 {
        solo.say(2, 2, conflict(asked, at(9, 2)));
        let sent = crate::solo::appends(&solo.take(), 2);
        assert!(sent.iter().all(|(before, ..)| *before < asked), "{sent:?}");
        asked = sent.last().map_or(asked, |(before, ..)| *before);
    }
}

/// A removed peer gets no entry after its removal, and is forgotten if it does not answer.
#[test]
fn a_silent_removed_learner_is_forgotten() {
    let mut solo = Solo::leading(|builder| builder.learners([n(7)]));
    solo.machine.link(solo.now, n(7), Link::Up(LinkId(1)));
    solo.pump();
    solo.say(7, 1, appended(1, 0));
    let out = Change::RemoveLearner(n(7));
    solo.machine.reconfigure(solo.now, out).unwrap();
    solo.settle();
    solo.propose("not for you");
    solo.settle();
    let sent = crate::solo::appends(&solo.take(), 7);
    assert!(
        sent.iter()
            .all(|(before, count, _)| before + *count as u64 <= 2),
        "{sent:?}"
    );
    for _ in 0..30 {
        solo.wait(ms(50));
        for peer in [2, 3] {
            solo.say(peer, 1, appended(3, 0));
        }
    }
    assert_eq!(solo.status().peers.len(), 2);
}

#[test]
fn followers_wait_no_full_time_out_when_the_links_of_the_leader_end() {
    let mut cluster = crate::cluster::led(3, 0);
    cluster.crash(n(1));
    cluster.run(ms(150));
    assert!(cluster.leader().is_some());
}

#[test]
fn the_end_of_one_link_deposes_no_leader() {
    let mut cluster = crate::cluster::led(3, 0);
    let (now, term) = (cluster.now, cluster.status(1).era);
    cluster.machine(2).link(now, n(1), Link::Down);
    cluster.run(ms(2_000));
    assert_eq!(
        (cluster.leader(), cluster.status(1).era),
        (Some(n(1)), term)
    );
}
