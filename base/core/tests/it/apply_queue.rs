//! Entries reach a state machine in order, once and within a window, and reads follow them.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use synod_core::machine::{LoadId, Ticket, TicketRange, Wake};
use synod_core::replicated_log::{Entries, Entry, SnapshotMeta, Stamp};
use synod_core::replication::{ApplyQueue, NextEntries};
use synod_core::{Instant, LogIndex};
use synod_testkit::records::{snapshot_id, snapshot_meta};

/// The weight of an entry in these tests.
const WEIGHT: usize = Entry::OVERHEAD + 10;

fn at(index: u64) -> LogIndex {
    LogIndex(index)
}

pub(crate) fn ms(time: u64) -> Instant {
    Instant::from_millis(time)
}

pub(crate) fn row(first: u64, count: u32) -> TicketRange {
    TicketRange {
        first: Ticket(first),
        count,
    }
}

/// Returns the entries from `first` to `last`.
fn run(first: u64, last: u64) -> Entries {
    let entry = |_| Entry::command(Bytes::from_static(&[7; 10]));
    Entries::new(at(first), Stamp::of(1), (first..=last).map(entry))
}

fn snapshot(index: u64) -> SnapshotMeta {
    snapshot_meta(snapshot_id(1, index), "", 0)
}

/// Returns a queue that has delivered the first `delivered` entries, of which `applied` are
/// applied.
fn after(delivered: u64, applied: u64) -> ApplyQueue {
    let mut queue = ApplyQueue::new(LogIndex::START);
    for index in 1..=delivered {
        queue.deliver(&run(index, index));
    }
    if applied > 0 {
        assert!(queue.applied_to(at(applied)));
    }
    queue
}

/// Accepts reads and schedules them for an index.
fn schedule_reads(
    queue: &mut ApplyQueue,
    index: u64,
    tickets: TicketRange,
    until: u64,
    commit: u64,
) {
    for _ in tickets.iter() {
        queue.begin_read();
    }
    queue.schedule_read(at(index), tickets, ms(until), at(commit));
    queue.check();
}

// Entries.

#[test]
fn a_new_queue_starts_after_its_base_with_nothing_applied() {
    let queue = ApplyQueue::new(at(4));
    assert_eq!((queue.delivered(), queue.applied()), (at(4), at(0)));
    assert!(!queue.is_starting() && !queue.is_installing());
    assert_eq!(queue.next(at(4), 100), None);
    let want = NextEntries {
        first: at(5),
        through: at(6),
        room: 100,
    };
    assert_eq!(queue.next(at(6), 100), Some(want));
}

#[test]
fn delivered_entries_fill_the_window_until_they_are_applied() {
    let mut queue = ApplyQueue::new(LogIndex::START);
    let limit = 3 * WEIGHT;
    queue.deliver(&run(1, 2));
    assert_eq!(queue.next(at(9), limit).unwrap().room, WEIGHT);
    queue.deliver(&run(3, 3));
    assert_eq!(queue.next(at(9), limit), None, "the window is full");
    assert_eq!(queue.next(at(9), limit + 1).unwrap().room, 1);

    assert!(queue.applied_to(at(1)));
    assert_eq!(queue.next(at(9), limit), None, "only the half of a part");
    assert!(queue.applied_to(at(2)));
    let want = queue.next(at(9), limit).unwrap();
    assert_eq!((want.first, want.room), (at(4), 2 * WEIGHT));
    assert!(queue.applied_to(at(3)));
    assert_eq!(queue.next(at(9), limit).unwrap().room, limit);
    assert_eq!(queue.delivered(), at(3));
    queue.check();
}

#[test]
fn nothing_fits_into_a_smaller_window() {
    let queue = after(3, 0);
    assert_eq!(queue.next(at(9), WEIGHT), None);
}

#[test]
#[should_panic(expected = "entries are delivered in order")]
fn deliver_panics_for_a_gap() {
    after(2, 0).deliver(&run(4, 4));
}

