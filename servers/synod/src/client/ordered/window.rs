//! The commands of an ordered call that have no result yet.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use synod_core::session::ORDERED_WINDOW;
use synod_node::client::has_room_to_join;

use crate::planted::planted;

/// The bytes of commands without a result from which no further one is taken.
const WINDOW_BYTES: usize = 4 << 20;

/// The bytes of results that may be under way. A session keeps them for a retry.
const RESULT_BYTES: usize = 256 << 10;

/// The delay beyond that of the quickest attempt from which fewer commands are sent ahead, or the last
/// would time out.
const SLOW: Duration = Duration::from_millis(250);

/// The send window of go-back-N.
///
/// ```text
/// commands: | in the attempts under way | to be sent |
///           0                          sent
/// ```
pub(super) struct Window {
    commands: VecDeque<Command>,
    /// The length of all these commands.
    bytes: usize,
    sent: usize,
    /// The most commands that are sent ahead.
    size: usize,
    /// The time of the quickest attempt since the size was 1.
    quickest: Option<Duration>,
}

struct Command {
    bytes: Bytes,
    /// The copies that were sent in this session, and are not known to be without effect.
    copies: u32,
}

impl Window {
    pub(super) const fn new() -> Self {
        Self {
            commands: VecDeque::new(),
            bytes: 0,
            sent: 0,
            size: 1,
            quickest: None,
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.commands.len() < self.size && self.bytes < WINDOW_BYTES
    }

    pub(super) fn push(&mut self, bytes: Bytes) {
        assert!(self.has_room(), "the memory of a call is bounded");
        self.bytes += bytes.len();
        self.commands.push_back(Command { bytes, copies: 0 });
    }

    /// Returns a copy of as many further commands as fit into one attempt, each after its position.
    pub(super) fn send(&mut self, is_ordered: bool) -> impl Iterator<Item = (usize, Bytes)> {
        let most = if is_ordered { self.size } else { 1 };
        let first = self.sent;
        let mut bytes = 0;
        for command in self.commands.iter_mut().take(most).skip(first) {
            bytes += command.bytes.len();
            if !has_room_to_join(self.sent - first, bytes) {
                break;
            }
            command.copies += 1;
            self.sent += 1;
        }
        // A lone command measures the path again, which may have become slower.
        if self.sent > first && self.size == 1 {
            self.quickest = None;
        }
        (first..self.sent).map(|at| (at, self.commands[at].bytes.clone()))
    }

    /// Takes note that the last copy of a command is never applied.
    pub(super) fn rule_out(&mut self, position: usize) {
        assert!(
            position < self.sent,
            "only an attempt under way is answered"
        );
        let copies = &mut self.commands[position].copies;
        *copies = copies.checked_sub(1).expect("a copy has one answer");
    }

    /// Removes the first command, which was applied.
    pub(super) fn pop(&mut self) {
        assert!(self.sent > 0, "only an attempt under way is answered");
        let command = self.commands.pop_front().expect("it was sent");
        assert!(command.copies > 0, "an applied copy was not ruled out");
        self.bytes -= command.bytes.len();
        self.sent -= 1;
    }

    /// Adapts the size to an attempt that has brought `count` results.
    pub(super) fn adapt(&mut self, count: usize, result_bytes: usize, took: Duration) {
        let quickest = self.quickest.map_or(took, |it| it.min(took));
        let size = match took < quickest + SLOW {
            true => (self.size + count).min(ORDERED_WINDOW as usize),
            false => self.size.saturating_sub(count.div_ceil(2)),
        };
        self.size = size.min(RESULT_BYTES * count / result_bytes.max(1)).max(1);
        self.quickest = Some(quickest);
    }

    /// Gives up the attempts under way, whose copies may still be applied.
    pub(super) fn go_back(&mut self) {
        self.sent = 0;
        self.size = 1;
        if planted!(ForgetsCopies) {
            self.commands.iter_mut().for_each(|it| it.copies = 0);
        }
    }

    /// Forgets all copies, because the commands move to another session.
    pub(super) fn start_over(&mut self) {
        assert!(!self.is_in_doubt(), "two sessions would apply it twice");
        self.sent = 0;
        self.commands.iter_mut().for_each(|it| it.copies = 0);
    }

    /// Returns whether the first command may be applied. If it is not, no later one is.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.commands.front().is_some_and(|it| it.copies > 0)
    }

    /// Returns the number of commands that may be applied. They are the first ones.
    pub(super) fn doubtful(&self) -> usize {
        self.commands.iter().take_while(|it| it.copies > 0).count()
    }

    pub(super) fn len(&self) -> usize {
        self.commands.len()
    }

    pub(super) const fn sent(&self) -> usize {
        self.sent
    }
}
