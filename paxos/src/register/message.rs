//! Messages between nodes.

use alloc::boxed::Box;
use alloc::vec::Vec;

use synod_core::NodeId;
use synod_core::machine::StorageId;

use crate::Ballot;
use crate::register::{Configuration, Key, State, Vote};

/// A message with the sender's storage id and epoch.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// The id of the sender's storage. A node that returns with another storage has lost its
    /// promises and does not know which ballots it has used.
    #[cfg_attr(feature = "serde", serde(rename = "generation"))]
    pub storage: StorageId,
    /// The epoch of the sender's configuration, or `None` if it has no configuration yet.
    pub epoch: Option<u64>,
    /// The content.
    #[doc(hidden)]
    pub body: Body,
}

/// The content of a message (CASPaxos §2.2). Answers repeat the key and ballot of the request, so
/// that late answers are recognised.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Body {
    /// A proposer asks for a promise and for the acceptor's vote.
    Prepare {
        /// The register.
        key: Key,
        /// The sender's ballot.
        ballot: Ballot,
        /// The number of earlier requests with this ballot, for other changes.
        asked: u64,
    },
    /// An acceptor promises to accept nothing in a lower ballot.
    Promised {
        /// The register.
        key: Key,
        /// The ballot of the request.
        ballot: Ballot,
        /// The number of the request.
        asked: u64,
        /// The acceptor's vote, or its floor if it has none.
        held: Held,
    },
    /// A proposer asks for a vote.
    Accept(Box<Accept>),
    /// An acceptor has accepted the proposal.
    Accepted {
        /// The register.
        key: Key,
        /// The ballot of the request.
        ballot: Ballot,
    },
    /// An acceptor refuses a request: a conflict in the paper, or lack of room.
    Refused {
        /// The register.
        key: Key,
        /// The phase of the request.
        phase: Phase,
        /// The ballot of the request.
        ballot: Ballot,
        /// The reason.
        why: Nack,
    },
    /// Asks an acceptor to remove a tombstone that every acceptor has accepted in this ballot.
    Purge {
        /// The register.
        key: Key,
        /// The ballot of the tombstone.
        ballot: Ballot,
    },
    /// The acceptor has removed the tombstone or has something newer.
    Purged {
        /// The register.
        key: Key,
        /// The ballot of the request.
        ballot: Ballot,
    },
    /// Asks an acceptor for the next registers for which it has a vote.
    List {
        /// The last register of the previous page.
        after: Option<Key>,
    },
    /// One page of an acceptor's registers.
    Keys(Box<Page>),
    /// The sender has an older configuration and asks for the current one.
    Behind,
    /// The sender's configuration, which was chosen.
    Configuration(Box<Configuration>),
    /// The sender knows another storage of the receiver.
    Stranger {
        /// The storage id that the sender knows.
        known: StorageId,
    },
}

/// A proposal.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Accept {
    /// The register.
    pub key: Key,
    /// The sender's ballot.
    pub ballot: Ballot,
    /// The proposed content.
    pub state: State,
    /// The sender's next ballot. Acceptance is also a promise of it, which saves a prepare
    /// (§2.2.1).
    pub next: Ballot,
}

/// One page of the registers for which an acceptor has a vote.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Page {
    /// The last register of the previous page, as in the request.
    pub after: Option<Key>,
    /// The registers in ascending order.
    pub keys: Vec<Key>,
    /// Whether this is the last page.
    pub end: bool,
    /// The acceptor's promise for every absent register.
    pub floor: Ballot,
}

/// An acceptor's answer about the content of a register.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Held {
    /// Its latest vote.
    Vote(Vote),
    /// No vote. The acceptor may have removed one with a ballot up to this one.
    Nothing(Ballot),
}

/// A phase of a round.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Phase {
    /// Prepare.
    One,
    /// Accept.
    Two,
}

/// The reason why an acceptor refuses a request.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Nack {
    /// It has promised or accepted this ballot.
    Promised(Ballot),
    /// It has no room for another register or a longer value.
    Full,
}

impl Message {
    /// Whether a correct node `from` can have sent this message.
    pub(crate) fn is_plausible(&self, from: NodeId) -> bool {
        /// No cluster reaches this epoch in its lifetime.
        const LAST_EPOCH: u64 = 1 << 62;
        let sane = |ballot: &Ballot| ballot.round <= Ballot::LAST_ROUND && !ballot.is_fast();
        let mine = |ballot: &Ballot| sane(ballot) && ballot.proposer == from && ballot.round > 0;
        self.epoch.is_none_or(|epoch| epoch <= LAST_EPOCH)
            && match &self.body {
                Body::Prepare { ballot, .. } => mine(ballot),
                Body::Accept(accept) => {
                    mine(&accept.ballot)
                        && mine(&accept.next)
                        && accept.next > accept.ballot
                        && accept.state.is_of(accept.ballot)
                }
                Body::Promised { ballot, held, .. } => {
                    sane(ballot)
                        && match held {
                            Held::Vote(vote) => {
                                vote.ballot <= *ballot
                                    && vote.epoch <= LAST_EPOCH
                                    && vote.state.is_of(vote.ballot)
                            }
                            Held::Nothing(floor) => floor <= ballot,
                        }
                }
                Body::Refused { ballot, why, .. } => {
                    sane(ballot)
                        && match why {
                            Nack::Promised(promised) => sane(promised) && promised >= ballot,
                            Nack::Full => true,
                        }
                }
                Body::Accepted { ballot, .. } | Body::Purged { ballot, .. } => sane(ballot),
                Body::Purge { key, ballot } => *key != Key::Configuration && sane(ballot),
                Body::Keys(page) => {
                    let first = page.keys.first();
                    page.keys.windows(2).all(|pair| pair[0] < pair[1])
                        && first.is_none_or(|first| Some(first) > page.after.as_ref())
                        && sane(&page.floor)
                }
                Body::Configuration(configuration) => {
                    configuration.epoch() <= LAST_EPOCH && sane(&configuration.floor())
                }
                Body::List { .. } | Body::Behind | Body::Stranger { .. } => true,
            }
    }
}

impl State {
    /// Whether this content can have been proposed in `ballot`: it was made in this ballot or an
    /// earlier one, from a content of a ballot before that.
    fn is_of(&self, ballot: Ballot) -> bool {
        let before = match self.before {
            super::Before::Version(before) | super::Before::Nothing(before) => before,
        };
        let made =
            self.version <= ballot && (self.version == Ballot::START || before <= self.version);
        let unmade = self.version == Ballot::START && self.value.is_some();
        made && before <= ballot && !unmade
    }
}
