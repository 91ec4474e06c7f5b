//! The order of the tasks of a migration. The simulation in `tests/it/sim` checks that no data is
//! lost.

use core::time::Duration;
use std::collections::BTreeMap;

use synod_core::machine::Output;
use synod_core::{Instant, Machine};
use synod_hashring::migration::{
    Answer, CatchUp, Command, Config, ConfigError, End, Event, FencedTasks, MAX_CURSOR, Migration,
    MigrationError, Note, Record, Step, Task, TaskToken,
};
use synod_hashring::{Epoch, HashRange, MAX_REPLICAS, NodeId, Plan, Route, Routes};

use crate::support::{on, parts};

const NOW: Instant = Instant::from_millis(1_000);

fn quarter(number: usize) -> HashRange {
    parts(2 * number, 2 * number + 1)
}

/// Returns a layout with a quarter of all hashes on each of these lists of nodes.
fn layout(quarters: [&[u64]; 4]) -> Routes {
    let route = |(number, nodes)| Route {
        span: quarter(number),
        epoch: Epoch::default(),
        nodes: on(nodes),
    };
    Routes::from((0..).zip(quarters).map(route).collect::<Vec<_>>())
}

fn plan(before: [&[u64]; 4], after: [&[u64]; 4]) -> Plan {
    Plan::between(layout(before), layout(after))
}

fn one_move(before: &[u64], after: &[u64]) -> Plan {
    plan([before, &[9], &[9], &[9]], [after, &[9], &[9], &[9]])
}

/// A migration whose records are durable immediately, with all of its output.
struct Run {
    migration: Migration,
    records: Vec<Record>,
    tasks: Vec<Task>,
    ends: Vec<End>,
    finished: bool,
}

impl Run {
    fn start(config: Config, plan: Plan) -> Self {
        Self::of(Migration::start(config, plan, 7).unwrap(), Vec::new())
    }

    fn of(migration: Migration, records: Vec<Record>) -> Self {
        let mut run = Self {
            migration,
            records,
            tasks: Vec::new(),
            ends: Vec::new(),
            finished: false,
        };
        run.drain();
        run
    }

    fn resume(config: Config, records: Vec<Record>) -> Self {
        Self::of(Migration::resume(config, records.clone()).unwrap(), records)
    }

    fn drain(&mut self) {
        while let Some(output) = self.migration.poll() {
            match output {
                Output::Persist(write, records) => {
                    self.records.extend(records);
                    self.migration.persisted(NOW, write);
                }
                Output::Event(Event::Task(task)) => self.tasks.push(task),
                Output::Event(Event::Ended(_, end)) => self.ends.push(end),
                Output::Event(Event::Finished) => self.finished = true,
            }
        }
    }

    fn call(&mut self, command: Command) {
        self.migration.call(NOW, command).unwrap();
        self.drain();
    }

    /// Answers the oldest task, and returns its step.
    fn answer(&mut self, answer: Answer) -> Step {
        let task = self.tasks.remove(0);
        self.call(Command::Answer(task.turn, answer));
        task.step
    }

    /// Executes all tasks, and returns their steps.
    fn finish(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        while !self.tasks.is_empty() {
            steps.push(self.answer(Answer::Done("".into())));
        }
        assert!(self.finished);
        steps
    }
}

/// Returns the steps of a migration with one range.
fn steps(catch_up: CatchUp, before: &[u64], after: &[u64]) -> Vec<Step> {
    let config = Config::builder().catch_up(catch_up).build().unwrap();
    let mut run = Run::start(config, one_move(before, after));
    let steps = run.finish();
    assert_eq!(run.ends, [End::Moved]);
    steps
}

#[test]
fn a_move_has_only_the_necessary_steps() {
    use Step::{CatchUp as Follow, Close, Copy, Drop, Flip, Mirror};
    let (log, mirror) = (CatchUp::Log, CatchUp::Mirror);
    assert_eq!(steps(log, &[1], &[2]), [Copy, Follow, Close, Flip, Drop]);
    assert_eq!(steps(mirror, &[1], &[2]), [Mirror, Copy, Close, Flip, Drop]);
    assert_eq!(steps(log, &[1, 2], &[3, 1, 2]), [Copy, Follow, Close, Flip]);
    assert_eq!(steps(log, &[1, 2], &[2]), [Close, Flip, Drop]);
    assert_eq!(steps(log, &[1, 2], &[2, 1]), [Close, Flip]);
    assert_eq!(steps(mirror, &[], &[1]), [Flip]);
}

