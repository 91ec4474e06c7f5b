//! The parts that replicated logs are built from, under their released names.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::{
    Claims, Configurations, Decode, Denial, Desk, DeskSettings, DiskWatch, Encode, Entries, Entry,
    Forward, Forwards, Generation, Ghost, Handout, Instant, LeaderLog, LeaderRead, LeaderReads,
    Lives, LoadId, LogEvent, LogIndex, LogOutbox, Lost, Meeting, NodeId, Outbox, Outcome, Place,
    Reader, Refusal, RestoreError, Restored, Round, Settled, SnapshotId, SnapshotMeta, Stamp,
    Ticket, TicketRange, Want,
};

fn run(first: u64, stamp: u64, payloads: &[&'static str]) -> Entries {
    let entries = payloads.iter().map(|p| Entry::command((*p).into()));
    Entries::new(LogIndex(first), Stamp::of(stamp), entries)
}

fn snapshot(index: u64) -> SnapshotMeta {
    SnapshotMeta {
        id: SnapshotId {
            origin: Generation(1),
            index: LogIndex(index),
        },
        stamp: Stamp::of(1),
        config: Bytes::new(),
        size: 0,
    }
}

#[test]
fn claims_settle_with_what_is_committed() {
    let mut claims = Claims::new();
    let tickets = [1, 2, 3, 4].map(|index| {
        let ticket = claims.next_proposal();
        claims.claim(LogIndex(index), 1, Stamp::of(1), ticket);
        ticket
    });
    assert!(claims.any_claimed() && !claims.is_free(LogIndex(4), 1, Stamp::of(1)));

    let mut committed = Vec::new();
    claims.settle(run(1, 1, &["a"]), |settled| match settled {
        Settled::Committed(entries, ticket) => committed.push((entries.first(), ticket)),
        Settled::Displaced(ticket) => panic!("{ticket} is displaced"),
    });
    assert_eq!(committed, [(LogIndex(1), Some(tickets[0]))]);

    let mut told = Vec::new();
    claims.outdate(LogIndex(3), Stamp::of(2), |ticket| told.push(ticket));
    claims.displace(LogIndex(2), Stamp::of(1), |ticket| told.push(ticket));
    claims.abandon(LogIndex(2), |ticket| told.push(ticket));
    claims.displace(LogIndex(3), Stamp::of(2), |ticket| told.push(ticket));
    assert_eq!(told, [tickets[3], tickets[1], tickets[2]]);
    assert!(!claims.any_claimed());
    assert_ne!(claims.next_read(), claims.next_proposal());
}

#[test]
fn a_handout_delivers_in_order_and_then_answers_reads() {
    let mut handout = Handout::new(LogIndex::START);
    let reads = TicketRange::one(Ticket(7));
    handout.begin_read();
    handout.ripen_at(LogIndex(2), reads, Instant::from_millis(9), LogIndex(2));
    assert_eq!(handout.next_ripe(), None);

    let want: Want = handout.next(LogIndex(2), 1 << 20).unwrap();
    let Want {
        first,
        through,
        room: _,
    } = want;
    assert_eq!((first, through), (LogIndex(1), LogIndex(2)));
    handout.hand(&want.cut(run(1, 1, &["a", "b"])));
    assert_eq!(handout.handed(), LogIndex(2));
    assert_eq!(handout.next_ripe(), Some((LogIndex(2), reads)));
    assert_eq!(handout.pending_reads(), 0);

    handout.load(LoadId(1));
    assert!(handout.next(LogIndex(3), 1 << 20).is_none() && handout.loaded(LoadId(1)));
    handout.pause(Instant::from_millis(3));
    assert!(handout.resume(Instant::from_millis(3)));
    handout.install(LogIndex(5));
    assert!(handout.is_installing());
    handout.installed(LogIndex(5));
    handout.restore_at_start(LogIndex(5));
    let current = snapshot(5);
    assert_eq!(handout.starts_from(Some(&current)), Some(current));
    assert!(handout.applied_to(LogIndex(5)));
    handout.check();
}

#[test]
fn a_desk_says_what_becomes_of_forwarded_requests() {
    let settings = DeskSettings {
        unapplied_bytes: 1 << 20,
        load_bytes: 1 << 20,
        patience: Duration::from_millis(500),
        pause: Duration::from_millis(50),
    };
    let mut desk = Desk::new(LogIndex::START, settings);
    let mut outbox: LogOutbox<(), (), ()> = Outbox::new(1);
    let log = LeaderLog::new(Place::START);
    let [unsent, accepted, old] = [0; 3].map(|_| desk.next_proposal());
    let read = desk.begin_read();

    let lost = Lost::Unsent(TicketRange::one(unsent));
    desk.lose(lost, Refusal::NoLeader, &mut outbox);
    let lost = Lost::Reads(TicketRange::one(read));
    desk.lose(lost, Refusal::TimedOut, &mut outbox);
    let outcome = Outcome::Accepted(LogIndex(1));
    let tickets = TicketRange::one(accepted);
    desk.proposed(&log, Stamp::of(1), tickets, outcome, &mut outbox);
    desk.begin(LogIndex::START, Stamp::of(2), &mut outbox);
    desk.claim(LogIndex(1), Stamp::of(2), old);
    desk.touch(Instant::from_millis(1));
    desk.lose_touch(Instant::from_millis(501), &mut outbox);

    let expected = [
        LogEvent::Refused(unsent, Refusal::NoLeader),
        LogEvent::Refused(read, Refusal::TimedOut),
        LogEvent::Displaced(accepted),
        LogEvent::Unknown(old),
    ];
    for event in expected {
        assert_eq!(outbox.poll(), Some(synod_core::Output::Event(event)));
    }
    assert_eq!((desk.handed(), desk.covered()), <_>::default());
    desk.check(&log);
}

#[test]
fn forwards_are_sent_answered_and_given_up() {
    let mut forwards = Forwards::default();
    let until = Instant::from_millis(10);
    assert!(forwards.fits(&"a".into(), 1 << 10));
    forwards.propose(Ticket(1), "a".into());
    forwards.propose(Ticket(2), "b".into());
    let Some(Forward::Propose { first, commands }) = forwards.next(until, 1 << 10) else {
        panic!("proposals come first");
    };
    assert_eq!((first, commands.len()), (Ticket(1), 2));
    assert!(forwards.proposed(TicketRange { first, count: 2 }));
    forwards.read(Ticket(3));
    assert!(matches!(
        forwards.next(until, 1 << 10),
        Some(Forward::Read { .. })
    ));
    assert_eq!(forwards.deadline(), Some(until));
    let reads = TicketRange::one(Ticket(3));
    assert_eq!(forwards.expire(until), Some(Lost::Reads(reads)));
    forwards.propose(Ticket(4), "c".into());
    let unsent = TicketRange::one(Ticket(4));
    assert_eq!(forwards.give_up(), [Lost::Unsent(unsent)]);
}

#[test]
fn outcomes_and_denials_keep_their_bytes() {
    let outcomes = [
        Outcome::Accepted(LogIndex(3)),
        Outcome::Refused(Denial::NotLeader),
        Outcome::Refused(Denial::ChangeUnderWay(LogIndex(4))),
        Outcome::Unknown,
    ];
    for outcome in outcomes {
        let mut out = BytesMut::new();
        outcome.encode(&mut out);
        assert_eq!(Outcome::decode_all(out.freeze()), Ok(outcome));
    }
    assert_eq!(Refusal::from(Denial::NotLeader), Refusal::NotLeader);
}

#[test]
fn reads_of_a_leader_wait_for_their_round() {
    let mut reads = LeaderReads::default();
    reads.here(Ticket(1), LogIndex(4), Round(1));
    reads.peer(NodeId(2), 0, Ticket(9), LogIndex(4), Round(2));
    assert_eq!((reads.len(), reads.next_round()), (2, Some(Round(1))));
    let confirmed = reads.next_confirmed(Round(1), LogIndex(4));
    let here = LeaderRead {
        reader: Reader::Here(TicketRange::one(Ticket(1))),
        index: LogIndex(4),
        round: Round(1),
    };
    assert_eq!(confirmed, Some(here));
    let peer = Reader::Peer {
        node: NodeId(2),
        life: 0,
        ticket: Ticket(9),
    };
    assert!(reads.end().eq([peer]));
}

#[test]
fn another_storage_of_a_peer_is_a_stranger() {
    let mut lives = Lives::new(Vec::new());
    let node = NodeId(2);
    assert_eq!(lives.meet(node, Generation(1), true), Meeting::First);
    assert_eq!(lives.meet(node, Generation(1), true), Meeting::Known);
    let Meeting::Stranger { known, news } = lives.meet(node, Generation(2), true) else {
        panic!("another storage");
    };
    assert_eq!((known, news), (Generation(1), true));
    assert_eq!(lives.known(), [(node, Generation(1))]);
    assert!(lives.forget(|_| false));
}

#[test]
fn a_start_reads_state_log_and_configurations() {
    let mut restored = Restored {
        state: Some(Bytes::from_static(&[5, 0, 0, 0, 0, 0, 0, 0])),
        snapshot: None,
        staged: None,
        compacted: (LogIndex::START, Stamp::START),
        runs: Vec::new(),
        configs: Vec::new(),
        tail: Vec::new(),
    };
    assert_eq!(restored.read_state::<u64>(), Ok(Some(5)));
    let (log, history): (LeaderLog, Configurations<u64>) = restored.read_log(3).unwrap();
    assert_eq!((log.last(), *history.current()), (LogIndex::START, 3));
    restored.compacted = (LogIndex(4), Stamp::of(1));
    let compacted = LogIndex(4);
    let missing = RestoreError::SnapshotMissing { compacted };
    assert_eq!(restored.read_log(3u64).unwrap_err(), missing);
}

#[test]
fn a_disk_watch_ends_and_ghosts_are_equal() {
    let mut watch = DiskWatch::default();
    watch.begins(Instant::START);
    assert!(watch.hangs(Instant::from_millis(9), Duration::from_millis(5)));
    watch.ends(Instant::from_millis(9), false);
    assert_eq!(watch, DiskWatch::default());
    assert_eq!(Ghost(1), Ghost(2), "a ghost takes no part in comparisons");
}
