//! A scenario for machines that answer one command at a time and have no log. Its clients have one
//! operation each at a time, outcomes can stay unknown, and the history must be linearizable.

use alloc::collections::BTreeMap;
use core::fmt;

use synod_core::machine::{Rng, Ticket};

use crate::check::InvariantViolation;
use crate::history::{ClientId, History, OpId};
use crate::linear::{Checker, Model, Verdict};
use crate::plan::{Plan, Workload};
use crate::schedule::Kind;
use crate::subject::{Command, Event, Reply, SystemUnderTest};
use crate::trace::{What, Who, note};
use crate::world::{self, MILLI, Scenario, ScenarioFactory};

/// The operations of clients on a machine, their encoding as commands, and the specification of
/// their answers.
pub trait Service<S: SystemUnderTest>: Sync {
    /// The specification.
    type Model: Model<Op: Clone + fmt::Debug, Ret: Clone + fmt::Debug, Key: fmt::Debug>;

    /// Returns the specification.
    fn model(&self) -> Self::Model;

    /// Draws the next operation of a client. `unique` is different in each call of a run. Written
    /// values should contain it, or a violation can go unnoticed.
    fn draw(&self, rng: &mut Rng, work: &Workload, unique: u64) -> <Self::Model as Model>::Op;

    /// Returns the command for an operation.
    fn command(&self, op: &<Self::Model as Model>::Op) -> Command<S>;

    /// Interprets the immediate reply: either a later event resolves this ticket, or the operation
    /// is settled already.
    ///
    /// # Errors
    ///
    /// The outcome of an operation that is settled already.
    fn reply(&self, reply: Reply<S>) -> Result<Ticket, Settled<<Self::Model as Model>::Ret>>;

    /// Returns the ticket that an event resolves, and the outcome; `None` if it resolves none. The
    /// ticket is from the current start of the node.
    fn event(&self, event: Event<S>) -> Option<(Ticket, Settled<<Self::Model as Model>::Ret>)>;
}

type Op<S, T> = <<T as Service<S>>::Model as Model>::Op;
type Ret<S, T> = <<T as Service<S>>::Model as Model>::Ret;

/// The outcome of an operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Settled<R> {
    /// The operation has happened, with this answer.
    Done(R),
    /// The operation has not happened and never will. The client retries it at another node.
    Refused,
    /// The node does not know the outcome.
    Unknown,
}

/// The [`ScenarioFactory`] of a [`Service`]. Each client sends one operation at a time, to a random
/// node. If a node accepts an operation and does not answer in time, the outcome is unknown. The
/// client does not retry it, since without a log no node would detect the second attempt. At the
/// end of the run, the history must be linearizable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Clients<T>(pub T);

impl<S: SystemUnderTest, T: Service<S>> ScenarioFactory<S> for Clients<T> {
    type Scene<'a>
        = ClientScenario<'a, S, T>
    where
        Self: 'a,
        S: 'a;

    fn scene<'a>(&'a self, _: &'a S, plan: &Plan) -> ClientScenario<'a, S, T> {
        ClientScenario {
            service: &self.0,
            clients: Vec::new(),
            waiting: plan.nodes.iter().map(|_| BTreeMap::new()).collect(),
            history: History::new(),
            unique: 0,
            judge_at: 0,
        }
    }
}

/// A scheduled event: a client continues, unless its state has changed since.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    client: usize,
    version: u64,
}

/// The clients of a [`Service`] in one run.
pub struct ClientScenario<'a, S: SystemUnderTest, T: Service<S>> {
    service: &'a T,
    clients: Vec<Client<Op<S, T>>>,
    /// For each node, the client that waits for each ticket of the current start.
    waiting: Vec<BTreeMap<Ticket, Turn>>,
    history: History<Op<S, T>, Ret<S, T>>,
    unique: u64,
    /// The length of the history at which the next early check is due.
    judge_at: usize,
}

#[derive(Debug)]
struct Client<Op> {
    /// The version of the client's state. Timers and answers of an older version are ignored.
    version: u64,
    /// The pending operation, and the node that has accepted it.
    pending: Option<(OpId, Op, Option<usize>)>,
    /// The number of operations that the client has left; `None` for no limit.
    turns: Option<u64>,
    asked: u64,
    answers: u64,
    rng: Rng,
}

impl<S: SystemUnderTest, T: Service<S>> fmt::Debug for ClientScenario<'_, S, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientScenario")
            .field("waiting", &self.waiting)
            .finish_non_exhaustive()
    }
}

