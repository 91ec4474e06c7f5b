//! The judge on histories whose figures are known.

use synod_cap::judge::{Share, Verdict, judge};
use synod_cap::operation::{Answer, Item, Key, Op};
use synod_cap::script::{Fault, Phase, Run};
use synod_sim::history::{ClientId, Instant};

const KEY: Key = Key(0);
const MINORITY: u64 = 0;
const MAJORITY: u64 = 1;

/// A run with a partition from 8 to 100, and a recovery until 200. An operation takes 5.
struct Sample(Run);

impl Sample {
    fn new() -> Self {
        let mut run = Run::default();
        run.phases.push(Phase {
            fault: Fault::Isolate,
            minority: vec![MINORITY as usize],
            begin: 0,
            outage: 8..100,
            recovery: 100..200,
        });
        Self(run)
    }

    fn record(mut self, client: u64, at: u64, op: Op, answer: Option<Answer>) -> Self {
        let history = &mut self.0.history;
        let id = history.invoke(ClientId(client), op, Instant::from_nanos(at));
        if let Some(answer) = answer {
            history.complete(id, answer, Instant::from_nanos(at + 5));
        }
        self
    }

    fn add(self, client: u64, at: u64, item: u64) -> Self {
        let item = Item(item);
        self.record(client, at, Op::Add(KEY, item), Some(Answer::Added(item)))
    }

    fn unanswered_add(self, client: u64, at: u64, item: u64) -> Self {
        self.record(client, at, Op::Add(KEY, Item(item)), None)
    }

    fn read(self, client: u64, at: u64, items: &[u64]) -> Self {
        let items = items.iter().copied().map(Item).collect();
        self.record(client, at, Op::Read(KEY), Some(Answer::Items(items)))
    }

    fn ends_with(self, items: &[u64]) -> Verdict {
        judge(&self.read(MAJORITY, 300, items).0).remove(0)
    }
}

#[test]
fn only_an_acknowledged_write_can_be_lost_and_it_makes_no_read_stale() {
    let verdict = Sample::new()
        .add(MINORITY, 10, 1)
        .unanswered_add(MINORITY, 20, 2)
        .add(MAJORITY, 30, 3)
        .read(MAJORITY, 40, &[3])
        .ends_with(&[3]);
    assert_eq!((verdict.lost_writes, verdict.stale_reads), (1, 0));
}

#[test]
fn a_write_from_before_the_fault_can_be_lost_and_counts_for_no_share() {
    let verdict = Sample::new().add(MAJORITY, 1, 1).ends_with(&[]);
    assert_eq!(verdict.lost_writes, 1);
    assert_eq!(verdict.majority.writes, Share::default());
}

#[test]
fn a_read_is_stale_only_if_it_began_after_the_acknowledgement() {
    let verdict = Sample::new()
        .add(MAJORITY, 10, 1)
        .read(MINORITY, 12, &[])
        .unanswered_add(MAJORITY, 20, 2)
        .read(MINORITY, 30, &[])
        .read(MAJORITY, 40, &[1])
        .ends_with(&[1, 2]);
    assert_eq!((verdict.lost_writes, verdict.stale_reads), (0, 1));
}

#[test]
fn an_answer_after_the_repair_is_not_an_answer_during_the_fault() {
    let verdict = Sample::new()
        .add(MINORITY, 10, 1)
        .add(MINORITY, 98, 2)
        .ends_with(&[1, 2]);
    let half = Share {
        answered: 1,
        invoked: 2,
    };
    assert_eq!(verdict.minority.writes, half);
    assert_eq!(verdict.majority.writes, Share::default());
}

#[test]
fn convergence_lasts_until_the_last_failed_stale_or_doomed_operation() {
    let start = || Sample::new().add(MAJORITY, 10, 1);
    for (sample, convergence) in [
        (start().read(MINORITY, 110, &[1]), 0),
        (start().unanswered_add(MINORITY, 120, 2), 20),
        (start().read(MINORITY, 130, &[]), 30),
        (start().add(MINORITY, 140, 2), 40),
        (start().read(MINORITY, 150, &[1, 2]), 50),
    ] {
        let verdict = sample.read(MINORITY, 190, &[1]).ends_with(&[1]);
        assert_eq!(verdict.convergence, convergence);
    }
}

#[test]
#[should_panic(expected = "the final reads of a key differ")]
fn a_system_that_never_converges_gets_no_figures() {
    Sample::new().read(MINORITY, 290, &[]).ends_with(&[1]);
}
