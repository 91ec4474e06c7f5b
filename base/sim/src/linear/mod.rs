//! Checks histories of clients for linearizability (Herlihy & Wing 1990): whether one order of all
//! operations explains every answer and respects real time.
//!
//! A [`Checker`] takes a [`History`] and a [`Model`] of the object, and returns a [`Verdict`]. It
//! is exact: it finds an order if there is one, and returns `Unknown` when it reaches its step
//! limit. Operations without an answer may have happened or not; [`History::bound_by_log`] adds
//! what the replicated log proves about them. The checker reduces a violation until every operation
//! in it is necessary.
//!
//! ```
//! use synod_sim::history::{ClientId, History, Instant};
//! use synod_sim::linear::{Checker, KvAction, KvMap, KvOp, KvRet};
//!
//! let at = Instant::from_nanos;
//! let mut history = History::new();
//!
//! // This put got no answer: it may have happened, may happen later, or never.
//! let put = history.invoke(ClientId(1), KvOp::new("x", KvAction::Put("1".into())), at(0));
//! history.unknown(put);
//!
//! // The first read shows that it happened. The second one no longer finds it.
//! let get = history.invoke(ClientId(2), KvOp::new("x", KvAction::Get), at(10));
//! history.complete(get, KvRet::Value(Some("1".into())), at(20));
//! let late = history.invoke(ClientId(3), KvOp::new("x", KvAction::Get), at(30));
//! history.complete(late, KvRet::Value(None), at(40));
//!
//! let verdict = Checker::new(KvMap).check(&history);
//! let violation = verdict.violation().expect("no order explains this");
//! assert_eq!(violation.ops, [get, late]);
//! println!("{}", violation.render(&history));
//! ```
//!
//! prints the operations that cannot be explained together, with a column for each client:
//!
//! ```text
//! not linearizable: 2 operations on b"x", from 10ns to 40ns
//! no order gives these answers, whatever the state was before; none gets past the answer to op2
//!       c2                                     c3
//! 10ns  [ op1 KvOp { key: b"x", action: Get }
//! 20ns  ] op1 Value(Some(b"1"))
//! 30ns                                         [ op2 KvOp { key: b"x", action: Get }
//! 40ns                                         ] op2 Value(None)
//! ```
//!
//! Cheaper checks, for programs that know the log:
//! - [`verify_order`] checks in linear time whether a *given* order, that of the replicated log,
//!   explains the answers.
//! - [`session`] checks that each client sees its own writes, and never an older state than
//!   earlier.
//! - [`once`] checks that each acknowledged effect is present exactly once.
//!
//! For stores without a log, [`levels`] checks the levels from strong to eventual consistency.
//!
//! Files: `model`, `register`, `kv` (specifications) · `partition` (split a history by key) ·
//! `plan`, `search`, `outlook`, `memo` (find an order) · `window` (reduce a violation) · `render`
//! (print it) · `order` · `session` · `once` · `levels`.

mod kv;
pub mod levels;
mod memo;
mod model;
pub mod once;
mod order;
mod outlook;
mod partition;
mod plan;
mod plant;
mod register;
mod render;
mod search;
pub mod session;
#[cfg(test)]
mod tests;
mod verdict;
mod window;

pub use kv::{KvAction, KvMap, KvOp, KvRet};
pub use model::{Effect, Leaves, Model, Needs};
pub use order::{OrderFault, verify_order};
pub use register::{Register, RegisterOp, RegisterRet};
pub use verdict::{Linearization, Verdict, Violation};

use crate::history::History;
use memo::States;
use partition::{Entry, Part, partition};
use plant::{Bug, planted};
use search::{End, Stuck, search};
use window::{Start, minimise};

/// Checks histories of one kind of object.
///
/// ```
/// use synod_sim::history::{ClientId, History, Instant};
/// use synod_sim::linear::{Checker, Register, RegisterOp, RegisterRet};
///
/// let mut history = History::new();
/// let write = RegisterOp::Write { key: "x", value: 1 };
/// let write = history.invoke(ClientId(1), write, Instant::from_nanos(0));
/// history.complete(write, RegisterRet::Written, Instant::from_nanos(5));
/// let read = history.invoke(ClientId(2), RegisterOp::Read { key: "x" }, Instant::from_nanos(6));
/// history.complete(read, RegisterRet::Value(0), Instant::from_nanos(9));
///
/// let verdict = Checker::new(Register::new(0)).check(&history);
/// let violation = verdict.violation().expect("the read is stale");
/// assert_eq!(violation.ops, [write, read]);
/// ```
#[derive(Clone, Debug)]
pub struct Checker<M> {
    model: M,
    step_limit: u64,
}

impl<M: Model> Checker<M> {
    /// The default step limit for each key: some seconds and at most about 1 GB.
    pub const STEP_LIMIT: u64 = 20_000_000;

    /// Creates a checker for objects that `model` specifies.
    pub const fn new(model: M) -> Self {
        Self {
            model,
            step_limit: Self::STEP_LIMIT,
        }
    }

    /// Sets the step limit: the number of executions of the model after which the checker gives up
    /// on a key. It limits the time, and the memory to about 50 bytes a step (more if more than 64
    /// operations are concurrent or of unknown outcome). The reduction of a violation may take as
    /// many steps again.
    #[must_use]
    pub const fn step_limit(mut self, steps: u64) -> Self {
        self.step_limit = steps;
        self
    }

    /// Checks `history`, key by key in ascending order up to the first violation.
    ///
    /// The checker ignores failed operations. An operation whose outcome is unknown or still open
    /// may have happened at any time after its invocation, or not at all.
    pub fn check(&self, history: &History<M::Op, M::Ret>) -> Verdict<M::Key> {
        let (mut found, mut unknown, mut spent) = (Vec::new(), Vec::new(), 0);
        for (key, part) in partition(&self.model, history) {
            let mut states = States::new();
            let (end, steps) = self.search(&key, &part, &mut states);
            spent += steps;
            match end {
                End::Order(order) => {
                    let order = order.iter().map(|&entry| part[entry as usize].id);
                    let order = order.collect();
                    found.push(Linearization { key, order });
                }
                End::None(stuck) => {
                    let violation = self.violation(key, &part, &mut states, stuck);
                    return Verdict::NotLinearizable(violation);
                }
                End::Limit => unknown.push(key),
            }
            if planted(Bug::FirstKeyOnly) {
                break;
            }
        }
        if unknown.is_empty() || planted(Bug::LimitIsOk) {
            Verdict::Linearizable(found)
        } else {
            Verdict::Unknown {
                keys: unknown,
                steps: spent,
            }
        }
    }

    fn search(
        &self,
        key: &M::Key,
        part: &[Entry<'_, M::Op, M::Ret>],
        states: &mut States<M::State>,
    ) -> (End, u64) {
        let mut steps = 0;
        let start = states.met(self.model.initial(key));
        let limit = self.step_limit;
        let end = search(&self.model, part, states, &[start], &mut steps, limit);
        (end, steps)
    }

    fn violation(
        &self,
        key: M::Key,
        part: &Part<'_, M>,
        states: &mut States<M::State>,
        stuck: Stuck,
    ) -> Violation<M::Key> {
        let id = |&entry: &u32| part[entry as usize].id;
        let core = minimise(&self.model, part, states, stuck, self.step_limit);
        Violation {
            key,
            ops: core.ops.iter().map(id).collect(),
            stuck: id(&core.stuck),
            since_start: matches!(core.start, Start::Initial),
        }
    }
}