#[test]
#[should_panic(expected = "entries are delivered in order")]
fn deliver_panics_for_a_repeated_entry() {
    after(2, 0).deliver(&run(2, 3));
}

#[test]
fn a_run_is_cut_at_the_commit_index_and_at_the_window() {
    let want = |through, room| NextEntries {
        first: at(3),
        through: at(through),
        room,
    };
    let cut = |want: NextEntries| want.cut(run(3, 6));
    assert_eq!(cut(want(9, 100 * WEIGHT)), run(3, 6));
    assert_eq!(cut(want(6, 4 * WEIGHT)), run(3, 6));
    assert_eq!(cut(want(5, 4 * WEIGHT)), run(3, 5));
    assert_eq!(cut(want(9, 3 * WEIGHT + 1)), run(3, 5));
    assert_eq!(cut(want(4, 3 * WEIGHT)), run(3, 4));
    assert_eq!(cut(want(5, 2 * WEIGHT)), run(3, 4));
    assert_eq!(cut(want(9, 1)), run(3, 3), "one above the limit moves, too");
}

#[test]
fn applied_to_reports_progress_once() {
    let mut queue = after(3, 2);
    assert!(!queue.applied_to(at(2)));
    assert!(!queue.applied_to(at(1)));
    assert_eq!(queue.applied(), at(2));
    assert!(queue.applied_to(at(3)));
    assert_eq!((queue.delivered(), queue.applied()), (at(3), at(3)));
}

#[test]
fn a_durable_state_machine_gets_only_the_entries_that_it_lacks() {
    let mut queue = after(2, 0);
    assert!(queue.applied_to(at(7)));
    assert_eq!((queue.delivered(), queue.applied()), (at(7), at(7)));
    assert_eq!(queue.next(at(7), 100), None);
    let want = queue.next(at(9), 100).unwrap();
    assert_eq!((want.first, want.room), (at(8), 100));
}

// Entries that are not in memory.

#[test]
fn next_returns_none_during_a_load() {
    let mut queue = after(2, 2);
    queue.load(LoadId(5));
    assert_eq!(queue.next(at(9), 1000), None);
    assert!(!queue.loaded(LoadId(4)), "another's load");
    assert_eq!(queue.next(at(9), 1000), None);
    assert!(queue.loaded(LoadId(5)));
    assert!(!queue.loaded(LoadId(5)), "it was answered");
    assert_eq!(queue.next(at(9), 1000).unwrap().first, at(3));
}

#[test]
#[should_panic(expected = "one load at a time")]
fn load_panics_during_a_load() {
    let mut queue = after(2, 2);
    queue.load(LoadId(5));
    queue.load(LoadId(6));
}

#[test]
fn part_of_returns_the_next_committed_entries() {
    let queue = after(4, 4);
    assert_eq!(queue.part_of(&run(5, 7), at(9)), Some(run(5, 7)));
    assert_eq!(queue.part_of(&run(2, 7), at(9)), Some(run(5, 7)));
    assert_eq!(queue.part_of(&run(2, 7), at(6)), Some(run(5, 6)));
    assert_eq!(
        queue.part_of(&run(2, 4), at(9)),
        None,
        "delivered out before"
    );
    assert_eq!(queue.part_of(&run(6, 7), at(9)), None, "a gap before it");
    assert_eq!(queue.part_of(&run(2, 7), at(4)), None, "not committed");
}

#[test]
fn next_returns_none_during_a_pause() {
    let mut queue = after(2, 2);
    assert!(!queue.resume(ms(100)));
    queue.pause(ms(50));
    assert_eq!(queue.next(at(9), 1000), None);
    let why = "entries that storage did not have";
    assert_eq!(queue.deadline(), Some(Wake { at: ms(50), why }));
    assert!(!queue.resume(ms(50) - Duration::from_nanos(1)));
    assert_eq!(queue.next(at(9), 1000), None);
    assert!(queue.resume(ms(50)));
    assert!(!queue.resume(ms(50)));
    assert!(queue.next(at(9), 1000).is_some());
    assert_eq!(queue.deadline(), None);
}

