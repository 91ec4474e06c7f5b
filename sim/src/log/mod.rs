//! The scenario of replicated logs: state machines with sessions, clients, the ledger of committed
//! entries, snapshots, and the check of the clients' history.

mod client;
mod committed;
mod judge;
mod members;
mod replica;
mod rest;
mod snapshot;
mod step;

use core::fmt;
use core::marker::PhantomData;

use synod_core::machine::{Rng, mix};
use synod_core::replicated_log::{LogRecord, SnapshotMeta};
use synod_core::{NodeId, ReplicatedLog, Role};

use crate::application::Application;
use crate::check::{Cluster, InvariantViolation, Ledger, Observer};
use crate::erased::AnySubject;
use crate::history::{History, OpId};
use crate::linear::Model;
use crate::plan::{Fault, Plan};
use crate::run::{Outcome, Run};
use crate::sessions::Sessions;
use crate::subject::{Event, LogUnderTest};
use crate::world::{self, MILLI, Scenario, ScenarioFactory};
use client::Client;
use replica::Replica;
use step::Seen;

type SimContext<'x, S> = world::SimContext<'x, S, Item>;
type Detail<S> = <<S as crate::subject::SystemUnderTest>::Machine as ReplicatedLog>::Detail;
type Op<A> = <<A as Application>::Model as Model>::Op;
type Ret<A> = <<A as Application>::Model as Model>::Ret;

/// An event that the scenario schedules. Nodes and clients are given by their index.
#[derive(Debug)]
pub enum Item {
    /// A client continues, unless its state has changed since.
    Client {
        /// The client.
        client: usize,
        /// The version of the client's state.
        version: u64,
    },
    /// The state machine of this node has completed its current work.
    Worked(usize),
    /// A chunk of this node's snapshot is durable.
    Piece(usize),
    /// The whole snapshot of this node is durable.
    Snapshot(usize, SnapshotMeta),
}

/// An [`Application`] on a replicated log, in one run.
pub struct LogScenario<'a, S: LogUnderTest, A: Application> {
    app: &'a A,
    /// The state machine of each node; while a node is down, only a durable one.
    replicas: Vec<Option<Replica<A::Machine>>>,
    seen: Vec<Seen>,
    clients: Vec<Client<Op<A>>>,
    /// The operation under each sequence number of each client.
    asked: Vec<Vec<Option<OpId>>>,
    attempts: u64,
    unique: u64,
    ledger: Ledger,
    /// The reference state machine, which applies all committed commands.
    reference: Sessions<A::Machine>,
    /// The operations in the order of the log: commands at their index, reads after the last entry
    /// that they saw.
    order: Vec<((u64, u64), OpId)>,
    history: History<Op<A>, Ret<A>>,
    observers: Vec<Box<dyn Observer>>,
    on: PhantomData<fn(&S)>,
}

impl<S: LogUnderTest, A: Application> fmt::Debug for LogScenario<'_, S, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogScenario")
            .field("ledger", &self.ledger)
            .finish_non_exhaustive()
    }
}

impl<S: LogUnderTest, A: Application> ScenarioFactory<S> for A {
    type Scene<'a>
        = LogScenario<'a, S, A>
    where
        S: 'a,
        A: 'a;

    fn scene<'a>(&'a self, subject: &'a S, plan: &Plan) -> LogScenario<'a, S, A> {
        let steady = plan.work.clients as usize;
        let clients = steady + plan.burst as usize;
        let stream = |client: usize| Rng::new(mix(mix(plan.seed, 4), client as u64));
        LogScenario {
            app: self,
            replicas: plan.nodes.iter().map(|_| None).collect(),
            seen: plan.nodes.iter().map(|_| Seen::default()).collect(),
            clients: (0..clients)
                .map(|client| Client::new(stream(client), client < steady))
                .collect(),
            asked: vec![Vec::new(); clients],
            attempts: 0,
            unique: 0,
            ledger: Ledger::default(),
            reference: Sessions::new(self.machine()),
            order: Vec::new(),
            history: History::new(),
            observers: subject.observers(),
            on: PhantomData,
        }
    }

    fn plays(&self, _: Fault) -> bool {
        true
    }

    fn play(&self, subject: &S, run: Run<'_>) -> Outcome {
        self.play_on(&AnySubject::new(subject), run)
    }
}

