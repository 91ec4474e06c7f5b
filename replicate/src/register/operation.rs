//! The two phases of a read or write, at the node that coordinates it.

use core::cmp::Ordering;

use bytes::Bytes;
use synod_core::Instant;
use synod_core::machine::Ticket;
use synod_quorum::NodeSet;

use super::config::Config;
use super::error::Error;
use super::message::{Answer, OperationId, Request, Tag, Version};
use super::planted::planted;

/// A read or write in progress. It first asks a read quorum for the latest version. It then stores a
/// version at a write quorum: a write its own with a later tag, and a read the one that it has found.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Operation {
    pub(super) key: Bytes,
    pub(super) deadline: Instant,
    /// The value to write, or `None` for a read.
    value: Option<Bytes>,
    /// The version of the second phase, once that has begun.
    storing: Option<Version>,
    /// The latest version in the answers of the first phase.
    latest: Option<Version>,
    /// The members that have reported their version in the first phase.
    answered: NodeSet,
    /// The members at which `latest` is durable; in the second phase, `storing` or a later version.
    holders: NodeSet,
    full: NodeSet,
}

/// The consequence of an answer.
pub(super) enum Progress {
    Wait,
    /// The second phase begins, and its request must be sent.
    Store,
    Done(Result<Option<Bytes>, Error>),
}

impl Operation {
    pub(super) const fn new(key: Bytes, value: Option<Bytes>, deadline: Instant) -> Self {
        Self {
            key,
            deadline,
            value,
            storing: None,
            latest: None,
            answered: NodeSet::EMPTY,
            holders: NodeSet::EMPTY,
            full: NodeSet::EMPTY,
        }
    }

    /// Returns the request of the current phase, and the members that need not get it any more.
    pub(super) fn request(&self) -> (Request, NodeSet) {
        match (&self.storing, &self.value) {
            (Some(version), _) => (Request::Store(version.clone()), self.holders),
            (None, Some(value)) => (Request::Query(value.len() as u32), self.answered),
            (None, None) => (Request::Read, self.answered),
        }
    }

    /// Counts the answer of the member at `position`.
    pub(super) fn on_answer(
        &mut self,
        config: &Config,
        id: OperationId,
        position: usize,
        answer: Answer,
    ) -> Progress {
        let reads = config.quorums.reads();
        match (answer, &self.storing) {
            (Answer::Full, Some(_)) => Progress::Wait,
            (Answer::Full, None) => {
                self.full.insert(position);
                if !reads.is_blocked_by(self.full) {
                    return Progress::Wait;
                }
                Progress::Done(Err(Error::Full(reads.nodes(self.full).collect())))
            }
            // A late answer to the first phase counts as well. A read thus ends after one round trip
            // even if a write quorum is larger than a read quorum.
            (Answer::Holds(held), Some(storing)) => {
                if tag(&held) >= Some(storing.tag) {
                    self.holders.insert(position);
                }
                if !config.quorums.writes().is_quorum(self.holders) {
                    return Progress::Wait;
                }
                Progress::Done(Ok(Some(storing.value.clone())))
            }
            (Answer::Holds(held), None) => {
                self.observe(position, held);
                match self.value.clone() {
                    _ if !reads.is_quorum(self.answered) => Progress::Wait,
                    Some(value) => self.store_value(config, id, value),
                    None => self.write_back(config),
                }
            }
        }
    }

    /// Returns the error with which the operation ends at its deadline.
    pub(super) fn timed_out(&self, config: &Config) -> Error {
        if self.value.is_some() && self.storing.is_some() {
            return Error::Unknown;
        }
        let members = config.quorums.reads();
        let (_, answered) = self.request();
        Error::Unavailable(members.nodes(members.all() - answered).collect())
    }

    fn observe(&mut self, position: usize, held: Option<Version>) {
        self.answered.insert(position);
        match tag(&held).cmp(&tag(&self.latest)) {
            Ordering::Less => {}
            Ordering::Equal => self.holders = self.holders | NodeSet::single(position),
            Ordering::Greater => {
                self.latest = held;
                self.holders = NodeSet::single(position);
            }
        }
    }

    fn store_value(&mut self, config: &Config, mut id: OperationId, value: Bytes) -> Progress {
        if planted!(config, RepeatedTag) {
            id.ticket = Ticket(0);
        }
        let found = tag(&self.latest).map_or(0, |tag| tag.counter);
        let tag = Tag {
            counter: found.saturating_add(1),
            writer: config.id,
            operation: id,
        };
        self.storing = Some(Version { tag, value });
        self.holders = NodeSet::EMPTY;
        Progress::Store
    }

    /// A read may return a version only when a write quorum has it, or a later read could miss it.
    /// No read can find less than an empty register, so that needs no second phase.
    fn write_back(&mut self, config: &Config) -> Progress {
        let is_safe = self.latest.is_none() || config.quorums.writes().is_quorum(self.holders);
        if is_safe || planted!(config, NoWriteBack) {
            return Progress::Done(Ok(self.latest.take().map(|latest| latest.value)));
        }
        self.storing = self.latest.take();
        Progress::Store
    }
}

fn tag(version: &Option<Version>) -> Option<Tag> {
    version.as_ref().map(|version| version.tag)
}