/// The most clients. An operation of unknown outcome may happen at any later time, so with many
/// clients the search takes long and finds no more.
const MOST: u64 = 16;
/// The step limit for the search of an order, per key.
const STEPS: u64 = 300_000;
/// The number of operations that each client still requests after the end of faults.
const AT_THE_END: u64 = 2;

type SimContext<'x, S> = world::SimContext<'x, S, Turn>;

impl<S: SystemUnderTest, T: Service<S>> Scenario<S> for ClientScenario<'_, S, T> {
    type Item = Turn;

    fn on_start(&mut self, stage: &mut SimContext<'_, S>) {
        for client in 0..stage.plan().work.clients.min(MOST) {
            self.clients.push(Client {
                version: 0,
                pending: None,
                turns: None,
                asked: 0,
                answers: 0,
                rng: stage.stream(client),
            });
            self.later(stage, client as usize, 100 * MILLI);
        }
    }

    fn on_timer(&mut self, stage: &mut SimContext<'_, S>, Turn { client, version }: Turn) {
        let state = &mut self.clients[client];
        if state.version != version {
            return;
        }
        match &state.pending {
            Some((_, _, Some(node))) if stage.is_calm() && stage.stored(*node).lost == 0 => {
                // Faults have ended, so the operation is answered, or the run does not end.
                stage.later(100 * MILLI, Turn { client, version });
            }
            Some((_, _, Some(_))) => self.give_up(stage, client),
            Some((_, _, None)) => self.ask(stage, client),
            None if state.turns == Some(0) => {}
            None => {
                state.turns = state.turns.map(|turns| turns - 1);
                self.invoke(stage, client);
            }
        }
    }

    fn event(&mut self, stage: &mut SimContext<'_, S>, node: usize, event: Event<S>) {
        let Some((ticket, settled)) = self.service.event(event) else {
            return;
        };
        let waiter = self.waiting[node].remove(&ticket);
        stage.ensure(waiter.is_some(), "a ticket resolves once", || {
            format!("{ticket}: {settled:?}")
        });
        if let Some(waiter) = waiter {
            self.settle(stage, waiter, settled);
        }
    }

    fn on_node_crash(&mut self, stage: &mut SimContext<'_, S>, node: usize) {
        for (_, waiter) in core::mem::take(&mut self.waiting[node]) {
            self.settle(stage, waiter, Settled::Unknown);
        }
    }

    fn on_faults_end(&mut self, stage: &mut SimContext<'_, S>) {
        for client in 0..self.clients.len() {
            self.clients[client].turns = Some(AT_THE_END);
            if self.clients[client].pending.is_none() {
                self.later(stage, client, 200 * MILLI);
            }
        }
    }

    fn pending_work(&self, stage: &SimContext<'_, S>) -> Option<String> {
        let busy = |client: &Client<_>| client.pending.is_some() || client.turns != Some(0);
        if let Some(client) = self.clients.iter().position(busy) {
            let pending = &self.clients[client].pending;
            return Some(format!("c{client} waits for {pending:?}"));
        }
        let whole = (0..stage.size()).filter(|node| stage.stored(*node).lost == 0);
        let mut open = whole.filter(|node| !self.waiting[*node].is_empty());
        open.next().map(|node| {
            let (id, tickets) = (stage.id(node), &self.waiting[node]);
            format!("{id} has not resolved {tickets:?}")
        })
    }

    fn verify(&mut self, stage: &mut SimContext<'_, S>) {
        if let Verdict::Unknown { .. } = self.verdict(stage) {
            stage.mark("histories too long to search");
        }
    }
}

