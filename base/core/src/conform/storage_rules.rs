//! The checks of the storage suite, one for each rule.

use alloc::format;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::factories::ReopenStorage;
use super::race::both;
use super::rule;
use super::storage_rig::{Checked, Rig};
use super::workload::Workload;
use crate::io::Storage;
use crate::machine::{Batch, LogIndex, StorageId};
use crate::replicated_log::{
    Entries, Entry, EntryKind, LogDisposition, LogRecord, SnapshotId, SnapshotMeta, SnapshotSource,
    Stamp,
};

pub(super) async fn empty<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::EMPTY).await?;
    rig.check_load(&rig.image, at(0), at(5), 100).await?;
    rig.reopen().await
}

pub(super) async fn durable<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::DURABLE).await?;
    rig.round_trip([state("term 1")]).await?;
    rig.round_trip([put(1, 1, 3)]).await?;
    rig.round_trip([state("term 2"), put(4, 2, 2)]).await?;
    // Open it twice without a write in between, because a start must not change the content.
    rig.reopen().await
}

/// Returns whether the factory can lose power. Most storages that do not sync fail here.
pub(super) async fn synced<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked<bool> {
    rig.fresh(rule::SYNCED).await?;
    for record in [state("term 1"), put(1, 1, 5), state("term 2")] {
        rig.write([record]).await?;
        if !rig.lose_power().await? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) async fn order<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::ORDER).await?;
    rig.write([state("one"), state("two"), state("three")])
        .await?;
    rig.round_trip([put(1, 1, 5), cut(3), put(3, 2, 1), put(4, 3, 2)])
        .await
}

/// Truncates in the middle of a run, at its start, the whole log, and beyond its end.
pub(super) async fn truncate<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::TRUNCATE).await?;
    rig.write([state("kept"), put(1, 1, 10)]).await?;
    rig.write([put(11, 2, 10)]).await?;
    rig.round_trip([cut(50)]).await?;
    for from in [15, 11, 4, 1] {
        rig.write([cut(from)]).await?;
        rig.check_contents(&rig.image).await?;
        rig.check_load(&rig.image, at(from - 1), at(from + 9), 1000)
            .await?;
        rig.reopen().await?;
        rig.round_trip([put(from, from, 2)]).await?;
    }
    Ok(())
}

pub(super) async fn replace<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::REPLACE).await?;
    rig.write([put(1, 1, 10)]).await?;
    rig.round_trip([put(4, 2, 3)]).await?;
    rig.round_trip([put(1, 3, 1), put(10, 3, 4), put(5, 4, 1)])
        .await
}

pub(super) async fn slots<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::SLOTS).await?;
    rig.round_trip([put(9, 2, 2)]).await?;
    rig.round_trip([put(3, 1, 2), put(1, 1, 1)]).await?;
    // Load the end of the first run, the gap, and the entries after it.
    for after in [0, 1, 3, 6, 8] {
        rig.check_load(&rig.image, at(after), at(10), 10_000)
            .await?;
    }
    rig.round_trip([put(2, 1, 1), put(5, 1, 4)]).await
}

pub(super) async fn compact<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::COMPACT).await?;
    rig.write([put(1, 1, 10), put(11, 2, 10)]).await?;
    rig.write(snapshot(30, b"covers all of it")).await?;
    for (through, term) in [(4, 1), (10, 1), (15, 2)] {
        rig.write([drop_through(through, term)]).await?;
        rig.check_contents(&rig.image).await?;
        for after in through - 1..=through + 1 {
            rig.check_load(&rig.image, at(after), at(20), 10_000)
                .await?;
        }
        rig.reopen().await?;
    }
    // Compact beyond the end, as after a snapshot from a leader; the log then continues from there.
    rig.round_trip([drop_through(25, 7)]).await?;
    rig.write([put(26, 8, 3)]).await?;
    rig.check_load(&rig.image, at(25), at(28), 10_000).await?;
    rig.reopen().await
}

pub(super) async fn load<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::LOAD).await?;
    let mixed = [put(1, 1, 3), put(4, 1, 1), put(5, 2, 20), put(25, 3, 1)];
    rig.write(mixed).await?;
    for _ in 0..2 {
        for after in 0..=26 {
            for through in [after, after + 1, after + 3, 26] {
                for max_bytes in [0, 150, 400, 1_000_000] {
                    rig.check_load(&rig.image, at(after), at(through), max_bytes)
                        .await?;
                }
            }
        }
        rig.reopen().await?;
    }
    Ok(())
}

pub(super) async fn beside<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::BESIDE).await?;
    rig.write([put(1, 1, 20)]).await?;
    for first in 21..30 {
        let before = rig.image.clone();
        let batch = Batch::from(put(first, 1, 1));
        rig.note(&batch);
        let writing = rig.storage().write(batch);
        let loading = rig.check_load(&before, at(0), at(20), 700);
        let (written, loaded) = both(writing, loading).await;
        loaded?;
        written.map_err(|error| rig.broken(format!("write failed: {error}")))?;
    }
    rig.reopen().await
}

