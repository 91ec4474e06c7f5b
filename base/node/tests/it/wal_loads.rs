//! Tests of loads, compared with the reference for their results.

use synod_core::machine::{Rng, mix};
use synod_core::replicated_log::{Entry, LogLoad, LogLoaded, MemoryLog, SnapshotSource};
use synod_node::wal::Reader;
use synod_node::wal::sim_files::SimFiles;
use synod_testkit::cases;
use synod_testkit::records::snapshot_id;
use synod_testkit::storage::{load_chunk, load_entries, put_entries};

use crate::wal_support::{Dump, Workload, append, flat_answer, fresh, open, snapshot, write};

fn entries(rng: &mut Rng, image: &MemoryLog) -> LogLoad {
    let last = image.last().0;
    let after = rng.below(last + 2);
    let through = rng.within(after.saturating_sub(1), last + 2);
    let max_bytes = match rng.below(4) {
        0 => 0,
        1 => usize::MAX,
        _ => usize::try_from(rng.below(3000)).unwrap(),
    };
    load_entries(after, through, max_bytes)
}

fn piece(rng: &mut Rng, image: &MemoryLog) -> LogLoad {
    let meta = image.snapshot();
    let id = meta.map_or(snapshot_id(0, 1), |meta| meta.id);
    let offset = rng.below(meta.map_or(1, |meta| meta.size) + 3);
    load_chunk(id, offset, usize::try_from(rng.below(2000)).unwrap())
}

/// Compares the results of random loads.
fn compare(reader: &Reader, image: &MemoryLog, rng: &mut Rng) {
    for _ in 0..20 {
        let load = entries(rng, image);
        let answer = flat_answer(reader.load(&load).unwrap());
        assert_eq!(answer, flat_answer(image.load(&load)), "{load:?}");
        let load = piece(rng, image);
        assert_eq!(reader.load(&load).unwrap(), image.load(&load), "{load:?}");
    }
}

#[test]
fn every_load_answers_as_the_image_does() {
    for seed in 0..cases!(3, 20) {
        let mut rng = Rng::new(mix(seed, 1));
        let workload = Workload::random(seed, 80);
        let files = SimFiles::new(seed);
        let (mut engine, _) = open(&files, None).unwrap();
        let mut count = 0;
        for batch in &workload.batches {
            count += batch.len();
            engine.write(batch.clone()).unwrap();
            engine.collect().unwrap();
            compare(&engine.reader(), &workload.images[count], &mut rng);
        }
        assert_eq!(Dump::of_log(&engine.reader()).unwrap(), *workload.last());
        let (engine, _) = open(&files.kill(), None).unwrap();
        compare(&engine.reader(), &workload.images[count], &mut rng);
    }
}

/// A loaded payload is a slice of the buffer that was read, not a copy.
#[test]
fn payloads_share_the_memory_that_was_read() {
    let (_, mut engine) = fresh();
    let many = (0..10u8).map(|byte| Entry::command(vec![byte; 100].into()));
    write(&mut engine, [put_entries(1, many)]);
    let load = load_entries(0, 10, usize::MAX);
    let Some(LogLoaded::Entries { runs, .. }) = engine.reader().load(&load).unwrap() else {
        panic!("the entries are there");
    };
    let place = |index: usize| runs[0].as_slice()[index].payload.as_ptr() as usize;
    // The kind and the length are between the payloads, in the segment and in memory.
    assert!((0..9).all(|index| place(index + 1) - place(index) == 105));
}

#[test]
fn small_chunks_share_one_read_of_their_piece() {
    let (_, mut engine) = fresh();
    append(&mut engine, 1, 1);
    engine
        .write(snapshot(SnapshotSource::Taken, 1, 3000))
        .unwrap();
    let reader = engine.reader();
    let id = snapshot_id(1, 1);
    let [first, second] = [0, 10].map(|offset| match reader.load(&load_chunk(id, offset, 10)) {
        Ok(Some(LogLoaded::Snapshot { chunk, .. })) => chunk,
        other => panic!("{other:?}"),
    });
    assert_eq!(first.as_ptr_range().end, second.as_ptr());
}