impl<S: LogUnderTest, A: Application> Scenario<S> for LogScenario<'_, S, A> {
    type Item = Item;

    fn on_start(&mut self, stage: &mut SimContext<'_, S>) {
        for client in 0..stage.plan().work.clients as usize {
            self.client_later(stage, client, 100 * MILLI);
        }
    }

    fn on_timer(&mut self, stage: &mut SimContext<'_, S>, item: Item) {
        match item {
            Item::Client { client, version } => self.client(stage, client, version),
            Item::Worked(node) => self.worked(stage, node),
            Item::Piece(node) => self.stage_next(stage, node),
            Item::Snapshot(node, meta) => self.snapshot_taken(stage, node, meta),
        }
    }

    fn event(&mut self, stage: &mut SimContext<'_, S>, node: usize, event: Event<S>) {
        self.log_event(stage, node, event);
    }

    fn on_node_start(&mut self, stage: &mut SimContext<'_, S>, node: usize) {
        self.restart(stage, node);
    }

    fn on_node_crash(&mut self, stage: &mut SimContext<'_, S>, node: usize) {
        let Some(replica) = &mut self.replicas[node] else {
            return;
        };
        for waiter in replica.crash() {
            self.ask_again(stage, waiter, 5 * MILLI);
        }
        if !stage.plan().machine.durable {
            self.replicas[node] = None;
        }
    }

    fn on_disk_lost(&mut self, _: &mut SimContext<'_, S>, node: usize) {
        self.replicas[node] = None;
    }

    fn writes(&mut self, stage: &mut SimContext<'_, S>, node: usize, records: &[LogRecord]) {
        for record in records {
            match record {
                LogRecord::Truncate { .. } => stage.mark("truncations"),
                LogRecord::Activate { .. } => stage.mark("snapshots installed"),
                LogRecord::Compact { .. } => stage.mark("compactions"),
                LogRecord::State(_) | LogRecord::Put(_) | LogRecord::Stage { .. } => {}
            }
        }
        let Some(log) = stage.machine(node) else {
            return;
        };
        let status = log.status();
        self.observe(stage, |observer, cluster| {
            observer.writes(node, &status, records, cluster)
        });
    }

    fn checks(&mut self, node: usize) -> bool {
        self.seen[node].is_due()
    }

    fn after_step(&mut self, stage: &mut SimContext<'_, S>, node: usize) {
        self.look(stage, node);
    }

    fn leads(&self, stage: &SimContext<'_, S>) -> Option<usize> {
        self.leader(stage)
    }

    fn burst(&mut self, stage: &mut SimContext<'_, S>, at: Option<usize>, rng: &mut Rng) {
        self.many_ask(stage, at, rng);
    }

    fn provoke(&mut self, stage: &mut SimContext<'_, S>, fault: Fault, node: usize, rng: &mut Rng) {
        match fault {
            Fault::Learner => self.change_members(stage, rng),
            Fault::Transfer => self.transfer(stage, node),
            other => unreachable!("{other:?} is not the scene's"),
        }
    }

    fn on_faults_end(&mut self, stage: &mut SimContext<'_, S>) {
        self.last_turns(stage);
    }

    fn pending_work(&self, stage: &SimContext<'_, S>) -> Option<String> {
        self.is_not_done(stage)
    }

    fn verify(&mut self, stage: &mut SimContext<'_, S>) {
        self.compare(stage);
        if !stage.is_broken() {
            self.judge_clients(stage);
        }
    }
}

impl<S: LogUnderTest, A: Application> LogScenario<'_, S, A> {
    /// Lets all observers check the whole cluster.
    fn observe(
        &mut self,
        stage: &mut SimContext<'_, S>,
        look: impl Fn(&mut dyn Observer, Cluster<'_>) -> Result<(), InvariantViolation>,
    ) {
        let cluster = Cluster {
            stored: stage.all_stored(),
            voters: stage.plan().voters,
            ledger: &self.ledger,
        };
        let found = self
            .observers
            .iter_mut()
            .try_for_each(|observer| look(observer.as_mut(), cluster));
        stage.must(found);
    }

    /// Returns the leader of the latest term, as far as the nodes' status shows it.
    fn leader(&self, stage: &SimContext<'_, S>) -> Option<usize> {
        let leads = |i: &usize| {
            let replica = self.replicas[*i].as_ref();
            replica.is_some_and(|replica| replica.role == Role::Leader)
        };
        let led = (0..stage.size()).filter(leads);
        let eras = led.filter_map(|i| Some((stage.machine(i)?.status().era, i)));
        eras.max().map(|(_, i)| i)
    }

    fn known(stage: &SimContext<'_, S>, leader: Option<NodeId>) -> Option<usize> {
        leader.and_then(|id| stage.place(id))
    }
}