#[test]
fn the_number_of_simultaneous_moves_is_limited() {
    let config = Config::builder().moves(3).bytes(100).build().unwrap();
    let plan = plan([&[1], &[2], &[3], &[4]], [&[5], &[6], &[7], &[8]]);
    let mut run = Run::start(config, plan);
    assert_eq!(run.tasks.len(), 3);
    assert!(run.tasks.iter().all(|task| task.bytes == 33));
    while run.ends.is_empty() {
        assert_eq!(run.migration.under_way().count(), 3);
        assert!(
            run.tasks
                .iter()
                .all(|task| task.work.before[0] != NodeId(4))
        );
        run.answer(Answer::Done("".into()));
    }
    assert_eq!(run.migration.under_way().count(), 3);
    run.finish();
    assert_eq!(run.ends, [End::Moved; 4]);
}

/// Starts a migration of one range from node 1 to node 2.
fn one() -> Run {
    Run::start(Config::default(), one_move(&[1], &[2]))
}

#[test]
fn a_failed_task_is_issued_again_with_the_same_cursor() {
    let mut run = one();
    run.answer(Answer::More("half".into()));
    let first = run.tasks[0].clone();
    run.answer(Answer::Failed);
    assert!(run.tasks.is_empty());

    let wake = run.migration.deadline().unwrap();
    assert_eq!(wake.at, NOW + Duration::from_secs(1));
    run.migration.tick(wake.at - Duration::from_nanos(1));
    run.drain();
    assert!(run.tasks.is_empty());
    run.migration.tick(wake.at);
    run.drain();
    let again = run.tasks[0].clone();
    assert!(again.turn > first.turn);
    let turn = first.turn;
    assert_eq!(Task { turn, ..again }, first);
    assert_eq!(run.migration.deadline(), None);

    // The first answer was only delayed.
    run.call(Command::Answer(first.turn, Answer::Done("".into())));
    assert_eq!(run.tasks.len(), 1);
}

#[test]
fn a_copy_with_a_lost_cursor_starts_again() {
    for done in 0..3 {
        let mut run = one();
        (0..done).for_each(|_| _ = run.answer(Answer::Done("x".into())));
        run.answer(Answer::Lost);
        assert_eq!(run.tasks[0].step, Step::Undo);
        assert_eq!(run.tasks[0].cursor.as_ref(), None);
        run.answer(Answer::Done("".into()));
        assert_eq!(run.tasks[0].step, Step::Copy);
        assert_eq!(run.tasks[0].cursor.as_ref(), None);
        run.finish();
        assert_eq!(run.ends, [End::Moved]);
    }
}

/// Otherwise, a migration would never finish if the application gives up slightly too early.
#[test]
fn a_late_answer_to_a_failed_task_counts() {
    let mut run = one();
    let slow = run.tasks.remove(0);
    run.call(Command::Answer(slow.turn, Answer::Failed));
    let wake = run.migration.deadline().unwrap().at;
    let later = NOW + Duration::from_millis(1);
    let again = Command::Answer(slow.turn, Answer::Failed);
    run.migration.call(later, again).unwrap();
    assert_eq!(run.migration.deadline().unwrap().at, wake);

    run.call(Command::Answer(slow.turn, Answer::Done("".into())));
    assert_eq!(run.tasks[0].step, Step::CatchUp);
    assert_eq!(run.migration.deadline(), None);
}

/// An abort before each step, with or without a restart after it.
#[test]
fn an_abort_undoes_only_moves_before_the_flip() {
    for done in 0..5 {
        let end = if done < 3 { End::Undone } else { End::Moved };
        for restarts in [false, true] {
            let mut run = one();
            (0..done).for_each(|_| _ = run.answer(Answer::Done("".into())));
            run.call(Command::Abort);
            run.call(Command::Abort);
            if restarts {
                run = Run::resume(Config::default(), run.records);
            } else {
                // The answer to the task before the abort is ignored if another task has replaced
                // it.
                run.tasks.drain(..run.tasks.len() - 1);
            }
            run.finish();
            assert_eq!(run.ends, [end], "after {done} steps");
        }
    }
}