// Snapshots.

#[test]
fn the_snapshot_of_a_start_is_delivered_first() {
    let mut queue = ApplyQueue::new(at(4));
    queue.restore_at_start(at(6));
    assert_eq!(queue.delivered(), at(6));
    schedule_reads(&mut queue, 6, row(1, 1), 100, 9);
    assert!(queue.is_starting());
    assert_eq!(queue.next(at(9), 1000), None);
    assert_eq!(queue.next_ready_read(), None);

    assert_eq!(queue.starts_from(Some(&snapshot(6))), Some(snapshot(6)));
    assert!(!queue.is_starting());
    assert_eq!(queue.starts_from(Some(&snapshot(6))), None, "only once");
    assert_eq!(queue.next(at(9), 1000).unwrap().first, at(7));
    assert_eq!(queue.next_ready_read(), Some((at(6), row(1, 1))));
}

#[test]
fn a_start_without_a_snapshot_restores_none() {
    let mut queue = ApplyQueue::new(at(4));
    assert_eq!(queue.starts_from(Some(&snapshot(4))), None);
    queue.restore_at_start(at(2));
    assert_eq!(queue.delivered(), at(4), "the log begins later");
    assert_eq!(queue.starts_from(None), None);
    assert!(!queue.is_starting());
}

#[test]
fn a_durable_state_machine_needs_no_snapshot_at_a_start() {
    for (applied, restored) in [(5, Some(snapshot(6))), (6, None), (8, None)] {
        let mut queue = ApplyQueue::new(at(4));
        queue.restore_at_start(at(6));
        queue.applied_to(at(applied));
        assert_eq!(queue.starts_from(Some(&snapshot(6))), restored);
    }
}

#[test]
fn a_start_delivers_the_current_snapshot() {
    let mut queue = ApplyQueue::new(at(4));
    queue.restore_at_start(at(6));
    assert_eq!(queue.starts_from(Some(&snapshot(8))), Some(snapshot(8)));
}

#[test]
fn nothing_is_delivered_before_an_installed_snapshot_is_durable() {
    let mut queue = after(4, 1);
    schedule_reads(&mut queue, 4, row(1, 1), 100, 4);
    schedule_reads(&mut queue, 10, row(2, 1), 100, 4);
    queue.install(at(10));
    assert!(queue.is_installing());
    assert_eq!(queue.delivered(), at(10));
    assert_eq!(queue.next(at(12), 1000), None);
    assert_eq!(queue.next_ready_read(), None);

    queue.installed(at(9));
    assert!(queue.is_installing(), "that was an older one");
    queue.installed(at(10));
    assert!(!queue.is_installing());
    let want = queue.next(at(12), 1000).unwrap();
    assert_eq!(
        (want.first, want.room),
        (at(11), 1000),
        "the window is empty"
    );
    assert_eq!(queue.next_ready_read(), Some((at(4), row(1, 1))));
    assert_eq!(queue.next_ready_read(), Some((at(10), row(2, 1))));
    queue.check();
}

#[test]
#[should_panic(expected = "does not go back")]
fn install_panics_for_an_earlier_snapshot() {
    after(4, 1).install(at(3));
}

#[test]
fn deliveries_wait_for_the_latest_of_two_snapshots() {
    let mut queue = after(4, 1);
    queue.install(at(10));
    queue.install(at(20));
    queue.installed(at(10));
    assert!(queue.is_installing());
    queue.installed(at(20));
    assert!(!queue.is_installing());
    queue.installed(at(20));
    assert!(!queue.is_installing());
}

