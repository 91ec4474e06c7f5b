//! The tables at one point of the log, and the writes of the commands that follow it.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::ops::{Deref, Range};
use std::panic::{Location, RefUnwindSafe};
use std::sync::{Mutex, OnceLock};
use std::{cmp, iter, thread};

use lsm_tree::Slice;

use super::Error;
use super::buffer::entry_size;
use super::fault::patiently;
use super::frozen::Frozen;
use super::gaps::Gaps;
use super::merge::{End, Entries, Row, Writes, overlay};
use crate::planted::planted;
use crate::runtime::lock;
use crate::watch;

/// The consecutive removed keys that are worth a gap. A jump over a gap costs about as much.
const GAP_KEYS: u32 = 16;

/// All tables between two commands. The methods of [`Table`](super::Table) read it.
///
/// A view does not change, so it keeps its files on the disk after compactions have replaced them.
/// If the node needs that room, it ends the oldest views, whose reads then fail.
pub struct View {
    pub(super) stored: Frozen,
    pub(super) writes: Writes,
    pub(super) schema: Schema,
    gaps: Mutex<ViewGaps>,
    /// The first read that has failed on this node, while it may succeed on others.
    fault: OnceLock<Error>,
    /// The first access with other types than the table has.
    pub(super) mistake: OnceLock<(Declaration, Error)>,
}

/// A list of references to [tables](super::Table), such as `&[&CUSTOMERS, &ORDERS]`.
pub type Schema = &'static [&'static dyn AnyTable];

/// A table without its types.
pub trait AnyTable: Sync + RefUnwindSafe {
    /// Returns its name, and the call of `Table::new`.
    fn identity(&self) -> (&'static str, &'static Location<'static>);
}

/// A read under way. A panic in it is not the application's, and other nodes need not have it.
struct Reading<'a>(&'a View);

/// The name and the types of a [`Table`](super::Table), before any `of`.
#[derive(Clone, Debug)]
pub(super) struct Declaration {
    pub(super) name: &'static str,
    /// The parts of the key.
    pub(super) key: String,
    /// The Rust types of the key and the value.
    pub(super) rust: &'static str,
    /// The call of `Table::new`.
    pub(super) place: &'static Location<'static>,
}

struct ViewGaps {
    all: Gaps,
    /// The gaps that this view has found, and that later ones may use.
    found: Gaps,
}

/// The tables during a command. It is also a [`View`], which has the writes so far.
pub struct Transaction {
    pub(super) view: View,
    /// The size of all writes, including replaced and undone ones, whose keys the watches keep.
    pub(super) written_bytes: u64,
    /// Whether an insert stores the types of its table.
    pub(super) stores_types: bool,
    /// Whether the cluster has its secret, from which on hashes and keys have new rules.
    pub(super) has_secret: bool,
    /// Whether no entry has raised the limit of new keys yet.
    pub(super) has_short_keys: bool,
    /// The declarations through which the present command has inserted rows.
    pub(super) writers: Vec<Declaration>,
    /// The keys that the present command has written, each with its earlier write.
    undo: BTreeMap<Slice, Option<Option<Slice>>>,
}

/// The rows of a range in a view.
struct Rows<'a> {
    view: &'a View,
    /// The keys that neither end has passed.
    rest: Range<Vec<u8>>,
    entries: Entries<'a>,
}

