//! The pace at which a follower catches up: with slow syncs, on long links and on narrow ones.

use std::time::Duration;

use synod_core::Encode;
use synod_core::machine::Rng;
use synod_core::replicated_log::{Entry, LogLimits, LogRecord};
use synod_testkit::cluster::{ms, n};
use synod_testkit::with_limits;

use super::rig::{Kind, led_with};
use super::subject::{Cluster, ConfigBuilder, NEEDS_ORDERED_LINKS, kind};

/// The length of a chunk and of a message, and the number of them that a follower lacks.
pub(crate) const CHUNK: usize = 64;
pub(crate) const CHUNKS: usize = 128;

/// The time of a sync, that of a round trip, and the longest time for a snapshot. With a sync or a
/// round trip for each chunk, it would take 192 s or 12.8 s.
pub(crate) const PACES: [[Duration; 3]; 2] =
    [[ms(1_500), ms(2), ms(12_000)], [ms(0), ms(100), ms(2_800)]];

/// Sets limits in the proportions of the defaults.
pub(crate) fn scaled(builder: ConfigBuilder) -> ConfigBuilder {
    builder.limits(LogLimits {
        retained_entries: 0,
        log_bytes: 1,
        snapshot_chunk_bytes: CHUNK,
        command_bytes: CHUNK,
        message_bytes: CHUNK,
        in_flight_bytes: 8 * CHUNK,
        uncommitted_bytes: 64 * CHUNK,
        ..LogLimits::default()
    })
}

/// Restarts node 3, which needs a snapshot of `size` bytes. Returns the snapshot, too.
fn needing_snapshot(mut cluster: Cluster, size: usize) -> (Cluster, Vec<u8>) {
    cluster.is_thorough = false;
    cluster.crash(3);
    let last = cluster.write(1, "a");
    let contents = Vec::from_iter((0..251).cycle().take(size));
    cluster.snapshot(1, last, &contents);
    cluster.restart(3);
    (cluster, contents)
}

pub(crate) fn has_snapshot(cluster: &Cluster) -> bool {
    cluster.node(3).disk.snapshot().is_some()
}

/// Checks that node 3 catches up in time, with bounded writes.
#[track_caller]
pub(crate) fn catches_up(
    cluster: &mut Cluster,
    [sync, round_trip, within]: [Duration; 3],
    is_done: impl Fn(&Cluster) -> bool,
) {
    let start = cluster.now;
    cluster.latency = round_trip / 2;
    cluster.stuck = Vec::from_iter((!sync.is_zero()).then_some(n(3)));

    while !is_done(cluster) {
        cluster.run(sync.max(round_trip));
        let records = cluster.node(3).writing.iter().flat_map(|it| it.1.iter());
        let is_data = |it: &&LogRecord| matches!(it, LogRecord::Put(_) | LogRecord::Stage { .. });
        assert!(records.filter(is_data).count() <= 32 + 8);
        cluster.sync(3);
        assert!(cluster.now <= start + within, "with syncs of {sync:?}");
    }
}

#[test]
fn a_snapshot_needs_no_sync_or_round_trip_for_each_chunk() {
    for pace in PACES {
        let (mut cluster, contents) = needing_snapshot(led_with(3, scaled), CHUNKS * CHUNK);
        catches_up(&mut cluster, pace, has_snapshot);
        assert_eq!(cluster.node(3).disk.snapshot_contents().unwrap(), contents);
    }
}

#[test]
fn entries_need_no_sync_or_round_trip_for_each_message() {
    // A window of eight messages takes two syncs if its first message begins a write alone.
    for pace in [[ms(1_500), ms(2), ms(27_000)], [ms(0), ms(100), ms(2_800)]] {
        let mut cluster = led_with(3, scaled);
        cluster.is_thorough = false;
        cluster.crash(3);
        for _ in 0..64 {
            cluster.write(1, &"x".repeat(CHUNK - Entry::OVERHEAD));
        }

        cluster.restart(3);
        let last = cluster.status(1).last;
        catches_up(&mut cluster, pace, |it| it.status(3).applied >= last);
    }
}

/// The link to node 3 carries 200 bytes in a millisecond, so the snapshot fills it for 3 s.
#[test]
fn chunks_fill_a_narrow_link_and_hardly_delay_other_messages() {
    let cluster = led_with(
        3,
        with_limits!(retained_entries: 0, snapshot_chunk_bytes: 8_000),
    );
    let (mut cluster, _) = needing_snapshot(cluster, 600_000);
    cluster.held = vec![(n(1), n(3))];
    let start = cluster.now;

    while !has_snapshot(&cluster) {
        let queue = cluster.network.iter();
        let times = queue.map(|it| ms(it.message.to_bytes().len() as u64) / 200);
        let times = Vec::from_iter(times);
        let delay: Duration = times.iter().sum();
        assert!(delay < ms(600), "{delay:?}");
        assert!(cluster.now < start + ms(3_500));

        cluster.run(times.first().copied().unwrap_or(ms(1)));
        if !times.is_empty() {
            let first = cluster.network.remove(0);
            cluster.deliver(first);
        }
    }
}

/// Each load takes 20 ms, so hardly any bytes are in flight. Chunks of 16 KiB would take 2.5 s.
#[test]
fn chunks_grow_on_a_link_that_is_faster_than_the_loads() {
    let (mut cluster, _) =
        needing_snapshot(led_with(3, with_limits!(retained_entries: 0)), 2 << 20);
    cluster.stuck = vec![n(1)];
    for _ in 0..40 {
        cluster.run(ms(20));
        cluster.sync(1);
    }
    assert!(has_snapshot(&cluster));
}

/// A crash loses chunks that the follower has acknowledged.
#[test]
fn a_transfer_ends_despite_crashes_and_lost_repeated_or_late_messages() {
    for seed in 0..4 {
        let (mut cluster, contents) = needing_snapshot(led_with(3, scaled), 40 * CHUNK);
        cluster.held = vec![(n(1), n(3)), (n(3), n(1))];
        cluster.stuck = vec![n(3)];
        let mut rng = Rng::new(seed);
        let start = cluster.now;

        while !has_snapshot(&cluster) {
            assert!(cluster.now < start + ms(30_000), "seed {seed}");
            cluster.run(ms(20));
            for envelope in cluster.take(|_| true) {
                let is_chunk = matches!(kind(&envelope.message.body), Kind::Chunk(_));
                match rng.below(20) {
                    0 if is_chunk => {
                        cluster.reboot([3]);
                        break;
                    }
                    1 if !NEEDS_ORDERED_LINKS => {}
                    2 if !NEEDS_ORDERED_LINKS => cluster.network.push(envelope),
                    3 if !NEEDS_ORDERED_LINKS => {
                        cluster.network.push(envelope.clone());
                        cluster.deliver(envelope);
                    }
                    _ => cluster.deliver(envelope),
                }
            }
            if rng.below(3) == 0 {
                cluster.sync(3);
            }
        }
        assert_eq!(cluster.node(3).disk.snapshot_contents().unwrap(), contents);
    }
}
