//! Messages between nodes.

use synod_core::machine::StorageId;

use super::{Value, Vote};
use crate::Ballot;

/// A message with the id of the sender's storage.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// The id of the sender's storage. A node that returns with another storage has lost its
    /// promises.
    #[cfg_attr(feature = "serde", serde(rename = "generation"))]
    pub storage: StorageId,
    /// The content.
    #[doc(hidden)]
    pub body: Body,
}

/// The content of a message. The names in brackets are those of the papers.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Body {
    /// A proposer opens a ballot (1a).
    Prepare {
        /// The ballot.
        ballot: Ballot,
    },
    /// An acceptor promises to vote in no lower ballot (1b).
    Promise {
        /// The ballot.
        ballot: Ballot,
        /// The acceptor's latest vote, with the ballot in which it was cast.
        vote: Option<Vote>,
    },
    /// The proposer of a ballot asks for votes for a value (2a).
    Accept {
        /// The ballot.
        ballot: Ballot,
        /// The value.
        value: Value,
    },
    /// The coordinator of a fast ballot lets acceptors vote for any client's value (2a "any").
    Any {
        /// The ballot.
        ballot: Ballot,
    },
    /// A vote (2b). In a fast ballot it is also a [`Promise`](Self::Promise).
    Accepted {
        /// The vote.
        vote: Vote,
        /// The acceptor will vote in no ballot lower than this one.
        promised: Ballot,
    },
    /// An acceptor refuses a ballot, because it has promised a higher one (nack). This only saves
    /// time: safety does not depend on it.
    Refused {
        /// The ballot.
        ballot: Ballot,
        /// The acceptor's promise.
        promised: Ballot,
    },
    /// A client's value. An acceptor may vote for it in a fast ballot, and the distinguished
    /// proposer may propose it.
    Propose {
        /// The value.
        value: Value,
    },
    /// A value was chosen.
    Chosen {
        /// The value.
        value: Value,
    },
    /// A learner asks for the chosen value, or for the acceptor's latest vote if none is known.
    Ask,
    /// A learner asks a proposer for a new ballot, because the votes that it knows decide nothing.
    Complete,
    /// The sender knows another storage of the receiver, so the receiver has lost its promises.
    Stranger {
        /// The storage id that the sender knows.
        known: StorageId,
    },
}

/// Whether a ballot and, if it is fast, those in which its collisions are recovered are within the
/// last round. A vote in a fast ballot promises the recovery ballots, and a promise beyond the last
/// round would make the storage unreadable.
pub(crate) const fn may_open(ballot: Ballot) -> bool {
    let behind = if ballot.is_fast() { 3 } else { 0 };
    ballot.round <= Ballot::LAST_ROUND - behind
}

impl Message {
    /// Whether a correct node can have sent this message: rounds are within the limit, votes are
    /// below the promises that report them, and only fast ballots are open to any value.
    pub(crate) fn is_plausible(&self) -> bool {
        let within = |ballot: Ballot| ballot > Ballot::START && ballot.round <= Ballot::LAST_ROUND;
        let opens = |ballot: Ballot| ballot > Ballot::START && may_open(ballot);
        match &self.body {
            Body::Prepare { ballot } | Body::Accept { ballot, .. } => opens(*ballot),
            Body::Any { ballot } => opens(*ballot) && ballot.is_fast(),
            Body::Promise { ballot, vote } => {
                let vote = vote.as_ref().map(|vote| vote.ballot);
                within(*ballot) && vote.is_none_or(|vote| within(vote) && vote < *ballot)
            }
            Body::Accepted { vote, promised } => within(vote.ballot) && within(*promised),
            Body::Refused { ballot, promised } => {
                within(*ballot) && within(*promised) && promised > ballot
            }
            Body::Propose { .. }
            | Body::Chosen { .. }
            | Body::Ask
            | Body::Complete
            | Body::Stranger { .. } => true,
        }
    }
}
