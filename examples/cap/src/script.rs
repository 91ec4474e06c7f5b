//! The script of faults and the clients, as a scenario of the simulator.
//!
//! Each of five nodes has one client, which shares the node's side of a partition. The clients
//! take turns at fixed times, so every system gets the same operations at the same times, and no
//! two operations overlap while there is no fault.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::mpsc::{Sender, channel};

use synod_core::NodeId;
use synod_core::machine::{Ticket, mix};
use synod_sim::history::{ClientId, History, OpId};
use synod_sim::{
    Command, DurationRange, Event, Plan, Reply, Scenario, ScenarioFactory, Schedule, SimContext,
    Simulation, SystemUnderTest,
};

use crate::operation::{Answer, Item, Key, Op};

/// A millisecond of virtual time, in nanoseconds.
pub const MILLI: u64 = 1_000_000;
/// The number of nodes that store data, and of clients.
const NODES: usize = 5;
/// The number of keys in each phase. A phase has keys of its own, or a fault could destroy the
/// writes of an earlier phase and be charged to that one.
const KEYS: u64 = 20;
/// The time between two operations.
const TURN: u64 = 10 * MILLI;
/// The time after which a client gives up an operation. It does not retry.
const DEADLINE: u64 = 100 * MILLI;
/// The begin of the first phase. Raft has elected a leader by then.
const BEGIN: u64 = 2_000 * MILLI;
/// The time for which the clients write and read the keys of a phase before its fault.
const PRELUDE: u64 = 1_000 * MILLI;
/// The duration of a fault.
const OUTAGE: u64 = 3_000 * MILLI;
/// The duration of a phase. After the repair the clients only read, since a write would replace
/// the stale copies that the reads are to find.
const PHASE: u64 = 6_000 * MILLI;
/// The time from which each client reads each key once more. The simulator ends at 30 s.
const FINAL_READS: u64 = 29_000 * MILLI;

/// The faults of the comparison, in order. The first finds the chain in the order of the nodes.
pub const SCRIPT: &[Fault] = &[
    Fault::CrashBackup,
    Fault::Crash,
    Fault::Isolate,
    Fault::Split,
];

/// A fault of the current leader or primary, or of the first node if the system has none. It
/// strikes at the moment at which a client gets the acknowledgement of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Not the node itself, but the last of its backups crashes, and restarts with its disk.
    CrashBackup,
    /// The node crashes, and restarts with its disk.
    Crash,
    /// The node is cut off from all others.
    Isolate,
    /// The node and one more are cut off from all others.
    Split,
}

/// A fault as it happened, and the recovery from it.
#[derive(Clone, Debug)]
pub struct Phase {
    /// The fault.
    pub fault: Fault,
    /// The nodes that crashed or were cut off.
    pub minority: Vec<usize>,
    /// The time of the first operation.
    pub begin: u64,
    /// The time of the fault.
    pub outage: Range<u64>,
    /// The time from the repair to the next phase.
    pub recovery: Range<u64>,
}

/// All that the clients saw in a run. The id of a client is the index of its node.
#[derive(Debug, Default)]
pub struct Run {
    /// The phases of the script.
    pub phases: Vec<Phase>,
    /// The operations. The final reads follow the last phase.
    pub history: History<Op, Answer>,
}

/// A replicated system, with the application that serves an [`Op`] on each of its nodes.
pub trait System: SystemUnderTest + Sized {
    /// The state of the application on one node. A crash erases it.
    type Memory: Default;

    /// Returns whether a node is the leader or the primary.
    fn is_leader(machine: &Self::Machine) -> bool;

    /// Returns the first command of an operation.
    fn command(&self, op: Op) -> Command<Self>;

    /// Returns the ticket of a command; `None` if the node has refused it.
    fn ticket(reply: Reply<Self>) -> Option<Ticket>;

    /// Handles an event of a node. `op_of` returns the operation of a ticket, while its client
    /// waits.
    fn handle(
        &self,
        memory: &mut Self::Memory,
        op_of: &dyn Fn(Ticket) -> Option<Op>,
        event: Event<Self>,
    ) -> Vec<Action<Command<Self>>>;
}

/// A reaction of the application to an event.
#[derive(Debug)]
pub enum Action<C> {
    /// The operation with this ticket has succeeded.
    Answer(Ticket, Answer),
    /// The operation with this ticket continues with another command.
    Continue(Ticket, C),
    /// The node gets a command that belongs to no operation.
    Notify(C),
}

/// Gives a run its nodes, the delays of a local network and a fast disk, and exact clocks.
pub fn steady(plan: &mut Plan) {
    plan.nodes = (1..=NODES as u64).map(NodeId).collect();
    plan.voters = NODES;
    plan.network.delay = DurationRange::micros(200, 500);
    plan.network.ordered = true;
    plan.disk.write = DurationRange::micros(500, 1_000);
    plan.disk.load = DurationRange::micros(50, 100);
    plan.drift_ppm = 0;
    plan.lazy_per_million = 0;
}

/// Runs `faults` over `system`. The seed decides only delays and time-outs.
///
/// # Panics
///
/// If a node panics or breaks the contract of a machine, or if no write precedes a fault.
pub fn run<S: System>(system: S, faults: &'static [Fault], seed: u64) -> Run {
    let (result, results) = channel();
    let simulation = Simulation::new(system, Script { faults, result });
    if let Err(failure) = simulation.replay(seed, &Schedule::only([]), 0) {
        panic!("{failure}");
    }
    let run: Run = results.recv().expect("a run without a failure is verified");
    assert_eq!(run.phases.len(), faults.len(), "each fault has struck");
    run
}

