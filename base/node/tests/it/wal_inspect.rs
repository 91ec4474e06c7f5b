//! Tests of offline inspection: it finds what a start finds, and changes nothing.

use std::fs;
use std::sync::Arc;

use futures::executor::block_on;
use synod_core::io::{StorageDamage, StorageError};
use synod_core::machine::Rng;
use synod_core::replicated_log::{Entry, LogRecord, SnapshotSource};
use synod_core::{LogIndex, Storage as _};
use synod_node::wal::sim_files::{Fault, SimFiles};
use synod_node::wal::{self, Directory as _, Engine, Inspection, OsDirectory, Wal, WalConfig};
use synod_testkit::cases;
use synod_testkit::records::{snapshot_id, whole_snapshot};
use synod_testkit::storage::put_entries;

use crate::wal_support::{
    Workload, append, close, config, flat, frames, fresh, last_index, open, sim_files, write,
};

#[test]
fn an_inspection_after_a_crash_agrees_with_the_next_start_and_changes_no_byte() {
    let mut torn = 0;
    for seed in 0..cases!(40, 200) {
        let (files, mut rng) = (sim_files(seed), Rng::new(seed));
        let (mut engine, _) = open(&files, None).unwrap();
        files.fault_at(files.operations() + rng.below(80), Fault::Crash);
        Workload::random(seed, 20).run(&mut engine);
        let files = files.power_loss(&mut rng);
        let image = || {
            let mut all = files.files();
            all.retain(|(name, _)| name != "lock");
            Vec::from_iter(all.into_iter().map(|file| (files.contents(&file.0), file)))
        };
        let (before, copy) = (image(), files.fork());

        let log = Inspection::open_on(Arc::new(files.clone()), config(None)).unwrap();
        let entries = Vec::from_iter(log.entries(..).map(Result::unwrap));
        let size: usize = log.snapshot().map(|chunk| chunk.unwrap().len()).sum();
        assert!(image() == before, "seed {seed}");

        let whole = WalConfig::builder()
            .group(config(None).group())
            .segment_bytes(4096)
            .tail_bytes(1 << 24);
        let (started, report) = Engine::open(Arc::new(copy), whole.build().unwrap()).unwrap();
        let mut restored = started.restored().unwrap();
        let tail = std::mem::take(&mut restored.tail);
        assert_eq!(flat(&entries), flat(&tail), "seed {seed}");
        assert_eq!(log.contents(), &restored, "seed {seed}");
        assert_eq!(log.report(), &report, "seed {seed}");
        assert_eq!(size as u64, restored.snapshot.map_or(0, |meta| meta.size));
        torn += u32::from(report.repaired.is_some());
    }
    assert!(torn > 0);
}

#[test]
fn damage_in_a_record_or_a_snapshot_is_named_with_its_file_and_offset() {
    let dir = tempfile::tempdir().unwrap();
    let verify = || wal::verify(&dir, config(None));
    let directory = Arc::new(OsDirectory::new(&dir).unwrap());
    let (mut engine, _) = Engine::open(directory, config(None)).unwrap();
    let put = |first| put_entries(first, vec![Entry::command("needle".into()); 3]);
    let [stage, activate] = whole_snapshot(SnapshotSource::Taken, snapshot_id(1, 1), "needle");
    write(&mut engine, [put(1), put(7), stage, activate]);
    assert!(matches!(verify(), Err(StorageError::InUse { .. })));
    drop(engine);

    let log = verify().unwrap();
    let runs = log.entries(LogIndex(2)..LogIndex(9)).map(Result::unwrap);
    assert_eq!(
        Vec::from_iter(runs.map(|run| (run.first().0, run.last().0))),
        [(2, 3), (7, 8)]
    );

    let mut damaged = 0;
    for path in fs::read_dir(&dir).unwrap().map(|file| file.unwrap().path()) {
        let mut bytes = fs::read(&path).unwrap();
        let Some(at) = bytes.windows(6).position(|bytes| bytes == b"needle") else {
            continue;
        };
        let mut flip = || {
            bytes[at] ^= 1;
            fs::write(&path, &bytes).unwrap();
        };
        flip();
        let Err(StorageError::Corrupt { place, offset, .. }) = verify() else {
            panic!("the damage in {path:?} is not found");
        };
        assert!(path.to_str() == Some(&place) && at as u64 - offset < 100);
        flip();
        damaged += 1;
    }
    assert_eq!(damaged, 2);
}

#[test]
fn a_directory_without_a_log_is_an_error_and_stays_empty() {
    let dir = tempfile::tempdir().unwrap();
    wal::inspect(dir.path().join("absent"), config(None)).unwrap_err();
    let error = wal::inspect(&dir, config(None)).unwrap_err();
    assert!(error.to_string().contains("there is no log"), "{error}");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
}