/// A crash after each record that follows the abort.
#[test]
fn an_abort_continues_after_a_crash() {
    let config = || Config::builder().moves(3).build().unwrap();
    let mut run = Run::start(config(), plan([&[1], &[2], &[3], &[4]], [&[5]; 4]));
    let before = run.records.len();
    run.call(Command::Abort);
    assert_eq!(run.records.len(), before + 4);
    for kept in before + 1..=run.records.len() {
        let mut next = Run::resume(config(), run.records[..kept].to_vec());
        assert_eq!(next.finish(), [Step::Undo; 3]);
        assert_eq!(next.ends, [End::Undone; 3]);
    }
}

#[test]
fn an_aborted_migration_starts_no_moves() {
    let config = Config::builder().moves(1).build().unwrap();
    let mut run = Run::start(config, plan([&[1], &[2], &[3], &[4]], [&[5]; 4]));
    run.call(Command::Abort);
    run.tasks.remove(0);
    assert_eq!(run.finish(), [Step::Undo]);
    assert_eq!(run.ends, [End::Undone]);
}

#[test]
fn a_displaced_move_ends() {
    for (done, end) in [(0, End::Displaced), (3, End::Displaced), (4, End::Moved)] {
        let mut run = one();
        (0..done).for_each(|_| _ = run.answer(Answer::Done("".into())));
        run.answer(Answer::Displaced);
        assert!(run.finished && run.tasks.is_empty());
        assert_eq!(run.ends, [end]);
    }
}

/// A crash after each record: the remaining steps are executed, and no answered step is repeated.
#[test]
fn a_restart_continues_from_the_records() {
    let mut run = one();
    run.finish();
    for kept in 1..=run.records.len() {
        let records = run.records[..kept].to_vec();
        let latest = records.iter().rev().find_map(|record| match &record.note {
            Note::Step(_, step, cursor) => Some((*step, cursor.clone())),
            _ => None,
        });
        let mut next = Run::resume(Config::default(), records);
        if kept < run.records.len() {
            let task = &next.tasks[0];
            let expected = latest.unwrap_or((Step::Copy, None));
            assert_eq!((task.step, task.cursor.clone()), expected);
            assert_eq!((task.turn.version, task.turn.life), (7, 1));
        }
        next.finish();
    }
}

/// An operator changes the settings during a migration. Without the step of the original method,
/// the writes during the copy would be lost.
#[test]
fn a_restart_does_not_change_the_method_to_catch_up() {
    for (began, then) in [
        (CatchUp::Log, CatchUp::Mirror),
        (CatchUp::Mirror, CatchUp::Log),
    ] {
        let config = |catch_up| Config::builder().catch_up(catch_up).build().unwrap();
        let start = || Run::start(config(began), one_move(&[1], &[2]));
        let mut resumed = Run::resume(config(then), start().records);
        assert_eq!(resumed.finish(), start().finish());
    }
}

fn record(note: Note) -> Record {
    Record { version: 7, note }
}

/// A storage that keeps the last record of each key can contain records of an earlier migration. If
/// they counted for this one, a range would be deleted without a copy.
#[test]
fn records_of_earlier_migrations_are_ignored() {
    let mut old = Run::start(Config::default(), plan([&[1], &[2], &[3], &[4]], [&[5]; 4]));
    old.finish();
    let new = plan([&[1], &[2], &[3], &[4]], [&[6]; 4]);
    let config = Config::builder().moves(1).build().unwrap();
    let new = Migration::start(config.clone(), new, 8).unwrap();
    let new = Run::of(new, Vec::new());

    let all = old.records.into_iter().chain(new.records);
    let last: BTreeMap<u64, Record> = all.map(|record| (record.key(), record)).collect();
    for records in [
        last.values().cloned().collect::<Vec<_>>(),
        last.into_values().rev().collect(),
    ] {
        let next = Migration::resume(config.clone(), records).unwrap();
        assert_eq!(next.version(), 8);
        let mut next = Run::of(next, Vec::new());
        assert_eq!(next.tasks[0].step, Step::Copy);
        next.finish();
        assert_eq!(next.ends, [End::Moved; 4]);
    }
}

