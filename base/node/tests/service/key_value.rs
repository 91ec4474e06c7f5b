//! Tests of the log on key-value stores.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fs, io, thread};

use futures::executor::block_on;
use futures::future::poll_immediate;
use synod_core::conform::Workload;
use synod_core::io::{StorageDamage, StorageError};
use synod_core::replicated_log::SnapshotSource::{Received, Taken};
use synod_core::replicated_log::{Entry, LogLoad, LogRecord, MemoryLog, Restored};
use synod_core::{LogIndex, Storage};
use synod_node::clock::TokioClock;
use synod_node::key_value::{Edit, Key, KeyValue, KeyValueStorage, Result, Visit};
use synod_testkit::records::{config_entry, snapshot_id, stage, whole_snapshot};
use synod_testkit::storage::{compact, load_chunk, load_entries, put, put_entries};
use synod_testkit::trials;
use synod_testkit::trials::Trial;
use synod_time::lockstep;
use tempfile::{TempDir, tempdir};
use tokio::time::sleep;

use crate::sqlite;

pub(crate) fn tests() -> Vec<Trial> {
    trials![trials::plain;
        rows_keep_their_golden_bytes,
        a_later_version_is_refused,
        no_damaged_missing_or_outdated_row_goes_unnoticed,
        an_emptied_store_is_not_taken_for_a_new_one,
        a_missing_head_hints_at_the_range_of_a_scan,
        a_directory_has_one_storage_at_a_time,
        errors_of_the_store_have_types_and_are_final,
        damage_is_found_in_the_background_and_ends_with_its_rows,
        a_busy_log_is_checked_again,
        a_snapshot_replaces_rows_that_sqlite_cannot_delete,
        a_failed_deletion_in_a_readable_store_is_final,
        a_write_waits_while_the_directory_is_gone,
        obsolete_rows_are_deleted_in_portions,
        portions_of_unequal_entries_are_bounded,
        the_room_within_the_files_of_sqlite_counts_as_free,
        another_reader_of_sqlite_fails_no_write,
    ]
}

type Table = BTreeMap<Key, Vec<u8>>;

/// A store in memory. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Memory {
    rows: Arc<Mutex<Table>>,
    failure: Arc<Mutex<Option<io::Error>>>,
}

impl Memory {
    fn rows(&self) -> MutexGuard<'_, Table> {
        self.rows.lock().unwrap()
    }

    fn bytes(&self) -> usize {
        self.rows().values().map(Vec::len).sum()
    }

    fn open(&self, directory: impl AsRef<Path>) -> KeyValueStorage {
        KeyValueStorage::open(directory, |_| Ok(self.clone())).unwrap()
    }
}

impl KeyValue for Memory {
    fn scan(&mut self, keys: RangeInclusive<Key>, visit: Visit<'_>) -> Result {
        assert_eq!(thread::current().name(), Some("key-value"));
        self.rows().range(keys).all(|(key, row)| visit(key, row));
        Ok(())
    }

    fn write(&mut self, edits: Vec<Edit>) -> Result {
        assert_eq!(thread::current().name(), Some("key-value"));
        self.failure.lock().unwrap().take().map_or(Ok(()), Err)?;
        for edit in edits {
            match edit {
                Edit::Put(key, value) => _ = self.rows().insert(key, value),
                Edit::Delete(keys) => self.rows().retain(|key, _| !keys.contains(key)),
            }
        }
        Ok(())
    }
}

fn fresh() -> (TempDir, Memory) {
    (tempdir().unwrap(), Memory::default())
}

fn write(log: &KeyValueStorage, records: impl IntoIterator<Item = LogRecord>) {
    block_on(log.write(records.into_iter().collect())).unwrap();
}

fn key(area: u64, number: u64) -> Key {
    ((u128::from(area) << 64) | u128::from(number)).to_be_bytes()
}

pub(crate) fn on_paused_clock(test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        tokio::spawn(lockstep::begin(TokioClock::new(), Duration::from_secs(300)));
        test.await;
    });
}

