//! Configurations: the voters with their quorums, and the learners.

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use synod_core::machine::StorageId;
use synod_core::replication::Members;
use synod_core::{Change, Decode, DecodeError, Encode, NodeId, Refusal};
use synod_quorum::{NodeSet, PaxosQuorums, Quorum};

use super::ConfigError;
use crate::{Ballot, quorums};

mod open;
mod voters;

pub(crate) use open::OpenConfigs;
pub(crate) use voters::stops;

/// The number of a set of voters. The founding voters have epoch 0, and each change of the voters begins the next
/// epoch (the *epoch-number* of Liskov and Cowling, *Viewstamped Replication Revisited*, §7). A log has one set of
/// voters for each epoch, because each stop-sign is chosen in a slot of the last epoch. Learners may change within an
/// epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Epoch(pub u64);

impl Epoch {
    /// Returns the next epoch.
    pub(crate) const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A configuration: the voters with the quorums of both phases, and the learners.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Membership {
    epoch: Epoch,
    /// `None` on a node that joins and does not know the voters yet.
    phases: Option<PaxosQuorums>,
    learners: Vec<NodeId>,
    /// The identities of the voters' storages, as far as the leader that proposed these voters knew them; ascending
    /// by node. Those of the founding voters are unknown.
    storages: Vec<(NodeId, StorageId)>,
}

impl Membership {
    /// Returns the configuration of a joining node, which knows no members.
    pub(crate) const fn unknown() -> Self {
        Self {
            epoch: Epoch(0),
            phases: None,
            learners: Vec::new(),
            storages: Vec::new(),
        }
    }

    pub(crate) fn majority(voters: Vec<NodeId>) -> Result<PaxosQuorums, ConfigError> {
        PaxosQuorums::majority(voters).map_err(|error| ConfigError::Voters(error.to_string()))
    }

    /// Returns majorities for classic rounds, and three quarters of the voters, rounded up, for fast rounds: the
    /// smallest fast quorums that any majority can tell apart (*Fast Paxos* §2.2, with N > 2F and N > 2E + F).
    pub(crate) fn fast(voters: Vec<NodeId>) -> Result<PaxosQuorums, ConfigError> {
        let wrong = |error: &dyn core::fmt::Display| ConfigError::Voters(error.to_string());
        let need = (3 * voters.len()).div_ceil(4);
        let majority = Quorum::majority(voters.clone()).map_err(|error| wrong(&error))?;
        let fast = Quorum::count(need, voters).map_err(|error| wrong(&error))?;
        PaxosQuorums::with_fast(&majority, &majority, &fast).map_err(|error| wrong(&error))
    }

    pub(crate) fn founding(
        phases: PaxosQuorums,
        learners: Vec<NodeId>,
    ) -> Result<Self, ConfigError> {
        let mut membership = Self {
            phases: Some(phases),
            ..Self::unknown()
        };
        for node in learners {
            if membership.contains(node) {
                return Err(ConfigError::Duplicate { node });
            }
            membership.add_learner(node);
        }
        Ok(membership)
    }

    fn add_learner(&mut self, node: NodeId) {
        let position = self.learners.partition_point(|learner| *learner < node);
        self.learners.insert(position, node);
    }

    /// Returns the epoch of these voters.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns whether this configuration may follow `before` in a log: it has the same voters, or those of the next
    /// epoch.
    pub(crate) fn follows(&self, before: &Self) -> bool {
        let same = before.phases.is_none() || self.phases == before.phases;
        self.epoch == before.epoch.next() || (self.epoch == before.epoch && same)
    }

    /// Returns the quorums, if this node knows the voters.
    #[must_use]
    pub const fn phases(&self) -> Option<&PaxosQuorums> {
        self.phases.as_ref()
    }

    /// Returns the voters in ascending order.
    #[must_use]
    pub fn voters(&self) -> &[NodeId] {
        self.phases.as_ref().map_or(&[], PaxosQuorums::members)
    }

    /// Returns those of `nodes` that vote, as a set for the quorum systems.
    pub(crate) fn voter_set(&self, nodes: impl IntoIterator<Item = NodeId>) -> NodeSet {
        let phases = self.phases.as_ref();
        phases.map_or(NodeSet::EMPTY, |phases| phases.phase1().set(nodes))
    }

    /// Returns the nodes that receive the log and do not vote, in ascending order.
    #[must_use]
    pub fn learners(&self) -> &[NodeId] {
        &self.learners
    }

    /// Returns whether `node` votes.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters().binary_search(&node).is_ok()
    }

