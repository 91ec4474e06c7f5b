//! The content of a disk, compared with a simple map.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use synod_core::LogIndex;
use synod_core::replicated_log::{
    Entries, Entry, EntryKind, LogDisposition, LogLoad, LogLoaded, LogRecord, MemoryLog,
    MemoryLogError, Run, SnapshotMeta, SnapshotSource, Stamp,
};
use synod_testkit::records::{self, snapshot_id, snapshot_meta};
use synod_testkit::storage::{activate, compact, load_chunk, load_entries};

use crate::strategies::{hash, run};

/// A map with one entry for each index.
#[derive(Default)]
struct Reference {
    entries: BTreeMap<u64, (Stamp, Entry)>,
    compacted: (u64, Stamp),
}

impl Reference {
    fn put(&mut self, run: &Entries) {
        for (index, entry) in run.iter() {
            self.entries.insert(index.0, (run.stamp(), entry.clone()));
        }
    }

    fn stamp_at(&self, index: u64) -> Option<Stamp> {
        if index == self.compacted.0 {
            return Some(self.compacted.1);
        }
        self.entries.get(&index).map(|(stamp, _)| *stamp)
    }

    fn term_runs(&self) -> Vec<Run> {
        let mut term_runs: Vec<Run> = Vec::new();
        for (&index, &(stamp, _)) in &self.entries {
            match term_runs.last_mut() {
                Some(run) if run.stamp == stamp && run.last.0 + 1 == index => run.last.0 = index,
                _ => term_runs.push(Run {
                    first: LogIndex(index),
                    last: LogIndex(index),
                    stamp,
                }),
            }
        }
        term_runs
    }

    /// Returns the entries that a load must return.
    fn load(&self, after: u64, through: u64, max: usize) -> Option<Vec<(u64, Stamp, Entry)>> {
        (after >= self.compacted.0).then_some(())?;
        let mut found: Vec<(u64, Stamp, Entry)> = Vec::new();
        let mut total = 0;
        for index in after + 1..=through {
            let Some((stamp, entry)) = self.entries.get(&index) else {
                break;
            };
            total += entry.weight();
            if total > max && !found.is_empty() {
                break;
            }
            found.push((index, *stamp, entry.clone()));
        }
        (!found.is_empty()).then_some(found)
    }
}

#[derive(Clone, Debug)]
enum Op {
    Put(Entries),
    Append(Entries),
    /// Enough short appends that the log joins some of them.
    Appends(Entries, usize),
    Truncate(u64),
    Compact(u64),
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        3 => run(60, 12).prop_map(Op::Put),
        4 => run(2, 4).prop_map(Op::Append),
        1 => (run(2, 3), 1..70_usize).prop_map(|(run, count)| Op::Appends(run, count)),
        1 => (1..70_u64).prop_map(Op::Truncate),
        1 => (1..40_u64).prop_map(Op::Compact),
    ]
}

pub(crate) fn meta(index: u64, size: u64) -> SnapshotMeta {
    snapshot_meta(snapshot_id(9, index), "config", size)
}

pub(crate) fn stage(meta: &SnapshotMeta, offset: u64, chunk: &'static [u8]) -> LogRecord {
    records::stage(SnapshotSource::Received, meta.id, offset, chunk)
}

fn blanks(first: u64, term: u64, count: usize) -> Entries {
    Entries::new(
        LogIndex(first),
        Stamp::of(term),
        vec![Entry::blank(); count],
    )
}

/// Returns a log with a snapshot that covers everything that the tests compact.
fn covered() -> MemoryLog {
    let mut image = MemoryLog::new();
    let meta = meta(1000, 0);
    image.apply(stage(&meta, 0, b"")).unwrap();
    image.apply(activate(meta)).unwrap();
    image
}

fn play(image: &mut MemoryLog, reference: &mut Reference, op: Op) {
    let compacted = image.compacted().0;
    match op {
        Op::Put(run) => {
            let applied = image.apply(LogRecord::Put(run.clone()));
            if run.is_empty() || run.first() > compacted {
                assert_eq!(applied, Ok(()));
                reference.put(&run);
            } else {
                assert!(matches!(applied, Err(MemoryLogError::Compacted { .. })));
            }
        }
        Op::Append(run) => {
            let run = Entries::new(image.last().next(), run.stamp(), run.as_slice().to_vec());
            play(image, reference, Op::Put(run));
        }
        Op::Appends(run, count) => {
            (0..count).for_each(|_| play(image, reference, Op::Append(run.clone())));
        }
        Op::Truncate(from) => {
            let from = LogIndex(from);
            let applied = image.apply(LogRecord::Truncate { from });
            assert_eq!(applied.is_ok(), from > compacted);
            if applied.is_ok() {
                reference.entries.split_off(&from.0);
            }
        }
        Op::Compact(through) => {
            let stamp = Stamp::of(through);
            let through = LogIndex(through);
            let applied = image.apply(LogRecord::Compact { through, stamp });
            assert_eq!(applied.is_ok(), through >= compacted, "{applied:?}");
            if applied.is_ok() {
                reference.entries = reference.entries.split_off(&through.next().0);
                reference.compacted = (through.0, stamp);
            }
        }
    }
}

