//! Session guarantees (Terry et al. 1994), for clients that read from any replica.
//!
//! They are weaker than linearizability, and cheap to check if the replicated log is known. A
//! replica answers each read after it has applied some prefix of the log. The returned value limits
//! where that prefix can have ended ([`Versions`]). For operations of one session, of which one was
//! over before the other began:
//!
//! - *read your writes*: the prefix of a read includes each earlier write of the session;
//! - *monotonic reads*: the prefix of a read includes the prefix of each earlier read;
//! - *monotonic writes*: a write has a higher log index than each earlier write of the session;
//! - *writes follow reads*: a write has a higher log index than everything that earlier reads of
//!   the session have seen.
//!
//! A session is a client of the history. The checks ignore operations without an answer. If a key
//! had a value more than once, a read of it is checked against the version that is most favourable
//! to the system.

use alloc::collections::BTreeMap;
use core::fmt;

use synod_core::LogIndex;
use thiserror::Error;

use crate::history::{ClientId, History, OpId, Record, Stamp};

/// The values of each key, with the log index from which on the key had them.
///
/// ```
/// use synod_core::LogIndex;
/// use synod_sim::linear::session::Versions;
///
/// let mut versions = Versions::new();
/// versions.write(LogIndex(4), "x", Some(1));
/// versions.write(LogIndex(7), "x", None); // deleted
/// ```
#[derive(Clone, Debug)]
pub struct Versions<K, V> {
    by_key: BTreeMap<K, KeyVersions<V>>,
}

/// The versions of one key, by number. Number 0 is the absent value before the first write.
#[derive(Clone, Debug)]
struct KeyVersions<V> {
    /// The log index at which each version starts, ascending.
    starts: Vec<LogIndex>,
    /// The numbers of the versions with each value, ascending.
    by_value: BTreeMap<Option<V>, Vec<usize>>,
}

/// The prefixes of the log after which a key has one of its versions. They end at any index from
/// `start` to `end`; `None` means without an end.
#[derive(Clone, Copy, Debug)]
struct Prefixes {
    start: LogIndex,
    end: Option<LogIndex>,
}

impl Prefixes {
    /// Returns whether one of the prefixes reaches `index`.
    fn reach(self, index: LogIndex) -> bool {
        self.end.is_none_or(|end| index <= end)
    }
}

impl<K: Ord, V: Ord> Default for Versions<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord, V: Ord> Versions<K, V> {
    /// Creates a log without writes.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            by_key: BTreeMap::new(),
        }
    }

    /// Adds a write: from `index` on, `key` has `value`.
    ///
    /// # Panics
    ///
    /// If there is already a version of this key at `index` or later. Add the writes in the order
    /// of the log.
    pub fn write(&mut self, index: LogIndex, key: K, value: Option<V>) {
        let versions = self.by_key.entry(key).or_insert_with(|| KeyVersions {
            starts: vec![LogIndex::START],
            by_value: BTreeMap::from([(None, vec![0])]),
        });
        let last = versions.starts.last().copied().unwrap_or(LogIndex::START);
        assert!(
            last < index,
            "{index} is not behind {last}, the last version"
        );
        let numbers = versions.by_value.entry(value).or_default();
        numbers.push(versions.starts.len());
        versions.starts.push(index);
    }

    /// Returns the prefixes of the earliest version of `key` with `value` that reach `index`, or
    /// else those of the last version with that value.
    fn prefixes(&self, key: &K, value: &Option<V>, index: LogIndex) -> Option<Prefixes> {
        let Some(KeyVersions { starts, by_value }) = self.by_key.get(key) else {
            let start = LogIndex::START;
            return value.is_none().then_some(Prefixes { start, end: None });
        };
        let numbers = by_value.get(value)?;
        let prefixes = |number: usize| Prefixes {
            start: starts[number],
            end: starts.get(number + 1).map(|next| next.previous()),
        };
        let short = numbers.partition_point(|&number| !prefixes(number).reach(index));
        let number = numbers.get(short).or_else(|| numbers.last())?;
        Some(prefixes(*number))
    }
}

/// The access of an operation to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access<K, V> {
    /// The operation returned the value of a key.
    Read {
        /// The key.
        key: K,
        /// The returned value; `None` if it was absent.
        value: Option<V>,
    },
    /// The operation wrote an entry of the log.
    Write {
        /// The index of the entry.
        index: LogIndex,
    },
}

/// One of the four guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Guarantee {
    /// A read sees the earlier writes of the session.
    ReadYourWrites,
    /// A read sees everything that the earlier reads of the session have seen.
    MonotonicReads,
    /// A write comes after the earlier writes of the session.
    MonotonicWrites,
    /// A write comes after everything that the earlier reads of the session have seen.
    WritesFollowReads,
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ReadYourWrites => "read your writes",
            Self::MonotonicReads => "monotonic reads",
            Self::MonotonicWrites => "monotonic writes",
            Self::WritesFollowReads => "writes follow reads",
        })
    }
}

/// A violation of a session guarantee.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SessionFault {
    /// The later operation ignores the earlier one.
    #[error("{guarantee} broken for {client}: {later} does not follow {earlier}")]
    Broken {
        /// The violated guarantee.
        guarantee: Guarantee,
        /// The client of the session.
        client: ClientId,
        /// The operation that should have been seen, or should come first.
        earlier: OpId,
        /// The operation that did not see the earlier one, or came first.
        later: OpId,
    },
    /// A read returned a value that its key never had.
    #[error("{read} of {client} returned a value that its key never had")]
    NeverThere {
        /// The client of the session.
        client: ClientId,
        /// The read.
        read: OpId,
    },
}

