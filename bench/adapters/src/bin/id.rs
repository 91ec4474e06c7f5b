//! Measures `synod-id` beside `ferroid` and `uuid`. README.md has the method.

use std::fmt::Write as _;
use std::hint::black_box;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use ferroid::base32::Base32Ext as _;
use ferroid::generator::{
    AtomicSnowflakeGenerator, BasicSnowflakeGenerator, LockMonoUlidGenerator, Poll,
};
use ferroid::id::{SnowflakeTwitterId, ULID};
use ferroid::rand::ThreadRandom;
use ferroid::time::{CachedClock, DirectClock, TWITTER_EPOCH, TimeSource};
use synod_bench::{Bench, NoOptions, Result};
use synod_bench_adapters::Pair;
use synod_id::{
    Generator, Id, Layout, MemoryStore, Reservation, Seats, Snowflake, Ulids, UnixTime, UuidV4,
    UuidV7, Worker,
};
use uuid::Uuid;

/// The time of the mock clock, in milliseconds since 1970.
static NOW: AtomicU64 = AtomicU64::new(1_800_000_000_000);

fn mock_now() -> UnixTime {
    UnixTime::from_millis(NOW.load(Relaxed))
}

struct MockClock;

impl TimeSource<u64> for MockClock {
    fn current_millis(&self) -> u64 {
        NOW.load(Relaxed) - TWITTER_EPOCH.as_millis() as u64
    }
}

fn main() -> ExitCode {
    synod_bench::main("id", |bench, NoOptions {}| {
        ids(bench)?;
        uuids(bench);
        Ok(())
    })
}

fn ids(bench: &Bench) -> Result {
    let pair = Pair {
        table: bench.table("ids", "Snowflake ids on one thread"),
        names: ["synod-id", "ferroid"],
        passes: bench.passes(15, 5),
    };
    let next_millisecond = || _ = NOW.fetch_add(1, Relaxed);

    let mut ours = Generator::new(Layout::TWITTER);
    let (worker, from, until) = (Worker(1), mock_now(), UnixTime::MAX);
    ours.reserve(Reservation {
        worker,
        from,
        until,
    })?;
    let theirs = BasicSnowflakeGenerator::new(1, MockClock);
    assert_eq!(
        number(ours.next(mock_now())),
        ready(theirs.poll_id()),
        "the layouts are the same"
    );
    // A generator lives in the memory of an application, not in the registers of this loop.
    let (ours, theirs) = (black_box(&mut ours), black_box(&theirs));
    pair.compare(
        "one owner, mock clock",
        next_millisecond,
        || number(ours.next(mock_now())),
        || ready(theirs.poll_id()),
    );

    let seats = Seats::from(MemoryStore::default()).workers(..);
    let ours = take(seats.clone().wall_clock(mock_now))?;
    let theirs = AtomicSnowflakeGenerator::new(1, MockClock);
    let (ours, theirs) = (black_box(&ours), black_box(&theirs));
    pair.compare(
        "shared, mock clock",
        next_millisecond,
        || number(ours.next()),
        || ready(theirs.poll_id()),
    );

    let ours = take(seats)?;
    let theirs = AtomicSnowflakeGenerator::new(1, CachedClock::<1>::with_epoch(TWITTER_EPOCH));
    let wait = || std::thread::sleep(Duration::from_millis(2));
    let patient = || theirs.next_id(|_| wait());
    let spin = || {
        let start = Instant::now();
        while start.elapsed() < Duration::from_millis(2) {}
    };
    for (pause, between) in [("after a sleep", wait as fn()), ("busy thread", spin)] {
        pair.compare(
            &format!("shared, own clock, {pause}"),
            between,
            || number(ours.next()),
            || SnowflakeTwitterId::to_raw(patient()),
        );
    }

    let ulids = Ulids::new();
    let clock = DirectClock::<1>::with_epoch(Duration::ZERO);
    let peer = LockMonoUlidGenerator::<ULID, _, _>::new(clock, ThreadRandom);
    pair.compare(
        "ULID",
        || (),
        || ulids.next(),
        || peer.try_next_id(|_| wait()).expect("an id"),
    );

    let id = ours.next()?;
    let same = SnowflakeTwitterId::from_raw(id.into());
    let text = id.to_string();
    assert_eq!(text, same.encode().to_string(), "the texts are the same");
    let (mut one, mut other) = (String::new(), String::new());
    pair.compare(
        "print",
        || (),
        || print(&mut one, black_box(id)),
        || print(&mut other, black_box(same).encode()),
    );
    pair.compare(
        "print to a new string",
        || (),
        || black_box(id).to_string(),
        || black_box(same).encode().as_string(),
    );
    pair.compare(
        "parse",
        || (),
        || number(Id::parse(black_box(&text))),
        || {
            SnowflakeTwitterId::decode(black_box(&text))
                .expect("an id")
                .to_raw()
        },
    );
    Ok(())
}

fn uuids(bench: &Bench) {
    let pair = Pair {
        table: bench.table("uuids", "UUIDs on one thread"),
        names: ["synod-id", "uuid"],
        passes: bench.passes(15, 3),
    };
    let ours = UuidV7::new();
    pair.compare("version 7", || (), || ours.next(), Uuid::now_v7);
    pair.compare("version 4", || (), || UuidV4.next(), Uuid::new_v4);
}

/// Returns a generator whose first reservation outlasts the benchmark.
fn take(seats: Seats) -> Result<Snowflake> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    let seats = seats.reservation(Duration::from_mins(30));
    Ok(runtime.block_on(seats.take("bench", Layout::TWITTER))?.0)
}

fn number<E: std::fmt::Debug>(id: std::result::Result<Id, E>) -> u64 {
    id.expect("an id").into()
}

fn ready(poll: Poll<SnowflakeTwitterId>) -> u64 {
    match poll {
        Poll::Ready { id } => id.to_raw(),
        Poll::Pending { .. } => panic!("a batch fits into a millisecond"),
    }
}

fn print(buffer: &mut String, id: impl std::fmt::Display) -> u64 {
    buffer.clear();
    write!(buffer, "{id}").expect("a string has room");
    buffer.len() as u64
}
