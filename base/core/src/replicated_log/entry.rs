//! Log entries, and runs of entries that are shared instead of copied.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::RangeInclusive;

use bytes::Bytes;

use crate::machine::LogIndex;

/// The term of an entry: it identifies the leadership that wrote the entry, in the order of the
/// protocol. In Raft it is the term. In ZAB it is the epoch, with the index after which the epoch
/// began in `node`. In Paxos it is the round of the ballot, with its proposer in `node`. Storages
/// keep the value and do not interpret it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Stamp {
    /// The term, epoch or ballot round.
    pub number: u64,
    /// A second number that orders terms with the same `number`; 0 if the protocol needs none.
    pub node: u64,
}

impl Stamp {
    /// The term of the position before the first entry.
    pub const START: Self = Self { number: 0, node: 0 };

    /// Returns the term of a protocol with one leader per number.
    #[must_use]
    pub const fn of(number: u64) -> Self {
        Self { number, node: 0 }
    }
}

impl fmt::Debug for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            0 => write!(f, "@{}", self.number),
            node => write!(f, "@{}.{node}", self.number),
        }
    }
}

/// The kind of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum EntryKind {
    /// A command for the state machine.
    Command,
    /// An entry without a payload, which opens a leadership or fills a gap.
    Blank,
    /// A configuration of the protocol.
    Config,
    /// A command followed by the identity of its proposal, which the protocol has appended. A
    /// protocol with two proposals for one index distinguishes them by this identity, since their
    /// bytes may be equal. The state machine gets the entry as a [`Command`](Self::Command),
    /// without the identity.
    Named,
}

/// An entry of a log, without its index.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Entry {
    /// The kind.
    pub kind: EntryKind,
    /// The command, or the protocol's encoding of a configuration.
    pub payload: Bytes,
}

impl Entry {
    /// The size of an entry in memory and in frames besides its payload, in bytes. Limits in bytes
    /// include it, so that they also bound a large number of empty commands.
    pub const OVERHEAD: usize = size_of::<Self>();

    /// Creates an entry with a command.
    #[must_use]
    pub const fn command(payload: Bytes) -> Self {
        Self {
            kind: EntryKind::Command,
            payload,
        }
    }

    /// Creates an entry without a payload.
    #[must_use]
    pub const fn blank() -> Self {
        Self {
            kind: EntryKind::Blank,
            payload: Bytes::new(),
        }
    }

    /// Returns the length of the payload plus [`OVERHEAD`](Self::OVERHEAD), in bytes.
    #[must_use]
    pub const fn weight(&self) -> usize {
        self.payload.len() + Self::OVERHEAD
    }
}

/// A run: consecutive entries of one term. Clones share the entries, so the leader's log, the
/// messages to its followers, the write and the event for the application use one allocation.
///
/// ```
/// use synod_core::LogIndex;
/// use synod_core::replicated_log::{Entries, Entry, Stamp};
///
/// let run = Entries::new(LogIndex(5), Stamp::of(2), [Entry::blank(), Entry::command("x".into())]);
/// assert_eq!((run.first(), run.last(), run.len()), (LogIndex(5), LogIndex(6), 2));
/// let tail = run.after(LogIndex(5));
/// assert_eq!(tail.get(LogIndex(6)).map(|entry| &entry.payload[..]), Some(&b"x"[..]));
/// ```
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "Plain", into = "Plain"))]
pub struct Entries {
    first: LogIndex,
    stamp: Stamp,
    /// `None` if the run is empty, so that an empty run does not allocate.
    shared: Option<Arc<[Entry]>>,
    from: u32,
    to: u32,
    weight: usize,
}

impl Entries {
    /// Creates a run of entries that starts at index `first`.
    ///
    /// # Panics
    ///
    /// If there are more than `u32::MAX`.
    pub fn new(first: LogIndex, stamp: Stamp, entries: impl IntoIterator<Item = Entry>) -> Self {
        Self::from_shared(first, stamp, entries.into_iter().collect())
    }

    /// Like [`new`](Self::new), but moves the entries out of a vector, which keeps its memory.
    ///
    /// # Panics
    ///
    /// If there are more than `u32::MAX`.
    #[inline(always)]
    pub fn take(first: LogIndex, stamp: Stamp, entries: &mut Vec<Entry>) -> Self {
        let is_single = entries.len() == 1;
        let shared: Arc<[Entry]> = match entries.pop_if(|_| is_single) {
            Some(entry) => Arc::new([entry]),
            None => entries.drain(..).collect(),
        };
        Self::from_shared(first, stamp, shared)
    }

    #[inline(always)]
    fn from_shared(first: LogIndex, stamp: Stamp, shared: Arc<[Entry]>) -> Self {
        let to = u32::try_from(shared.len()).expect("a run is far below 2^32 entries");
        let weight = shared.iter().map(Entry::weight).sum();
        Self {
            first,
            stamp,
            shared: (to > 0).then_some(shared),
            from: 0,
            to,
            weight,
        }
    }

    /// Creates an empty run, with the index of the entry that would be next.
    #[must_use]
    pub const fn empty(first: LogIndex, stamp: Stamp) -> Self {
        Self {
            first,
            stamp,
            shared: None,
            from: 0,
            to: 0,
            weight: 0,
        }
    }

    /// Returns the index of the first entry, or of the next one if the run is empty.
    #[must_use]
    pub const fn first(&self) -> LogIndex {
        self.first
    }

    /// Returns the index of the last entry, or the one before [`first`](Self::first) if the run is
    /// empty.
    #[must_use]
    pub const fn last(&self) -> LogIndex {
        // Add first, then subtract: an empty run may start at index 0.
        LogIndex((self.first.0 + (self.to - self.from) as u64).saturating_sub(1))
    }

