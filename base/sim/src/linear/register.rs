//! Registers with read, write and compare-and-swap.

use core::hash::Hash;
use core::marker::PhantomData;

use super::{Effect, Model};

/// An operation on the register at `key`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RegisterOp<K, V> {
    /// Returns the current value.
    Read {
        /// The key of the register.
        key: K,
    },
    /// Replaces the value.
    Write {
        /// The key of the register.
        key: K,
        /// The new value.
        value: V,
    },
    /// Replaces the value if it is the expected one.
    Cas {
        /// The key of the register.
        key: K,
        /// The expected value.
        expected: V,
        /// The new value.
        new: V,
    },
}

/// The answer of a register.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RegisterRet<V> {
    /// The answer to a read: the value.
    Value(V),
    /// The answer to a write.
    Written,
    /// The answer to a compare-and-swap: whether the value was the expected one and was replaced.
    Swapped(bool),
}

/// Registers by key, all with the same initial value.
///
/// ```
/// use synod_sim::linear::{Model, Register, RegisterOp, RegisterRet};
///
/// let registers = Register::new(0);
/// let state = registers.initial(&'x');
/// let write = RegisterOp::Write { key: 'x', value: 7 };
/// assert_eq!(registers.step(&state, &write, Some(&RegisterRet::Written)), Some(7));
/// let read = RegisterOp::Read { key: 'x' };
/// assert_eq!(registers.step(&7, &read, Some(&RegisterRet::Value(0))), None);
/// ```
#[derive(Clone, Debug)]
pub struct Register<K, V> {
    initial: V,
    keys: PhantomData<fn(K)>,
}

impl<K, V> Register<K, V> {
    /// Creates registers that hold `initial` until they are written.
    #[must_use]
    pub const fn new(initial: V) -> Self {
        Self {
            initial,
            keys: PhantomData,
        }
    }
}

impl<K: Clone + Ord, V: Clone + Eq + Hash> Model for Register<K, V> {
    type Op = RegisterOp<K, V>;
    type Ret = RegisterRet<V>;
    type Key = K;
    type State = V;

    fn key(&self, op: &Self::Op) -> K {
        match op {
            RegisterOp::Read { key }
            | RegisterOp::Write { key, .. }
            | RegisterOp::Cas { key, .. } => key.clone(),
        }
    }

    fn initial(&self, _: &K) -> V {
        self.initial.clone()
    }

    fn step(&self, state: &V, op: &Self::Op, ret: Option<&Self::Ret>) -> Option<V> {
        let (right, next) = match op {
            RegisterOp::Read { .. } => (RegisterRet::Value(state.clone()), state),
            RegisterOp::Write { value, .. } => (RegisterRet::Written, value),
            RegisterOp::Cas { expected, new, .. } if state == expected => {
                (RegisterRet::Swapped(true), new)
            }
            RegisterOp::Cas { .. } => (RegisterRet::Swapped(false), state),
        };
        ret.is_none_or(|ret| *ret == right).then(|| next.clone())
    }

    fn effect(&self, op: &Self::Op, ret: Option<&Self::Ret>) -> Effect<V> {
        match (op, ret) {
            (RegisterOp::Read { .. }, Some(RegisterRet::Value(value))) => {
                Effect::reads(value.clone())
            }
            (RegisterOp::Read { .. }, _) | (_, Some(RegisterRet::Swapped(false))) => {
                Effect::changes_nothing()
            }
            (RegisterOp::Cas { expected, new, .. }, _) => {
                Effect::swaps(expected.clone(), new.clone())
            }
            (RegisterOp::Write { value, .. }, Some(RegisterRet::Written) | None) => {
                Effect::writes(value.clone())
            }
            (RegisterOp::Write { .. }, Some(_)) => Effect::UNSPECIFIED,
        }
    }
}