    /// Returns whether `node` is a voter or a learner.
    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.binary_search(&node).is_ok()
    }

    /// Returns all members except `node`, in ascending order.
    pub(crate) fn others(&self, node: NodeId) -> Vec<NodeId> {
        let all = self.voters().iter().chain(&self.learners);
        let mut all: Vec<NodeId> = all.copied().filter(|member| *member != node).collect();
        all.sort_unstable();
        all
    }

    /// Returns the identity of the storage with which `node` votes, if it was known when `node` became a voter.
    pub(crate) fn storage_of(&self, node: NodeId) -> Option<StorageId> {
        let position = self.storages.binary_search_by_key(&node, |(node, _)| *node);
        position.ok().map(|position| self.storages[position].1)
    }

    /// Returns the configuration after `change`. `storages` are the known storages of new voters.
    pub(crate) fn after(
        &self,
        change: &Change,
        storages: &[(NodeId, StorageId)],
    ) -> Result<Self, Refusal> {
        let mut next = self.clone();
        match change {
            Change::AddLearner(node) if self.contains(*node) => {
                return Err(Refusal::BadChange {
                    node: *node,
                    rule: "is a member already",
                });
            }
            Change::AddLearner(node) => next.add_learner(*node),
            Change::RemoveLearner(node) => match self.learners.binary_search(node) {
                Ok(position) => {
                    next.learners.remove(position);
                }
                Err(_) => {
                    return Err(Refusal::BadChange {
                        node: *node,
                        rule: "is not a learner",
                    });
                }
            },
            Change::Voters(voters) => return self.with_voters(voters, storages),
            Change::Quorums(encoded) => return self.with_quorums(encoded, storages),
            _ => return Err(Refusal::Unsupported("this kind of change")),
        }
        Ok(next)
    }

    pub(crate) fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }
}

impl Members for Membership {
    fn voters(&self) -> &[NodeId] {
        self.voters()
    }

    fn learners(&self) -> &[NodeId] {
        self.learners()
    }

    /// Returns the storages with which voters vote, as far as they were known when the nodes became voters.
    fn storages(&self) -> &[(NodeId, StorageId)] {
        &self.storages
    }
}

/// Version 1: the encoded quorums of phase 1, of phase 2 and of fast rounds, as far as known, then the learners.
/// Version 2 begins with the epoch and the voters' storages. It is used for all configurations except the founding
/// one, so each has one encoding.
impl Encode for Membership {
    fn encode(&self, out: &mut BytesMut) {
        if self.epoch == Epoch(0) {
            1_u8.encode(out);
        } else {
            2_u8.encode(out);
            self.epoch.0.encode(out);
            self.storages.encode(out);
        }
        self.phases.is_some().encode(out);
        if let Some(phases) = &self.phases {
            quorums::encode(phases, out);
        }
        self.learners.encode(out);
    }
}

impl Decode for Membership {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let what = "membership";
        let (epoch, storages) = match u8::decode(input)? {
            1 => (0, Vec::new()),
            2 => match u64::decode(input)? {
                0 | Ballot::LAST_ROUND.. => {
                    let why = "has an epoch that is none";
                    return Err(DecodeError::Invalid { what, why });
                }
                epoch => (epoch, Decode::decode(input)?),
            },
            found => {
                return Err(DecodeError::Version {
                    what,
                    found,
                    supported: 2,
                });
            }
        };
        let phases = if bool::decode(input)? {
            Some(quorums::decode(input)?)
        } else {
            None
        };
        let learners = Vec::<NodeId>::decode(input)?;
        let membership = Self {
            epoch: Epoch(epoch),
            phases,
            learners,
            storages,
        };
        let learners = membership.learners.as_slice();
        if !learners.is_sorted_by(|a, b| a < b) {
            let why = "names learners out of order";
            return Err(DecodeError::Invalid { what, why });
        }
        if learners.iter().any(|node| membership.is_voter(*node)) {
            let why = "names a node twice";
            return Err(DecodeError::Invalid { what, why });
        }
        let storages = membership.storages.as_slice();
        let of_voters = storages.iter().all(|(node, _)| membership.is_voter(*node));
        if !of_voters || !storages.is_sorted_by(|a, b| a.0 < b.0) {
            let why = "names storages of others than voters or out of order";
            return Err(DecodeError::Invalid { what, why });
        }
        Ok(membership)
    }
}

/// The configurations in a log. Each is in force in the slots after the one that chose it.
pub(crate) type History = synod_core::replication::ConfigHistory<Membership>;

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(phase1: u64, phase2: u64, fast: u64) -> bool {
        let count = |need: usize, nodes: u64| {
            let quorum = Quorum::count(need, (1..=nodes).map(NodeId));
            Bytes::from(quorum.expect("a count").encode())
        };
        let mut out = BytesMut::new();
        1_u8.encode(&mut out);
        Some(count(phase1 as usize, phase1)).encode(&mut out);
        count(1, phase2).encode(&mut out);
        Some(count(fast as usize, fast)).encode(&mut out);
        Vec::<NodeId>::new().encode(&mut out);
        Membership::decode_all(out.freeze()).is_ok()
    }

    /// Found by fuzzing: fast quorums over fewer members were accepted, and encoded over all members.
    #[test]
    fn a_membership_has_one_encoding() {
        assert!(decoded(4, 4, 4));
        for (phase1, phase2, fast) in [(3, 4, 4), (4, 3, 4), (4, 4, 3)] {
            assert!(!decoded(phase1, phase2, fast), "{phase1} {phase2} {fast}");
        }
    }
}
