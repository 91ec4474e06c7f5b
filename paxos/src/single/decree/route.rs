//! The messages between the roles of a node, and those between nodes.

use alloc::vec::Vec;

use synod_core::NodeId;
use synod_core::replication::Identified;

use super::Decree;
use crate::Ballot;
use crate::single::acceptor::{Answer, Reply};
use crate::single::{Body, Event, Learning, Record, Recovery, Value, Vote};

impl Decree {
    /// Carries out the requests between the roles of this node, and delivers answers whose write is
    /// durable.
    pub(super) fn settle(&mut self) {
        if !self.node.guard.abstains() {
            for (from, request) in core::mem::take(&mut self.postponed) {
                self.on_request(from, request);
            }
        }
        loop {
            if let Some(request) = self.node.requests.pop_front() {
                self.on_request(self.node.id(), request);
            } else if let Some(note) = self.node.outbox.next_note() {
                self.on_answer(self.node.id(), note);
            } else {
                return self.obey_guard();
            }
        }
    }

    /// Handles a request to the acceptor, from a peer or from the proposer of the same node.
    fn on_request(&mut self, from: NodeId, request: Body) {
        let config = &self.node.config;
        let (Some(acceptor), None) = (&mut self.acceptor, self.node.fenced) else {
            return;
        };
        if self.node.guard.abstains() {
            return self.postpone(from, request);
        }
        let reply = match request {
            Body::Prepare { ballot } => acceptor.prepare(config, ballot),
            Body::Accept { ballot, value } => acceptor.accept(config, ballot, value),
            Body::Any { ballot } => acceptor.any(config, ballot),
            Body::Propose { value } => acceptor.offer(config, value),
            Body::Promise { .. }
            | Body::Accepted { .. }
            | Body::Refused { .. }
            | Body::Chosen { .. }
            | Body::Ask
            | Body::Complete
            | Body::Stranger { .. } => unreachable!("not a request to an acceptor"),
        };
        self.reply(from, reply);
    }

    /// Writes the acceptor's record, and sends its answer when the record is durable.
    fn reply(&mut self, to: NodeId, (record, answer): Reply) {
        let node = &mut self.node;
        if let Some(record) = record {
            node.remember(record);
        }
        match answer {
            Some(answer @ Answer::Accepted { .. }) => self.report(answer),
            Some(answer) if to == node.id() => node.outbox.note_after(answer),
            Some(answer) => node.send(to, said(answer)),
            None => {}
        }
    }

    /// Reports a vote to the learners that the configuration selects, to the proposer of the
    /// ballot, and, with uncoordinated recovery, to the other acceptors.
    fn report(&mut self, answer: Answer) {
        let Answer::Accepted { vote, .. } = &answer else {
            return;
        };
        let ballot = vote.ballot;
        let mut to = self.first_reached();
        let config = &self.node.config;
        to.push(ballot.proposer);
        if ballot.is_fast() && config.recovery == Recovery::Uncoordinated {
            to.extend(config.acceptors());
        }
        to.push(config.id);
        to.sort_unstable();
        to.dedup();
        for peer in to {
            if peer == self.node.id() {
                self.node.outbox.note_after(answer.clone());
            } else {
                self.node.send(peer, said(answer.clone()));
            }
        }
    }

    /// Returns the learners to inform of votes: the first ones that can be reached. When one of
    /// them fails, the next learner in the list replaces it.
    fn first_reached(&self) -> Vec<NodeId> {
        let config = &self.node.config;
        let learners = config.learners.iter().copied();
        let reached = learners.filter(|id| self.node.reaches(*id));
        reached.take(config.first_learners()).collect()
    }

    /// Repeats the acceptor's latest vote when a link to a learner changes and no value is known to
    /// be chosen: to the learner whose link came up, or to those that replace one whose link is
    /// gone.
    pub(super) fn tell_again(&mut self, peer: NodeId, is_up: bool) {
        let node = &self.node;
        let is_over = node.chosen.is_some() || node.fenced.is_some();
        let acceptor = self.acceptor.as_ref().filter(|_| !is_over);
        let Some((vote, promised)) = acceptor.and_then(|a| Some((a.vote()?, a.promised()))) else {
            return;
        };
        let vote = vote.clone();
        let to = self.first_reached();
        if !is_up && node.config.learners.contains(&peer) {
            for learner in to {
                let vote = vote.clone();
                self.node.send(learner, Body::Accepted { vote, promised });
            }
        } else if to.contains(&peer) {
            self.node.send(peer, Body::Accepted { vote, promised });
        }
    }

    /// Handles an acceptor's answer, which may come from this node.
    fn on_answer(&mut self, from: NodeId, answer: Answer) {
        if self.node.fenced.is_some() && from == self.node.id() {
            return;
        }
        if let Answer::Accepted { vote, promised } = &answer {
            self.on_vote(from, vote, *promised);
        }
        if self.node.chosen.is_some() || self.node.fenced.is_some() {
            return;
        }
        let (Some(proposer), node) = (&mut self.proposer, &mut self.node) else {
            return;
        };
        match answer {
            Answer::Promise { ballot, vote } => proposer.on_promise(node, from, ballot, vote),
            Answer::Accepted { vote, promised } => {
                proposer.on_accepted(node, from, vote, promised);
            }
            Answer::Refused { ballot, promised } => {
                proposer.on_refused(node, from, ballot, promised);
            }
        }
    }

