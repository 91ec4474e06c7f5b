//! Consistency levels of stores whose keys have concurrent values, such as Dynamo and Riak.
//!
//! The checker knows only what clients have asked and received. Each write has a value of its own,
//! so an answer is a list of writes. A write passes an earlier answer as its *context*, and replaces
//! the writes that this answer has reflected. An answer *reflects* a write to its key if
//!
//! 1. it has no value that the write has replaced, and
//! 2. it has the value of the write, or that value was replaced by a value of the answer, by a
//!    deletion, or by the last writer.
//!
//! A [`Level`] says which writes an answer must reflect. A session is a client of the history, with
//! one operation at a time. A write with an unknown outcome counts from the first answer that has
//! its value. See Terry et al., "Session Guarantees for Weakly Consistent Replicated Data" (1994).

use alloc::collections::BTreeMap;

use crate::check::InvariantViolation;
use crate::history::{ClientId, History, Instant, OpId, Outcome};

/// The guarantee of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Level {
    /// As `Regular`. A read also reflects what strong reads had reflected before it began.
    Strong,
    /// A read reflects, and an overwrite replaces, each write that was acknowledged before it began.
    Regular,
    /// All of the following four guarantees.
    Causal,
    /// A read reflects the acknowledged writes of its session.
    ReadYourWrites,
    /// A read reflects what earlier reads of its session have reflected, and the writes on which
    /// their values depend.
    MonotonicReads,
    /// A write depends on the acknowledged writes of its session.
    MonotonicWrites,
    /// A write depends on what earlier reads of its session have reflected, and on the writes on
    /// which their values depend.
    WritesFollowReads,
    /// An answer reflects the writes whose values it has. This holds at every level.
    Eventual,
    /// The end of eventual consistency: a read of a replica after writes and faults have ended. It
    /// reflects what any earlier answer has reflected, and equals the other such reads of its key.
    Converged,
}

/// An operation, as the checker sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Access<K> {
    /// The key.
    pub key: K,
    /// The kind of the operation.
    pub action: Action,
    /// The guarantee.
    pub level: Level,
}

/// The kind of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Action {
    /// Returns the values.
    Read,
    /// Adds a value. Its context, if it has one, is the answer to an earlier operation on the key.
    Write(Option<OpId>),
    /// Replaces the values of its context, and adds none.
    Delete(Option<OpId>),
    /// Adds a value, and keeps only the last of the values that it meets. It is later than the
    /// acknowledged writes of its session, and than those that it replaces.
    Overwrite,
}

const UNWRITTEN: &str = "an answer has only values that were written to its key, each once";
const REPLACED: &str = "a replaced value does not return";
const MISSING: &str = "a value stays until it is replaced";
const REORDERED: &str = "an overwrite beats earlier writes";
const DIVERGED: &str = "converged replicas are equal";

/// Checks each answer of a history. An answer lists the writes whose values it has, and the last
/// writer last. `access` describes an operation.
///
/// Operations that began before `since` bind no later ones. Pass [`Instant::ZERO`], or the time of
/// the last fault that may have destroyed all copies of a write.
///
/// ```
/// use synod_sim::history::{ClientId, History, Instant};
/// use synod_sim::linear::levels::{Access, Action, Level, check_levels};
///
/// let mut history = History::new();
/// let write = history.invoke(ClientId(1), Action::Write(None), Instant::from_nanos(0));
/// history.complete(write, vec![write], Instant::from_nanos(1));
/// let read = history.invoke(ClientId(2), Action::Read, Instant::from_nanos(2));
/// history.complete(read, vec![], Instant::from_nanos(3));
///
/// let key = "x";
/// let at = |level| check_levels(&history, Instant::ZERO, |&action| Access { key, action, level });
/// assert_eq!(at(Level::Causal), Ok(()));
/// assert_eq!(at(Level::Strong).unwrap_err().rule, "a value stays until it is replaced");
/// ```
///
/// # Errors
///
/// The first answer that violates its level, and the write that it mistakes.
pub fn check_levels<Op, K: Ord>(
    history: &History<Op, Vec<OpId>>,
    since: Instant,
    access: impl Fn(&Op) -> Access<K>,
) -> Result<(), InvariantViolation> {
    let accesses = Vec::from_iter(history.iter().map(|(_, record)| access(record.op())));
    let mut by_key = BTreeMap::<&K, Set>::new();
    let mut events = Vec::new();
    for (id, record) in history.iter() {
        let key = &accesses[id.index()].key;
        by_key.entry(key).or_default().insert(id);
        events.push((record.invoked(), id));
        events.extend(record.completed().map(|completed| (completed, id)));
    }
    events.sort_unstable();
    let mut checker = Checker {
        history,
        accesses: &accesses,
        by_key,
        begun: BTreeMap::new(),
        sessions: BTreeMap::new(),
        acknowledged: Effects::default(),
        read_strongly: Effects::default(),
        answered: Effects::default(),
    };
    for (stamp, id) in events {
        let record = history.get(id);
        if stamp == record.invoked() {
            checker.on_invocation(id);
        } else if let Some(values) = record.ret() {
            checker.on_answer(id, values)?;
            if record.invoked_at() >= since {
                checker.bind_later_operations(id, values);
            }
        }
    }
    Ok(())
}

