//! `LeaderElection`, ZooKeeper's first algorithm: each node asks all others for their votes, adopts the best one, and asks
//! again until a quorum has the same vote.
//!
//! It is here for comparison with [`FastLeaderElection`](super::FastLeaderElection), which is better in each respect.
//! `LeaderElection` needs at least two rounds of questions, where the other needs one of announcements. A voter that is up
//! and does not answer delays every round by a time-out. Nodes that ask at different times may miss each other's votes
//! again and again.

use alloc::collections::BTreeMap;
use core::time::Duration;

use synod_core::machine::Backoff;
use synod_core::{Instant, NodeId};

use super::{Candidacy, Election, Recipients, View};
use crate::message::{Notification, PeerState, Vote};

/// The state of an election by questions.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct AskAll {
    round: u64,
    vote: Option<Vote>,
    candidacy: Candidacy,
    /// The answers of this round.
    answers: BTreeMap<NodeId, (Option<Vote>, PeerState)>,
    /// The end of the round, if not all voters answer.
    until: Instant,
    /// The length of a round.
    interval: Duration,
}

impl AskAll {
    pub(crate) fn new(view: &View<'_>, round: u64, own: Option<Vote>) -> Self {
        let candidacy = Candidacy::new(own);
        Self {
            round,
            vote: candidacy.vote(view),
            candidacy,
            answers: BTreeMap::new(),
            until: view.now + view.timing.notification_min,
            interval: view.timing.notification_min,
        }
    }

    /// Whether all reachable voters have answered.
    fn is_complete(&self, view: &View<'_>) -> bool {
        let answered = view.voters(self.answers.keys().copied().chain([view.me]));
        view.quorums.is_some() && (self.candidacy.reachable(view) - answered).is_empty()
    }

    /// Returns each voter with its candidate, and for the candidate the vote that the candidate itself has sent in this
    /// round. Other nodes may repeat an older vote, with entries that the candidate has lost in a crash, and such a
    /// vote would circulate forever. Votes for a node that does not vote for itself are left out.
    fn votes(&self, view: &View<'_>) -> impl Iterator<Item = (NodeId, Vote)> {
        let own = self.candidacy.vote(view);
        let me = view.me;
        let own_vote_of = move |leader| {
            if leader == me {
                return own;
            }
            let (vote, _) = self.answers.get(&leader)?;
            vote.filter(|vote| vote.leader == leader)
        };
        let answers = self.answers.iter().map(|(node, (vote, _))| (*node, *vote));
        let votes = answers.chain([(me, self.vote)]);
        votes.filter_map(move |(node, vote)| Some((node, own_vote_of(vote?.leader)?)))
    }

    /// Returns the best vote of this round.
    fn best(&self, view: &View<'_>) -> Option<Vote> {
        let own = self.candidacy.vote(view);
        let votes = self.votes(view).map(|(_, vote)| vote).chain(own);
        votes.reduce(|one, other| {
            if view.is_better(other, one) {
                other
            } else {
                one
            }
        })
    }

    /// Begins the next round, with the best vote of this one.
    fn ask_again(&mut self, view: &View<'_>) -> Recipients {
        self.vote = self.best(view);
        self.round += 1;
        self.answers.clear();
        self.until = view.now + self.interval;
        Recipients::All
    }
}

impl Election for AskAll {
    fn notification(&self) -> Notification {
        Notification {
            round: self.round,
            vote: self.vote,
            standing: PeerState::Looking,
        }
    }

    fn hear(&mut self, view: &View<'_>, from: NodeId, heard: Notification) -> Recipients {
        // An answer names the round of its question. A leader also announces itself without a question: a node that
        // asks at long intervals would otherwise follow it too late.
        if heard.round != self.round && heard.standing != PeerState::Leading {
            return Recipients::None;
        }
        self.answers.insert(from, (heard.vote, heard.standing));
        // The log of an active leader is longer in each answer. That is still the same vote.
        let better = self.best(view).is_some_and(|best| {
            self.vote
                .is_none_or(|vote| best.leader != vote.leader && view.is_better(best, vote))
        });
        // Other changes wait for the end of the round, or two nodes would ask each other without end.
        if better && self.is_complete(view) && self.elected(view).is_none() {
            return self.ask_again(view);
        }
        Recipients::None
    }

    /// Counts the request as a vote for this node. The peer has changed its vote since its answer, and the elected node
    /// has no reason to ask again: its own vote is the best. Without this it would learn the result only after the next
    /// round.
    fn join(&mut self, view: &View<'_>, from: NodeId) {
        if let Some(own) = self.candidacy.vote(view) {
            self.answers.insert(from, (Some(own), PeerState::Following));
        }
    }

    fn relink(&mut self, view: &View<'_>, peer: NodeId) -> Recipients {
        self.answers.remove(&peer);
        // Another node may be able to lead now and need this vote, so the next round begins soon, even after long
        // intervals.
        self.interval = view.timing.notification_min;
        self.until = self.until.min(view.now + self.interval);
        Recipients::None
    }

    fn tick(&mut self, view: &View<'_>) -> Recipients {
        if view.now < self.until {
            return Recipients::None;
        }
        self.candidacy.waited = true;
        if !view.is_quorum_with(self.answers.keys().copied()) {
            // Answers that arrive after their round do not count. The round trip may be longer than the interval.
            self.interval = Backoff::new(self.interval, view.timing.notification_max).ceiling(1);
        }
        self.ask_again(view)
    }

    fn elected(&mut self, view: &View<'_>) -> Option<NodeId> {
        let mut leaders = self.votes(view).map(|(_, vote)| vote.leader);
        leaders.find(|leader| {
            // The leader's own vote is enough for a node that does not know the voters. After the first interval it is
            // enough for every node, because the followers may be unreachable.
            if view.quorums.is_none() || (self.candidacy.waited && self.leads(*leader)) {
                return self.leads(*leader);
            }
            let votes = self.votes(view).filter(|(_, vote)| vote.leader == *leader);
            // This node supports a node that leads already.
            let own = self.leads(*leader).then_some(view.me);
            let voters = view.voters(votes.map(|(node, _)| node).chain(own));
            if *leader == view.me {
                view.is_own_quorum(voters)
            } else {
                view.is_quorum(voters)
            }
        })
    }

    fn leads(&self, node: NodeId) -> bool {
        let said = self.answers.get(&node);
        said.is_some_and(|(_, standing)| *standing == PeerState::Leading)
    }

    fn deadline(&self) -> Instant {
        self.until
    }

    fn asks(&self) -> bool {
        true
    }
}
