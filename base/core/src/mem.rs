//! A disk, a network and a clock in memory, for tests and first steps. They need no runtime.

mod clock;
mod network;
mod storage;

use alloc::vec::Vec;
use core::task::{Context, Waker};

use crate::sync::lock;

pub use clock::ManualClock;
pub use network::{MemNetwork, MemTransport};
pub use storage::MemStorage;

/// Adds the waker of a future, unless the list has it. A loop that polls repeatedly must not fill
/// the list.
fn wait(wakers: &mut Vec<Waker>, context: &Context<'_>) {
    if !wakers.iter().any(|waker| waker.will_wake(context.waker())) {
        wakers.push(context.waker().clone());
    }
}
