//! The rules for the next set of voters.

use bytes::Bytes;
use synod_core::machine::StorageId;
use synod_core::replicated_log::{Entry, EntryKind};
use synod_core::{Decode, NodeId, Refusal};
use synod_quorum::{PaxosQuorums, Quorum};

use super::{Epoch, Membership};
use crate::quorums::decode_phases;

const INVALID_VOTERS: Refusal =
    Refusal::Unsupported("a set of voters that is empty, too large or names one twice");

impl Membership {
    /// Implements [`ReplicatedLog::is_quorum`](synod_core::ReplicatedLog::is_quorum).
    pub(crate) fn is_quorum(&self, voters: &[NodeId], nodes: &[NodeId]) -> bool {
        let has = |it: &Quorum| it.is_quorum(it.set(nodes.iter().copied()));
        // If the change would be refused, its caller learns that from the refusal.
        self.phases_of(voters)
            .map_or(true, |it| has(it.phase1()) && has(it.phase2()))
    }

    /// Returns the quorums of other voters: of the same kind, or with the same weights and groups.
    fn phases_of(&self, voters: &[NodeId]) -> Result<PaxosQuorums, Refusal> {
        let phases = self.phases.as_ref().ok_or(INVALID_VOTERS)?;
        if same_kind(phases, self.voters()).as_ref() == Some(phases) {
            return same_kind(phases, voters).ok_or(INVALID_VOTERS);
        }

        let with_members = || {
            let phase1 = phases.phase1().with_members(voters)?;
            let phase2 = phases.phase2().with_members(voters)?;
            match phases.fast() {
                Some(fast) => {
                    PaxosQuorums::with_fast(&phase1, &phase2, &fast.with_members(voters)?)
                }
                None => PaxosQuorums::new(&phase1, &phase2),
            }
            .ok()
        };
        with_members().ok_or(Refusal::Unsupported(
            "a change of voters whose quorums are not majorities",
        ))
    }

    /// Returns the next configuration, with these voters and quorums of the same kind. Voters that are not named
    /// become learners; learners that are named become voters. The same voters begin no epoch.
    pub(super) fn with_voters(
        &self,
        voters: &[NodeId],
        storages: &[(NodeId, StorageId)],
    ) -> Result<Self, Refusal> {
        let mut sorted = voters.to_vec();
        sorted.sort_unstable();
        if let Some(&node) = voters.iter().find(|node| !self.contains(**node)) {
            let rule = "must be a learner before it votes";
            return Err(Refusal::BadChange { node, rule });
        }
        if sorted.is_empty() || !sorted.is_sorted_by(|a, b| a < b) {
            return Err(INVALID_VOTERS);
        }
        if sorted == self.voters() {
            return Ok(self.clone());
        }

        let phases = self.phases_of(&sorted)?;
        let mut learners = [self.voters(), &self.learners].concat();
        learners.retain(|node| !sorted.contains(node));
        learners.sort_unstable();
        let known = |voter: &NodeId| {
            let of = storages.iter().find(|(node, _)| node == voter);
            let of = self.storage_of(*voter).or_else(|| of.map(|(_, of)| *of));
            of.map(|of| (*voter, of))
        };
        Ok(Self {
            storages: sorted.iter().filter_map(known).collect(),
            epoch: self.epoch.next(),
            phases: Some(phases),
            learners,
        })
    }

    /// Returns the next configuration, with other voters that have these quorums. Its epoch is a new instance of
    /// Paxos, so they need not intersect the present ones. `encoded` has the quorums of phase 1, of phase 2 and
    /// of fast rounds, which only Fast Paxos needs. For `synod`, which gives weights to the voters of a restored cluster.
    pub(super) fn with_quorums(
        &self,
        encoded: &[u8],
        storages: &[(NodeId, StorageId)],
    ) -> Result<Self, Refusal> {
        let is_fast = self.phases.as_ref().is_some_and(|it| it.fast().is_some());
        let parts = <(Bytes, (Bytes, Option<Bytes>))>::decode_all(Bytes::copy_from_slice(encoded));
        let phases = parts.ok().and_then(|(one, (two, fast))| {
            decode_phases(&one, &two, fast.as_ref().filter(|_| is_fast))
        });
        let invalid = Refusal::Unsupported("bytes that are not quorums for this kind of Paxos");
        let phases = phases.filter(|it| it.fast().is_some() == is_fast);
        let phases = phases.ok_or(invalid)?;
        let next = self.with_voters(phases.members(), storages)?;
        if next.epoch == self.epoch {
            // Within an epoch, quorums must intersect those of all earlier ballots.
            return Err(Refusal::Unsupported("a change of only the quorums"));
        }
        Ok(Self {
            phases: Some(phases),
            ..next
        })
    }
}

/// Returns majorities of `nodes`, and fast quorums if `phases` have any (Lamport, *Fast Paxos*, §3.1: three quarters,
/// rounded up).
fn same_kind(phases: &PaxosQuorums, nodes: &[NodeId]) -> Option<PaxosQuorums> {
    let quorums = match phases.fast() {
        None => Membership::majority(nodes.to_vec()),
        Some(_) => Membership::fast(nodes.to_vec()),
    };
    quorums.ok()
}