    /// Returns the term of the entries.
    #[must_use]
    pub const fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Returns the number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        (self.to - self.from) as usize
    }

    /// Returns whether the run is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.from == self.to
    }

    /// Returns the sum of the entries' [`Entry::weight`]s, in bytes.
    #[must_use]
    pub const fn weight(&self) -> usize {
        self.weight
    }

    /// Returns whether the run has an entry at `index`.
    #[must_use]
    pub const fn contains(&self, index: LogIndex) -> bool {
        index.0 >= self.first.0 && index.0 - self.first.0 < (self.to - self.from) as u64
    }

    /// Returns the entry at `index`.
    #[must_use]
    pub fn get(&self, index: LogIndex) -> Option<&Entry> {
        let offset = usize::try_from(index.0.checked_sub(self.first.0)?).ok()?;
        self.as_slice().get(offset)
    }

    /// Returns the entries in order.
    #[inline]
    #[must_use]
    pub fn as_slice(&self) -> &[Entry] {
        match &self.shared {
            Some(shared) => &shared[self.from as usize..self.to as usize],
            None => &[],
        }
    }

    /// Returns the entries with their indexes.
    #[inline]
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (LogIndex, &Entry)> {
        let first = self.first;
        self.as_slice()
            .iter()
            .enumerate()
            .map(move |(k, entry)| (first.plus(k as u64), entry))
    }

    /// Returns the part after `index`.
    #[must_use]
    pub fn after(&self, index: LogIndex) -> Self {
        if index < self.first {
            return self.clone();
        }
        self.range(index.next()..=self.last())
    }

    /// Returns the part up to and including `index`.
    #[must_use]
    pub fn through(&self, index: LogIndex) -> Self {
        if index >= self.last() {
            return self.clone();
        }
        self.range(self.first..=index)
    }

    /// Returns the part from `index` on that weighs at most `bytes`, but at least one entry if
    /// there is one. Otherwise an entry longer than the limit could never be sent.
    #[must_use]
    pub fn within(&self, index: LogIndex, bytes: usize) -> Self {
        let rest = self.after(index.previous());
        if rest.weight <= bytes {
            return rest;
        }
        let mut total = 0;
        let fits = rest.as_slice().iter().take_while(|entry| {
            total += entry.weight();
            total <= bytes
        });
        let count = fits.count().max(1) as u64;
        rest.through(LogIndex(rest.first.0 + count - 1))
    }

    /// Returns the entries that lie in `range`.
    fn range(&self, range: RangeInclusive<LogIndex>) -> Self {
        let (start, end) = (
            *range.start().max(&self.first),
            *range.end().min(&self.last()),
        );
        if start > end {
            return Self::empty(start, self.stamp);
        }
        let offset = |index: LogIndex| u32::try_from(index.0 - self.first.0).unwrap_or(u32::MAX);
        let mut part = self.clone();
        part.first = start;
        part.from = self.from + offset(start);
        part.to = self.from + offset(end) + 1;
        // Add up the shorter side: logs and leaders cut small parts off the ends of long runs.
        let weigh = |entries: &[Entry]| entries.iter().map(Entry::weight).sum::<usize>();
        part.weight = if part.len() * 2 <= self.len() {
            weigh(part.as_slice())
        } else {
            let all = self.as_slice();
            let front = (part.from - self.from) as usize;
            self.weight - weigh(&all[..front]) - weigh(&all[front + part.len()..])
        };
        part
    }

    /// Joins adjacent runs of the same term into one. Returns `None` if they are not adjacent or
    /// have different terms.
    #[must_use]
    pub fn join(runs: &[Self]) -> Option<Self> {
        let (head, rest) = runs.split_first()?;
        if rest.is_empty() {
            return Some(head.clone());
        }
        let adjacent = runs
            .windows(2)
            .all(|pair| pair[0].last().next() == pair[1].first && pair[0].stamp == pair[1].stamp);
        if !adjacent {
            return None;
        }
        let mut entries = Vec::with_capacity(runs.iter().map(Self::len).sum());
        runs.iter()
            .for_each(|run| entries.extend_from_slice(run.as_slice()));
        Some(Self::new(head.first, head.stamp, entries))
    }
}

/// The representation of [`Entries`] for `serde`.
#[cfg(feature = "serde")]
#[derive(serde::Serialize, serde::Deserialize)]
struct Plain {
    first: LogIndex,
    stamp: Stamp,
    entries: Vec<Entry>,
}

#[cfg(feature = "serde")]
impl From<Entries> for Plain {
    fn from(run: Entries) -> Self {
        Self {
            first: run.first,
            stamp: run.stamp,
            entries: run.as_slice().to_vec(),
        }
    }
}

#[cfg(feature = "serde")]
impl TryFrom<Plain> for Entries {
    type Error = &'static str;

    fn try_from(plain: Plain) -> Result<Self, Self::Error> {
        let len = plain.entries.len() as u64;
        if plain.first == LogIndex::START || plain.first.0.checked_add(len).is_none() {
            return Err("entries: index out of range");
        }
        Ok(Self::new(plain.first, plain.stamp, plain.entries))
    }
}

impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        self.first == other.first
            && self.stamp == other.stamp
            && self.as_slice() == other.as_slice()
    }
}

impl Eq for Entries {}

impl Hash for Entries {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.first.hash(state);
        self.stamp.hash(state);
        self.as_slice().hash(state);
    }
}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}..={} {:?}]", self.first, self.last(), self.stamp)
    }
}
