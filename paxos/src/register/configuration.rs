//! Configurations: the acceptors and their quorums, and the steps that change them.
//!
//! A configuration is the value of a register ([`Key::Configuration`](crate::register::Key)), so
//! each epoch has only one, whichever nodes request steps. Acceptors only answer messages of their
//! own epoch, and never return to an earlier one.
//!
//! Why a step loses no chosen value (CASPaxos §2.3; Howard et al., *Flexible Paxos*, 2016; Lamport,
//! Malkhi, Zhou, *Vertical Paxos*, 2009): read the epoch as the highest part of each ballot. Votes
//! are compared by epoch, then by ballot. The result is one Paxos in which each ballot has its own
//! quorums. It is safe if each phase-1 quorum intersects every phase-2 quorum with which a lower
//! ballot may have chosen a value:
//!
//! 1. [`Configuration::step`] proves that the new phase-1 quorums intersect the new phase-2 quorums
//!    and those of the previous configuration.
//! 2. Values of earlier epochs may be chosen by older phase-2 quorums, which point 1 does not
//!    cover. The configuration keeps these as [`unsettled`](Configuration::unsettled), and a step
//!    must intersect them, too. [`Step::Settle`] is the paper's rescan: it chooses each state again
//!    in the current epoch and then removes the old quorums. The paper warns in §2.3.2 that
//!    acceptors replaced one after the other can lose all data. Here such a step lacks the proof
//!    and is refused.
//! 3. A node that joins starts empty, even if it was an acceptor before ([`Member::since`]),
//!    because a register may have been purged while it was away. So a node of an unsettled quorum
//!    must not join.
//! 4. After a purge, only the floors of the register's acceptors are left (`purge.rs`). By 1 and 2,
//!    every phase-1 quorum has one of them as long as their quorums are unsettled. When these are
//!    settled, the highest floor of a phase-1 quorum goes into the configuration
//!    ([`Configuration::floor`]), and all its acceptors adopt it. Otherwise, after the last of
//!    these acceptors is replaced, a purged register could be created again with a lower version
//!    than before, and a fencing number would decrease.
//!
//! In the paper, proposers change their quorums one after the other, so old and new quorums are in
//! use at the same time and must intersect in both directions. With epochs, one direction is
//! enough.

use alloc::vec;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use synod_core::codec::formats::decode_version;
use synod_core::{Decode, DecodeError, Encode, NodeId};
use synod_quorum::{PaxosQuorums, Quorum, QuorumError, SystemError};

use crate::Ballot;

/// An acceptor of a configuration.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Member {
    /// The node.
    pub node: NodeId,
    /// The epoch in which it joined. It has been an acceptor since.
    pub since: u64,
}

/// The acceptors and quorums of one epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Configuration {
    epoch: u64,
    phases: PaxosQuorums,
    members: Vec<Member>,
    unsettled: Vec<Quorum>,
    floor: Ballot,
}

/// A change of the configuration.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Step {
    /// Replaces the acceptors or the quorums.
    Phases(PaxosQuorums),
    /// Chooses every state again with the current quorums (the paper's rescan), so that no chosen
    /// value depends on earlier ones.
    Settle,
}

/// The reason why a step is refused. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StepError {
    /// A later ballot could miss a chosen value.
    #[error("what was chosen would be lost: {0}")]
    Loses(SystemError),
    /// A chosen value may depend on the node's earlier content, and a node joins empty.
    #[error("{node} cannot come back before the configuration is settled")]
    TooEarly {
        /// The node.
        node: NodeId,
    },
    /// Too many earlier quorum systems are unsettled.
    #[error("{count} earlier quorum systems are unsettled, the limit is {limit}: settle first")]
    Unsettled {
        /// The number of unsettled quorum systems.
        count: usize,
        /// The limit.
        limit: usize,
    },
    /// The step changes nothing.
    #[error("the step changes nothing")]
    Nothing,
}

impl Configuration {
    /// The maximum number of earlier quorum systems that may be unsettled.
    pub const MAX_UNSETTLED: usize = 4;

