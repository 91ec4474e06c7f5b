//! The plain generator.

use std::time::Duration;

use synod_id::planted::{self, Bug};
use synod_id::{ClockError, Error, Fields, Generator, Id, Layout, Reservation, UnixTime, Worker};

use crate::support::{Random, SECOND, START, assert_fails, plain, small};

crate::tests! { plain:
    a_step_back_and_a_return_within_a_millisecond_repeat_nothing,
    the_clock_is_checked_before_the_sequence_is_touched,
    nothing_is_issued_outside_of_the_reservation,
    a_step_back_counts_on_at_the_full_rate,
    a_burst_borrows_one_second_and_then_says_how_long_to_wait,
    a_rest_of_centuries_ends_at_the_overflow,
    a_bad_reservation_is_refused,
    ids_agree_with_a_reference,
    the_reference_finds_planted_bugs,
}

const MILLI: Duration = Duration::from_millis(1);

const fn reservation(worker: u16, from: UnixTime, until: UnixTime) -> Reservation {
    Reservation {
        worker: Worker(worker),
        from,
        until,
    }
}

/// Returns all ids that the generator has at one time.
fn burst(ids: &mut Generator, now: UnixTime) -> impl Iterator<Item = Id> {
    std::iter::from_fn(move || ids.next(now).ok())
}

fn reserved(layout: Layout, from: UnixTime, until: UnixTime) -> Generator {
    let mut ids = Generator::new(layout);
    ids.reserve(reservation(1, from, until)).unwrap();
    ids
}

/// twitter-archive/snowflake#6.
fn a_step_back_and_a_return_within_a_millisecond_repeat_nothing() {
    let mut ids = reserved(Layout::TWITTER, START - SECOND, START + SECOND);
    let times = [&[START; 10][..], &[START - 5 * MILLI], &[START; 10]].concat();
    let ids = Vec::from_iter(times.into_iter().map(|now| ids.next(now).unwrap()));
    assert!(ids.is_sorted_by(|a, b| a < b));
}

fn the_clock_is_checked_before_the_sequence_is_touched() {
    let mut ids = reserved(Layout::BIGINT, START, START + SECOND);
    let first = u64::from(ids.next(START).unwrap());
    assert_fails(
        ids.next(UnixTime::from_millis(0)),
        "1970-01-01T00:00:00.000Z is before the epoch of the layout, 2025-01-01T00:00:00.000Z",
    );
    assert_fails(
        ids.next(UnixTime::MAX),
        "not before the end of the layout, 2164",
    );
    assert_eq!(ids.next(START + SECOND), Err(Error::Unreserved));
    assert_eq!(ids.next(START).map(u64::from), Ok(first + 1));
}

fn nothing_is_issued_outside_of_the_reservation() {
    let layout = small(1);
    assert_eq!(Generator::new(layout).next(START), Err(Error::Unreserved));
    // Both ends are inside of a tick, which belongs to the reservation that has its start.
    let mut ids = reserved(layout, START + 5 * MILLI, START + 25 * MILLI);
    let ids = burst(&mut ids, START - 60 * SECOND);
    let millis = ids.map(|id| layout.decode(id).unwrap().time.since(START).as_millis());
    assert_eq!(Vec::from_iter(millis), [10, 10, 10, 10, 20, 20, 20, 20]);
}

fn a_step_back_counts_on_at_the_full_rate() {
    let mut ids = reserved(small(1), START, START + 60 * SECOND);
    let mut last = ids.next(START).unwrap();
    for index in 0..4 * 5000 {
        let id = ids
            .next(START - 3600 * SECOND + index / 4 * 10 * MILLI)
            .unwrap();
        assert!(std::mem::replace(&mut last, id) < id);
    }
}

fn a_burst_borrows_one_second_and_then_says_how_long_to_wait() {
    let mut ids = reserved(Layout::JAVASCRIPT, START, START + 60 * SECOND);
    let (now, wait) = (START + 3 * MILLI, 7 * MILLI);
    assert_eq!(burst(&mut ids, now).count(), 256 + 25_600);
    let per_second = 25_600;
    assert_eq!(ids.next(now), Err(Error::TooFast { per_second, wait }));
    assert!(ids.next(now + wait - MILLI).is_err());
    assert_eq!(burst(&mut ids, now + wait).count(), 256);
}

