//! The learner: counts votes until a value is chosen, and asks for votes if too few arrive.

use alloc::collections::BTreeMap;

use synod_core::machine::Backoff;
use synod_core::{Instant, NodeId};
use synod_quorum::NodeSet;

use super::node::Node;
use super::planted::planted;
use super::{Body, Config, Value, Vote};

/// The longest wait between two questions, as a multiple of the first.
const MAX_FACTOR: u32 = 64;

/// The learner of one node (*Paxos Made Simple*, §2.3).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Learner {
    /// The latest vote of each acceptor. Earlier ones are not needed: the ballots of an acceptor's
    /// votes increase, and if a value was chosen in an earlier ballot, later votes are for the same
    /// value.
    votes: BTreeMap<NodeId, Vote>,
    /// The time at which the learner asks for votes, unless it has learned the value by then.
    pub(crate) deadline: Option<Instant>,
    /// The number of times that it has asked.
    asked: u32,
}

impl Learner {
    /// Counts a vote. Returns the value if a quorum of acceptors, each counted once, has now voted
    /// for it in the same ballot.
    pub(crate) fn count(&mut self, config: &Config, from: NodeId, vote: Vote) -> Option<Value> {
        let mut place = from;
        if planted!(config, CountTwice) && self.votes.get(&from) == Some(&vote) {
            let free = |node: &&NodeId| !self.votes.contains_key(node);
            place = config.acceptors().iter().find(free).copied()?;
        }
        if self
            .votes
            .get(&place)
            .is_some_and(|last| last.ballot >= vote.ballot)
        {
            return None;
        }
        let (ballot, id) = (vote.ballot, vote.value.id);
        self.votes.insert(place, vote);
        let alike = |vote: &Vote| vote.ballot == ballot && vote.value.id == id;
        let voted = self.votes.iter().filter(|(_, vote)| alike(vote));
        let voted: NodeSet = config.phases.phase1().set(voted.map(|(node, _)| *node));
        if !config.is_chosen(ballot, voted) {
            return None;
        }
        let vote = self.votes.values().find(|vote| alike(vote));
        vote.map(|vote| vote.value.clone())
    }

    /// Starts the time-out after which the learner asks: a vote has arrived, or the application
    /// wants to know the value.
    pub(crate) fn expect(&mut self, node: &Node) {
        let wait = node.config.timing.learn;
        // A model checker asks by a command instead: the number of attempts would make its state
        // space infinite.
        if self.deadline.is_none() && node.chosen.is_none() && !wait.is_zero() {
            self.deadline = Some(node.now + wait);
        }
    }

    /// Forgets the votes when a value is chosen.
    pub(crate) fn done(&mut self) {
        *self = Self::default();
    }

    /// Asks for the value when the time-out has expired. The first request is for the chosen value
    /// or the acceptors' votes. If that decides nothing, the next one is for a new ballot (§2.3,
    /// end: "it can have a proposer issue a proposal"). The learner never guesses. Returns `true`
    /// if the proposer to ask is on this node.
    pub(crate) fn tick(&mut self, node: &mut Node) -> bool {
        if self.deadline.is_none_or(|at| at > node.now) {
            return false;
        }
        let turn = self.asked;
        self.asked = turn.wrapping_add(1);
        let wait = Backoff::up_to_times(node.config.timing.learn, MAX_FACTOR).ceiling(turn);
        self.deadline = Some(node.now + wait);
        if turn.is_multiple_of(2) {
            self.ask(node);
            return false;
        }
        let proposer = Self::proposer(&node.config, turn / 2);
        if proposer == node.id() {
            return true;
        }
        node.send(proposer, Body::Complete);
        false
    }

    fn ask(&self, node: &mut Node) {
        let mut asked = node.config.acceptors().to_vec();
        asked.extend(&node.config.learners);
        asked.sort_unstable();
        asked.dedup();
        for peer in asked {
            // Nothing is sent to this node itself: its acceptor has already informed its learner.
            node.send(peer, Body::Ask);
        }
    }

    /// Returns the proposer to ask for a ballot at attempt `turn`: the distinguished one first,
    /// then the others in order.
    fn proposer(config: &Config, turn: u32) -> NodeId {
        let first = config.distinguished;
        let others = config.proposers.iter().filter(|node| Some(**node) != first);
        let all: alloc::vec::Vec<_> = first.iter().chain(others).collect();
        *all[turn as usize % all.len()]
    }
}