fn flat(runs: &[Entries]) -> Vec<(u64, Stamp, Entry)> {
    let entries = runs.iter().flat_map(|run| {
        run.iter()
            .map(|(index, entry)| (index.0, run.stamp(), entry.clone()))
    });
    entries.collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::CASES))]

    #[test]
    fn entries_match_those_in_a_map(
        ops in vec(op(), 0..60),
        loads in vec((0..90_u64, 0..20_u64, 0..1500_usize), 20),
        tail in 0..4000_usize,
    ) {
        let (mut image, mut reference) = (covered(), Reference::default());
        for op in ops {
            play(&mut image, &mut reference, op);
        }
        let all: Vec<_> = reference.entries.iter().map(|(i, (s, e))| (*i, *s, e.clone())).collect();
        let held: Vec<_> = image.iter().map(|(i, s, e)| (i.0, s, e.clone())).collect();
        prop_assert_eq!(&held, &all);
        prop_assert_eq!(image.len(), all.len() as u64);
        prop_assert_eq!(image.weight(), all.iter().map(|(_, _, e)| e.weight()).sum::<usize>());
        for index in 0..image.last().0 + 90 {
            let expected = reference.entries.get(&index).map(|(stamp, entry)| (*stamp, entry));
            prop_assert_eq!(image.get(LogIndex(index)), expected);
        }

        let restored = image.restored(tail);
        let last = all.last().map_or(reference.compacted.0, |(index, ..)| *index);
        prop_assert_eq!(restored.last(), LogIndex(last));
        prop_assert_eq!(restored.runs, reference.term_runs());
        let configs: Vec<_> = all.iter().filter(|(_, _, e)| e.kind == EntryKind::Config)
            .map(|(i, _, e)| (LogIndex(*i), e.payload.clone())).collect();
        prop_assert_eq!(restored.configs, configs);
        let mut left = tail;
        let fits = all.iter().rev().take_while(|(_, _, e)| {
            let fits = e.weight() <= left;
            left -= e.weight().min(left);
            fits
        }).count();
        prop_assert_eq!(flat(&restored.tail), all[all.len() - fits..].to_vec());

        for (after, count, max_bytes) in loads {
            let through = LogIndex(after + count);
            let answer = image.load(&LogLoad::Entries { after: LogIndex(after), through, max_bytes });
            let expected = reference.load(after, through.0, max_bytes);
            match answer {
                Some(LogLoaded::Entries { before, runs }) => {
                    prop_assert_eq!(before, reference.stamp_at(after).unwrap_or(Stamp::START));
                    prop_assert_eq!(Some(flat(&runs)), expected);
                }
                other => prop_assert_eq!((other, expected), (None, None)),
            }
        }
    }

    #[test]
    fn equality_compares_contents(runs in vec(run(60, 12), 0..10)) {
        let (mut whole, mut single) = (MemoryLog::new(), MemoryLog::new());
        for run in runs {
            for (index, _) in run.iter() {
                let one = run.after(index.previous()).through(index);
                single.apply(LogRecord::Put(one)).unwrap();
            }
            whole.apply(LogRecord::Put(run)).unwrap();
        }
        prop_assert_eq!(hash(&whole), hash(&single));
        prop_assert_eq!(whole, single);
    }
}

#[test]
fn a_load_names_the_term_of_the_last_compacted_entry() {
    let mut image = covered();
    image.apply(LogRecord::Put(blanks(1, 3, 10))).unwrap();
    let compact = LogRecord::Compact {
        through: LogIndex(4),
        stamp: Stamp::of(3),
    };
    image.apply(compact).unwrap();
    let load = |after| image.load(&load_entries(after, 6, 0));
    assert_eq!(load(3), None, "compacted");
    let runs = vec![blanks(5, 3, 1)];
    let before = Stamp::of(3);
    assert_eq!(load(4), Some(LogLoaded::Entries { before, runs }));
    assert_eq!(load(6), None, "nothing is wanted");
    assert_eq!(load(10), None, "nothing is there");
}