#[test]
fn invalid_input_is_refused() {
    let moves = |moves| Config::builder().moves(moves);
    assert_eq!(moves(0).build(), Err(ConfigError::Moves));
    assert_eq!(
        moves(9).bytes(8).build(),
        Err(ConfigError::Bytes { bytes: 8, moves: 9 })
    );
    assert_eq!(
        moves(1).retry(Duration::ZERO).build(),
        Err(ConfigError::Retry)
    );

    let config = Config::default;
    let deletes = Plan::between(layout([&[1]; 4]), Routes::default());
    let error = Migration::start(config(), deletes, 7).unwrap_err();
    let text = "no node would store 0000000000000000..=ffffffffffffffff";
    assert_eq!(error.to_string(), text);

    let none = Migration::<HashRange>::resume(config(), [record(Note::Life(1))]);
    assert_eq!(none.unwrap_err(), MigrationError::NoPlan);
    let mut records = one().records;
    records.push(record(Note::Ended(1, End::Moved)));
    let foreign = MigrationError::Foreign { at: 1, moves: 1 };
    assert_eq!(Migration::resume(config(), records).unwrap_err(), foreign);

    let mut records = Run::start(config(), plan([&[1]; 4], [&[1], &[2], &[1], &[2]])).records;
    records.remove(1);
    let gap = MigrationError::Gap { at: 0 };
    assert_eq!(Migration::resume(config(), records).unwrap_err(), gap);

    let mut run = one();
    let len = MAX_CURSOR + 1;
    let long = Command::Answer(run.tasks[0].turn, Answer::Done(vec![0; len].into()));
    let error = run.migration.call(NOW, long);
    assert_eq!(error, Err(MigrationError::LongCursor { len }));
    run.finish();
}

#[test]
fn several_copies_move_at_the_same_time() {
    let all: Vec<u64> = (0..MAX_REPLICAS as u64).collect();
    let others: Vec<u64> = (100..100 + MAX_REPLICAS as u64).collect();
    let plan = plan([&all; 4], [&others; 4]);
    let mut run = Run::start(Config::default(), plan);
    let work = &run.tasks[0].work;
    assert_eq!(work.gains().count(), MAX_REPLICAS);
    assert_eq!(work.drops().count(), MAX_REPLICAS);
    assert_eq!(run.finish().len(), 5);
}

#[test]
fn fenced_tasks_refuse_delayed_tasks() {
    let token = |version, life, task| TaskToken {
        version,
        life,
        task,
    };
    let mut tasks = FencedTasks::default();
    assert!(tasks.admit(&quarter(0), token(7, 1, 5)));
    assert!(!tasks.admit(&quarter(0), token(7, 1, 5)), "a duplicate");
    assert!(tasks.admit(&quarter(1), token(7, 1, 4)), "another move");
    assert!(!tasks.admit(&quarter(0), token(7, 1, 4)));
    assert!(tasks.admit(&quarter(0), token(7, 2, 1)));
    assert!(!tasks.admit(&quarter(0), token(7, 1, 9)));
    assert_eq!(tasks.latest(&quarter(0)), Some(token(7, 2, 1)));

    let passed = [token(7, 1, 9), token(7, 2, 1), token(7, 2, 2)];
    let allowed = passed.map(|token| tasks.allows(&quarter(0), token));
    assert_eq!(allowed, [false, true, true]);
    assert!(
        tasks.admit(&quarter(0), passed[2]),
        "writes do not replace the token"
    );

    assert!(tasks.admit(&quarter(3), token(8, 0, 1)));
    let over = token(7, 9, 9);
    assert!(!tasks.admit(&quarter(1), over) && !tasks.allows(&quarter(1), over));
    assert_eq!(tasks.latest(&quarter(0)), None);
    tasks.begin(9);
    tasks.begin(8);
    assert!(!tasks.admit(&quarter(3), token(8, 0, 2)));
}