struct Checker<'a, Op, K> {
    history: &'a History<Op, Vec<OpId>>,
    accesses: &'a [Access<K>],
    by_key: BTreeMap<&'a K, Set>,
    /// The operations that have begun, without those that are known to fail.
    begun: BTreeMap<OpId, Operation>,
    sessions: BTreeMap<ClientId, Session>,
    acknowledged: Effects,
    read_strongly: Effects,
    answered: Effects,
}

#[derive(Default)]
struct Operation {
    /// A write itself, and the writes that it replaces.
    own: Effects,
    /// The effects on which a write depends.
    dependencies: Effects,
    /// The writes that are earlier than an overwrite.
    earlier: Set,
    /// The effects that the answer must reflect, and after the answer all that it has reflected.
    reflected: Effects,
}

#[derive(Default)]
struct Session {
    written: Effects,
    read: Effects,
}

/// Some writes, and those of them whose values are known to be replaced.
#[derive(Clone, Default)]
struct Effects {
    writes: Set,
    replaced: Set,
}

/// A bit for each operation.
#[derive(Clone, Default)]
struct Set(Vec<u64>);

impl<Op, K: Ord> Checker<'_, Op, K> {
    fn on_invocation(&mut self, id: OpId) {
        let record = self.history.get(id);
        if *record.outcome() == Outcome::Failed {
            return;
        }
        let Access { action, level, .. } = self.accesses[id.index()];
        let Session { written, read } = self.sessions.entry(record.client()).or_default();
        let sources: &[&Effects] = match (action == Action::Read, level) {
            (true, Level::Strong) => &[&self.acknowledged, &self.read_strongly],
            (true, Level::Regular) => &[&self.acknowledged],
            (true, Level::Converged) => &[&self.answered],
            (_, Level::Causal) => &[written, read],
            (true, Level::ReadYourWrites) | (false, Level::MonotonicWrites) => &[written],
            (true, Level::MonotonicReads) | (false, Level::WritesFollowReads) => &[read],
            (true | false, _) => &[],
        };
        let mut required = Effects::default();
        sources.iter().for_each(|source| required.join(source));

        let mut operation = Operation::default();
        let own = &mut operation.own;
        match action {
            Action::Read | Action::Write(None) | Action::Delete(None) => {}
            Action::Write(Some(context)) | Action::Delete(Some(context)) => {
                own.replaced = self.begun[&context].reflected.writes.clone();
            }
            Action::Overwrite => {
                if matches!(level, Level::Strong | Level::Regular) {
                    own.replaced = self.acknowledged.writes.clone();
                }
                operation.earlier = own.replaced.clone();
                operation.earlier.join(&written.writes);
            }
        }
        if action == Action::Read {
            operation.reflected = required;
        } else {
            own.writes = own.replaced.clone();
            own.writes.insert(id);
            own.keep(&self.by_key[&self.accesses[id.index()].key]);
            operation.reflected = operation.own.clone();
            operation.dependencies = required;
        }
        self.begun.insert(id, operation);
    }

    fn on_answer(&mut self, id: OpId, values: &[OpId]) -> Result<(), InvariantViolation> {
        let level = self.accesses[id.index()].level;
        let refuse = |rule, other: OpId| {
            let evidence = format!("{other}, and the answer {values:?} to {id} at {level:?}");
            Err(InvariantViolation::new(rule, evidence))
        };
        let on_key = &self.by_key[&self.accesses[id.index()].key];
        let mut reflected = self.begun[&id].reflected.clone();
        for (position, value) in values.iter().enumerate() {
            let is_written = on_key.contains(*value) && self.has_value(*value);
            let write = self.begun.get(value).filter(|_| is_written);
            let Some(write) = write.filter(|_| !values[..position].contains(value)) else {
                return refuse(UNWRITTEN, *value);
            };
            if (values[position..].iter()).any(|preferred| write.earlier.contains(*preferred)) {
                return refuse(REORDERED, *value);
            }
            reflected.join(&write.own);
        }
        if let Some(value) = values.iter().find(|it| reflected.replaced.contains(**it)) {
            return refuse(REPLACED, *value);
        }
        reflected.keep(on_key);

        let others = Vec::from_iter(self.begun.keys().copied().filter(|it| on_key.contains(*it)));
        let absent = others.iter().copied();
        let absent = absent.filter(|it| reflected.writes.contains(*it) && !values.contains(it));
        let absent = Vec::from_iter(absent.filter(|it| self.has_value(*it)));
        if let Some(missing) = self.unexplained(&absent, values, &others) {
            return refuse(MISSING, missing);
        }
        let differs = |other: &&OpId| {
            let theirs = self.history.get(**other).ret();
            self.accesses[other.index()].level == level && theirs.is_some_and(|it| it != values)
        };
        if level == Level::Converged
            && let Some(other) = others.iter().find(differs)
        {
            return refuse(DIVERGED, *other);
        }
        absent.iter().for_each(|it| reflected.replaced.insert(*it));
        self.begun.entry(id).or_default().reflected = reflected;
        Ok(())
    }

    /// Returns an absent value that no operation on the key can have removed from an answer.
    ///
    /// An overwrite removes a value only in favour of a later one, and so does a write. The last of
    /// such a chain is a *winner*: it is in the answer, or in the context of a deletion.
    fn unexplained(&self, absent: &[OpId], values: &[OpId], others: &[OpId]) -> Option<OpId> {
        let mut replaced = Set::default();
        let mut winners = values.to_vec();
        let mut overwrites = Vec::new();
        for other in others {
            let action = self.accesses[other.index()].action;
            if let Action::Delete(Some(context)) = action {
                winners.extend(self.history.get(context).ret().into_iter().flatten());
            }
            if matches!(action, Action::Delete(_)) || values.contains(other) {
                replaced.join(&self.begun[other].own.replaced);
            }
            if action == Action::Overwrite {
                overwrites.push(self.history.get(*other));
            }
        }
        let may_have_lost = |value: OpId| {
            let record = self.history.get(value);
            let earlier = &self.begun[&value].earlier;
            overwrites.iter().rev().any(|it| !it.precedes(record))
                && winners.iter().any(|winner| !earlier.contains(*winner))
        };
        let mut absent = absent.iter().copied();
        absent.find(|value| !replaced.contains(*value) && !may_have_lost(*value))
    }

    fn bind_later_operations(&mut self, id: OpId, values: &[OpId]) {
        let Access { action, level, .. } = self.accesses[id.index()];
        let Operation { own, reflected, .. } = &self.begun[&id];
        let client = self.history.get(id).client();
        let session = self.sessions.entry(client).or_default();
        self.answered.join(reflected);
        self.acknowledged.join(own);
        session.written.join(own);
        if action == Action::Read {
            session.read.join(reflected);
            for value in values {
                session.read.join(&self.begun[value].dependencies);
            }
            if level == Level::Strong {
                self.read_strongly.join(reflected);
            }
        }
    }

    fn has_value(&self, id: OpId) -> bool {
        let action = self.accesses[id.index()].action;
        matches!(action, Action::Write(_) | Action::Overwrite)
    }
}

impl Effects {
    fn join(&mut self, other: &Self) {
        self.writes.join(&other.writes);
        self.replaced.join(&other.replaced);
    }

    fn keep(&mut self, operations: &Set) {
        for set in [&mut self.writes, &mut self.replaced] {
            let words = set.0.iter().zip(&operations.0);
            set.0 = words.map(|(own, kept)| own & kept).collect();
        }
    }
}

impl Set {
    fn contains(&self, id: OpId) -> bool {
        let word = self.0.get(id.index() / 64);
        word.is_some_and(|word| word >> (id.index() % 64) & 1 == 1)
    }

    fn insert(&mut self, id: OpId) {
        self.0.resize(self.0.len().max(id.index() / 64 + 1), 0);
        self.0[id.index() / 64] |= 1 << (id.index() % 64);
    }

    fn join(&mut self, other: &Self) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        for (own, theirs) in self.0.iter_mut().zip(&other.0) {
            *own |= theirs;
        }
    }
}