/// Reads all that `image` has. Panics if the storage returns anything else.
fn compare(log: &KeyValueStorage, image: &MemoryLog) -> std::result::Result<(), StorageError> {
    let due = Restored {
        tail: Vec::new(),
        ..image.restored(0)
    };
    assert_eq!(block_on(log.restore())?, due);
    let entries = due.runs.iter().map(|run| (run.first.0 - 1, run.last.0));
    let entries = entries.map(|(after, last)| load_entries(after, last, usize::MAX));
    let chunks = |id| [0, 1].map(|offset| load_chunk(id, offset, usize::MAX));
    let loads = entries.chain(due.snapshot.iter().flat_map(|meta| chunks(meta.id)));
    for load in Vec::<LogLoad>::from_iter(loads) {
        assert_eq!(block_on(log.load(load.clone()))?, image.load(&load));
    }
    Ok(())
}

/// Version 1: the head, three entries, three snapshots and the seal, each after its key.
const GOLDEN: &str = "
    00000000000000000000000000000000
        0102000000000000000500000000000000020000000000000000000000000000000000000000000000010400
        0000766f74650100000000000000010000000000000000000000000000000101000000000000000100000000
        00000001000000000000000000000000000000070000006d656d626572730300000000000000040000000000
        0000030000000000000001010000000000000003000000000000000500000000000000030000000000000001
        0200000000000000090000000000000003000000000000000400000000000000020000000100000000000000
        020000000000000003000000000000002c000000000000000100000000000000000000000000000002000000
        0000000004000000000000000400000000000000170000000000000001000000000000000000000000000000
        00000000816c913a
    00000000000000010000000000000002 01 97c81c63
    00000000000000010000000000000003 02616263 83688ff5
    00000000000000020000000000000004 000707 c3c37468
    00000000000000030000000000000004 70617274 59fed42f
    00000000000000040000000000000003 616c6c 31f5e20f
    00000000000000050000000000000003 6f776e e23ee1d9
    ffffffffffffffff0000000000000000 0200000000000000 f09cf04d
";

fn rows_keep_their_golden_bytes() {
    let mut records = vec![
        LogRecord::State("vote".into()),
        put(1, 1),
        put_entries(2, [Entry::blank(), config_entry("abc".into())]),
        put(4, 1),
        LogRecord::Truncate { from: LogIndex(4) },
        put(4, 2),
        stage(Received, snapshot_id(2, 9), 0, "part"),
    ];
    records.extend(whole_snapshot(Taken, snapshot_id(1, 1), "all"));
    records.extend([compact(1), stage(Taken, snapshot_id(1, 3), 0, "own")]);
    let (directory, store) = fresh();
    write(&store.open(&directory), records.clone());
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
    let row = |(key, value): (&Key, &Vec<u8>)| hex(key) + &hex(value);
    let rows = String::from_iter(store.rows().iter().map(row));
    assert_eq!(rows, String::from_iter(GOLDEN.split_whitespace()));

    let mut image = MemoryLog::new();
    records
        .into_iter()
        .try_for_each(|it| image.apply(it))
        .unwrap();
    compare(&store.open(&directory), &image).unwrap();
}

fn a_later_version_is_refused() {
    let (directory, store) = fresh();
    let sum = crc32fast::hash(&[&key(0, 0)[..], &[2]].concat());
    let head = [&[2][..], &sum.to_le_bytes()].concat();
    store.rows().insert(key(0, 0), head);
    let error = block_on(store.open(&directory).restore()).unwrap_err();
    assert!(matches!(error, StorageError::Version { found: 2, .. }));
}