/// Returns all violations in `history`, in the order of the later operations' answers. `access`
/// returns the access of an answered operation; `None` leaves it out.
///
/// ```
/// use synod_core::LogIndex;
/// use synod_sim::history::{ClientId, History, Instant};
/// use synod_sim::linear::session::{Access, Guarantee, SessionFault, Versions, check_sessions};
///
/// let mut history = History::new();
/// let write = history.invoke(ClientId(1), "write 5 to x", Instant::from_nanos(0));
/// history.complete(write, None, Instant::from_nanos(1));
/// let read = history.invoke(ClientId(1), "read x", Instant::from_nanos(2));
/// history.complete(read, None, Instant::from_nanos(3)); // nothing there!
///
/// let mut versions = Versions::new();
/// versions.write(LogIndex(1), "x", Some(5));
/// let faults = check_sessions(&versions, &history, |id, record| match *record.op() {
///     "read x" => Some(Access::Read { key: "x", value: *record.ret()? }),
///     _ => Some(Access::Write { index: LogIndex(1) }),
/// });
/// let guarantee = Guarantee::ReadYourWrites;
/// let fault = SessionFault::Broken { guarantee, client: ClientId(1), earlier: write, later: read };
/// assert_eq!(faults, [fault]);
/// ```
pub fn check_sessions<Op, Ret, K: Ord, V: Ord>(
    versions: &Versions<K, V>,
    history: &History<Op, Ret>,
    access: impl Fn(OpId, &Record<Op, Ret>) -> Option<Access<K, V>>,
) -> Vec<SessionFault> {
    let answered = history.iter().filter_map(|(id, record)| {
        let completed = record.completed()?;
        Some((completed, id, record))
    });
    let mut answered: Vec<_> = answered.collect();
    answered.sort_by_key(|(completed, ..)| *completed);
    let mut sessions: BTreeMap<ClientId, Session> = BTreeMap::new();
    let mut faults = Vec::new();
    for (completed, id, record) in answered {
        let client = record.client();
        let session = sessions.entry(client).or_default();
        let mut one = One {
            id,
            client,
            before: session.before(record.invoked()),
            faults: &mut faults,
        };
        match access(id, record) {
            Some(Access::Write { index }) => {
                one.write(index);
                session.wrote(completed, Mark { index, id });
            }
            Some(Access::Read { key, value }) => {
                if let Some(index) = one.read(versions, &key, &value) {
                    session.saw(completed, Mark { index, id });
                }
            }
            None => {}
        }
    }
    faults
}

/// The operation that is being checked.
struct One<'a> {
    id: OpId,
    client: ClientId,
    before: Furthest,
    faults: &'a mut Vec<SessionFault>,
}

impl One<'_> {
    fn write(&mut self, index: LogIndex) {
        let Furthest { written, read } = self.before;
        let follows = |mark: Mark| mark.index < index;
        self.expect(Guarantee::MonotonicWrites, written, follows);
        self.expect(Guarantee::WritesFollowReads, read, follows);
    }

    /// Returns the least index up to which a read has seen the log.
    fn read<K: Ord, V: Ord>(
        &mut self,
        versions: &Versions<K, V>,
        key: &K,
        value: &Option<V>,
    ) -> Option<LogIndex> {
        let Furthest { written, read } = self.before;
        let indexes = written.into_iter().chain(read).map(|mark| mark.index);
        let needed = indexes.max().unwrap_or(LogIndex::START);
        // The earliest version that violates no guarantee demands the least of later operations.
        let Some(seen) = versions.prefixes(key, value, needed) else {
            let (client, read) = (self.client, self.id);
            self.faults.push(SessionFault::NeverThere { client, read });
            return None;
        };
        let reaches = |mark: Mark| seen.reach(mark.index);
        self.expect(Guarantee::ReadYourWrites, written, reaches);
        self.expect(Guarantee::MonotonicReads, read, reaches);
        Some(seen.start)
    }

    fn expect(&mut self, guarantee: Guarantee, mark: Option<Mark>, holds: impl Fn(Mark) -> bool) {
        if let Some(mark) = mark.filter(|mark| !holds(*mark)) {
            self.faults.push(SessionFault::Broken {
                guarantee,
                client: self.client,
                earlier: mark.id,
                later: self.id,
            });
        }
    }
}

/// The log index that an operation has reached.
#[derive(Clone, Copy, Debug)]
struct Mark {
    index: LogIndex,
    id: OpId,
}

/// The highest index that the session has written and read by some time.
#[derive(Clone, Copy, Debug, Default)]
struct Furthest {
    written: Option<Mark>,
    read: Option<Mark>,
}

/// The progress of a session after each of its answers.
#[derive(Debug, Default)]
struct Session {
    after: Vec<(Stamp, Furthest)>,
}

impl Session {
    /// Returns the progress at the time of the invocation `at`.
    fn before(&self, at: Stamp) -> Furthest {
        let answers = self.after.partition_point(|(answered, _)| *answered < at);
        self.after[..answers]
            .last()
            .map_or_else(Furthest::default, |(_, furthest)| *furthest)
    }

    fn wrote(&mut self, at: Stamp, mark: Mark) {
        self.advance(at, |furthest| &mut furthest.written, mark);
    }

    fn saw(&mut self, at: Stamp, mark: Mark) {
        self.advance(at, |furthest| &mut furthest.read, mark);
    }

    fn advance(&mut self, at: Stamp, of: fn(&mut Furthest) -> &mut Option<Mark>, mark: Mark) {
        let mut furthest = self.after.last().map(|(_, last)| *last).unwrap_or_default();
        let known = of(&mut furthest);
        if known.is_none_or(|known| known.index < mark.index) {
            *known = Some(mark);
        }
        self.after.push((at, furthest));
    }
}