struct Script {
    faults: &'static [Fault],
    result: Sender<Run>,
}

impl<S: System> ScenarioFactory<S> for Script {
    type Scene<'a>
        = Clients<'a, S>
    where
        S: 'a;

    fn scene<'a>(&'a self, _: &'a S, _: &Plan) -> Clients<'a, S> {
        Clients {
            script: self,
            run: Run::default(),
            due: None,
            memories: Default::default(),
            waiting: BTreeMap::new(),
        }
    }
}

struct Clients<'a, S: System> {
    script: &'a Script,
    run: Run,
    /// The fault that waits for the next acknowledgement.
    due: Option<Fault>,
    memories: [S::Memory; NODES],
    /// The operations that wait for a ticket of a node.
    waiting: BTreeMap<(usize, Ticket), OpId>,
}

enum Timer {
    Fault(Fault),
    Invoke(usize, Op),
    GiveUp(OpId),
}

impl<S: System> Scenario<S> for Clients<'_, S> {
    type Item = Timer;

    fn on_start(&mut self, context: &mut SimContext<'_, S, Timer>) {
        let mut end = BEGIN;
        for &fault in self.script.faults {
            context.later(end + PRELUDE, Timer::Fault(fault));
            end += PHASE;
        }
        let nodes = NODES as u64;
        // The number of clients is odd, so each of them writes and reads alternately.
        for turn in 0..(end - BEGIN) / TURN {
            let phase = turn * TURN / PHASE;
            let key = Key(phase * KEYS + mix(0, turn) % KEYS);
            let op = match turn % 2 {
                0 if turn * TURN % PHASE < PRELUDE + OUTAGE => Op::Add(key, Item(turn)),
                _ => Op::Read(key),
            };
            let invoke = Timer::Invoke((turn % nodes) as usize, op);
            context.later(BEGIN + turn * TURN + TURN / 2, invoke);
        }
        for turn in 0..self.script.faults.len() as u64 * KEYS * nodes {
            let read = Timer::Invoke((turn % nodes) as usize, Op::Read(Key(turn / nodes)));
            context.later(FINAL_READS + turn * MILLI, read);
        }
    }

    fn on_timer(&mut self, context: &mut SimContext<'_, S, Timer>, timer: Timer) {
        match timer {
            Timer::Fault(fault) => self.due = Some(fault),
            Timer::Invoke(node, op) => {
                let client = ClientId(node as u64);
                let id = self.run.history.invoke(client, op, context.moment());
                context.later(DEADLINE, Timer::GiveUp(id));
                self.call(context, node, id, context.subject().command(op));
            }
            Timer::GiveUp(id) => self.waiting.retain(|_, waiting| *waiting != id),
        }
    }

    fn event(&mut self, context: &mut SimContext<'_, S, Timer>, node: usize, event: Event<S>) {
        let op_of = |ticket| {
            let id = self.waiting.get(&(node, ticket))?;
            Some(*self.run.history.get(*id).op())
        };
        let memory = &mut self.memories[node];
        for action in context.subject().handle(memory, &op_of, event) {
            match action {
                Action::Answer(ticket, answer) => {
                    if let Some(id) = self.waiting.remove(&(node, ticket)) {
                        if let Some(fault) =
                            self.due.take_if(|_| matches!(answer, Answer::Added(_)))
                        {
                            self.strike(context, fault);
                        }
                        self.run.history.complete(id, answer, context.moment());
                    }
                }
                Action::Continue(ticket, command) => {
                    if let Some(id) = self.waiting.remove(&(node, ticket)) {
                        self.call(context, node, id, command);
                    }
                }
                Action::Notify(command) => drop(context.call(node, command)),
            }
        }
    }

    fn on_node_crash(&mut self, _: &mut SimContext<'_, S, Timer>, node: usize) {
        self.memories[node] = S::Memory::default();
        self.waiting.retain(|(at, _), _| *at != node);
    }

    fn verify(&mut self, _: &mut SimContext<'_, S, Timer>) {
        let sent = self.script.result.send(std::mem::take(&mut self.run));
        sent.expect("`run` waits for the result");
    }
}

impl<S: System> Clients<'_, S> {
    fn strike(&mut self, context: &mut SimContext<'_, S, Timer>, fault: Fault) {
        let is_leader = |node: &usize| context.machine(*node).is_some_and(S::is_leader);
        let target = (0..NODES).find(is_leader).unwrap_or(0);
        let minority = match fault {
            Fault::CrashBackup => vec![(target + NODES - 1) % NODES],
            Fault::Crash | Fault::Isolate => vec![target],
            Fault::Split => vec![target, (target + 1) % NODES],
        };
        match fault {
            Fault::CrashBackup | Fault::Crash => context.crash_for(minority[0], OUTAGE),
            // A configuration master is a further node, so it stays with the majority.
            Fault::Isolate | Fault::Split => context.partition_for(&minority, OUTAGE),
        }
        let begin = BEGIN + self.run.phases.len() as u64 * PHASE;
        let repair = context.now() + OUTAGE;
        self.run.phases.push(Phase {
            fault,
            minority,
            begin,
            outage: context.now()..repair,
            recovery: repair..begin + PHASE,
        });
    }

    fn call(
        &mut self,
        context: &mut SimContext<'_, S, Timer>,
        node: usize,
        id: OpId,
        command: Command<S>,
    ) {
        if let Some(ticket) = context.call(node, command).and_then(S::ticket) {
            self.waiting.insert((node, ticket), id);
        }
    }
}