    /// The maximum length of an encoded configuration, in bytes.
    pub(crate) const MAX_BYTES: usize = 1 << 16;

    /// Returns the configuration of a new cluster, in epoch 0.
    #[must_use]
    pub fn founding(phases: PaxosQuorums) -> Self {
        let phases = classic(&phases).unwrap_or(phases);
        let member = |node: &NodeId| Member {
            node: *node,
            since: 0,
        };
        let members = phases.members().iter().map(member).collect();
        Self {
            epoch: 0,
            phases,
            members,
            unsettled: Vec::new(),
            floor: Ballot::START,
        }
    }

    /// Returns a configuration in which any majority of `nodes` is a quorum of both phases, in
    /// epoch 0.
    ///
    /// # Errors
    ///
    /// There is no node, a node is named twice, or there are too many.
    pub fn majority(nodes: impl IntoIterator<Item = NodeId>) -> Result<Self, QuorumError> {
        PaxosQuorums::majority(nodes).map(Self::founding)
    }

    /// Returns the number of steps since the cluster was founded.
    #[must_use]
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the quorums.
    #[must_use]
    pub const fn phases(&self) -> &PaxosQuorums {
        &self.phases
    }

    /// Returns the acceptors, sorted by node.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the epoch in which `node` joined, if it is an acceptor.
    #[must_use]
    pub fn member_since(&self, node: NodeId) -> Option<u64> {
        let place = self.members.binary_search_by_key(&node, |it| it.node);
        place.ok().map(|place| self.members[place].since)
    }

    /// Returns the phase-2 quorums of earlier epochs on which a chosen value may still depend.
    #[must_use]
    pub fn unsettled(&self) -> &[Quorum] {
        &self.unsettled
    }

    /// Returns the promise of all acceptors for every absent register. It ensures that a register
    /// that was purged before the last rescan is not created again with a lower version.
    #[must_use]
    pub const fn floor(&self) -> Ballot {
        self.floor
    }

    pub(crate) fn raise_floor(&mut self, floor: Ballot) {
        self.floor = self.floor.max(floor);
    }

    /// Returns the configuration after a step. For [`Step::Settle`] this method does not do the
    /// rescan: the node does it first.
    ///
    /// # Errors
    ///
    /// Returns [`StepError`] if the quorums are not proved to intersect as the argument at the top
    /// of this file requires.
    pub fn step(&self, step: &Step) -> Result<Self, StepError> {
        match step {
            Step::Phases(phases) => self.with_phases(phases),
            Step::Settle if self.unsettled.is_empty() => Err(StepError::Nothing),
            Step::Settle => Ok(Self {
                epoch: self.epoch + 1,
                unsettled: Vec::new(),
                ..self.clone()
            }),
        }
    }

    fn with_phases(&self, phases: &PaxosQuorums) -> Result<Self, StepError> {
        let phases = &classic(phases).map_err(StepError::Loses)?;
        if *phases == self.phases {
            return Err(StepError::Nothing);
        }
        let mut unsettled = self.unsettled.clone();
        if *phases.phase2() != *self.phases.phase2() && !unsettled.contains(self.phases.phase2()) {
            unsettled.push(self.phases.phase2().clone());
        }
        for old in &unsettled {
            PaxosQuorums::new(phases.phase1(), old).map_err(StepError::Loses)?;
        }
        if unsettled.len() > Self::MAX_UNSETTLED {
            return Err(StepError::Unsettled {
                count: unsettled.len(),
                limit: Self::MAX_UNSETTLED,
            });
        }
        let epoch = self.epoch + 1;
        let mut members = Vec::with_capacity(phases.members().len());
        for &node in phases.members() {
            let since = self.member_since(node);
            if since.is_none() && unsettled.iter().any(|old| old.position(node).is_some()) {
                return Err(StepError::TooEarly { node });
            }
            members.push(Member {
                node,
                since: since.unwrap_or(epoch),
            });
        }
        Ok(Self {
            epoch,
            phases: phases.clone(),
            members,
            unsettled,
            floor: self.floor,
        })
    }