#[test]
fn the_state_machine_may_report_progress_during_an_installation() {
    let mut queue = after(4, 1);
    queue.install(at(10));
    queue.applied_to(at(12));
    queue.installed(at(10));
    assert!(!queue.is_installing());
    assert_eq!(queue.next(at(13), 1000).unwrap().first, at(13));
}

#[test]
fn a_snapshot_cancels_a_load_and_a_pause() {
    let mut queue = ApplyQueue::new(LogIndex::START);
    queue.restore_at_start(at(2));
    queue.load(LoadId(5));
    queue.pause(ms(50));
    queue.install(at(2)); // as little as that
    queue.install(at(10));
    queue.installed(at(10));
    assert!(!queue.loaded(LoadId(5)), "its entries are of the old log");
    assert!(!queue.resume(ms(50)));
    assert_eq!(queue.deadline(), None);
    assert_eq!(queue.starts_from(Some(&snapshot(10))), None);
    assert_eq!(queue.next(at(11), 1000).unwrap().first, at(11));
}

// Reads.

#[test]
fn a_read_is_ready_when_its_index_is_delivered() {
    let mut queue = after(4, 4);
    schedule_reads(&mut queue, 6, row(1, 2), 100, 9);
    schedule_reads(&mut queue, 5, row(7, 1), 100, 9);
    schedule_reads(&mut queue, 5, row(3, 1), 100, 9);
    assert_eq!(queue.next_ready_read(), None);
    queue.deliver(&run(5, 5));
    assert_eq!(queue.next_ready_read(), Some((at(5), row(3, 1))));
    assert_eq!(queue.next_ready_read(), Some((at(5), row(7, 1))));
    assert_eq!(queue.next_ready_read(), None);
    queue.deliver(&run(6, 6));
    assert_eq!(queue.next_ready_read(), Some((at(6), row(1, 2))));
    assert_eq!(queue.next_ready_read(), None);
    assert_eq!(queue.pending_reads(), 0);
}

#[test]
fn reads_are_pending_until_they_are_answered_or_refused() {
    let mut queue = after(4, 4);
    for _ in 0..9 {
        queue.begin_read();
    }
    assert_eq!(queue.pending_reads(), 9);
    queue.refused(2);
    assert_eq!(queue.pending_reads(), 7);
    queue.schedule_read(at(4), row(1, 3), ms(100), at(4));
    queue.schedule_read(at(8), row(4, 3), ms(100), at(4));
    assert_eq!(queue.pending_reads(), 7);
    assert_eq!(queue.next_ready_read(), Some((at(4), row(1, 3))));
    assert_eq!(queue.pending_reads(), 4);
    assert_eq!(queue.expire(ms(100), at(4)), [row(4, 3)]);
    assert_eq!(queue.pending_reads(), 1);
}

#[test]
fn reads_beyond_the_commit_index_expire() {
    let mut queue = after(4, 4);
    schedule_reads(&mut queue, 8, row(1, 1), 70, 4);
    schedule_reads(&mut queue, 9, row(2, 2), 50, 4);
    schedule_reads(&mut queue, 7, row(9, 1), 60, 4);
    let why = "reads ahead of this node";
    let wake = |time| Some(Wake { at: ms(time), why });
    assert_eq!(queue.deadline(), wake(50), "the earliest, not the last");
    assert_eq!(queue.expire(ms(50) - Duration::from_nanos(1), at(4)), []);
    assert_eq!(queue.expire(ms(50), at(4)), [row(2, 2)]);
    assert_eq!(queue.deadline(), wake(60));
    assert_eq!(queue.expire(ms(70), at(4)), [row(9, 1), row(1, 1)]);
    assert_eq!(queue.deadline(), None);
    assert_eq!(queue.pending_reads(), 0);
    queue.check();
}

