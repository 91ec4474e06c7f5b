//! The search for a history after which two nodes of an application differ.

mod database;
mod faulty_cluster;
mod replay;
mod step;

use std::collections::{BinaryHeap, VecDeque};
use std::fmt::Debug;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_core::machine::Rng;
use synod_sim::trace::Trace;

use crate::api::Api;
use crate::durable::{self, Durable};
use crate::encoding::{decode, encode};
use crate::replicated::Replicated;
use replay::{Failure, Replay, SERDE};
use step::{Fault, Step};

/// The time between two nodes that shows a clock of whole milliseconds.
const BRIEF: Duration = Duration::from_millis(2);

/// The time between two nodes that shows a clock of whole seconds.
const LONG: Duration = Duration::from_secs(1);

/// The time after which a failure is reported, although it might become shorter.
const SHRINKING: Duration = Duration::from_secs(10);

/// The histories of one call, as the most entries of the simulated log that each one covers.
const LENGTHS: [usize; 12] = [10, 10, 20, 20, 20, 20, 40, 40, 40, 40, 80, 300];

/// The commands before each of the faults of a database, in each of its histories.
const COMMANDS_BEFORE_FAULT: [usize; 4] = [2, 4, 8, 16];

/// Checks that all nodes agree on the state `S` after crashes, partitions, snapshots and upgrades.
///
/// `command` generates a random command. Pick keys from a small range, so that several commands use
/// the same key. The call takes one or two seconds.
///
/// A state notices a crash or a partition in only one way: its node restores a snapshot. So the
/// check works as follows:
///
/// 1. It simulates a Raft cluster with crashes and partitions, and notes the log entries at which
///    nodes restore a snapshot.
/// 2. It makes twelve histories of 10 to 300 entries, from your valid commands, restarts, pauses,
///    timers and upgrades.
/// 3. It runs each history on two nodes. The second node runs at least one second after the first,
///    and restores a snapshot at each noted entry.
/// 4. After each step, it compares the results and the states of the two nodes.
///
/// A history may begin at any version from 0 to your `VERSION`. If your state does not support
/// version 0, let [`Replicated::since`] return the first version that it supports.
///
/// ```
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// struct Stock(u64);
///
/// impl synod::Replicated for Stock {
///     type Command = i64;
///     type Response = Option<u64>;
///     type Query = ();
///     type Answer = u64;
///
///     fn apply(&mut self, change: i64) -> Option<u64> {
///         self.0 = self.0.checked_add_signed(change)?;
///         Some(self.0)
///     }
///
///     fn query(&self, (): &()) -> u64 {
///         self.0
///     }
/// }
///
/// synod::test::check::<Stock>(|rng| rng.below(20) as i64 - 10);
/// ```
///
/// # Panics
///
/// With the shortest history found after which two nodes differ, a node panics, or a value cannot
/// be decoded. Also if a command changes in the log, if servers would refuse all commands, or if
/// the order of an [undeclared set](crate::encoding#lists-and-sets) in the state varies.
/// A page with that history is written beside the test program, or to the path in `SYNOD_HTML`.
#[track_caller]
pub fn check<S>(command: impl FnMut(&mut Rng) -> S::Command)
where
    S: Replicated<Command: Debug, Response: Debug> + Default,
{
    check_with(0, S::default, command, |_| None);
}

/// Runs [`check`] with another seed and initial state, and also compares the answers to queries.
///
/// `query` may draw a query after each command. Its answer must be equal on all nodes, which shows
/// a skipped field that only queries read. For a longer search, call this with many seeds.
///
/// # Panics
///
/// As [`check`].
#[track_caller]
pub fn check_with<S: Replicated<Command: Debug, Response: Debug>>(
    seed: u64,
    initial: impl Fn() -> S,
    mut command: impl FnMut(&mut Rng) -> S::Command,
    mut query: impl FnMut(&mut Rng) -> Option<S::Query>,
) {
    let log = faulty_cluster::restores_by_entry(seed);
    let rng = &mut Rng::new(seed);
    let histories = LENGTHS.map(|len| {
        let mut history = History::new::<S>(rng);
        for is_restored in log.iter().cycle().skip(rng.below(300) as usize).take(len) {
            history.add_command::<S>(&command(rng));
            // A later command may hide the effect of a snapshot, so add to those of the simulator.
            if rng.below(8) == 0 || *is_restored {
                history.steps.push(Step::Fault(Fault::Restart, Vec::new()));
            }
            query(rng).inspect(|it| history.add_query::<S>(it));
            history.add_event::<S>(rng);
        }
        history.steps
    });
    let replay = |steps: &[Step], restarts| replay::run(&initial, steps, restarts);
    // Two faulty nodes may agree by chance, for example on the order of a small `HashSet`.
    let thrice = histories.iter().cycle().take(3 * histories.len()).cloned();
    search(seed, &replay, &Vec::from_iter(thrice), 32);
}

