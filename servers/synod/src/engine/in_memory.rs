//! A [`Replicated`] state, which may have any depth.

use std::cell::RefCell;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_core::{Chunks, StateMachine as _};

use super::app::{App, Variants, Warn};
use super::contained;
use crate::api::Step;
use crate::durable::Result;
use crate::encoding::stack::{is_exhausted, with_room};
use crate::encoding::{encode_answer, encode_state, failure};
use crate::replicated::{Hook, Replicated, Typed, decode_entry};
use crate::runtime::lock;

/// A state in memory.
pub(crate) struct InMemory<S: Replicated> {
    /// It need not be `Sync`, so only a mutable borrow can go to a thread with a larger stack. It
    /// is `None` once it has been dropped there.
    slot: RefCell<Option<Typed<S>>>,
    hook: Hook,
}

const PRESENT: &str = "only the drop takes the state";

impl<S: Replicated> InMemory<S> {
    pub(crate) const fn new(initial: S) -> Self {
        Self {
            slot: RefCell::new(Some(Typed(initial))),
            hook: Hook::Unknown,
        }
    }

    /// Returns the state, unless a snapshot could not bring it back.
    pub(crate) fn checked(initial: S) -> Result<Self> {
        let mut state = Self::new(initial);
        state.hook = state.walk(|it| Ok(it.check_initial()?))?;
        Ok(state)
    }

    fn state(&mut self) -> &mut S {
        &mut self.slot.get_mut().as_mut().expect(PRESENT).0
    }

    /// Runs work that passes over the whole state, and that can be repeated.
    fn walk<T: Send>(&self, work: impl Fn(&mut Typed<S>) -> Result<T> + Sync) -> Result<T> {
        let mut slot = self.slot.borrow_mut();
        let state = slot.as_mut().expect(PRESENT);
        with_room(|| work(state))
    }
}

impl<S: Replicated> App for InMemory<S> {
    fn version(&self) -> u32 {
        S::VERSION
    }

    fn variants(&self) -> Variants {
        Variants::of::<S>()
    }

    fn apply(&mut self, command: &Bytes, step: &mut Step) -> Result<Bytes> {
        let command = decode_entry(command);
        let response = step.lend(|cx| self.state().apply_with(command, cx));
        Ok(encode_answer(&response).unwrap_or_else(failure))
    }

    fn upgrade(&mut self, step: &mut Step) -> Result<()> {
        step.lend(|cx| self.state().upgrade(cx));
        Ok(())
    }

    fn query(&self, query: &Bytes) -> Bytes {
        self.slot.borrow().as_ref().expect(PRESENT).query(query)
    }

    fn snapshot(&self) -> Result<Chunks> {
        let hook = self.hook;
        self.walk(|it| Ok(it.checked_snapshot(hook)?))
    }

    fn restore(&mut self, snapshot: Chunks) -> Result<()> {
        let bytes = snapshot.collect_bytes()?;
        self.walk(|it| {
            if !may_drop(&it.0) {
                return Err("the old state is too deep for the largest available stack".into());
            }
            Ok(it.restore(bytes.clone().into())?)
        })
    }

    fn comparable_bytes(&self, omits_empty: bool, warn: Warn) -> Result<Option<Chunks>> {
        // Only the chunks of the last attempt are read.
        let warn = Arc::new(Mutex::new(Some(warn)));
        self.walk(|it| {
            let warn = Arc::clone(&warn);
            let once = move |warning| _ = lock(&warn).take().map(|warn| warn(warning));
            Ok(Some(it.comparable(omits_empty, once)?))
        })
    }
}

impl<S: Replicated> Drop for InMemory<S> {
    fn drop(&mut self) {
        let slot = self.slot.get_mut();
        with_room(|| drop(slot.take_if(|it| may_drop(&it.0))));
        // The system has refused the stack, and a leak is better than an abort.
        std::mem::forget(slot.take());
    }
}

/// Returns whether this stack has room for the drop of a state. Only an encoding shows the depth.
fn may_drop(state: &impl Replicated) -> bool {
    _ = contained(|| Ok(encode_state(state)?));
    !is_exhausted()
}
