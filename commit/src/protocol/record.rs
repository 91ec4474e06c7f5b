//! The durable state of a node.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use synod_core::NodeId;
use synod_core::journal::Journaled;

use super::id::{Horizon, TransactionId};
use super::message::{Ballot, Decision, Parties};

/// A change of the durable state.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Record {
    /// A start of the node, as the id of its first transaction.
    Started(TransactionId),
    /// Coordinator: the decision to commit, with the participants that have voted yes.
    Committed(TransactionId, Arc<[NodeId]>),
    /// Coordinator: all of them are done.
    Closed(TransactionId),
    /// Participant: the vote for yes.
    Prepared(TransactionId, Parties),
    /// Participant: the end of its work. `None` precedes a commit in one phase.
    Finished(TransactionId, Option<Decision>),
    /// Participant: the decision of an operator. It is kept until the decision of the transaction is announced.
    Resolved(TransactionId, Decision),
    /// Acceptor: its promise, and the latest decision that it has accepted.
    Accepted(TransactionId, Parties, Ballot, Option<(Ballot, Decision)>),
    /// Acceptor: all participants are done.
    AllDone(TransactionId),
    /// Participant and acceptor: the horizon of a coordinator.
    Forget(Horizon),
}

/// The state that a sequence of [`Record`]s leads to. Its size depends on the unfinished transactions, not on the history.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Saved {
    pub(crate) started: Option<TransactionId>,
    pub(crate) committed: BTreeMap<TransactionId, Arc<[NodeId]>>,
    pub(super) prepared: BTreeMap<TransactionId, Parties>,
    pub(super) finished: BTreeMap<TransactionId, Finished>,
    pub(super) accepted: BTreeMap<TransactionId, Acceptance>,
    pub(super) horizons: BTreeMap<(u64, NodeId), Horizon>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Finished {
    Unknown,
    Decided(Decision),
    Manually(Decision),
}

impl Finished {
    pub(super) const fn decision(self) -> Option<Decision> {
        match self {
            Self::Unknown => None,
            Self::Decided(decision) | Self::Manually(decision) => Some(decision),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Acceptance {
    pub(super) parties: Parties,
    pub(super) promised: Ballot,
    pub(super) accepted: Option<(Ballot, Decision)>,
    pub(super) is_all_done: bool,
}

impl Saved {
    /// Applies the next record.
    pub fn apply(&mut self, record: Record) {
        match record {
            Record::Started(first) => self.started = Some(first),
            Record::Committed(id, participants) => _ = self.committed.insert(id, participants),
            Record::Closed(id) => _ = self.committed.remove(&id),
            Record::Prepared(id, parties) => _ = self.prepared.insert(id, parties),
            // The horizon refuses late work already, and a further horizon may never come to remove an entry.
            Record::Finished(id, _) if self.is_covered(id) => {
                self.prepared.remove(&id);
                self.finished.remove(&id);
            }
            Record::Finished(id, decision) => {
                self.finish(id, decision.map_or(Finished::Unknown, Finished::Decided))
            }
            Record::Resolved(id, decision) => self.finish(id, Finished::Manually(decision)),
            Record::Accepted(id, parties, promised, accepted) => {
                let known = Acceptance {
                    parties,
                    promised,
                    accepted,
                    is_all_done: false,
                };
                self.accepted.insert(id, known);
            }
            Record::AllDone(id) if self.is_covered(id) => _ = self.accepted.remove(&id),
            Record::AllDone(id) => {
                if let Some(known) = self.accepted.get_mut(&id) {
                    known.is_all_done = true;
                }
            }
            Record::Forget(horizon) => {
                // A restart needs a manual decision to finish the work, and a later announcement needs it to find a conflict.
                let is_over = |id: &TransactionId, finished: &mut Finished| {
                    horizon.covers(*id) && !matches!(finished, Finished::Manually(_))
                };
                self.finished
                    .extract_if(horizon.range(), is_over)
                    .for_each(drop);
                let is_over = |id: &TransactionId, known: &mut Acceptance| {
                    horizon.closes(*id) || (known.is_all_done && horizon.covers(*id))
                };
                self.accepted
                    .extract_if(horizon.range(), is_over)
                    .for_each(drop);
                self.horizons.insert(horizon.next.origin(), horizon);
            }
        }
    }

    /// Returns records that lead to this state, to replace all earlier ones.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let finished = self.finished.iter().map(|(id, finished)| match *finished {
            Finished::Manually(decision) => Record::Resolved(*id, decision),
            Finished::Unknown | Finished::Decided(_) => Record::Finished(*id, finished.decision()),
        });
        let accepted = self.accepted.iter().flat_map(|(id, known)| {
            let record =
                Record::Accepted(*id, known.parties.clone(), known.promised, known.accepted);
            [
                Some(record),
                known.is_all_done.then_some(Record::AllDone(*id)),
            ]
        });
        // Horizons come first, since they remove entries.
        (self.started.map(Record::Started).into_iter())
            .chain(self.horizons.values().cloned().map(Record::Forget))
            .chain(
                self.committed
                    .iter()
                    .map(|(id, participants)| Record::Committed(*id, Arc::clone(participants))),
            )
            .chain(finished)
            .chain(
                self.prepared
                    .iter()
                    .map(|(id, parties)| Record::Prepared(*id, parties.clone())),
            )
            .chain(accepted.flatten())
    }

    pub(super) fn is_covered(&self, id: TransactionId) -> bool {
        self.horizons
            .get(&id.origin())
            .is_some_and(|horizon| horizon.covers(id))
    }

    pub(super) fn is_closed(&self, id: TransactionId) -> bool {
        self.horizons
            .get(&id.origin())
            .is_some_and(|horizon| horizon.closes(id))
    }

    /// Returns the ballot that this acceptor has promised, and what it has accepted.
    pub(super) fn promise(&self, id: TransactionId) -> (Ballot, Option<(Ballot, Decision)>) {
        match self.accepted.get(&id) {
            Some(known) => (known.promised, known.accepted),
            None => (Ballot::VOTES, None),
        }
    }

    /// Returns the record of this acceptor, unless all participants are done.
    pub(super) fn unfinished(&self, id: TransactionId) -> Option<&Acceptance> {
        self.accepted.get(&id).filter(|known| !known.is_all_done)
    }

    /// Returns how this participant has finished, if it remembers the transaction.
    pub(super) fn ending(&self, id: TransactionId) -> Option<Option<Decision>> {
        self.finished.get(&id).map(|finished| finished.decision())
    }

    fn finish(&mut self, id: TransactionId, finished: Finished) {
        self.prepared.remove(&id);
        self.finished.insert(id, finished);
    }
}

impl Journaled for Record {
    const KIND: &str = "synod-commit node 1";
    type State = Saved;

    fn apply(self, state: &mut Saved) {
        state.apply(self);
    }

    fn records(state: &Saved) -> impl Iterator<Item = Self> {
        state.records()
    }
}

impl FromIterator<Record> for Saved {
    fn from_iter<I: IntoIterator<Item = Record>>(records: I) -> Self {
        let mut saved = Self::default();
        records.into_iter().for_each(|record| saved.apply(record));
        saved
    }
}