fn no_damaged_missing_or_outdated_row_goes_unnoticed() {
    let mut trials = 0;
    for seed in 0..3 {
        let (directory, store) = fresh();
        let (mut workload, mut image) = (Workload::new(seed), MemoryLog::new());
        let mut history = Vec::new();
        let log = store.open(&directory);
        for _ in 0..20 {
            let records = workload.next(&image);
            records
                .iter()
                .try_for_each(|it| image.apply(it.clone()))
                .unwrap();
            write(&log, records);
            history.push(store.rows().clone());
        }
        drop(log);
        // This write deletes the rows of a taken snapshot, so all others are needed.
        write(&store.open(&directory), []);
        compare(&store.open(&directory), &image).unwrap();

        let sound = store.rows().clone();
        for (key, value) in &sound {
            let mut flipped = value.clone();
            flipped[value.len() / 2] ^= 1;
            let foreign = sound.values().find(|other| *other != value).cloned();
            // An older value of this row, or of the same index in another area.
            let earlier = history.iter().flatten().filter(|it| it.0[8..] == key[8..]);
            let mut changes = Vec::from_iter(earlier.map(|(_, old)| Some(old.clone())));
            changes.extend([None, Some(flipped), Some(value[1..].to_vec()), foreign]);
            changes.retain(|change| change.as_ref() != Some(value));
            changes.sort();
            changes.dedup();
            for change in changes {
                store.rows().clone_from(&sound);
                store.rows().remove(key);
                store.rows().extend(change.map(|value| (*key, value)));
                let error = compare(&store.open(&directory), &image).unwrap_err();
                assert!(matches!(error, StorageError::Corrupt { .. }), "{error}");
                trials += 1;
            }
        }
    }
    assert!(trials > 300, "{trials}");
}

fn an_emptied_store_is_not_taken_for_a_new_one() {
    let directory = tempdir().unwrap();
    let open = || KeyValueStorage::open(&directory, sqlite::open).unwrap();
    // No log is created before the first call.
    drop(open());
    write(&open(), [put(1, 1)]);
    fs::write(directory.path().join("log.db"), "").unwrap();
    let error = block_on(open().restore()).unwrap_err();
    assert!(error.to_string().contains("the store is empty"), "{error}");
}

fn a_missing_head_hints_at_the_range_of_a_scan() {
    let (directory, store) = fresh();
    write(&store.open(&directory), [put(1, 1)]);
    // A scan without its last key never shows the head.
    store.rows().remove(&key(0, 0));
    let error = block_on(store.open(&directory).restore()).unwrap_err();
    assert!(error.to_string().contains("`scan` leaves out"), "{error}");
}

fn a_directory_has_one_storage_at_a_time() {
    let (directory, store) = fresh();
    let _first = store.open(&directory);
    let second = KeyValueStorage::open(&directory, |_| Ok(store.clone()));
    assert!(matches!(second, Err(StorageError::InUse { .. })));
}

fn errors_of_the_store_have_types_and_are_final() {
    let (directory, store) = fresh();
    let fails = |failure: Option<io::ErrorKind>, record: LogRecord| {
        let log = store.open(&directory);
        assert_eq!(block_on(log.restore()), Ok(Restored::default()));
        *store.failure.lock().unwrap() = failure.map(io::Error::from);
        let error = block_on(log.write(record.into())).unwrap_err();
        assert_eq!(block_on(log.write(put(1, 1).into())), Err(error.clone()));
        error
    };
    let full = fails(Some(io::ErrorKind::StorageFull), put(1, 1));
    assert!(matches!(full, StorageError::Full { .. }), "{full}");
    let other = fails(Some(io::ErrorKind::TimedOut), put(1, 1));
    assert!(matches!(other, StorageError::Io { .. }), "{other}");
    assert!(fails(None, compact(1)).to_string().contains("compaction"));

    let log = store.open(&directory);
    let poisoned = thread::scope(|it| it.spawn(|| store.rows()[&key(9, 9)].len()).join());
    assert!(poisoned.is_err());
    let error = block_on(log.restore()).unwrap_err();
    assert!(error.to_string().contains("has panicked"), "{error}");
}

fn damage_is_found_in_the_background_and_ends_with_its_rows() {
    // Entry 2, and the snapshot.
    for row in [key(1, 2), key(2, 3)] {
        let (directory, store) = fresh();
        on_paused_clock(async {
            let log = store.open(&directory);
            let snapshot = |index| whole_snapshot(Taken, snapshot_id(1, index), "all");
            let records = [put(1, 9), put(2, 9)].into_iter().chain(snapshot(1));
            log.write(records.collect()).await.unwrap();
            sleep(Duration::from_secs(70)).await;
            assert_eq!(log.damage(), None);

            store.rows().remove(&row).unwrap();
            sleep(Duration::from_secs(70)).await;
            log.write(put(3, 9).into()).await.unwrap();
            assert!(matches!(log.damage(), Some(StorageDamage::Unreadable(_))));
            let repair = snapshot(3).into_iter().chain([compact(3)]);
            log.write(repair.collect()).await.unwrap();
            assert_eq!(log.damage(), None);
        });
    }
}