#[test]
fn a_damaged_log_is_read_up_to_the_damage() {
    // A start proves the records in the header of their segment.
    for (count, restarts) in [(3, false), (3, true), (12, false), (12, true)] {
        let (files, mut engine) = fresh();
        write(&mut engine, [LogRecord::State("vote".into())]);
        append(&mut engine, count, 500);
        let mut files = close(engine, &files);
        if restarts {
            files = close(open(&files, None).unwrap().0, &files);
        }
        let name = "log-0000000000000001.wal";
        for (intact, record) in (0..).zip(&frames(&files.contents(name))[2..]) {
            let damaged = files.fork();
            (0..2).for_each(|bit| damaged.flip(name, record.end as u64 - 1, bit));
            let before = damaged.contents(name);
            let log = Inspection::open_on(Arc::new(damaged.clone()), config(None)).unwrap();
            let read: usize = log.entries(..).map(|run| run.unwrap().len()).sum();
            assert_eq!((read, log.contents().last().0), (intact, intact as u64));
            let damage = log.damage().unwrap();
            assert!(
                damage.contains(name) && damage.contains("left out"),
                "{damage}"
            );
            assert!(damaged.contents(name) == before);
        }
        // An empty view would look like the log of a node that has never voted.
        let first = frames(&files.contents(name))[1].end as u64;
        (0..2).for_each(|bit| files.flip(name, first - 1, bit));
        let refused = Inspection::open_on(Arc::new(files), config(None));
        assert!(matches!(refused, Err(StorageError::Corrupt { .. })));
    }
}

/// Whatever step of a mend is the last, a start has all entries, reports the cut, or fails.
#[test]
fn an_interrupted_mend_never_hides_a_loss() {
    let mend =
        |files: &SimFiles| Inspection::open_on(Arc::new(files.clone()), config(None))?.mend();
    for (bits, intact) in [(1, 12), (2, 2)] {
        let (files, mut engine) = fresh();
        write(&mut engine, [LogRecord::State("vote".into())]);
        append(&mut engine, 12, 500);
        let files = close(engine, &files);
        let name = "log-0000000000000001.wal";
        let end = frames(&files.contents(name))[4].end as u64;
        (0..bits).for_each(|bit| files.flip(name, end - 1, bit));
        let whole = files.fork();
        mend(&whole).unwrap();
        for step in files.operations()..=whole.operations() {
            for seed in 0..3 {
                let files = files.fork();
                files.fault_at(step, Fault::Crash);
                _ = mend(&files);
                let files = files.power_loss(&mut Rng::new(seed));
                let start = || Wal::open_on(Arc::new(files.clone()), config(None));
                let (wal, _) = start()
                    .or_else(|_| mend(&files).and_then(|()| start()))
                    .unwrap();
                assert_eq!(block_on(wal.restore()).unwrap().last().0, intact, "{step}");
                let is_cut = matches!(wal.damage(), Some(StorageDamage::Cut(_)));
                assert_eq!(is_cut, intact < 12, "{step}");
            }
        }
    }
}

#[test]
fn one_wrong_bit_anywhere_in_a_frame_loses_nothing() {
    let (files, mut engine) = fresh();
    write(&mut engine, [LogRecord::State("vote".into())]);
    append(&mut engine, 3, 10);
    let files = close(engine, &files);
    let name = "log-0000000000000001.wal";
    for offset in frames(&files.contents(name)).into_iter().flatten() {
        let damaged = files.fork();
        damaged.flip(name, offset as u64, (offset % 8) as u8);
        let log = Inspection::open_on(Arc::new(damaged.clone()), config(None)).unwrap();
        assert!(log.damage().unwrap().contains("one wrong bit"), "{offset}");
        log.mend().unwrap();
        assert!(damaged.contents(name) == files.contents(name), "{offset}");
    }
}

#[test]
fn a_cut_keeps_a_later_snapshot() {
    let (files, mut engine) = fresh();
    write(&mut engine, [LogRecord::State("vote".into())]);
    append(&mut engine, 3, 10);
    let snapshot = whole_snapshot(SnapshotSource::Taken, snapshot_id(1, 3), vec![8; 100]);
    write(&mut engine, snapshot);
    let files = close(engine, &files);
    let snapshot = files.contents("snapshot-0000000000000001.dat");
    let name = "log-0000000000000001.wal";
    let end = frames(&files.contents(name))[3].end as u64;
    (0..2).for_each(|bit| files.flip(name, end - 1, bit));

    let log = Inspection::open_on(Arc::new(files.clone()), config(None)).unwrap();
    log.mend().unwrap();
    assert_eq!(last_index(&files).0, 1);
    let names = files.list().unwrap();
    assert!(names.iter().any(|name| files.contents(name) == snapshot));
}

#[test]
fn a_cut_within_a_received_snapshot_is_not_stored() {
    let (files, mut engine) = fresh();
    write(&mut engine, [LogRecord::State("vote".into())]);
    append(&mut engine, 1, 10);
    for record in whole_snapshot(SnapshotSource::Received, snapshot_id(1, 3), vec![8; 100]) {
        write(&mut engine, [record]);
    }
    let files = close(engine, &files);
    let name = "log-0000000000000001.wal";
    let end = frames(&files.contents(name))[4].end as u64;
    (0..2).for_each(|bit| files.flip(name, end - 1, bit));

    let before = files.list().unwrap();
    let log = Inspection::open_on(Arc::new(files.clone()), config(None)).unwrap();
    assert_eq!(log.contents().last().0, 1);
    let error = log.mend().unwrap_err();
    let names_it = matches!(&error, StorageError::Corrupt { place, .. } if place.ends_with(name));
    assert!(names_it, "{error}");
    assert_eq!(files.list().unwrap(), before);
}