fn a_rest_of_centuries_ends_at_the_overflow() {
    let (layout, end) = (small(1), small(1).end());
    let mut ids = reserved(layout, START, UnixTime::MAX);
    ids.next(START).unwrap();
    assert!(end.since(START) > Duration::from_hours(300 * 366 * 24));
    let last = burst(&mut ids, end - 20 * MILLI).last();
    assert_eq!(last.map(u64::from), Some((1 << 43) - 1));
    let overflow = Err(ClockError::Overflow { time: end, end }.into());
    assert_eq!(ids.next(end - MILLI), overflow.clone());
    assert_eq!(ids.next(end), overflow);
}

fn a_bad_reservation_is_refused() {
    let mut ids = Generator::new(Layout::JAVASCRIPT);
    let mut reserve = |worker, from| ids.reserve(reservation(worker, from, START));
    let too_great = "(128) must be less than the layout's number of workers (128)";
    assert_fails(reserve(128, START), too_great);
    assert_fails(reserve(0, START + MILLI), "must not be before its start");
}

/// A generator that keeps all its ids as (tick, worker, sequence), and searches for the least one that it may add.
struct Reference {
    fields: Fields,
    reservation: Reservation,
    issued: Vec<(u64, u16, u64)>,
    /// A token bucket of ticks ahead of the clock, and the clock's tick when it was last filled.
    bucket: (u64, u64),
}

impl Reference {
    fn next(&mut self, now: UnixTime) -> Option<u64> {
        let (fields, reserved) = (self.fields, self.reservation);
        let clock = now.as_millis().checked_sub(fields.epoch_millis)? / fields.tick_millis;
        let (used, worker, sequence) = self.issued.last().copied().unwrap_or((0, 0, u64::MAX));
        let id = if used >= clock && sequence < 2_u64.pow(fields.sequence_bits) - 1 {
            (used, worker, sequence + 1)
        } else {
            let tokens = self.bucket.0 + clock.saturating_sub(self.bucket.1);
            self.bucket = (tokens.min(1000 / fields.tick_millis), clock);
            let start =
                |tick| UnixTime::from_millis(fields.epoch_millis + tick * fields.tick_millis);
            let mut ticks = (clock..).take_while(|tick| start(*tick) < reserved.until);
            let tick = ticks.find(|tick| *tick > used && start(*tick) >= reserved.from)?;
            self.bucket.0 = self.bucket.0.checked_sub((tick > clock).into())?;
            let carried = (2_u64.pow(fields.sequence_bits) / 16).max(1);
            (tick, reserved.worker.0, sequence.wrapping_add(1) % carried)
        };
        self.issued.push(id);
        let high = id.0 * 2_u64.pow(fields.worker_bits) + u64::from(id.1);
        Some(high * 2_u64.pow(fields.sequence_bits) + id.2)
    }
}

/// Returns the number of ids, or the first difference.
fn compare(seed: u64) -> Result<usize, String> {
    let mut random = Random(seed);
    let fields = Fields {
        epoch_millis: START.as_millis() - 5000,
        tick_millis: random.pick(&[7, 100, 333, 1000]),
        time_bits: 30,
        worker_bits: random.pick(&[0, 1, 16]),
        sequence_bits: random.pick(&[0, 1, 3, 6]),
    };
    let (mut ids, mut now) = (Generator::new(Layout::new(fields).unwrap()), START);
    let mut reference = Reference {
        fields,
        reservation: ids.reservation(),
        issued: Vec::new(),
        bucket: (1000, 0),
    };
    for step in 0..300 {
        let span = Duration::from_millis(random.below(20 * fields.tick_millis));
        match random.below(20) {
            0 => now = now - span,
            1 => now = now + span,
            2..6 => now = now + span / 16,
            6 => {
                let worker = random.below(1 << fields.worker_bits) as u16;
                let from = random.pick(&[now - span / 4, now + span / 4]);
                reference.reservation = reservation(worker, from, from + 2 * span);
                ids.reserve(reference.reservation).unwrap();
            }
            _ => {}
        }
        let (id, expected) = (ids.next(now).map(u64::from), reference.next(now));
        if id.clone().ok() != expected {
            return Err(format!(
                "seed {seed}, step {step}: {id:?}, not {expected:?}"
            ));
        }
    }
    Ok(reference.issued.len())
}

fn ids_agree_with_a_reference() {
    let ids: usize = (0..200).map(|seed| compare(seed).unwrap()).sum();
    assert!(ids > 15_000, "{ids}");
}

fn the_reference_finds_planted_bugs() {
    for bug in [
        Bug::FollowClockBack,
        Bug::IssueBeforeReservation,
        Bug::IssueBeyondReservation,
    ] {
        planted::plant(Some(bug));
        let is_found = (0..20).any(|seed| compare(seed).is_err());
        planted::plant(None);
        assert!(is_found, "{bug:?}");
    }
}