fn a_busy_log_is_checked_again() {
    let (directory, store) = fresh();
    on_paused_clock(async {
        let log = store.open(&directory);
        for index in 1..=280 {
            log.write(put(index, 9).into()).await.unwrap();
            sleep(Duration::from_millis(500)).await;
            // The first pass has read this entry by now.
            if index == 140 {
                store.rows().remove(&key(1, 2)).unwrap();
            }
        }
        assert!(matches!(log.damage(), Some(StorageDamage::Unreadable(_))));
    });
}

fn a_snapshot_replaces_rows_that_sqlite_cannot_delete() {
    let directory = tempdir().unwrap();
    let open = || KeyValueStorage::open(&directory, sqlite::open).unwrap();
    let entries = (1..=200).map(|index| Entry::command(vec![index; 900].into()));
    write(&open(), [put_entries(1, entries)]);
    let file = directory.path().join("log.db");
    let mut content = fs::read(&file).unwrap();
    let has_entry = |page: &&mut [u8]| page.windows(900).any(|it| it == [100; 900]);
    content.chunks_mut(4096).find(has_entry).unwrap().fill(0);
    fs::write(&file, &content).unwrap();

    let log = open();
    block_on(log.load(load_entries(0, 200, usize::MAX))).unwrap_err();
    write(&log, whole_snapshot(Taken, snapshot_id(1, 200), "all"));
    write(&log, [put(201, 9), compact(200)]);
    assert_eq!(log.damage(), None);
    // The rows that stay are not free space.
    assert!(log.space().unwrap().used_bytes > 200 * 900);
    drop(log);

    let log = open();
    assert_eq!(block_on(log.restore()).unwrap().last(), LogIndex(201));
    write(&log, [put(202, 9)]);
}

fn a_failed_deletion_in_a_readable_store_is_final() {
    let (directory, store) = fresh();
    let log = store.open(&directory);
    write(&log, [put(1, 9)]);
    write(&log, whole_snapshot(Taken, snapshot_id(1, 1), "all"));
    *store.failure.lock().unwrap() = Some(io::ErrorKind::TimedOut.into());
    block_on(log.write(compact(1).into())).unwrap_err();
}

fn a_write_waits_while_the_directory_is_gone() {
    let (root, store) = fresh();
    let [path, moved] = ["log", "moved"].map(|name| root.path().join(name));
    on_paused_clock(async {
        let log = store.open(&path);
        log.restore().await.unwrap();
        // Windows does not rename a directory with open files.
        if fs::rename(&path, &moved).is_err() {
            return;
        }
        let mut writing = log.write(put(1, 1).into());
        for _ in 0..2 {
            assert_eq!(poll_immediate(&mut writing).await, None);
            sleep(Duration::from_secs(5)).await;
        }
        assert!(matches!(log.damage(), Some(StorageDamage::Gone(_))));
        fs::rename(&moved, &path).unwrap();
        writing.await.unwrap();
        assert_eq!(log.damage(), None);
    });
}

fn obsolete_rows_are_deleted_in_portions() {
    let (directory, store) = fresh();
    on_paused_clock(async {
        let log = store.open(&directory);
        let entries = (1..=20).map(|index| put(index, 1 << 19));
        let snapshot = whole_snapshot(Taken, snapshot_id(1, 20), "");
        log.write(entries.chain(snapshot).collect()).await.unwrap();
        log.write(compact(20).into()).await.unwrap();
        assert_eq!(store.bytes() >> 20, 6);
    });
    // The head remembers the others.
    on_paused_clock(async {
        let log = store.open(&directory);
        log.restore().await.unwrap();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(store.rows().len(), 2);
    });
}

