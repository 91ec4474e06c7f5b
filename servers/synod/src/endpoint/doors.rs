//! The share of a node that each built-in service may take.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use crate::builtin::BuiltIn;

/// The most commands of one service that a node has under way. The others then wait for no more
/// than these, and never find the node's queue full.
const SHARE: usize = 2048;

/// A command counts once more for each of these bytes.
const UNIT_BYTES: usize = 4096;

/// The state of each service on this node.
#[derive(Default)]
pub(crate) struct Doors {
    each: [Door; 3],
    /// Whether this node has raised the tokens since its start, or has found that it must not.
    pub(super) has_raised: AtomicBool,
    /// Lets this node propose that entry once.
    pub(super) raising: futures::lock::Mutex<()>,
}

#[derive(Default)]
struct Door {
    /// Whether the service has started and knows of any restore. That lasts as long as the cluster.
    is_open: AtomicBool,
    under_way: AtomicUsize,
}

/// The part of its service's share that a command takes until it is dropped.
pub(super) struct Turn<'a>(&'a AtomicUsize, usize);

impl Doors {
    /// Returns `None` if the service has used up its share. The client then tries again.
    pub(super) fn enter(&self, service: BuiltIn, command_bytes: usize) -> Option<Turn<'_>> {
        let under_way = &self.each[service.position()].under_way;
        let turn = Turn(under_way, 1 + command_bytes / UNIT_BYTES);
        (under_way.fetch_add(turn.1, Relaxed) < SHARE).then_some(turn)
    }

    pub(super) fn is_open(&self, service: BuiltIn) -> bool {
        self.each[service.position()].is_open.load(Relaxed)
    }

    /// Returns whether a request needs no preparation.
    pub(super) fn admits(&self, service: BuiltIn, is_command: bool) -> bool {
        self.is_open(service) && (!is_command || self.has_raised.load(Relaxed))
    }

    pub(super) fn open(&self, service: BuiltIn) {
        self.each[service.position()].is_open.store(true, Relaxed);
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}
