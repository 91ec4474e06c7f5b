//! The proposer (CASPaxos §2.2): carries out jobs, from the first ballot to the result.
//!
//! The jobs of one register run one at a time, because a proposer must not compete with itself.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use core::time::Duration;

use synod_core::machine::{Ticket, mix};
use synod_core::{Instant, NodeId};
use synod_quorum::{NodeSet, Tally, Verdict};

use crate::Ballot;
use crate::register::cache::{Cache, Caches};
use crate::register::job::{Job, Plan, Purpose, Telling};
use crate::register::message::{Accept, Body, Held, Nack, Phase};
use crate::register::node::{Node, Note};
use crate::register::planted::planted;
use crate::register::round::{Clash, Prepare, Proposal, Round, Stage};
use crate::register::slots::Slots;
use crate::register::types::State;
use crate::register::{Configuration, Decision, Event, Key, Refusal, Version};

mod answers;
mod time;

/// The jobs of a proposer, and its caches.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Proposer {
    pub(super) slots: Slots,
    pub(crate) caches: Caches,
    /// Results for other parts of the node.
    finished: VecDeque<Finished>,
}

/// The result of a round, for other parts of the node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Finished {
    /// A tombstone was chosen for this register.
    Empty(Key),
    /// A quorum has accepted the tombstone in this ballot.
    Buried {
        proposal: Box<Accept>,
        accepted: NodeSet,
    },
    /// There is no tombstone, or (`again`) it was not chosen in time.
    NotBuried { key: Key, again: bool },
    /// The content is chosen with the current quorums.
    Rewritten(Key),
    /// The content cannot be chosen again: acceptors have no room.
    NotRewritten(Key),
    /// A content of the configuration's register is chosen.
    Configured(State),
    /// The step with this ticket was taken.
    Stepped(Ticket),
}

impl Proposer {
    pub(crate) fn new(caches: usize) -> Self {
        Self {
            slots: Slots::default(),
            caches: Caches::new(caches),
            finished: VecDeque::new(),
        }
    }

    pub(crate) fn next_finished(&mut self) -> Option<Finished> {
        self.finished.pop_front()
    }

    /// Adds a job.
    pub(crate) fn submit(&mut self, node: &mut Node, key: Key, job: Job) {
        self.slots.push(key.clone(), job);
        self.advance(node, key);
    }

    /// Starts the next job of a register if none is in progress.
    fn advance(&mut self, node: &mut Node, key: Key) {
        if let Some(job) = self.slots.next_job(&key) {
            self.begin(node, key, job, 0);
        }
    }

    /// Starts an attempt. It takes one round trip if the content is cached, and otherwise starts
    /// with phase 1 of a new ballot.
    fn begin(&mut self, node: &mut Node, key: Key, job: Job, conflicts: u32) {
        let Some(configuration) = node.configuration().cloned() else {
            return self.park(node, key, job, conflicts);
        };
        // Every proposer asks all acceptors, so the promise on this node shows best whether another
        // proposer was active since. This avoids a proposal that can only fail and whose outcome
        // would be unknown.
        let (promised, _) = node.store.view(&key);
        let by_others = planted!(node, OneRoundTripByOthers);
        let is_blind = by_others || planted!(node, CacheKeptAfterUnknown);
        let is_stale = |cache: &Cache| node.is_acceptor() && promised > cache.next && !is_blind;
        let cache = self.caches.take(&key).filter(|cache| !is_stale(cache));
        let Some(cache) = cache else {
            let ballot = node.next_ballot();
            return self.prepare(node, key, job, (ballot, 0), conflicts);
        };
        let plan = job.plan(node, &cache.state);
        let ready = cache.is_prepared(&configuration);
        let round = || Round {
            job: job.clone(),
            ballot: cache.next,
            stage: Stage::Backoff,
            conflicts,
            due: Instant::NEVER,
        };
        match plan {
            Plan::Propose(value) if ready => self.propose(node, key, round(), &cache.state, value),
            Plan::Keep(Telling::Buried) if ready => {
                self.accept(node, key, round(), cache.state, Telling::Buried);
            }
            Plan::Ask if ready => self.ask(node, key, round(), cache.state),
            // Confirm an unchanged content by phase 1 of the cached ballot. That is one round trip,
            // keeps the cache valid, and writes nothing on acceptors that have promised the ballot.
            Plan::Propose(_) | Plan::Ask | Plan::Keep(_) | Plan::GiveUp | Plan::Nothing => {
                let asked = cache.asked + 1;
                self.prepare(node, key, job, (cache.next, asked), conflicts);
            }
        }
    }

    /// Postpones a job, because there are no acceptors without a configuration.
    fn park(&mut self, node: &Node, key: Key, job: Job, conflicts: u32) {
        let round = Round {
            job,
            ballot: Ballot::START,
            stage: Stage::Backoff,
            conflicts,
            due: node.now + node.config.timing.retry,
        };
        self.slots.keep(key, round);
    }

    // Phase 1.

