//! One run of one seed: its arguments, its outcome, and the handling of panics.

use alloc::boxed::Box;
use core::cell::RefCell;
use core::panic::AssertUnwindSafe;
use std::panic;
use std::sync::Once;

use crate::report::{Failure, Report};
use crate::schedule::Schedule;
use crate::trace::Trace;

/// The arguments of a run.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// The seed of the plan and of all events.
    pub(crate) seed: u64,
    /// The incidents that may occur, of those that the seed draws.
    pub(crate) schedule: &'a Schedule,
    /// The number of steps that the trace keeps.
    pub(crate) steps: usize,
}

/// The result of a run and its last steps.
#[derive(Debug)]
pub struct Outcome {
    pub(crate) result: Result<Report, Box<Failure>>,
    pub(crate) trace: Trace,
}

thread_local! {
    /// The message of a panic in a run on this thread; `None` outside of runs.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Calls `inner` and catches its panic, with message and position, without printing it.
pub(crate) fn guarded(inner: &mut dyn FnMut()) -> Result<(), String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let outer = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let ours = PANIC.with_borrow_mut(|message| {
                message.as_mut().map(|message| *message = info.to_string())
            });
            if ours.is_none() {
                outer(info);
            }
        }));
    });
    PANIC.set(Some(String::new()));
    let result = panic::catch_unwind(AssertUnwindSafe(inner));
    let message = PANIC.take().unwrap_or_default();
    result.map_err(|_| message)
}