/// Returns whether `entry`, in a slot of `epoch`, is a stop-sign. A stop-sign has the next voters, and is the last
/// entry of its epoch.
pub(crate) fn stops(entry: &Entry, epoch: Epoch) -> bool {
    entry.kind == EntryKind::Config
        && Membership::decode_all(entry.payload.clone()).is_ok_and(|next| next.epoch > epoch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::{String, ToString};
    use alloc::vec;
    use alloc::vec::Vec;
    use synod_core::Change;

    fn of(voters: &[u64], learners: &[u64]) -> Membership {
        let nodes = |ids: &[u64]| ids.iter().map(|id| NodeId(*id)).collect::<Vec<_>>();
        let phases = Membership::majority(nodes(voters)).expect("voters");
        Membership::founding(phases, nodes(learners)).expect("learners")
    }

    fn refused(before: &Membership, voters: &[u64]) -> String {
        let voters = voters.iter().map(|id| NodeId(*id)).collect();
        let refused = before.after(&Change::Voters(voters), &[]);
        refused.expect_err("makes no sense").to_string()
    }

    #[test]
    fn quorums_are_taken_only_if_they_intersect() {
        use synod_core::Encode as _;
        let quorum = |votes| {
            let weights = [(NodeId(1), 2), (NodeId(2), 1), (NodeId(3), 1)];
            let quorum = Quorum::weighted(votes, weights).expect("a quorum");
            Bytes::from(quorum.encode())
        };
        let after = |bytes: Bytes| of(&[1], &[2, 3]).after(&Change::Quorums(bytes.into()), &[]);
        for fast in [None, Some(quorum(3))] {
            let next = after((quorum(3), (quorum(3), fast)).to_bytes()).expect("they intersect");
            assert!(next.phases.expect("quorums").fast().is_none());
        }
        assert!(after((quorum(2), (quorum(2), None::<Bytes>)).to_bytes()).is_err());
        let same_voters = (quorum(3), (quorum(3), None::<Bytes>)).to_bytes();
        let same_voters = Change::Quorums(same_voters.into());
        assert!(of(&[1, 2, 3], &[]).after(&same_voters, &[]).is_err());
        assert!(after(Bytes::from_static(b"no quorums")).is_err());
    }

    #[test]
    fn voters_that_make_no_sense_are_refused() {
        let three = of(&[1, 2, 3], &[4]);
        for invalid in [&[][..], &[1, 2, 4, 2]] {
            assert_eq!(refused(&three, invalid), INVALID_VOTERS.to_string());
        }
        let count = |need| Quorum::count(need, (1..=4).map(NodeId)).expect("a count");
        let flexible = PaxosQuorums::new(&count(3), &count(2)).expect("they meet");
        let flexible = Membership::founding(flexible, Vec::new()).expect("founders");
        assert_eq!(
            refused(&flexible, &[1, 2, 3]),
            "a change of voters whose quorums are not majorities is not supported"
        );
    }

    #[test]
    fn the_next_voters_are_of_the_next_epoch() {
        let three = of(&[1, 2, 3], &[4, 5]);
        let voters = Change::Voters(vec![NodeId(4), NodeId(2)]);
        let storages = [(NodeId(2), StorageId(7)), (NodeId(9), StorageId(8))];
        let next = three.after(&voters, &storages).expect("it makes sense");
        assert_eq!(next.epoch(), Epoch(1));
        assert_eq!(next.voters(), [NodeId(2), NodeId(4)]);
        assert_eq!(next.learners(), [1, 3, 5].map(NodeId));
        assert_eq!(next.storage_of(NodeId(2)), Some(StorageId(7)));
        assert_eq!(
            (next.storage_of(NodeId(4)), next.storage_of(NodeId(9))),
            (None, None)
        );
        assert!(next.follows(&three) && !three.follows(&next));
        let there = Membership::decode_all(next.to_bytes());
        assert_eq!(there, Ok(next.clone()), "the epoch is in the bytes");
        assert!(next.to_bytes()[0] == 2 && three.to_bytes()[0] == 1);
        let entry = |membership: &Membership| Entry {
            kind: EntryKind::Config,
            payload: membership.to_bytes(),
        };
        assert!(stops(&entry(&next), Epoch(0)) && !stops(&entry(&next), Epoch(1)));
        assert!(!stops(&entry(&three), Epoch(0)));
    }

    #[test]
    fn fast_quorums_stay_fast() {
        let count = |need, nodes| Quorum::count(need, (1..=nodes).map(NodeId)).expect("a count");
        let fast = PaxosQuorums::with_fast(&count(3, 5), &count(3, 5), &count(4, 5));
        let fast = fast.expect("they meet");
        let five = Membership::founding(fast, Vec::new()).expect("founders");
        let change = Change::Voters((1..=4).map(NodeId).collect());
        let next = five.after(&change, &[]).expect("it makes sense");
        let phases = next.phases().expect("voters");
        assert_eq!(phases.fast(), Some(&count(3, 4)));
        assert_eq!(phases.phase2(), &count(3, 4));
    }
}