    fn prepare(
        &mut self,
        node: &mut Node,
        key: Key,
        job: Job,
        (ballot, asked): (Ballot, u64),
        conflicts: u32,
    ) {
        let Some(configuration) = node.configuration() else {
            return self.park(node, key, job, conflicts);
        };
        let stage = Stage::Prepare(Prepare::new(
            configuration.phases().phase1(),
            asked,
            #[cfg(feature = "planted")]
            planted!(node, EpochsUnordered),
        ));
        let round = Round {
            job,
            ballot,
            stage,
            conflicts,
            due: node.now + node.config.timing.retry,
        };
        self.slots.keep(key.clone(), round);
        self.send_round(node, &key);
    }

    /// Sends the request of a round to all acceptors that have not answered.
    fn send_round(&self, node: &mut Node, key: &Key) {
        let Some(round) = self.slots.round(key) else {
            return;
        };
        for to in round.silent() {
            let body = match &round.stage {
                Stage::Prepare(prepare) => Body::Prepare {
                    key: key.clone(),
                    ballot: round.ballot,
                    asked: prepare.asked,
                },
                Stage::Accept(proposal) => {
                    Body::Accept(Box::new(proposal.message(key, round.ballot)))
                }
                Stage::Backoff | Stage::Asking { .. } => return,
            };
            ask_acceptor(node, to, body);
        }
    }

    /// Phase 1 is complete: continues with the content that it found.
    fn prepared(&mut self, node: &mut Node, key: Key, mut round: Round) {
        let stage = core::mem::replace(&mut round.stage, Stage::Backoff);
        let (Stage::Prepare(prepare), Some(configuration)) = (stage, node.configuration()) else {
            return self.slots.keep(key, round);
        };
        let base = prepare.base();
        // If one of the job's proposals has an unknown outcome, propose even an unchanged content
        // again. Otherwise such a proposal, which may have a higher ballot than the chosen content,
        // could still be chosen.
        let is_chosen = prepare.is_chosen(configuration.phases().phase2())
            && !round.job.is_in_doubt()
            || planted!(node, ReadUnfenced);
        let plan = round.job.plan(node, &base);
        let cache = Cache {
            next: round.ballot,
            state: base.clone(),
            ballot: prepare.base_ballot(),
            asked: prepare.asked,
            promised: prepare.tally.yes(),
        };
        match plan {
            Plan::Keep(Telling::Buried) => {
                self.accept(node, key, round, base, Telling::Buried);
            }
            Plan::Keep(telling) if is_chosen => {
                self.finish(node, key, round.job, telling, cache);
            }
            Plan::Keep(telling) => self.accept(node, key, round, base, telling),
            Plan::Propose(value) => self.propose(node, key, round, &base, value),
            Plan::Ask => self.ask(node, key, round, base),
            Plan::GiveUp => {
                self.caches.put(key.clone(), cache);
                self.give_up(node, key, round.job);
            }
            Plan::Nothing => {
                self.caches.put(key.clone(), cache);
                self.finished.push_back(Finished::NotBuried {
                    key: key.clone(),
                    again: false,
                });
                self.close(node, key, &round.job);
            }
        }
    }

    fn ask(&mut self, node: &mut Node, key: Key, mut round: Round, base: State) {
        if let Some(ticket) = round.job.ticket() {
            node.tell(Event::Ask {
                ticket,
                ballot: round.ballot,
                current: base.seen(),
            });
        }
        round.stage = Stage::Asking { base };
        round.due = Instant::NEVER;
        self.slots.keep(key, round);
    }

    /// Handles the application's answer to the open question of a register.
    pub(crate) fn decide(&mut self, node: &mut Node, key: Key, decision: Decision) {
        let Some(mut round) = self.slots.take_round(&key) else {
            return;
        };
        let stage = core::mem::replace(&mut round.stage, Stage::Backoff);
        let Stage::Asking { base } = stage else {
            round.stage = stage;
            return self.slots.keep(key, round);
        };
        match Job::decided(decision, &base) {
            Plan::Propose(value) => self.propose(node, key, round, &base, value),
            Plan::Keep(telling) => self.accept(node, key, round, base, telling),
            Plan::Ask | Plan::GiveUp | Plan::Nothing => self.slots.keep(key, round),
        }
    }

    // Phase 2.

    fn propose(
        &mut self,
        node: &mut Node,
        key: Key,
        round: Round,
        base: &State,
        value: Option<bytes::Bytes>,
    ) {
        let state = base.followed_by(round.ballot, value);
        let telling = match round.job.purpose {
            Purpose::Configure { .. } => Telling::Stepped,
            Purpose::Client { .. } | Purpose::Rewrite | Purpose::Bury => {
                Telling::Done(Some(Version(round.ballot)), state.seen())
            }
        };
        self.accept(node, key.clone(), round, state, telling);
        #[cfg(feature = "planted")]
        if let Some(Round {
            stage: Stage::Accept(proposal),
            ..
        }) = self.slots.round_mut(&key)
        {
            proposal.base = Some(base.clone());
        }
    }

