//! The followers and observers of a leader, and the quorums among them.

use alloc::vec::Vec;

use synod_core::machine::LoadId;
use synod_core::{LogIndex, NodeId};
use synod_quorum::RaftQuorums;

use crate::learner::{Join, Learner};
use crate::message::Content;
use crate::node::Node;
use crate::planted::planted;
use crate::{Membership, Session};

/// The learners of a leader.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Learners {
    all: Vec<Learner>,
    /// For each member of the replication quorums, in their order: the position of its learner in `all`. `None` for the
    /// leader itself and for a voter that does not follow.
    slots: Vec<Option<usize>>,
    /// Whether an observer follows: the leader sends it committed entries only.
    has_observers: bool,
}

impl Learners {
    /// The learners that have asked to follow before the leader knew that it was elected.
    pub(super) fn new(node: &Node, joins: Vec<Join>) -> Self {
        let delay = node.config.heartbeat_delay();
        let learner = |join| Learner::new(join, node.replica.now, delay);
        let mut learners = Self {
            all: joins.into_iter().map(learner).collect(),
            slots: Vec::new(),
            has_observers: false,
        };
        learners.find_slots(node);
        learners
    }

    pub(crate) fn iter(&self) -> core::slice::Iter<'_, Learner> {
        self.all.iter()
    }

    pub(super) fn iter_mut(&mut self) -> core::slice::IterMut<'_, Learner> {
        self.all.iter_mut()
    }

    /// Returns the learner `id`.
    pub(super) fn get_mut(&mut self, id: NodeId) -> Option<&mut Learner> {
        self.all.iter_mut().find(|learner| learner.id == id)
    }

    /// Returns the learner that a load was started for.
    pub(super) fn of_load(&mut self, load: LoadId) -> Option<&mut Learner> {
        let mut learners = self.all.iter_mut();
        learners.find(|learner| learner.load == Some(load))
    }

    /// Returns the learner that has sent a message in `session`, and records that it is alive. Tells the sender to
    /// leave if this leader does not know the session.
    pub(super) fn hear(
        &mut self,
        node: &mut Node,
        from: NodeId,
        session: Session,
    ) -> Option<&mut Learner> {
        let mut learners = self.all.iter_mut();
        let known = learners.find(|learner| (learner.id, learner.session) == (from, session));
        match known {
            Some(learner) => {
                learner.heard = node.replica.now;
                Some(learner)
            }
            None => {
                // Safe before any write: at worst the sender joins again.
                node.send_now(from, Content::Leave { session });
                None
            }
        }
    }

    pub(super) fn add(&mut self, node: &Node, join: Join) {
        let delay = node.config.heartbeat_delay();
        self.all.push(Learner::new(join, node.replica.now, delay));
        self.find_slots(node);
    }

    pub(super) fn remove(&mut self, node: &Node, id: NodeId) {
        self.all.retain(|learner| learner.id != id);
        self.find_slots(node);
    }

    /// Returns the learners that are no longer members of the cluster and were sent the configuration without them.
    pub(super) fn removed(&self, node: &Node) -> Vec<(NodeId, Session)> {
        let since = node.replica.configs.since();
        let is_removed = |learner: &&Learner| !node.is_member(learner.id) && learner.next > since;
        let removed = self.all.iter().filter(is_removed);
        removed
            .map(|learner| (learner.id, learner.session))
            .collect()
    }

    /// Assigns the learners to the members of the replication quorums. Must follow each change of the learners or of
    /// the voters.
    pub(super) fn find_slots(&mut self, node: &Node) {
        let voters = node
            .quorums()
            .map_or(&[][..], |quorums| quorums.replication().members());
        let position = |voter: &NodeId| self.all.iter().position(|learner| learner.id == *voter);
        self.slots = voters.iter().map(position).collect();
        self.has_observers = self.all.iter().any(|learner| !is_voter(node, learner));
    }

    pub(super) const fn has_observers(&self) -> bool {
        self.has_observers
    }

    // Quorums.

    /// Whether the learners that `promised` selects are an election quorum, together with this node if `own` is set.
    pub(super) fn elect(
        &self,
        node: &Node,
        promised: impl Fn(&Learner) -> bool,
        own: bool,
    ) -> bool {
        let own = own.then_some(node.replica.id());
        let learners = self.all.iter().filter(|learner| promised(learner));
        node.quorums().is_some_and(|quorums| {
            let quorum = quorums.election();
            quorum.is_quorum(quorum.set(learners.map(|learner| learner.id).chain(own)))
        })
    }

    /// Whether this node and the learners whose acknowledgements count are a replication quorum of `phases`, if only
    /// learners with a durable log up to `from` are taken.
    pub(super) fn replicate(
        &self,
        node: &Node,
        phases: Option<&RaftQuorums>,
        from: LogIndex,
    ) -> bool {
        phases.is_some_and(|phases| {
            let quorum = phases.replication();
            quorum.is_quorum(quorum.set(self.holders(node, from)))
        })
    }

    /// Returns a voter of `membership` that lacks committed entries, unless a quorum has them all.
    pub(crate) fn missing_voter(&self, node: &Node, membership: &Membership) -> Option<NodeId> {
        let commit = node.replica.pipeline.commit();
        if self.replicate(node, membership.phases(), commit) {
            return None;
        }
        let mut voters = membership.voters().iter().copied();
        voters.find(|voter| !self.holders(node, commit).any(|id| id == *voter))
    }

    /// Returns this node, and the learners whose acknowledgements count and whose log is durable up to `index`.
    fn holders(&self, node: &Node, index: LogIndex) -> impl Iterator<Item = NodeId> {
        let holds = move |learner: &&Learner| learner.counts() && learner.matched >= index;
        let learners = self.all.iter().filter(holds).map(|learner| learner.id);
        learners.chain([node.replica.id()])
    }

    /// Returns the highest value that a replication quorum has reached, with `own` as the value of this node.
    pub(super) fn reached_by_quorum(
        &self,
        node: &Node,
        own: u64,
        value: impl Fn(&Learner) -> u64,
    ) -> u64 {
        let Some(quorums) = node.quorums() else {
            return 0;
        };
        let members = quorums.replication().members();
        quorums.replication().highest_by(|position| {
            match self.slots.get(position).copied().flatten() {
                Some(slot) => value(&self.all[slot]),
                None if members[position] == node.replica.id() => own,
                None => 0,
            }
        })
    }

    /// Returns the index that a quorum holds, by the rule of a planted bug.
    #[cfg(feature = "planted")]
    pub(super) fn matched_by_planted_rule(
        &self,
        node: &Node,
        own: u64,
        index: LogIndex,
    ) -> LogIndex {
        let matched = |learner: &Learner| learner.matched.0;
        if planted!(node, ObserversCounted) {
            let mut all: Vec<u64> = self.all.iter().map(matched).chain([own]).collect();
            all.sort_unstable_by(|a, b| b.cmp(a));
            let need = self.slots.len() / 2;
            return index.max(LogIndex(all.get(need).copied().unwrap_or(0)));
        }
        if planted!(node, MajorityMinusOne) {
            return LogIndex(self.all.iter().map(matched).fold(own, u64::max));
        }
        index
    }
}

/// Whether a learner is sent entries before they are committed.
pub(super) fn is_voter(node: &Node, learner: &Learner) -> bool {
    node.counts(learner.id) || planted!(node, ObserversCounted)
}