#[test]
fn a_snapshot_is_current_only_when_complete() {
    let mut image = MemoryLog::new();
    let meta = meta(5, 6);
    image.apply(stage(&meta, 0, b"abc")).unwrap();
    assert_eq!(image.staged(), Some((meta.id, 3)));
    let gap = image.apply(stage(&meta, 4, b"x"));
    assert!(matches!(gap, Err(MemoryLogError::StageGap { .. })));
    let early = image.apply(activate(meta.clone()));
    assert!(matches!(early, Err(MemoryLogError::NotStaged { .. })));
    assert_eq!(
        image.staged(),
        Some((meta.id, 3)),
        "an error changes nothing"
    );

    image.apply(stage(&meta, 3, b"def")).unwrap();
    image.apply(activate(meta.clone())).unwrap();
    assert_eq!(image.staged(), None);
    assert_eq!(image.snapshot(), Some(&meta));
    assert_eq!(image.snapshot_contents().unwrap(), "abcdef");
    for (offset, max_bytes, expected) in [
        (0, 2, "ab"),
        (1, 4, "bcde"),
        (3, 9, "def"),
        (6, 9, ""),
        (5, 0, "f"),
    ] {
        let load = load_chunk(meta.id, offset, max_bytes);
        let Some(LogLoaded::Snapshot { chunk, .. }) = image.load(&load) else {
            panic!("{load:?} is not answered");
        };
        assert_eq!(chunk, expected);
    }
    let beyond = load_chunk(meta.id, 7, 1);
    assert_eq!(image.load(&beyond), None);
}

#[test]
fn a_chunk_at_offset_0_discards_the_staged_snapshot() {
    let mut image = MemoryLog::new();
    let (one, other) = (meta(5, 3), meta(6, 3));
    image.apply(stage(&one, 0, b"abc")).unwrap();
    image.apply(stage(&other, 0, b"de")).unwrap();
    let gone = image.apply(activate(one));
    assert!(matches!(gone, Err(MemoryLogError::NotStaged { .. })));
    image.apply(stage(&other, 0, b"xyz")).unwrap();
    image.apply(activate(other)).unwrap();
    assert_eq!(image.snapshot_contents().unwrap(), "xyz");
}

#[test]
fn only_entries_in_a_snapshot_are_compacted() {
    let mut image = MemoryLog::new();
    image.apply(LogRecord::Put(blanks(1, 1, 9))).unwrap();
    let early = image.apply(compact(3));
    assert!(matches!(early, Err(MemoryLogError::NotCovered { .. })));
    image.apply(stage(&meta(5, 0), 0, b"")).unwrap();
    image.apply(activate(meta(5, 0))).unwrap();
    let beyond = image.apply(compact(6));
    assert!(matches!(beyond, Err(MemoryLogError::NotCovered { .. })));
    image.apply(compact(5)).unwrap();
    let back = image.apply(compact(4));
    assert!(matches!(back, Err(MemoryLogError::Recompacted { .. })));
    image.apply(stage(&meta(4, 0), 0, b"")).unwrap();
    let activate = |log| LogRecord::Activate {
        meta: meta(4, 0),
        log,
    };
    let replaced = image.apply(activate(LogDisposition::Replace));
    assert!(matches!(
        replaced,
        Err(MemoryLogError::ActivateBehind { .. })
    ));
    image.apply(activate(LogDisposition::Keep)).unwrap();
    let kept = image.snapshot().map(SnapshotMeta::index);
    assert_eq!(kept, Some(LogIndex(5)), "an older snapshot changes nothing");
    assert_eq!(image.staged(), None, "and is dropped");
}

#[test]
fn single_appends_are_joined_to_few_runs() {
    let mut image = MemoryLog::new();
    for index in 1..=100_000 {
        image.apply(LogRecord::Put(blanks(index, 1, 1))).unwrap();
    }
    let tail = image.restored(usize::MAX).tail;
    // Runs of 64 cost each entry about two bytes.
    assert_eq!(tail.len(), 100_000 / 64 + 100_000 % 64);
    let all = load_entries(99_000, 100_000, usize::MAX);
    let Some(LogLoaded::Entries { runs, .. }) = image.load(&all) else {
        panic!("the entries are there");
    };
    assert!(runs.len() <= 2, "{} runs", runs.len());
}

#[test]
fn single_appends_are_joined_between_gaps() {
    let mut image = MemoryLog::new();
    for index in (1..=65).filter(|index| *index != 20) {
        image.apply(LogRecord::Put(blanks(index, 1, 1))).unwrap();
    }
    let tail = image.restored(usize::MAX).tail;
    assert_eq!(tail, [blanks(1, 1, 19), blanks(21, 1, 45)]);
}

#[test]
fn appended_batches_are_not_copied() {
    let mut image = MemoryLog::new();
    let batches = Vec::from_iter((0..200).map(|at| blanks(1 + at * 64, 64, 1)));
    for batch in &batches {
        image.apply(LogRecord::Put(batch.clone())).unwrap();
    }
    let place = |run: &Entries| run.as_slice().as_ptr();
    let stored = image.restored(usize::MAX).tail;
    assert!(stored.iter().map(place).eq(batches.iter().map(place)));
}
