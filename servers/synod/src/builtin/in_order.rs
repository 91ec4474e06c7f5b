//! The mark of a command that is applied only after the one before it in its session.
//!
//! Only a server adds it, and only in format 2. The state machine must keep the order, because a
//! log may lose a command and keep the next one.

use bytes::{Buf as _, Bytes};

/// No service has this tag, so a server refuses the mark from clients.
const MARK: [u8; 2] = [2, 0xfe];

pub(crate) fn mark(command: &[u8]) -> Bytes {
    [&MARK, command].concat().into()
}

/// Removes the mark, and returns whether the command had it.
#[inline]
pub(crate) fn unmark(command: &mut Bytes) -> bool {
    let is_marked = command.starts_with(&MARK);
    command.advance(if is_marked { MARK.len() } else { 0 });
    is_marked
}