#[test]
fn a_read_of_a_committed_index_never_expires() {
    let mut queue = after(4, 4);
    schedule_reads(&mut queue, 5, row(1, 1), 10, 5);
    assert_eq!(queue.deadline(), None, "it will come");
    assert_eq!(queue.expire(ms(1000), at(5)), []);

    schedule_reads(&mut queue, 6, row(2, 1), 20, 5);
    schedule_reads(&mut queue, 7, row(3, 1), 20, 5);
    // Meanwhile the first of them was committed.
    assert_eq!(queue.expire(ms(20), at(6)), [row(3, 1)]);
    assert_eq!(queue.deadline(), None);
    queue.deliver(&run(5, 6));
    assert_eq!(queue.next_ready_read(), Some((at(5), row(1, 1))));
    assert_eq!(queue.next_ready_read(), Some((at(6), row(2, 1))));
}

#[test]
fn the_deadline_ignores_reads_of_committed_indexes() {
    let mut queue = after(4, 4);
    schedule_reads(&mut queue, 5, row(1, 1), 30, 4);
    schedule_reads(&mut queue, 9, row(2, 1), 20, 4);
    schedule_reads(&mut queue, 9, row(3, 1), 80, 4);
    assert_eq!(queue.expire(ms(20), at(5)), [row(2, 1)]);
    assert_eq!(queue.deadline().unwrap().at, ms(80));
}

#[test]
fn the_deadline_is_the_earlier_of_reads_and_pause() {
    for (pause, reads, first) in [(20, 30, 20), (30, 20, 20)] {
        let mut queue = after(4, 4);
        queue.pause(ms(pause));
        schedule_reads(&mut queue, 9, row(1, 1), reads, 4);
        assert_eq!(queue.deadline().unwrap().at, ms(first));
    }
}

// Random sequences of calls.

#[derive(Clone, Debug)]
enum Op {
    Commit(u64),
    Deliver(usize),
    Apply(u64),
    /// The answer to the current load, with this number of entries.
    Loaded(u64),
    Snapshot(u64),
    Installed,
    Read(u64, u32),
    Time(u64),
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        3 => (0..6_u64).prop_map(Op::Commit),
        6 => (1..4 * WEIGHT).prop_map(Op::Deliver),
        4 => (0..6_u64).prop_map(Op::Apply),
        3 => (0..4_u64).prop_map(Op::Loaded),
        1 => (1..5_u64).prop_map(Op::Snapshot),
        2 => Just(Op::Installed),
        4 => (0..8_u64, 1..4_u32).prop_map(|(ahead, count)| Op::Read(ahead, count)),
        2 => (0..40_u64).prop_map(Op::Time),
    ]
}

/// A simple model of the queue, the state machine and the reads.
#[derive(Default)]
struct Model {
    commit: u64,
    seen: u64,
    applied: u64,
    installing: Option<u64>,
    /// The deliveries since the last snapshot.
    window: Vec<Entries>,
    load: Option<u64>,
    loads: u64,
    now: u64,
    tickets: u64,
    /// The index and the time-out of each read.
    reads: BTreeMap<u64, (u64, u64)>,
}

impl Model {
    fn deliver_part(&mut self, queue: &mut ApplyQueue, part: &Entries) {
        assert_eq!(part.first().0, self.seen + 1, "in order");
        assert!(part.last().0 <= self.commit, "only what is committed");
        assert_eq!(self.installing, None, "after the snapshot");
        queue.deliver(part);
        self.seen = part.last().0;
        self.window.push(part.clone());
    }