/// Runs [`check_with`] on a state in a database, such as tables.
///
/// `open` opens the database in a directory, or creates it if the directory is empty. Between the
/// commands, one of the two nodes:
///
/// - opens its database again;
/// - stops during a transaction, or during a restore;
/// - restores a snapshot into a new database, over other data, or after a restore that broke off;
/// - writes a snapshot only after it has committed further commands.
///
/// The nodes must agree on each response, digest and answer. Let `query` reach every table, because
/// a digest may lack the same table as a snapshot. The call blocks for some seconds, so a state with
/// an async driver needs `spawn_blocking`. It cuts no power, and so does not test a syncer.
///
/// # Panics
///
/// As [`check`], and at an error of the database or of a query. A database that is dropped must keep
/// the commit of a restore.
#[track_caller]
pub fn check_durable<D: Durable<Command: Debug, Response: Debug>>(
    seed: u64,
    open: impl Fn(&Path) -> durable::Result<D>,
    mut command: impl FnMut(&mut Rng) -> D::Command,
    mut query: impl FnMut(&mut Rng) -> D::Query,
) {
    let rng = &mut Rng::new(seed);
    let mut first_version = D::VERSION;
    let histories = COMMANDS_BEFORE_FAULT.map(|commands| {
        let mut history = History::new::<D>(rng);
        for fault in Fault::OF_DATABASE {
            for _ in 0..commands {
                let command = command(rng);
                first_version = first_version.min(D::since(&command).max(1));
                history.add_command::<D>(&command);
                history.add_event::<D>(rng);
            }
            let others = (0..8).filter_map(|_| admit::<D>(&command(rng))).collect();
            history.steps.push(Step::Fault(fault, others));
            (0..8).for_each(|_| history.add_query::<D>(&query(rng)));
        }
        history.steps
    });
    let setup = database::Setup {
        open: &open,
        first_version,
    };
    search(
        seed,
        &|steps, faults| setup.run(steps, faults),
        &histories,
        1,
    );
}

/// A history while it is drawn.
struct History {
    steps: Vec<Step>,
    /// The longest pause, between milliseconds and days.
    longest_ms: u64,
}

impl History {
    fn new<S: Api>(rng: &mut Rng) -> Self {
        Self {
            steps: vec![upgrade::<S>(rng)],
            longest_ms: 1 << rng.within(4, 30),
        }
    }

    fn add_command<S: Api<Command: Debug>>(&mut self, command: &S::Command) {
        let step = admit::<S>(command).map(|bytes| Step::Command(bytes, format!("{command:?}")));
        self.steps.extend(step);
    }

    fn add_query<S: Api>(&mut self, query: &S::Query) {
        self.steps
            .push(Step::Query(encode(query).expect("a valid query")));
    }

    /// Adds an upgrade, a pause, a timer, or nothing.
    fn add_event<S: Api>(&mut self, rng: &mut Rng) {
        match rng.below(12) {
            0 => self.steps.push(upgrade::<S>(rng)),
            1..4 => self.steps.push(Step::Wait(rng.below(self.longest_ms))),
            4..7 => self.steps.push(Step::Timer),
            _ => {}
        }
    }
}

fn upgrade<S: Api>(rng: &mut Rng) -> Step {
    Step::Upgrade(rng.within(0, S::VERSION.into()) as u32)
}