    fn on_vote(&mut self, from: NodeId, vote: &Vote, promised: Ballot) {
        let node = &mut self.node;
        if let Some(learner) = &mut self.learner
            && node.chosen.is_none()
        {
            let chosen = learner.count(&node.config, from, vote.clone());
            learner.expect(node);
            if let Some(value) = chosen {
                self.on_chosen(value);
                self.spread();
            }
        }
        let config = &self.node.config;
        if let (Some(acceptor), None) = (&mut self.acceptor, self.node.fenced)
            && !self.node.guard.abstains()
        {
            let reply = acceptor.hear(config, from, vote.clone(), promised);
            self.reply(vote.ballot.proposer, reply);
        }
    }

    /// Handles a chosen value. Either this node has counted its votes, or another node has sent it.
    fn on_chosen(&mut self, value: Value) {
        let node = &mut self.node;
        if let Some(known) = &node.chosen {
            if known.id != value.id {
                node.drop_message();
            }
            return;
        }
        node.chosen = Some(value.clone());
        // The event need not wait for this write: the votes that chose the value are durable on the
        // acceptors. The record only saves a restarted node from asking for the value.
        node.outbox.write(Record::Chosen(value.clone()));
        node.tell(Event::Chosen(value.clone()));
        if let Some(proposer) = &mut self.proposer {
            proposer.done(node, &value);
        }
        if let Some(learner) = &mut self.learner {
            learner.done();
        }
    }

    /// Sends the chosen value to learners that were not informed of the votes. One of the first
    /// learners informs its share of the others, and any other learner informs all.
    fn spread(&mut self) {
        let Some(value) = self.node.chosen.clone() else {
            return;
        };
        let config = &self.node.config;
        if config.learning == Learning::Everyone {
            return;
        }
        let first = config.first_learners();
        let place = config.learners.iter().position(|id| *id == config.id);
        let share = |other: usize| match place {
            Some(place) if place < first => other >= first && other % first == place,
            Some(_) => true,
            // This proposer received the votes because the ballot is its own. The learners were
            // informed of them, too.
            None => false,
        };
        let told = config.learners.iter().enumerate();
        let told = told.filter(|(other, _)| share(*other));
        let told: Vec<_> = told.map(|(_, id)| *id).collect();
        for to in told {
            let value = value.clone();
            self.node.send(to, Body::Chosen { value });
        }
    }

    /// Handles a peer's message. Drops it if the peer does not have the role to send it.
    pub(super) fn on_message(&mut self, from: NodeId, body: Body) {
        let node = &mut self.node;
        let config = &node.config;
        let votes = config.position(from).is_some();
        let proposes = |ballot: Ballot| ballot.proposer == from && config.proposers.contains(&from);
        match body {
            Body::Prepare { ballot } | Body::Accept { ballot, .. } | Body::Any { ballot }
                if self.acceptor.is_some() && proposes(ballot) =>
            {
                if !self.is_answered(from) {
                    self.on_request(from, body);
                }
            }
            Body::Propose { value } if value.payload.len() <= config.max_value_bytes => {
                if !self.is_answered(from) {
                    self.on_proposal(from, value);
                }
            }
            Body::Promise { ballot, vote } if votes && ballot.proposer == node.id() => {
                self.on_answer(from, Answer::Promise { ballot, vote });
            }
            Body::Refused { ballot, promised } if votes && ballot.proposer == node.id() => {
                self.on_answer(from, Answer::Refused { ballot, promised });
            }
            Body::Accepted { vote, promised } if votes => {
                self.on_answer(from, Answer::Accepted { vote, promised });
            }
            Body::Chosen { value } => self.on_chosen(value),
            Body::Ask => {
                if !self.is_answered(from) {
                    self.on_ask(from);
                }
            }
            Body::Complete if self.proposer.is_some() => {
                if !self.is_answered(from) {
                    self.complete();
                }
            }
            Body::Stranger { known } if known != node.generation && node.fenced.is_none() => {
                self.become_fenced(known);
            }
            Body::Prepare { .. }
            | Body::Accept { .. }
            | Body::Any { .. }
            | Body::Propose { .. }
            | Body::Promise { .. }
            | Body::Refused { .. }
            | Body::Accepted { .. }
            | Body::Stranger { .. }
            | Body::Complete => self.node.drop_message(),
        }
    }

    /// Answers a request with the chosen value, if there is one.
    fn is_answered(&mut self, from: NodeId) -> bool {
        let Some(value) = self.node.chosen.clone() else {
            return false;
        };
        self.node.send(from, Body::Chosen { value });
        true
    }

    fn on_proposal(&mut self, from: NodeId, value: Value) {
        if let (Some(proposer), None) = (&mut self.proposer, self.node.fenced) {
            proposer.take_on(&mut self.node, value.clone());
        }
        if self.acceptor.is_some() {
            self.on_request(from, Body::Propose { value });
        }
    }

    /// Answers a learner with the latest vote of this node's acceptor.
    fn on_ask(&mut self, from: NodeId) {
        let acceptor = self
            .acceptor
            .as_ref()
            .filter(|_| self.node.fenced.is_none());
        let Some(acceptor) = acceptor else {
            return;
        };
        if let Some(vote) = acceptor.vote().cloned() {
            let promised = acceptor.promised();
            self.node.send(from, Body::Accepted { vote, promised });
        }
    }

    pub(super) fn complete(&mut self) {
        if let (Some(proposer), None) = (&mut self.proposer, self.node.fenced) {
            proposer.complete(&mut self.node);
        }
    }
}

/// Returns the acceptor's answer as a message.
fn said(answer: Answer) -> Body {
    match answer {
        Answer::Promise { ballot, vote } => Body::Promise { ballot, vote },
        Answer::Accepted { vote, promised } => Body::Accepted { vote, promised },
        Answer::Refused { ballot, promised } => Body::Refused { ballot, promised },
    }
}
