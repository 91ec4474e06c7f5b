//! Adds large values to a queue without a copy.

use alloc::collections::VecDeque;

/// Appends the value that `make` returns.
///
/// An argument of `push_back` is built on the stack and then copied, because the queue may have to
/// grow first. The processor stalls when it copies a value whose fields it has just written. With
/// the capacity checked beforehand, the compiler writes the fields into the queue.
#[doc(hidden)]
#[inline(always)]
pub fn push_with<T>(queue: &mut VecDeque<T>, make: impl FnOnce() -> T) {
    if queue.len() == queue.capacity() {
        grow_and_push(queue, make());
    } else {
        queue.push_back(make());
    }
}

#[cold]
#[inline(never)]
fn grow_and_push<T>(queue: &mut VecDeque<T>, value: T) {
    queue.push_back(value);
}