    fn accept(&mut self, node: &mut Node, key: Key, round: Round, state: State, telling: Telling) {
        let Some(configuration) = node.configuration() else {
            return self.park(node, key, round.job, round.conflicts);
        };
        let tally = Tally::new(configuration.phases().phase2().clone());
        let proposal = Proposal {
            tally,
            state,
            next: node.next_ballot(),
            telling,
            full: NodeSet::EMPTY,
            #[cfg(feature = "planted")]
            base: None,
        };
        let due = node.now + node.config.timing.retry;
        let stage = Stage::Accept(proposal);
        self.slots.keep(
            key.clone(),
            Round {
                stage,
                due,
                ..round
            },
        );
        self.send_round(node, &key);
    }

    /// Phase 2 is complete: the content is chosen.
    fn chosen(&mut self, node: &mut Node, key: Key, round: Round) {
        let Stage::Accept(proposal) = round.stage else {
            return self.slots.keep(key, round);
        };
        let message = proposal.message(&key, round.ballot);
        let accepted = proposal.tally.yes();
        let cache = Cache {
            next: proposal.next,
            state: proposal.state.clone(),
            ballot: round.ballot,
            asked: 0,
            promised: accepted,
        };
        let is_data = key != Key::Configuration;
        if round.job.purpose == Purpose::Bury {
            self.finished.push_back(Finished::Buried {
                proposal: Box::new(message),
                accepted,
            });
        } else if is_data && proposal.state.value.is_none() {
            self.finished.push_back(Finished::Empty(key.clone()));
        }
        self.finish(node, key, round.job, proposal.telling, cache);
    }

    // Results.

    /// Reports the result of a job after the content in `cache` was chosen.
    fn finish(&mut self, node: &mut Node, key: Key, job: Job, telling: Telling, cache: Cache) {
        if key == Key::Configuration {
            self.finished
                .push_back(Finished::Configured(cache.state.clone()));
        }
        self.caches.put(key.clone(), cache);
        match (telling, job.ticket()) {
            (Telling::Done(made, current), Some(ticket)) => node.tell(Event::Done {
                ticket,
                made,
                current,
            }),
            (Telling::Refused(why), Some(ticket)) => node.tell(Event::Refused { ticket, why }),
            (Telling::Stepped, Some(ticket)) => {
                self.finished.push_back(Finished::Stepped(ticket));
            }
            (Telling::Rewritten, _) => self.finished.push_back(Finished::Rewritten(key.clone())),
            (Telling::Buried | Telling::Done(..) | Telling::Refused(_) | Telling::Stepped, _) => {}
        }
        self.close(node, key, &job);
    }

    /// Reports that the outcome of a job is unknown.
    fn give_up(&mut self, node: &mut Node, key: Key, job: Job) {
        if let Some(ticket) = job.ticket() {
            node.tell(Event::Unknown { ticket });
        }
        self.close(node, key, &job);
    }

    /// Reports that a job had no effect.
    fn refuse(&mut self, node: &mut Node, key: Key, job: Job, why: Refusal) {
        match (&job.purpose, job.ticket()) {
            (Purpose::Bury, _) => self.finished.push_back(Finished::NotBuried {
                key: key.clone(),
                again: true,
            }),
            (Purpose::Rewrite, _) => self.finished.push_back(Finished::NotRewritten(key.clone())),
            (_, Some(ticket)) => node.tell(Event::Refused { ticket, why }),
            (_, None) => {}
        }
        self.close(node, key, &job);
    }

    fn close(&mut self, node: &mut Node, key: Key, job: &Job) {
        self.slots.close(job);
        self.advance(node, key);
    }

    /// Checks the proposer's invariants.
    pub(crate) fn check(&self, node: &Node) {
        self.caches.check();
        self.slots.check(node.id());
    }
}

impl Proposal {
    fn message(&self, key: &Key, ballot: Ballot) -> Accept {
        Accept {
            key: key.clone(),
            ballot,
            state: self.state.clone(),
            next: self.next,
        }
    }
}

/// Sends a request to an acceptor. The acceptor of this node answers with a note when its records
/// are durable.
pub(crate) fn ask_acceptor(node: &mut Node, to: NodeId, body: Body) {
    if to != node.id() {
        let round = match &body {
            Body::Prepare { ballot, .. } => ballot.round,
            Body::Accept(accept) => accept.next.round,
            // These are not proposals, but they do not depend on this node's writes either.
            Body::Purge { .. } | Body::List { .. } => 0,
            Body::Promised { .. }
            | Body::Accepted { .. }
            | Body::Refused { .. }
            | Body::Purged { .. }
            | Body::Keys(_)
            | Body::Behind
            | Body::Configuration(_)
            | Body::Stranger { .. } => u64::MAX,
        };
        return node.propose(to, round, body);
    }
    let epoch = node.epoch().unwrap_or_default();
    if let Some(body) = node.answer(body, epoch) {
        node.outbox.note_after(Note::Answer { epoch, body });
    }
}
