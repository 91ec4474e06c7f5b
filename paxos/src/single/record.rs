//! Durable records, and the state that a restart reads from them.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem::discriminant;

use synod_core::NodeId;
use synod_core::journal::Journaled;
use synod_core::machine::StorageId;
use synod_core::replication::StartMarkers;
use synod_quorum::PaxosQuorums;

use super::{RestoreError, Value};
use crate::Ballot;

/// A vote of an acceptor.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Vote {
    /// The ballot in which it was cast.
    pub ballot: Ballot,
    /// The value that it is for.
    pub value: Value,
}

/// A unit of data to make durable. A record replaces the earlier one of its kind. A storage keeps
/// all of them in order, or the latest of each kind ([`Record::Known`]: of each node) in any order
/// after [`Record::Storage`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Record {
    /// The first record of every storage: its node and its id.
    Storage {
        /// The node.
        node: NodeId,
        /// The storage id.
        generation: StorageId,
    },
    /// The highest ballot that the proposer has used or reserved.
    Ballot(Ballot),
    /// The acceptor votes in no ballot lower than this one.
    Promised(Ballot),
    /// The acceptor has voted, and votes in no ballot lower than `promised`.
    Voted {
        /// The vote.
        vote: Vote,
        /// The promise that was made with the vote.
        promised: Ballot,
    },
    /// A value was chosen.
    Chosen(Value),
    /// The id of a peer's storage, as of the first contact.
    Known {
        /// The peer.
        node: NodeId,
        /// The storage id.
        generation: StorageId,
    },
    /// This storage replaces a lost one, or is an older copy. The node never votes or proposes
    /// again.
    Fenced {
        /// The storage id that a peer knows.
        known: StorageId,
    },
    /// The markers by which nodes recognise an older copy of a storage.
    Markers(StartMarkers),
    /// The acceptors and their quorums, which every later start must have.
    Quorums(Box<PaxosQuorums>),
}

impl Record {
    fn replaces(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::Known { node, .. }, Self::Known { node: other, .. }) => node == other,
            // A second id is a fault, which the next start must see.
            (Self::Storage { .. }, _) => false,
            _ => discriminant(self) == discriminant(earlier),
        }
    }
}

impl Journaled for Record {
    const KIND: &str = "synod-paxos decree 1";
    /// The latest record of each kind, in the order in which they were written.
    type State = Vec<Self>;

    fn apply(self, state: &mut Vec<Self>) {
        state.retain(|earlier| !self.replaces(earlier));
        state.push(self);
    }

    fn records(state: &Vec<Self>) -> impl Iterator<Item = Self> {
        state.iter().cloned()
    }
}

/// The state that results from all records of a storage.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Saved {
    pub(crate) generation: StorageId,
    pub(crate) ballot: Ballot,
    pub(crate) promised: Ballot,
    pub(crate) vote: Option<Vote>,
    pub(crate) chosen: Option<Value>,
    pub(crate) known: Vec<(NodeId, StorageId)>,
    pub(crate) fenced: Option<StorageId>,
    pub(crate) markers: Option<StartMarkers>,
    pub(crate) quorums: Option<Box<PaxosQuorums>>,
}

impl Saved {
    /// Returns the state of a storage that contains only its id.
    pub(crate) const fn fresh(generation: StorageId) -> Self {
        Self {
            generation,
            ballot: Ballot::START,
            promised: Ballot::START,
            vote: None,
            chosen: None,
            known: Vec::new(),
            fenced: None,
            markers: None,
            quorums: None,
        }
    }

    /// Reads a storage. Returns `None` if it is empty.
    pub(crate) fn read(
        node: NodeId,
        records: impl IntoIterator<Item = Record>,
    ) -> Result<Option<Self>, RestoreError> {
        let mut saved: Option<Self> = None;
        for record in records {
            if let Record::Storage {
                node: found,
                generation,
            } = record
            {
                if found != node {
                    return Err(RestoreError::OtherNode { found, node });
                }
                if let Some(before) = &saved {
                    let before = before.generation;
                    return Err(RestoreError::Twice { before, generation });
                }
                saved = Some(Self::fresh(generation));
                continue;
            }
            match &mut saved {
                Some(saved) => saved.apply(record),
                None => return Err(RestoreError::Nameless),
            }
        }
        Ok(saved)
    }

    fn apply(&mut self, record: Record) {
        match record {
            Record::Storage { .. } => {}
            Record::Ballot(ballot) => self.ballot = self.ballot.max(ballot),
            Record::Promised(ballot) => self.promised = self.promised.max(ballot),
            Record::Voted { vote, promised } => {
                self.promised = self.promised.max(promised);
                self.vote = Some(vote);
            }
            Record::Chosen(value) => self.chosen = Some(value),
            Record::Known { node, generation } => {
                match self.known.binary_search_by_key(&node, |(peer, _)| *peer) {
                    Ok(place) => self.known[place].1 = generation,
                    Err(place) => self.known.insert(place, (node, generation)),
                }
            }
            Record::Fenced { known } => self.fenced = Some(known),
            Record::Markers(markers) => self.markers = Some(markers),
            Record::Quorums(quorums) => self.quorums = Some(quorums),
        }
    }
}