impl View {
    pub(super) fn new(stored: Frozen, schema: Schema) -> Self {
        let gaps = ViewGaps {
            all: stored.gaps.clone(),
            found: Gaps::default(),
        };
        Self {
            stored,
            writes: BTreeMap::new(),
            schema,
            gaps: Mutex::new(gaps),
            fault: OnceLock::new(),
            mistake: OnceLock::new(),
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Slice>, Error> {
        let _reading = Reading(self);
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
        let _reading = Reading(self);
        watch::depend_on_range(&keys);
        Rows {
            view: self,
            entries: self.entries(&keys),
            rest: keys,
        }
    }

    fn entries(&self, keys: &Range<Vec<u8>>) -> Entries<'_> {
        overlay(self.stored.range(keys), &self.writes, keys)
    }

    /// Takes note of a fault, and returns it.
    pub(super) fn fail(&self, why: impl Display) -> Error {
        self.fault.get_or_init(|| Error(why.to_string())).clone()
    }

    /// Fails if a read has failed. The application may have taken that for a missing row.
    pub(super) fn check(&self) -> Result<(), Error> {
        self.fault.get().cloned().map_or(Ok(()), Err)
    }

    /// Fails also after a mistake.
    pub(super) fn check_all(&self) -> Result<(), Error> {
        self.check()?;
        (self.mistake.get()).map_or(Ok(()), |(_, why)| Err(why.clone()))
    }

    /// Returns the stored rows, the writes, and the gaps that this view has found.
    pub(super) fn into_parts(self) -> (Frozen, Writes, Gaps) {
        let found = lock(&self.gaps).found.clone();
        (self.stored, self.writes, found)
    }

    fn cut_gaps(&self, key: &[u8]) {
        let gaps = &mut *lock(&self.gaps);
        gaps.all.cut(key);
        gaps.found.cut(key);
    }
}

impl Transaction {
    pub(super) fn new(stored: Frozen, schema: Schema) -> Self {
        Self {
            view: View::new(stored, schema),
            written_bytes: 0,
            stores_types: false,
            has_secret: false,
            has_short_keys: false,
            writers: Vec::new(),
            undo: BTreeMap::new(),
        }
    }

    pub(super) fn write(&mut self, key: &[u8], value: Option<Slice>) {
        watch::notify(key);
        self.written_bytes += entry_size(key, value.as_ref());
        if value.is_some() {
            self.view.cut_gaps(key);
        }
        let key = Slice::from(key);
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
            // The command may have found a gap where it had removed this row.
            self.view.cut_gaps(&key);
            match earlier {
                Some(earlier) => self.view.writes.insert(key, earlier),
                None => self.view.writes.remove(&key),
            };
        }
    }
}

impl Rows<'_> {
    fn step(&mut self, end: End) -> Result<Option<Row>, Error> {
        let _reading = Reading(self.view);
        let mut removed = 0;
        loop {
            let entry = patiently(|| {
                // The engine's range is unusable after an error.
                let entry = end.take(&mut self.entries).transpose();
                entry.inspect_err(|_| self.entries = self.view.entries(&self.rest))
            });
            // A caller that ignores the error must come to an end.
            let entry = entry.inspect_err(|_| self.entries = Box::new(iter::empty()));
            if planted!(CutsViewsShort) && entry.is_err() {
                return Ok(None);
            }
            let Some((key, value)) = entry.map_err(|why| self.view.fail(why))? else {
                return Ok(None);
            };
            #[cfg(test)]
            super::STEPS.set(super::STEPS.get() + 1);
            if let Some(value) = value {
                self.pass(end, &key);
                return Ok(Some((key, value)));
            }
            removed += 1;
            if removed % GAP_KEYS == 0 {
                self.pass_gap(end, &key);
            }
        }
    }

    /// Takes all keys from one end through `key` out of the rest.
    fn pass(&mut self, end: End, key: &[u8]) {
        match end {
            End::Front => {
                key.clone_into(&mut self.rest.start);
                self.rest.start.push(0);
            }
            End::Back => key.clone_into(&mut self.rest.end),
        }
    }

    /// Takes note that the rest has no row from one end through `key`. If that gap is known to go on,
    /// jumps to its end.
    fn pass_gap(&mut self, end: End, key: &[u8]) {
        let before = self.rest.clone();
        self.pass(end, key);
        let seen: Range<Slice> = match end {
            End::Front => before.start.into()..self.rest.start[..].into(),
            End::Back => self.rest.end[..].into()..before.end.into(),
        };
        let gap = {
            let gaps = &mut *lock(&self.view.gaps);
            if !gaps.all.covers(&seen) {
                gaps.found.add(seen.clone());
            }
            gaps.all.add(seen.clone())
        };
        let Range { start, end: last } = &mut self.rest;
        match end {
            End::Front if gap.end > seen.end => *start = cmp::min(&*gap.end, last).into(),
            End::Back if gap.start < seen.start => *last = cmp::max(&*gap.start, start).into(),
            End::Front | End::Back => return,
        }
        self.entries = self.view.entries(&self.rest);
    }
}

impl Iterator for Rows<'_> {
    type Item = Result<Row, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.step(End::Front).transpose()
    }
}

impl DoubleEndedIterator for Rows<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.step(End::Back).transpose()
    }
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.fail("a read of the tables has panicked");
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