pub(super) async fn stage<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::STAGE).await?;
    let (one, other) = (meta(5, 12), meta(7, 12));
    rig.round_trip([received_chunk(&one, 0, b"first")]).await?;
    rig.round_trip([received_chunk(&one, 5, b" then")]).await?;
    rig.check_chunk(&rig.image, one.id, 0).await?;
    // Another snapshot discards the first, and so does a chunk at offset 0 of the same one.
    rig.round_trip([received_chunk(&other, 0, b"abcdef")])
        .await?;
    rig.round_trip([
        received_chunk(&other, 0, b"xyz"),
        received_chunk(&other, 3, b"123456789"),
    ])
    .await?;
    rig.round_trip([current(other)]).await?;
    both_sources(rig).await
}

/// Receives one snapshot while another is taken. Neither may disturb the other.
async fn both_sources<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    let (received, taken, again) = (meta(20, 6), meta(21, 6), meta(22, 3));
    rig.write([received_chunk(&received, 0, b"abc")]).await?;
    rig.write([taken_chunk(&taken, 0, b"xyz")]).await?;
    rig.write([received_chunk(&received, 3, b"def")]).await?;
    rig.write([taken_chunk(&taken, 3, b"uvw"), current(taken)])
        .await?;
    rig.check_contents(&rig.image).await?;
    // The received snapshot covers less than the current one and is dropped. The one that is being
    // taken is not current, and a restart drops it.
    rig.write([current(received)]).await?;
    rig.check_contents(&rig.image).await?;
    rig.round_trip([taken_chunk(&again, 0, b"old")]).await?;
    rig.check_chunk(&rig.image, again.id, 0).await?;
    rig.round_trip([taken_chunk(&again, 0, b"new"), current(again)])
        .await
}

pub(super) async fn activate<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::ACTIVATE).await?;
    rig.write([put(1, 1, 9)]).await?;
    let contents: Vec<u8> = (0..10_000_u32).flat_map(u32::to_le_bytes).collect();
    let whole = meta(5, contents.len() as u64);
    for (k, chunk) in contents.chunks(3000).enumerate() {
        rig.write([received_chunk(&whole, k as u64 * 3000, chunk)])
            .await?;
    }
    rig.round_trip([current(whole.clone())]).await?;
    rig.write([drop_through(5, 1)]).await?;
    // The next snapshot replaces it in one write, and the old one can no longer be loaded.
    rig.write(snapshot(8, b"the next")).await?;
    rig.check_chunk(&rig.image, whole.id, 0).await?;
    rig.check_contents(&rig.image).await?;
    rig.reopen().await?;
    // An empty snapshot is valid, too.
    rig.round_trip(snapshot(9, b"")).await?;
    // Snapshots that replace the log, one shorter and one longer than the log, and the entries
    // after them.
    for index in [11, 40] {
        rig.write([put(rig.image.last().0 + 1, 2, 9)]).await?;
        let meta = SnapshotMeta {
            stamp: Stamp::of(6),
            ..meta(index, 2)
        };
        let log = LogDisposition::Replace;
        rig.write([
            received_chunk(&meta, 0, b"xy"),
            LogRecord::Activate { meta, log },
        ])
        .await?;
        rig.check_load(&rig.image, at(index), at(index + 9), 10_000)
            .await?;
        rig.reopen().await?;
        rig.round_trip([put(index + 1, 7, 2)]).await?;
    }
    Ok(())
}

pub(super) async fn configs<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::CONFIGS).await?;
    rig.write([config(1, "one"), put(2, 1, 5), config(7, "two")])
        .await?;
    rig.round_trip([config(8, "three"), put(9, 1, 400)]).await?;
    rig.round_trip([cut(8)]).await?;
    rig.write([put(7, 2, 1), config(8, "four")]).await?;
    rig.write(snapshot(3, b"s")).await?;
    rig.round_trip([drop_through(3, 1)]).await
}

pub(super) async fn tail<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::TAIL).await?;
    for first in 0..50 {
        rig.write([put(first * 10 + 1, first / 7 + 1, 10)]).await?;
    }
    rig.reopen().await?;
    rig.round_trip([cut(444)]).await
}

pub(super) async fn large<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::LARGE).await?;
    let big = |seed: u8, len: usize| -> Bytes {
        let mut bytes = vec![seed; len];
        for (k, byte) in bytes.iter_mut().enumerate() {
            *byte = byte.wrapping_add((k % 251) as u8);
        }
        bytes.into()
    };
    let entry = |seed, len| Entry::command(big(seed, len));
    let entries = [entry(1, 4 << 20), Entry::blank(), entry(2, 1 << 20)];
    let taken = meta(1, 2 << 20);
    rig.round_trip([
        LogRecord::State(big(3, 1 << 16)),
        LogRecord::Put(Entries::new(at(1), Stamp::of(1), entries)),
        taken_chunk(&taken, 0, &big(4, 2 << 20)),
        current(taken),
    ])
    .await
}