    fn deliver_all(&mut self, queue: &mut ApplyQueue, limit: usize) {
        while let Some(want) = queue.next(at(self.commit), limit) {
            let parts = self
                .window
                .iter()
                .filter(|part| part.last().0 > self.applied);
            let unapplied: usize = parts.map(Entries::weight).sum();
            assert_eq!(want.room + unapplied, limit);
            assert!(want.room > 0);
            // Every fifth entry is not in memory.
            if want.first.0 % 5 == 0 {
                self.loads += 1;
                self.load = Some(self.loads);
                queue.load(LoadId(self.loads));
            } else {
                let end = want.first.0 + (4 - want.first.0 % 5);
                let part = want.cut(run(want.first.0, end));
                assert!(part.weight() <= want.room || part.len() == 1);
                self.deliver_part(queue, &part);
            }
        }
        while let Some((index, tickets)) = queue.next_ready_read() {
            assert!(index.0 <= self.seen && self.installing.is_none());
            for ticket in tickets.iter() {
                let read = self.reads.remove(&ticket.0).expect("answered once");
                assert_eq!(read.0, index.0);
            }
        }
        if self.installing.is_none() {
            assert!(self.reads.values().all(|(index, _)| *index > self.seen));
        }
    }

    fn play(&mut self, queue: &mut ApplyQueue, op: &Op) {
        match *op {
            Op::Commit(count) => self.commit += count,
            Op::Deliver(limit) => self.deliver_all(queue, limit),
            Op::Apply(count) => {
                self.applied = (self.applied + count).min(self.seen).max(self.applied);
                queue.applied_to(at(self.applied));
            }
            Op::Loaded(count) => {
                let Some(load) = self.load.take() else { return };
                assert!(queue.loaded(LoadId(load)));
                let first = self.seen.max(2) - 1;
                let part = run(first, self.seen + count);
                match queue.part_of(&part, at(self.commit)) {
                    Some(part) => self.deliver_part(queue, &part),
                    None if self.seen < self.commit => queue.pause(ms(self.now + 10)),
                    None => {}
                }
            }
            Op::Snapshot(ahead) => {
                self.commit += ahead;
                self.seen = self.commit;
                self.installing = Some(self.seen);
                self.load = None;
                self.window.clear();
                queue.install(at(self.seen));
            }
            Op::Installed => {
                if let Some(index) = self.installing.take() {
                    queue.installed(at(index));
                    self.applied = index;
                    queue.applied_to(at(index));
                }
            }
            Op::Read(ahead, count) => {
                let index = self.seen + ahead;
                let first = self.tickets;
                self.tickets += u64::from(count);
                let until = self.now + 30;
                for ticket in first..self.tickets {
                    self.reads.insert(ticket, (index, until));
                    queue.begin_read();
                }
                queue.schedule_read(at(index), row(first, count), ms(until), at(self.commit));
            }
            Op::Time(by) => {
                self.now += by;
                queue.resume(ms(self.now));
                for late in queue.expire(ms(self.now), at(self.commit)) {
                    for ticket in late.iter() {
                        let (index, until) = self.reads.remove(&ticket.0).expect("ended once");
                        assert!(index > self.commit && until <= self.now);
                    }
                }
                let (now, commit) = (self.now, self.commit);
                let late = |(index, until): &(u64, u64)| *index > commit && *until <= now;
                assert!(
                    !self.reads.values().any(late),
                    "every late read has expired"
                );
                assert!(queue.deadline().is_none_or(|wake| wake.at > ms(now)));
            }
        }
        queue.check();
        assert_eq!(queue.delivered(), at(self.seen));
        assert_eq!(queue.applied(), at(self.applied));
        assert_eq!(queue.pending_reads(), self.reads.len());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::CASES))]

    #[test]
    fn entries_come_in_order_and_reads_end_once(ops in vec(op(), 0..120)) {
        let (mut queue, mut model) = (ApplyQueue::new(LogIndex::START), Model::default());
        for op in &ops {
            model.play(&mut queue, op);
        }
        // At the end, all entries are delivered and all reads answered.
        model.play(&mut queue, &Op::Installed);
        model.play(&mut queue, &Op::Commit(10));
        for _ in 0..20 {
            model.play(&mut queue, &Op::Loaded(3));
            model.play(&mut queue, &Op::Time(10));
            model.play(&mut queue, &Op::Deliver(usize::MAX));
        }
        prop_assert_eq!(model.seen, model.commit);
        prop_assert_eq!(queue.pending_reads(), 0);
    }
}