/// Panics with the report of a failing history. Shrinking runs each candidate up to `repeats` times.
#[track_caller]
#[allow(clippy::print_stderr, reason = "the output of a test")]
fn search(seed: u64, replay: Replay<'_>, histories: &[Vec<Step>], repeats: usize) {
    let is_command = |step: &Step| matches!(step, Step::Command(..));
    let has_commands = histories.iter().flatten().any(is_command);
    assert!(has_commands, "`validate` has refused all commands");
    // Most faults show in the first, short histories, without the wait for the next second.
    let prompt = find(
        replay,
        histories[..4.min(histories.len() / 2)].to_vec(),
        BRIEF,
    );
    if let Some(failure) = prompt.or_else(|| find(replay, histories.to_vec(), LONG)) {
        let (report, trace) = shrink(replay, failure, repeats).report(replay);
        eprintln!("{}", Trace { seed, ..trace }.save_page());
        panic!("with seed {seed}, this history fails:\n{report}");
    }
}

/// Treats a command as the server that receives it does.
fn admit<S: Api<Command: Debug>>(command: &S::Command) -> Option<Bytes> {
    S::validate(command).ok()?;
    let is_known = S::since(command) <= S::VERSION;
    assert!(is_known, "`since` of {command:?} is beyond `VERSION`");
    let both = encode(command).and_then(|bytes| Ok((decode::<S::Command>(&bytes)?, bytes)));
    let (copy, bytes) = both.unwrap_or_else(|error| panic!("{command:?}: {error}\n{SERDE}"));
    // A digest would miss a skipped field. Sort, because the copy of a `HashMap` has another order.
    let letters = |it: &S::Command| BinaryHeap::from_iter(format!("{it:?}").bytes());
    let is_intact = letters(command).into_sorted_vec() == letters(&copy).into_sorted_vec();
    assert!(is_intact, "{command:?} is applied as {copy:?}\n{SERDE}");
    Some(bytes)
}

/// Returns the first failure. One node runs each history without restarts, and a second node runs
/// all of it at least `delay` later. The first node fills that time with further histories.
fn find(
    replay: Replay<'_>,
    histories: impl IntoIterator<Item = Vec<Step>>,
    delay: Duration,
) -> Option<Failure> {
    let mut histories = histories.into_iter();
    let mut waiting = VecDeque::new();
    loop {
        while waiting.front().is_none_or(|(due, _)| Instant::now() < *due)
            && let Some(steps) = histories.next()
        {
            let expected = replay(&steps, false);
            waiting.push_back((Instant::now() + delay, (steps, expected)));
        }
        let (due, (steps, expected)) = waiting.pop_front()?;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        if let Some(failure) = Failure::between(&steps, expected, replay(&steps, true)) {
            return Some(failure);
        }
    }
}

/// Removes ever smaller runs of steps while the history still fails.
fn shrink(replay: Replay<'_>, mut failure: Failure, repeats: usize) -> Failure {
    let deadline = Instant::now() + SHRINKING;
    // Two faulty nodes may agree by chance. A long history has more steps at which they can differ.
    let repeated = |steps: Vec<Step>| vec![steps.clone(); (256 / steps.len()).clamp(1, repeats)];
    // Twice, because the next second may begin during one attempt.
    let is_prompt = (0..2).all(|_| find(replay, repeated(failure.steps.clone()), BRIEF).is_some());
    let delay = if is_prompt { BRIEF } else { LONG };
    // If the time runs out, the hint must not blame a fault that the failure does not need.
    let mut calm = failure.steps.clone();
    calm.retain(|step| !matches!(step, Step::Fault(..)));
    failure = find(replay, [calm], delay).unwrap_or(failure);
    let mut size = failure.steps.len() / 2;
    while size > 0 {
        let steps = &failure.steps;
        let without = |at: usize| [&steps[..at], &steps[steps.len().min(at + size)..]].concat();
        let candidates = (0..steps.len()).step_by(size).map(without);
        let candidates = candidates.take_while(|_| Instant::now() < deadline);
        match find(replay, candidates.flat_map(repeated), delay) {
            Some(shorter) => failure = shorter,
            None => size /= 2,
        }
        size = size.min(failure.steps.len() / 2);
    }
    failure
}