pub(super) async fn many<F: ReopenStorage>(rig: &mut Rig<F>) -> Checked {
    rig.fresh(rule::MANY).await?;
    for first in 1..=400 {
        rig.write([put(first, first / 50 + 1, 1)]).await?;
    }
    rig.check_contents(&rig.image).await?;
    rig.reopen().await
}

pub(super) async fn random<F: ReopenStorage>(rig: &mut Rig<F>, seed: u64) -> Checked {
    for round in 0..8 {
        rig.fresh(rule::RANDOM).await?;
        let mut workload = Workload::new(seed.wrapping_add(round));
        for step in 1..=100 {
            rig.write(workload.next(&rig.image)).await?;
            if step % 10 == 0 {
                rig.reopen().await?;
            }
        }
    }
    Ok(())
}

/// Loses power after each kind of record and after random writes, before another write syncs them.
pub(super) async fn all_synced<F: ReopenStorage>(rig: &mut Rig<F>, seed: u64) -> Checked {
    rig.fresh(rule::SYNCED).await?;
    let meta = meta(2, 3);
    let records = [
        put(1, 1, 5),
        cut(4),
        put(2, 2, 1),
        received_chunk(&meta, 0, b"all"),
        current(meta),
        drop_through(2, 2),
    ];
    for record in records {
        rig.write([record]).await?;
        rig.lose_power().await?;
    }

    // The chunks of a taken snapshot must be durable once a later write activates it.
    let taken = self::meta(3, 3);
    let chunk = taken_chunk(&taken, 0, b"own");
    rig.write([chunk]).await?;
    rig.write([current(taken)]).await?;
    rig.lose_power().await?;

    let mut workload = Workload::new(seed);
    for round in 0..20 {
        // A storage that syncs at intervals may sync the first write after each start.
        for _ in 0..=round % 3 {
            rig.write(workload.next(&rig.image)).await?;
        }
        rig.lose_power().await?;
    }
    Ok(())
}

/// Returns whether the factory can crash during a write.
pub(super) async fn torn<F: ReopenStorage>(rig: &mut Rig<F>, seed: u64) -> Checked<bool> {
    rig.fresh(rule::TORN).await?;
    let mut workload = Workload::new(seed);
    for _ in 0..60 {
        let whole = workload.next(&rig.image);
        rig.write(whole).await?;
        let batch = workload.next(&rig.image);
        if !rig.crash(batch).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

const fn at(index: u64) -> LogIndex {
    LogIndex(index)
}

fn state(text: &'static str) -> LogRecord {
    LogRecord::State(Bytes::from_static(text.as_bytes()))
}

/// Returns commands whose payloads name their index and term.
fn put(first: u64, term: u64, count: u64) -> LogRecord {
    let entries = (first..first + count)
        .map(|index| Entry::command(Bytes::from(format!("entry {index} of term {term}"))));
    LogRecord::Put(Entries::new(at(first), Stamp::of(term), entries))
}

fn config(index: u64, text: &'static str) -> LogRecord {
    let entry = Entry {
        kind: EntryKind::Config,
        payload: Bytes::from_static(text.as_bytes()),
    };
    LogRecord::Put(Entries::new(at(index), Stamp::of(1), [entry]))
}

const fn cut(from: u64) -> LogRecord {
    LogRecord::Truncate { from: at(from) }
}

const fn drop_through(through: u64, term: u64) -> LogRecord {
    LogRecord::Compact {
        through: at(through),
        stamp: Stamp::of(term),
    }
}

fn meta(index: u64, size: u64) -> SnapshotMeta {
    SnapshotMeta {
        id: SnapshotId {
            origin: StorageId(77),
            index: at(index),
        },
        stamp: Stamp::of(1),
        config: Bytes::from_static(b"config"),
        size,
    }
}

fn received_chunk(meta: &SnapshotMeta, offset: u64, chunk: &[u8]) -> LogRecord {
    chunk_from(SnapshotSource::Received, meta, offset, chunk)
}

fn taken_chunk(meta: &SnapshotMeta, offset: u64, chunk: &[u8]) -> LogRecord {
    chunk_from(SnapshotSource::Taken, meta, offset, chunk)
}

fn chunk_from(lane: SnapshotSource, meta: &SnapshotMeta, offset: u64, chunk: &[u8]) -> LogRecord {
    LogRecord::Stage {
        lane,
        id: meta.id,
        offset,
        chunk: Bytes::copy_from_slice(chunk),
    }
}

const fn current(meta: SnapshotMeta) -> LogRecord {
    let log = LogDisposition::Keep;
    LogRecord::Activate { meta, log }
}

fn snapshot(index: u64, contents: &[u8]) -> [LogRecord; 2] {
    let meta = meta(index, contents.len() as u64);
    [received_chunk(&meta, 0, contents), current(meta)]
}
