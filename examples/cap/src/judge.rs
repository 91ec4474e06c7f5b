//! The judge of a run. It reads only the history of the clients, and knows no system.

use std::collections::{BTreeMap, BTreeSet};

use synod_sim::history;

use crate::operation::{Answer, Item, Key, Op};
use crate::script::{Phase, Run};

type Record = history::Record<Op, Answer>;

/// The figures of one phase.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verdict {
    /// The operations of the clients in the majority, during the fault.
    pub majority: Side,
    /// The operations of the other clients, during the fault.
    pub minority: Side,
    /// The acknowledged writes, also from before the fault, whose item the final reads lack.
    pub lost_writes: usize,
    /// The reads from the fault on that lack an item which is not lost and was acknowledged before
    /// the read began.
    pub stale_reads: usize,
    /// The nanoseconds from the repair to the begin of the last operation that was not answered,
    /// was stale, or wrote or returned an item which did not survive.
    pub convergence: u64,
}

/// The operations of the clients on one side of a partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Side {
    /// The reads.
    pub reads: Share,
    /// The writes.
    pub writes: Share,
}

/// The number of operations that were invoked during a fault, and answered before its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Share {
    /// The answered operations.
    pub answered: usize,
    /// All operations.
    pub invoked: usize,
}

/// Returns the verdict on each phase of a run.
///
/// # Panics
///
/// If the final reads of a key differ or are not answered. No figure is meaningful then.
pub fn judge(run: &Run) -> Vec<Verdict> {
    let records = Vec::from_iter(run.history.iter().map(|(_, record)| record));
    let end = run.phases.last().map_or(0, |phase| phase.recovery.end);
    let (records, final_reads) = records.split_at(records.partition_point(|it| begin(it) < end));
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    for record in records {
        let (Op::Read(key) | Op::Add(key, _)) = *record.op();
        by_key.entry(key).or_default().push(*record);
    }
    let judge = Judge {
        records,
        by_key,
        survivors: survivors(final_reads),
    };
    run.phases.iter().map(|it| judge.verdict(it)).collect()
}

/// Returns the items that the final reads have found.
fn survivors(final_reads: &[&Record]) -> BTreeSet<Item> {
    let found = |read: &Record| match read.ret() {
        Some(Answer::Items(items)) => BTreeSet::from_iter(items.iter().copied()),
        Some(Answer::Added(_)) | None => panic!("a final read has no answer: {read:?}"),
    };
    for read in final_reads {
        let first = final_reads.iter().find(|other| other.op() == read.op());
        let agrees = first.is_some_and(|first| found(first) == found(read));
        assert!(agrees, "the final reads of a key differ: {read:?}");
    }
    final_reads.iter().flat_map(|read| found(read)).collect()
}

struct Judge<'a> {
    records: &'a [&'a Record],
    by_key: BTreeMap<Key, Vec<&'a Record>>,
    survivors: BTreeSet<Item>,
}

impl Judge<'_> {
    fn verdict(&self, phase: &Phase) -> Verdict {
        let mut verdict = Verdict::default();
        let whole = phase.begin..phase.recovery.end;
        for record in self.records.iter().filter(|it| whole.contains(&begin(it))) {
            let is_stale = self.is_stale(record);
            let is_lost = self.has_lost_item(record);
            verdict.lost_writes += usize::from(is_lost && matches!(record.op(), Op::Add(..)));
            if begin(record) < phase.outage.start {
                continue;
            }
            verdict.stale_reads += usize::from(is_stale);
            if phase.outage.contains(&begin(record)) {
                count(&mut verdict, phase, record);
            } else if is_stale || is_lost || record.ret().is_none() {
                verdict.convergence = begin(record) - phase.recovery.start;
            }
        }
        verdict
    }

    /// Returns whether an answer acknowledges or contains an item that has not survived.
    fn has_lost_item(&self, record: &Record) -> bool {
        match record.ret() {
            Some(Answer::Added(item)) => !self.survivors.contains(item),
            Some(Answer::Items(items)) => items.iter().any(|it| !self.survivors.contains(it)),
            None => false,
        }
    }

    /// Ignores lost items, or one lost write would make all later reads of its key stale.
    fn is_stale(&self, read: &Record) -> bool {
        let (Op::Read(key), Some(Answer::Items(items))) = (read.op(), read.ret()) else {
            return false;
        };
        self.by_key[key].iter().any(|write| match write.op() {
            Op::Add(_, item) => {
                write.precedes(read) && self.survivors.contains(item) && !items.contains(item)
            }
            Op::Read(_) => false,
        })
    }
}

/// Counts an operation that was invoked during the fault.
fn count(verdict: &mut Verdict, phase: &Phase, record: &Record) {
    let side = if phase.minority.contains(&(record.client().0 as usize)) {
        &mut verdict.minority
    } else {
        &mut verdict.majority
    };
    let share = match record.op() {
        Op::Read(_) => &mut side.reads,
        Op::Add(..) => &mut side.writes,
    };
    let end = record.completed_at().map(history::Instant::as_nanos);
    share.invoked += 1;
    share.answered += usize::from(end.is_some_and(|end| phase.outage.contains(&end)));
}

const fn begin(record: &Record) -> u64 {
    record.invoked_at().as_nanos()
}
