//! The history of a run, and the levels that its answers must have.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_replicate::{Level, Versions};
use synod_sim::check::InvariantViolation;
use synod_sim::history::{ClientId, History, Instant, OpId};
use synod_sim::linear::levels::{Access, Action, Level as Checked, check_levels};

use super::setup::{Changes, Faults, Setup};

/// An operation. Its value, if it writes one, is its index as text.
#[derive(Clone, Debug)]
pub(crate) struct Op {
    pub key: usize,
    pub action: Action,
    pub asked: Asked,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Asked {
    Plain,
    Session(Level),
    /// A look at a disk that has survived the loss of another.
    Survivor,
    /// A look at a replica after the cluster has come to rest.
    AtRest,
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub history: History<Op, Vec<OpId>>,
    ids: Vec<OpId>,
    /// The acknowledged values that no operation may have replaced, with their keys.
    pub current: BTreeMap<OpId, usize>,
    /// The values that were in the context of a write or deletion.
    replaced: BTreeSet<OpId>,
    /// The keys for which an overwrite has begun.
    overwritten: BTreeSet<usize>,
    /// The times at which a disk was lost or replaced by an older copy.
    pub losses: Vec<Instant>,
    pub has_older_copy: bool,
}

impl Ledger {
    /// Records an invocation. An operation outside of a session has a client of its own.
    pub(crate) fn invoke(&mut self, client: usize, op: Op, at: Instant) -> OpId {
        let client = match op.asked {
            Asked::Session(_) => client,
            Asked::Plain | Asked::Survivor | Asked::AtRest => 100 + self.ids.len(),
        };
        match op.action {
            Action::Write(Some(context)) | Action::Delete(Some(context)) => {
                self.replaced
                    .extend(self.history.get(context).ret().unwrap());
            }
            Action::Overwrite => drop(self.overwritten.insert(op.key)),
            _ => {}
        }
        let id = self.history.invoke(ClientId(client as u64), op, at);
        self.ids.push(id);
        self.forget_replaced();
        id
    }

    /// Returns whether a client may still use the context of an answer.
    ///
    /// A node on an older copy of its disk repeats the dots that no other node has. A context with
    /// such a dot would replace a write that its client has not seen.
    pub(crate) fn is_usable(&self, context: OpId, setup: &Setup) -> bool {
        let record = self.history.get(context);
        let is_later = self.losses.iter().all(|loss| *loss < record.invoked_at());
        let write = setup.quorums.write;
        is_later || record.op().action != Action::Read && self.losses.len() < write
    }

    pub(crate) fn next_value(&self) -> Bytes {
        self.ids.len().to_string().into()
    }

    pub(crate) fn complete(&mut self, id: OpId, versions: &Versions, at: Instant) {
        let index = |value| str::from_utf8(value).unwrap().parse::<usize>().unwrap();
        let values = versions.values().iter().map(|it| self.ids[index(it)]);
        self.history.complete(id, values.collect(), at);
        if let Op {
            key,
            action: Action::Write(_),
            ..
        } = self.history.get(id).op()
        {
            self.current.insert(id, *key);
            self.forget_replaced();
        }
    }

    fn forget_replaced(&mut self) {
        self.current
            .retain(|id, key| !self.replaced.contains(id) && !self.overwritten.contains(key));
    }

    /// Records the values that a node has.
    pub(crate) fn look(&mut self, key: usize, asked: Asked, versions: &Versions, at: Instant) {
        let action = Action::Read;
        let id = self.invoke(0, Op { key, action, asked }, at);
        self.complete(id, versions, at);
    }

    /// Checks all levels from the last loss of a disk on. If each acknowledged write has more
    /// copies than were lost, also checks the promises about such writes over the whole run.
    pub(crate) fn check(&self, setup: &Setup) -> Result<(), InvariantViolation> {
        let Some(last) = self.losses.last() else {
            return self.check_since(Instant::ZERO, setup, |level| level);
        };
        self.check_since(*last, setup, |level| level)?;
        let write = setup.quorums.write;
        if self.losses.len() >= write {
            return Ok(());
        }
        self.check_since(Instant::ZERO, setup, |level| match level {
            Checked::Converged => Checked::Regular,
            // A replica on an older copy waits only half of a time-out for the other copies.
            _ if self.has_older_copy && setup.faults != Faults::OnlyLostDisks => Checked::Eventual,
            // What a plain read returns may be on R replicas only.
            Checked::Strong if write <= setup.quorums.copies.count() / 2 + 1 => level,
            Checked::Strong | Checked::Regular => Checked::Regular,
            Checked::Causal | Checked::ReadYourWrites => Checked::ReadYourWrites,
            _ => Checked::Eventual,
        })
    }

    fn check_since(
        &self,
        since: Instant,
        setup: &Setup,
        weaken: impl Fn(Checked) -> Checked,
    ) -> Result<(), InvariantViolation> {
        let access = |op: &Op| Access {
            key: op.key,
            action: op.action,
            level: weaken(promised(setup, op.asked)),
        };
        check_levels(&self.history, since, access).map_err(|mut violation| {
            violation.evidence += &format!("\n{setup:?}\nlosses at {:?}", self.losses);
            violation
        })
    }
}

/// Returns the level that the documentation promises.
fn promised(setup: &Setup, asked: Asked) -> Checked {
    let quorums = &setup.quorums;
    let is_fixed = setup.changes == Changes::None;
    let overlap = quorums.overlap && is_fixed;
    match asked {
        Asked::AtRest => Checked::Converged,
        Asked::Session(Level::Strong) if overlap => Checked::Strong,
        Asked::Plain if overlap && quorums.reads_overlap => Checked::Strong,
        Asked::Plain if overlap => Checked::Regular,
        Asked::Session(Level::Causal) if is_fixed => Checked::Causal,
        Asked::Session(Level::ReadYourWrites) if is_fixed => Checked::ReadYourWrites,
        Asked::Session(Level::MonotonicReads) if is_fixed => Checked::MonotonicReads,
        Asked::Session(Level::MonotonicWrites) => Checked::MonotonicWrites,
        Asked::Session(Level::WritesFollowReads) => Checked::WritesFollowReads,
        Asked::Plain | Asked::Session(_) | Asked::Survivor => Checked::Eventual,
    }
}
