//! Sequential specifications of objects.

use core::hash::Hash;

/// A sequential specification: the object that the system under test must be indistinguishable
/// from.
///
/// Operations on different keys must not affect each other. A history is then linearizable exactly
/// if its part for each key is (Herlihy & Wing 1990, §3.1, locality), and the checker searches each
/// part separately. An object whose operations span keys has one key, `()`.
///
/// ```
/// use synod_sim::linear::Model;
///
/// /// A counter that answers with the value before.
/// struct Tickets;
///
/// impl Model for Tickets {
///     type Op = ();
///     type Ret = u64;
///     type Key = ();
///     type State = u64;
///
///     fn key(&self, (): &()) {}
///
///     fn initial(&self, (): &()) -> u64 {
///         0
///     }
///
///     fn step(&self, next: &u64, (): &(), ret: Option<&u64>) -> Option<u64> {
///         ret.is_none_or(|ret| ret == next).then(|| next + 1)
///     }
/// }
/// ```
pub trait Model {
    /// The operations that clients request.
    type Op: PartialEq;
    /// The answers to clients.
    type Ret;
    /// The key that separates operations which do not affect each other.
    type Key: Clone + Ord;
    /// The state of the object for one key.
    type State: Clone + Eq + Hash;

    /// Returns the key that `op` concerns.
    fn key(&self, op: &Self::Op) -> Self::Key;

    /// Returns the initial state for `key`.
    fn initial(&self, key: &Self::Key) -> Self::State;

    /// Returns the state after `op` was executed in `state` and answered `ret`; `None` if a correct
    /// object would not have given that answer. If `ret` is `None`, the answer is unknown and may
    /// be any.
    fn step(
        &self,
        state: &Self::State,
        op: &Self::Op,
        ret: Option<&Self::Ret>,
    ) -> Option<Self::State>;

    /// Returns the effect of `op`, answered `ret`, in all states. It makes the search far cheaper.
    /// [`Effect::UNSPECIFIED`], the default, is always correct; any other effect must be true
    /// (debug builds check it at each execution of the model).
    ///
    /// If `ret` is `None`, return the effect that the operation has if it changes anything: a
    /// compare-and-swap needs the expected state and leaves the new one.
    fn effect(&self, op: &Self::Op, ret: Option<&Self::Ret>) -> Effect<Self::State> {
        let _ = (op, ret);
        Effect::UNSPECIFIED
    }
}

/// The effect of an operation with a known answer, in all states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effect<S> {
    /// The states in which the answer is correct.
    pub needs: Needs<S>,
    /// The state after the operation.
    pub leaves: Leaves<S>,
}

impl<S> Effect<S> {
    /// The effect of an operation about which nothing is known.
    pub const UNSPECIFIED: Self = Self {
        needs: Needs::Unspecified,
        leaves: Leaves::Unspecified,
    };

    /// Returns the effect of a read: its answer is correct in `state` only, which it does not
    /// change.
    pub const fn reads(state: S) -> Self {
        Self {
            needs: Needs::Exactly(state),
            leaves: Leaves::Same,
        }
    }

    /// Returns the effect of a write: its answer is correct in every state, and it leaves `state`.
    pub const fn writes(state: S) -> Self {
        Self {
            needs: Needs::Nothing,
            leaves: Leaves::Exactly(state),
        }
    }

    /// Returns the effect of a successful compare-and-swap: its answer is correct in the state
    /// `from` only, and it leaves `to`.
    pub const fn swaps(from: S, to: S) -> Self {
        Self {
            needs: Needs::Exactly(from),
            leaves: Leaves::Exactly(to),
        }
    }

    /// Returns the effect of an operation whose answer is correct in some states, and which changes
    /// none of them.
    pub const fn changes_nothing() -> Self {
        Self {
            needs: Needs::Unspecified,
            leaves: Leaves::Same,
        }
    }
}

impl<S: PartialEq> Effect<S> {
    /// Returns whether the operation may lead from `state` to `next` by this effect. `None` stands
    /// for an incorrect answer.
    #[must_use]
    pub fn allows(&self, state: &S, next: Option<&S>) -> bool {
        let needs = match &self.needs {
            Needs::Nothing => next.is_some(),
            Needs::Exactly(needed) => next.is_some() == (state == needed),
            Needs::Unspecified => true,
        };
        let leaves = next.is_none_or(|next| match &self.leaves {
            Leaves::Same => next == state,
            Leaves::Exactly(left) => next == left,
            Leaves::Unspecified => true,
        });
        needs && leaves
    }
}

/// The states in which an answer is correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Needs<S> {
    /// All states.
    Nothing,
    /// This state only.
    Exactly(S),
    /// Unknown states.
    Unspecified,
}

/// The state after an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Leaves<S> {
    /// The same state as before the operation.
    Same,
    /// This state.
    Exactly(S),
    /// A state that depends on the one before the operation.
    Unspecified,
}