impl<S: SystemUnderTest, T: Service<S>> ClientScenario<'_, S, T> {
    /// Checks whether an order explains all answers so far.
    fn verdict(
        &self,
        stage: &mut SimContext<'_, S>,
    ) -> Verdict<<<T as Service<S>>::Model as Model>::Key> {
        let checker = Checker::new(self.service.model()).step_limit(STEPS);
        let verdict = checker.check(&self.history);
        if let Verdict::NotLinearizable(violation) = &verdict {
            let evidence = violation.render(&self.history);
            let rule = "histories are linearizable";
            stage.fail(InvariantViolation::new(rule, evidence));
        }
        verdict
    }

    /// Checks the history during the run if a trace is recorded, so that the run ends soon after a
    /// violation. The interval grows by a quarter each time: all checks together cost a few times
    /// as much as the last one.
    fn judge_early(&mut self, stage: &mut SimContext<'_, S>) {
        let len = self.history.len();
        if stage.is_recorded() && len >= self.judge_at {
            self.judge_at = len + (len / 4).max(8);
            let _ = self.verdict(stage);
        }
    }

    /// Schedules the next action of a client, and cancels the previous one.
    fn later(&mut self, stage: &mut SimContext<'_, S>, client: usize, after: u64) {
        let state = &mut self.clients[client];
        state.version += 1;
        let version = state.version;
        let after = state.rng.within(after / 2, after);
        stage.later(after, Turn { client, version });
    }

    /// Begins the next operation of a client, unless the schedule leaves it out.
    fn invoke(&mut self, stage: &mut SimContext<'_, S>, client: usize) {
        self.unique += 1;
        let nth = self.clients[client].asked;
        self.clients[client].asked += 1;
        let Some(mut rng) = stage.strikes(Kind::Asked, (client, 0), nth, 1_000_000) else {
            let pause = stage.plan().think.high.max(MILLI);
            return self.later(stage, client, pause);
        };
        let op = self.service.draw(&mut rng, &stage.plan().work, self.unique);
        note!(stage, Who::Client(client), What::Client, "asks {op:?}");
        let who = ClientId(client as u64);
        let id = self.history.invoke(who, op.clone(), stage.moment());
        self.clients[client].pending = Some((id, op, None));
        self.ask(stage, client);
    }

    /// Sends the pending operation to one of the nodes; after the end of faults, to one that has
    /// kept its disk.
    fn ask(&mut self, stage: &mut SimContext<'_, S>, client: usize) {
        let state = &mut self.clients[client];
        let Some((_, op, taken)) = &mut state.pending else {
            return;
        };
        let node = state.rng.below(stage.plan().voters as u64) as usize;
        let lost = stage.is_calm() && stage.stored(node).lost > 0;
        let asked = (!lost).then(|| self.service.command(op));
        let Some(reply) = asked.and_then(|command| stage.call(node, command)) else {
            return self.later(stage, client, 20 * MILLI);
        };
        match self.service.reply(reply) {
            Ok(ticket) => {
                note!(
                    stage,
                    Who::Node(node),
                    What::Client,
                    "takes what c{client} asks on as {ticket}"
                );
                *taken = Some(node);
                // A slow cluster may need two round trips to all nodes.
                let patience = stage.plan().patience.draw(&mut state.rng);
                let patience = patience + 4 * stage.plan().round_trip();
                self.later(stage, client, patience);
                let version = self.clients[client].version;
                let waiter = Turn { client, version };
                let other = self.waiting[node].insert(ticket, waiter);
                stage.ensure(other.is_none(), "a ticket is given out once", || {
                    format!("{ticket}, of {other:?}")
                });
            }
            Err(settled) => {
                let version = state.version;
                self.settle(stage, Turn { client, version }, settled);
            }
        }
    }

    /// Handles the outcome of an operation, if the client still waits for it.
    fn settle(&mut self, stage: &mut SimContext<'_, S>, waiter: Turn, settled: Settled<Ret<S, T>>) {
        let Turn { client, version } = waiter;
        if self.clients[client].version != version {
            return stage.mark("answers too late");
        }
        match settled {
            Settled::Done(ret) => self.answer(stage, client, ret),
            Settled::Unknown => {
                stage.mark("tickets unknown");
                self.give_up(stage, client);
            }
            Settled::Refused => {
                stage.mark("requests refused");
                if let Some((_, _, taken)) = &mut self.clients[client].pending {
                    *taken = None;
                }
                self.later(stage, client, 50 * MILLI);
            }
        }
    }

    fn answer(&mut self, stage: &mut SimContext<'_, S>, client: usize, ret: Ret<S, T>) {
        self.clients[client].answers += 1;
        let nth = self.clients[client].answers;
        let chance = stage.plan().lost_answers_per_million;
        let lost = stage.strikes(Kind::AnswerLost, (client, 0), nth, chance);
        if lost.is_some() {
            stage.mark("answers lost");
            return self.give_up(stage, client);
        }
        let Some((id, op, _)) = self.clients[client].pending.take() else {
            return;
        };
        let who = Who::Client(client);
        note!(stage, who, What::Client, "is told of {op:?}: {ret:?}");
        self.history.complete(id, ret, stage.moment());
        stage.answered();
        self.judge_early(stage);
        let think = stage.plan().think.draw(&mut self.clients[client].rng);
        self.later(stage, client, think);
    }

    /// Records an operation as unknown, and lets the client continue.
    fn give_up(&mut self, stage: &mut SimContext<'_, S>, client: usize) {
        let Some((id, op, _)) = self.clients[client].pending.take() else {
            return;
        };
        note!(stage, Who::Client(client), What::Client, "gives up {op:?}");
        self.history.unknown(id);
        stage.gave_up();
        stage.mark("operations given up");
        self.later(stage, client, 10 * MILLI);
    }
}
