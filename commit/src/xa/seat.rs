//! The content of a seat.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::codec::formats::decode_version;
use synod_core::{Decode, DecodeError, Encode, NodeId};

use super::evidence::Evidence;
use super::outcome::Answer;
use super::status::Incident;
use super::xid::Xid;
use crate::protocol::{FORMAT, Record, Saved, TransactionId};

/// The seats of a log. Their numbers are the coordinators' ids, and those of the parties follow.
pub(super) const SEATS: u64 = 4096;

/// The unreadable seats that a process passes over, so that one damaged record does not prevent every start.
pub(super) const MAX_SKIPPED: u64 = 2;

const MAX_DOUBTS: usize = 2048;
const MAX_INCIDENTS: usize = 32;

/// The value of a seat's register. It is written as a whole, so it has only what is unfinished or unusual.
#[derive(Clone, Debug, Default)]
pub(super) struct Seat {
    /// The label of the holder, or `None` after a release.
    pub(super) holder: Option<String>,
    pub(super) lease: Duration,
    /// The parties that may have a branch of this seat. Their positions number the participants in `saved`.
    pub(super) parties: Vec<Arc<str>>,
    pub(super) saved: Saved,
    pub(super) evidence: Evidence,
    /// The start and sequence of each closed commit that may have been reported as in doubt.
    doubts: BTreeSet<(u64, u64)>,
    /// The greatest one that was removed.
    forgotten: (u64, u64),
    pub(super) incidents: VecDeque<Incident>,
}

impl Seat {
    pub(super) fn node_of(&self, party: &str) -> Option<NodeId> {
        let position = self.parties.iter().position(|name| **name == *party)?;
        Some(NodeId(SEATS + position as u64))
    }

    pub(super) fn name_of(&self, node: NodeId) -> Arc<str> {
        let position = node.0.checked_sub(SEATS);
        let name = position.and_then(|position| self.parties.get(usize::try_from(position).ok()?));
        name.cloned().unwrap_or_default()
    }

    pub(super) fn start(&self) -> u64 {
        self.saved.started.map_or(0, |first| first.start)
    }

    /// Returns whether this log has begun the transaction, and so would have its commit.
    pub(super) fn has_begun(&self, id: TransactionId) -> bool {
        self.has_commit(id) || (id.start <= self.start() && self.evidence.has_reserved(id))
    }

    pub(super) fn receipt(&self, xid: &Xid) -> Option<u128> {
        let key = (xid.transaction.sequence, self.node_of(&xid.party)?);
        self.evidence.receipts.get(&key).copied()
    }

    /// Returns whether the seat has the commit, open or remembered.
    pub(super) fn has_commit(&self, id: TransactionId) -> bool {
        self.saved.committed.contains_key(&id) || self.doubts.contains(&(id.start, id.sequence))
    }

    pub(super) fn remember_commit(&mut self, id: TransactionId) {
        self.doubts.insert((id.start, id.sequence));
        if self.doubts.len() > MAX_DOUBTS {
            let oldest = self.doubts.pop_first();
            self.forgotten = self.forgotten.max(oldest.unwrap_or_default());
        }
    }

    pub(super) fn add_incident(&mut self, incident: Incident) {
        if !self.incidents.contains(&incident) {
            self.incidents.push_back(incident);
        }
        if self.incidents.len() > MAX_INCIDENTS {
            // Any crash may cause many that are unproven, and they must not displace a known split.
            let unproven = self.incidents.iter().position(Incident::is_unproven);
            self.incidents.remove(unproven.unwrap_or(0));
        }
    }

    pub(super) fn forget_history(&mut self) {
        let latest = self.doubts.pop_last();
        self.forgotten = self.forgotten.max(latest.unwrap_or_default());
        self.doubts.clear();
        self.incidents.clear();
    }

    /// Returns the answer of this value, which may not be chosen.
    pub(super) fn own_answer(&self, id: TransactionId) -> Answer {
        if self.has_commit(id) {
            Answer::Committed
        } else if (id.start, id.sequence) <= self.forgotten || !self.has_begun(id) {
            Answer::Unknown
        } else if id.start < self.start() || self.holder.is_none() {
            Answer::RolledBack
        } else {
            Answer::Pending
        }
    }
}

impl Encode for Seat {
    fn encode(&self, out: &mut BytesMut) {
        FORMAT.encode(out);
        self.holder.encode(out);
        (self.lease.as_millis() as u64).encode(out);
        Vec::from_iter(self.parties.iter().map(|name| String::from(&**name))).encode(out);
        Vec::from_iter(self.saved.records().chain(self.evidence.records())).encode(out);
        (Vec::from_iter(self.doubts.iter().copied()), self.forgotten).encode(out);
        let fields = |incident: &Incident| (incident.transaction, incident.text.clone());
        Vec::from_iter(self.incidents.iter().map(fields)).encode(out);
    }
}

impl Decode for Seat {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        decode_version(input, "seat", FORMAT)?;
        let (holder, lease_ms) = Decode::decode(input)?;
        let parties = Vec::<String>::decode(input)?;
        let records = Vec::<Record>::decode(input)?;
        Ok(Self {
            holder,
            lease: Duration::from_millis(lease_ms),
            parties: parties.into_iter().map(Arc::from).collect(),
            evidence: Evidence::from_records(&records),
            saved: records.into_iter().collect(),
            doubts: Vec::decode(input)?.into_iter().collect(),
            forgotten: Decode::decode(input)?,
            incidents: Vec::decode(input)?
                .into_iter()
                .map(|(transaction, text)| Incident { transaction, text })
                .collect(),
        })
    }
}