    /// Returns the next step towards `target`, or `None` if it is in use and settled.
    ///
    /// This takes at most four steps. If one step is not enough (CASPaxos §2.3.1, from an odd to an
    /// even number), the first step leads to phase-2 quorums that are quorums of both the old and
    /// the new system, and a rescan follows.
    ///
    /// # Errors
    ///
    /// Returns [`StepError`] if no such sequence can be proved safe.
    pub fn toward(&self, target: &PaxosQuorums) -> Result<Option<Step>, StepError> {
        if self.phases == *target {
            return Ok((!self.unsettled.is_empty()).then_some(Step::Settle));
        }
        let direct = Step::Phases(target.clone());
        if self.step(&direct).is_ok() {
            return Ok(Some(direct));
        }
        if !self.unsettled.is_empty() {
            return Ok(Some(Step::Settle));
        }
        let both = Quorum::joint(self.phases.phase2(), target.phase2())
            .map_err(|error| StepError::Loses(error.into()))?;
        let between = PaxosQuorums::new(self.phases.phase1(), &both).map_err(StepError::Loses)?;
        let step = Step::Phases(between);
        self.step(&step).map(|_| Some(step))
    }
}

/// Format version 1.
impl Encode for Configuration {
    fn encode(&self, out: &mut BytesMut) {
        1_u8.encode(out);
        self.epoch.encode(out);
        put(self.phases.phase1(), out);
        put(self.phases.phase2(), out);
        let members = self.members.iter();
        let members: Vec<_> = members.map(|member| (member.node, member.since)).collect();
        members.encode(out);
        synod_core::codec::encode_len(self.unsettled.len(), out);
        self.unsettled.iter().for_each(|quorum| put(quorum, out));
        self.floor.encode(out);
    }
}

impl Decode for Configuration {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        decode_version(input, "configuration", 1)?;
        let epoch = u64::decode(input)?;
        let (phase1, phase2) = (take(input)?, take(input)?);
        let phases = PaxosQuorums::new(&phase1, &phase2)
            .map_err(|_| invalid("has quorums that do not meet"))?;
        let members: Vec<(NodeId, u64)> = Vec::decode(input)?;
        let named = members.iter().map(|(node, _)| node);
        if !named.eq(phases.members()) || members.iter().any(|(_, since)| *since > epoch) {
            return Err(invalid("names other members than its quorums"));
        }
        let count = synod_core::codec::decode_count(input, "unsettled quorums")?;
        if count > Self::MAX_UNSETTLED {
            return Err(DecodeError::TooLong {
                what: "unsettled quorums",
                len: count as u64,
                limit: Self::MAX_UNSETTLED as u64,
            });
        }
        let mut unsettled = vec![];
        for _ in 0..count {
            unsettled.push(take(input)?);
        }
        let member = |(node, since)| Member { node, since };
        Ok(Self {
            epoch,
            phases,
            members: members.into_iter().map(member).collect(),
            unsettled,
            floor: Ballot::decode(input)?,
        })
    }
}

/// Removes the fast quorums: registers have no fast rounds.
fn classic(phases: &PaxosQuorums) -> Result<PaxosQuorums, SystemError> {
    match phases.fast() {
        Some(_) => PaxosQuorums::new(phases.phase1(), phases.phase2()),
        None => Ok(phases.clone()),
    }
}

fn put(quorum: &Quorum, out: &mut BytesMut) {
    Bytes::from(quorum.encode()).encode(out);
}

fn take(input: &mut Bytes) -> Result<Quorum, DecodeError> {
    let bytes = Bytes::decode(input)?;
    if bytes.len() > Configuration::MAX_BYTES {
        return Err(DecodeError::TooLong {
            what: "quorum system",
            len: bytes.len() as u64,
            limit: Configuration::MAX_BYTES as u64,
        });
    }
    Quorum::decode(&bytes).map_err(|_| invalid("has a quorum system that cannot be read"))
}

const fn invalid(why: &'static str) -> DecodeError {
    DecodeError::Invalid {
        what: "configuration",
        why,
    }
}
