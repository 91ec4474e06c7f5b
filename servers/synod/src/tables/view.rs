//! The tables at one point of the log, and the writes of the commands that follow it.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::ops::{Deref, Range};
use std::sync::OnceLock;

use fjall::Slice;

use super::Error;
use super::keyspace::{Frozen, Writes};
use super::merge::{Merged, Row};
use crate::watch;

/// All tables between two commands. The methods of [`Table`](super::Table) read it.
///
/// A view does not change. While it exists, the node keeps all later writes in memory, so drop it
/// within seconds.
pub struct View {
    pub(super) stored: Frozen,
    pub(super) writes: Writes,
    /// The first read that has failed on this node, while it may succeed on others.
    fault: OnceLock<Error>,
}

/// The tables during a command. It is also a [`View`], which has the writes so far.
pub struct Transaction {
    pub(super) view: View,
    /// The keys that the present command has written, each with its earlier write.
    undo: BTreeMap<Vec<u8>, Option<Option<Slice>>>,
}

impl View {
    pub(super) const fn new(stored: Frozen) -> Self {
        Self {
            stored,
            writes: BTreeMap::new(),
            fault: OnceLock::new(),
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Slice>, Error> {
        watch::depend_on(key);
        match self.writes.get(key) {
            Some(written) => Ok(written.clone()),
            None => self.stored.get(key).map_err(|why| self.fail(why)),
        }
    }

    pub(super) fn range(
        &self,
        keys: Range<Vec<u8>>,
    ) -> impl DoubleEndedIterator<Item = Result<Row, Error>> {
        watch::depend_on_range(&keys);
        let stored = self.stored.range(keys.clone());
        let stored = stored.map(|row| row.map_err(|why| self.fail(why)));
        Merged::new(stored, self.writes.range(keys))
    }

    /// Takes note of a fault, and returns it.
    pub(super) fn fail(&self, why: impl Display) -> Error {
        self.fault.get_or_init(|| Error(why.to_string())).clone()
    }

    /// Fails if a read has failed. The application may have taken that for a missing row.
    pub(super) fn check(&self) -> Result<(), Error> {
        self.fault.get().cloned().map_or(Ok(()), Err)
    }
}

impl Transaction {
    pub(super) const fn new(stored: Frozen) -> Self {
        Self {
            view: View::new(stored),
            undo: BTreeMap::new(),
        }
    }

    pub(super) fn write(&mut self, key: Vec<u8>, value: Option<Slice>) {
        watch::notify(&key);
        let earlier = self.view.writes.insert(key.clone(), value);
        self.undo.entry(key).or_insert(earlier);
    }

    /// Ends a command, and keeps its writes.
    pub(super) fn keep(&mut self) {
        self.undo.clear();
    }

    /// Ends a command, and undoes its writes.
    pub(super) fn roll_back(&mut self) {
        for (key, earlier) in std::mem::take(&mut self.undo) {
            match earlier {
                Some(earlier) => self.view.writes.insert(key, earlier),
                None => self.view.writes.remove(&key),
            };
        }
    }
}

impl Deref for Transaction {
    type Target = View;

    fn deref(&self) -> &View {
        &self.view
    }
}

impl fmt::Debug for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View").finish_non_exhaustive()
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}