fn portions_of_unequal_entries_are_bounded() {
    let (directory, store) = fresh();
    on_paused_clock(async {
        let log = store.open(&directory);
        let small = put_entries(1, (0..2000).map(|_| Entry::blank()));
        let large = (2001..=2032).map(|index| put(index, 1 << 20));
        let snapshot = whole_snapshot(Taken, snapshot_id(1, 2032), "");
        let records = [small].into_iter().chain(large).chain(snapshot);
        log.write(records.collect()).await.unwrap();
        for _ in 0..12 {
            let before = store.bytes();
            log.write(compact(2032).into()).await.unwrap();
            let deleted = before.saturating_sub(store.bytes());
            assert!(deleted <= 20 << 20, "{deleted}");
        }
        assert_eq!(store.rows().len(), 2);
    });
}

/// Another program takes all free space of `volume`: while the storage runs, and again before it
/// starts. The journal for a usual portion of these short entries would not fit into the reserve.
pub(crate) fn outlive_a_full_disk(volume: &Path) {
    let open = || KeyValueStorage::open(volume.join("log"), sqlite::open).unwrap();
    let mut other = fs::File::create(volume.join("other")).unwrap();
    let mut fill = || while io::Write::write_all(&mut other, &[1; 4096]).is_ok() {};
    on_paused_clock(async {
        let log = open();
        let entries = (0..20_000).map(|_| Entry::command(vec![7; 300].into()));
        let snapshot = whole_snapshot(Taken, snapshot_id(1, 20_000), "all");
        let records = [put_entries(1, entries)].into_iter().chain(snapshot);
        log.write(records.collect()).await.unwrap();
        sleep(Duration::from_secs(2)).await;
        fill();
        sleep(Duration::from_secs(2)).await;
        log.write(compact(15_000).into()).await.unwrap();
    });
    fill();
    on_paused_clock(async {
        let log = open();
        assert_eq!(log.restore().await.unwrap().last(), LogIndex(20_000));
        log.write(compact(20_000).into()).await.unwrap();
        sleep(Duration::from_secs(100)).await;
        // Only the room of the deleted rows can take this.
        log.write(put(20_001, 5 << 20).into()).await.unwrap();
    });
}

fn the_room_within_the_files_of_sqlite_counts_as_free() {
    let directory = tempdir().unwrap();
    let open = || KeyValueStorage::open(&directory, sqlite::open).unwrap();
    let used_mib = |log: &KeyValueStorage| log.space().unwrap().used_bytes >> 20;
    let log = open();
    write(&log, (1..=12).map(|index| put(index, 1 << 19)));
    write(&log, whole_snapshot(Taken, snapshot_id(1, 12), "all"));
    assert_eq!(used_mib(&log), 6);
    assert_eq!(log.space().unwrap().snapshot_bytes, 3);

    write(&log, [compact(12)]);
    assert_eq!(used_mib(&log), 0);
    write(&log, [put(13, 1)]);
    drop(log);
    let file = directory.path().join("log.db");
    assert_eq!(file.metadata().unwrap().len() >> 20, 6);

    let log = open();
    block_on(log.restore()).unwrap();
    assert_eq!(used_mib(&log), 0);
    write(&log, [put(14, 2 << 20), compact(12)]);
    assert_eq!(used_mib(&log), 2);

    // Another file comes and goes.
    let other = directory.path().join("other");
    for len in [128 << 10, 0] {
        fs::write(&other, vec![1; len]).unwrap();
        write(&log, [compact(12)]);
        assert_eq!(used_mib(&log), 2);
    }
}

fn another_reader_of_sqlite_fails_no_write() {
    let directory = tempdir().unwrap();
    let log = KeyValueStorage::open(&directory, sqlite::open).unwrap();
    block_on(log.restore()).unwrap();
    let reader = rusqlite::Connection::open(directory.path().join("log.db")).unwrap();
    let read = "BEGIN; SELECT * FROM log WHERE key IS NULL";
    reader.execute_batch(read).unwrap();
    let backup = thread::spawn(move || {
        // By default, a write waits for 5 s.
        thread::sleep(Duration::from_secs(7));
        drop(reader);
    });
    let written = block_on(log.write(put(1, 1).into()));
    assert_eq!(written, Ok(()));
    backup.join().unwrap();
}
