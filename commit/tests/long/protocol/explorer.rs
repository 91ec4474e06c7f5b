//! Breadth-first search of all states of the real nodes in one transaction, from the call of `commit` on.
//!
//! The network is the set of all messages that were ever sent. Each can arrive at any time, or never, so the search has every loss,
//! repetition and order. The same holds for the work of each participant. A node restarts at once after a crash, since a node that
//! is down is like one that takes no step. The timers of a node fire in the order of their deadlines, at any moment.

use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::time::Duration;

use synod_commit::protocol::planted::Bug;
use synod_commit::protocol::{Config, Decision, Message, Node, Record, Saved, TransactionId, Vote};
use synod_core::machine::{Envelope, Link, LinkId, Output, WriteId};
use synod_core::{Instant, Machine, NodeId};
use synod_testkit::explore::{Limits, Report, Space, Transition, Visited, search_each};
use synod_testkit::invariant::Violation;

use super::application::{
    Application, Caller, IN_TURN, Request, Rule, Work, check, ensure, subject,
};
use super::system::compacted;

const ID: TransactionId = TransactionId {
    log: 0,
    coordinator: NodeId(0),
    start: 1,
    sequence: 1,
};

/// Node 0 coordinates.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) participants: &'static [u64],
    pub(super) acceptors: &'static [u64],
    /// Whether participants can also vote no or read-only.
    pub(super) has_all_votes: bool,
    pub(super) faults: Faults,
}

/// Five numbers, over all nodes: crashes; time-outs; writes and work of the application that another input overtakes; timers of
/// horizons and lazy records; and ballots after ballot 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Faults(pub(super) [u8; 5]);

const CRASHES: usize = 0;
const TIMEOUTS: usize = 1;
const OVERLAPS: usize = 2;
const BATCHES: usize = 3;
const BALLOTS: usize = 4;

#[derive(Clone, Copy, Debug)]
enum Input {
    Join,
    Tick,
    Persisted,
    Crash,
    Serve,
    Message(usize),
}

const LOCAL: [Input; 5] = [
    Input::Join,
    Input::Tick,
    Input::Persisted,
    Input::Crash,
    Input::Serve,
];

#[derive(Clone)]
struct Process {
    me: u64,
    node: Node,
    disk: Saved,
    write: Option<(WriteId, Vec<Record>)>,
    application: Application,
}

/// A set of messages, by their numbers.
type Network = [u128; 4];

/// The effects of an input on one process.
#[derive(Clone, Copy, Default)]
struct Step {
    process: usize,
    sent: Network,
    faults: Faults,
    /// The number of records that a crash has left of a write.
    kept: Option<usize>,
    broken: Option<Rule>,
}

#[derive(Clone, Copy, PartialEq, Default)]
struct State {
    processes: [u32; 6],
    network: Network,
    faults: Faults,
}

/// Processes and messages have numbers, so that the machine takes each step only once.
struct Explorer {
    bounds: Bounds,
    bug: Option<Bug>,
    size: usize,
    processes: Vec<Process>,
    numbers: HashMap<[u64; 2], usize>,
    messages: Vec<Envelope<Message>>,
    /// The possible steps of each process at each input.
    steps: Vec<Vec<Option<Rc<[Step]>>>>,
}

/// Visits all states within the bounds, or stops at the first that breaks a rule. Also returns the
/// outcomes that these states have.
pub(super) fn explore(bounds: Bounds, bug: Option<Bug>) -> (Report, BTreeSet<Decision>) {
    let last = bounds.participants.iter().chain(bounds.acceptors).max();
    let mut explorer = Explorer {
        bounds,
        bug,
        size: *last.unwrap() as usize + 1,
        processes: Vec::new(),
        numbers: HashMap::new(),
        messages: Vec::new(),
        steps: Vec::new(),
    };
    let start = explorer.start();
    let mut outcomes = BTreeSet::new();
    let report = search_each(
        &mut explorer,
        &start,
        Limits::NONE,
        &mut |explorer, state, _| {
            outcomes.extend(explorer.outcome(state).unwrap());
        },
    );
    (report, outcomes)
}

/// The visited states by their processes, without those that another one includes.
#[derive(Default)]
struct Greatest(HashMap<[u32; 6], Vec<State>>);

impl Visited<State> for Greatest {
    fn insert(&mut self, state: &State) -> bool {
        let alike = self.0.entry(state.processes).or_default();
        if alike.iter().any(|known| known.includes(state)) {
            return false;
        }
        alike.retain(|known| !state.includes(known));
        alike.push(*state);
        true
    }

    fn is_superseded(&self, state: &State) -> bool {
        !self.0[&state.processes].contains(state)
    }
}

impl Space for Explorer {
    type State = State;
    /// The node, its input, and the records that a crash has left of its write.
    type Label = (usize, Input, Option<usize>);
    type Visited = Greatest;

    fn successors(&mut self, state: &State, out: &mut Vec<Transition<Self>>) {
        let local = (0..self.size).flat_map(|node| (0..LOCAL.len()).map(move |it| (node, it)));
        let mut inputs = Vec::from_iter(local);
        for (number, envelope) in self.messages.iter().enumerate() {
            if state.network[number / 128] >> (number % 128) & 1 == 1 {
                inputs.push((envelope.to.0 as usize, LOCAL.len() + number));
            }
        }
        for (node, input) in inputs {
            for step in self.steps(state.processes[node] as usize, input).iter() {
                let next = state.after(node, step);
                if !next.faults.is_within(self.bounds.faults) {
                    continue;
                }
                let broken = step.broken.or_else(|| self.outcome(&next).err());
                let transition = Transition {
                    label: (node, Self::input(input), step.kept),
                    state: next,
                    violation: broken.map(|rule| Violation::new(rule, "see the steps")),
                };
                // More messages only allow more steps. So a step that only sends can be taken
                // first, without a loss.
                if next.processes == state.processes
                    && next.faults == state.faults
                    && next.network != state.network
                {
                    *out = vec![transition];
                    return;
                }
                out.push(transition);
            }
        }
    }

    fn describe(&self, transition: &Transition<Self>) -> String {
        let (node, input, kept) = transition.label;
        let input = match input {
            Input::Message(number) => format!("{:?}", self.messages[number]),
            input => format!("{input:?}"),
        };
        let crash = kept.map(|kept| format!(", and restarts with {kept} records of its write"));
        format!("n{node} takes {input}{}", crash.unwrap_or_default())
    }
}

impl Explorer {
    fn start(&mut self) -> State {
        let (mut state, now) = (State::default(), Instant::START);
        let participants = Vec::from_iter(self.bounds.participants.iter().copied().map(NodeId));
        for me in 0..self.size as u64 {
            let mut process = Process {
                me,
                node: Node::found(self.config(me, false), me, now),
                disk: Saved::default(),
                write: None,
                application: Application::default(),
            };
            let mut step = Step::default();
            self.connect(&mut process, &mut step);
            if participants.contains(&NodeId(me)) {
                process.node.join(now, ID).unwrap();
                process.application.is_participant = true;
                process.application.work = Work::Open;
            }
            if me == 0 {
                process.node.begin(now).unwrap();
                process.node.commit(now, ID, &participants).unwrap();
                process.application.caller = Caller::Waiting;
            }
            self.settle(&mut process, &mut step);
            step.process = self.number(process);
            state = state.after(me as usize, &step);
        }
        state
    }

    /// The time-outs of a node come before its timers of horizons and lazy records, unless it is a restarted coordinator.
    fn config(&self, me: u64, is_restart: bool) -> Config {
        let time = Duration::from_millis(if me == 0 && is_restart { 3_000 } else { 100 });
        let config = Config::builder(NodeId(me))
            .acceptors(self.bounds.acceptors.iter().copied().map(NodeId))
            .transaction_timeout(time)
            .vote_timeout(time)
            .retry_interval(time);
        config.plant(self.bug).build().unwrap()
    }

    /// Returns the outcome of the transaction in a state, or the rule that the state breaks.
    fn outcome(&self, state: &State) -> Result<Option<Decision>, Rule> {
        let all = state
            .processes
            .map(|it| self.processes[it as usize].application);
        check(&all[..self.size])
    }

    fn steps(&mut self, process: usize, input: usize) -> Rc<[Step]> {
        if let Some(Some(steps)) = self.steps[process].get(input) {
            return Rc::clone(steps);
        }
        let mut steps = self.take(self.processes[process].clone(), Self::input(input));
        steps.retain(|it| it.process != process || it.sent != [0; 4] || it.broken.is_some());
        let known = &mut self.steps[process];
        known.resize(known.len().max(input + 1), None);
        Rc::clone(known[input].insert(steps.into()))
    }

    fn input(number: usize) -> Input {
        let message = || Input::Message(number - LOCAL.len());
        LOCAL.get(number).copied().unwrap_or_else(message)
    }

    /// Returns all ways in which an input can end.
    fn take(&mut self, mut process: Process, input: Input) -> Vec<Step> {
        let (mut step, now, node) = (Step::default(), Instant::START, &mut process.node);
        match input {
            Input::Join if process.application.is_participant && node.join(now, ID).is_ok() => {
                step.broken = process.application.join().err();
            }
            Input::Tick if let Some(wake) = node.deadline() => {
                let is_batch = ["horizon", "flush"].contains(&wake.why);
                step.faults.0[if is_batch { BATCHES } else { TIMEOUTS }] = 1;
                node.tick(wake.at);
            }
            Input::Message(number) => node.step(now, self.messages[number].clone()),
            Input::Crash => return self.crashes(&process, step),
            Input::Persisted if process.write.is_some() => process.persist(),
            Input::Serve => return self.serve(&process, step),
            Input::Join | Input::Tick | Input::Persisted => return Vec::new(),
        }
        self.conclude(process, step)
    }

    /// Each write and each work of the application completes, is slow, or is cut off by a crash.
    fn conclude(&mut self, mut process: Process, mut step: Step) -> Vec<Step> {
        if !self.drain(&mut process, &mut step) && process.application.request.is_none() {
            step.process = self.number(process);
            return vec![step];
        }
        let mut steps = self.crashes(&process, step);
        if self.bounds.faults.0[OVERLAPS] > 0 {
            let mut slow = step;
            (slow.faults.0[OVERLAPS], slow.process) = (1, self.number(process.clone()));
            steps.push(slow);
        }
        steps.extend(self.serve(&process, step));
        if process.write.is_some() {
            process.persist();
            steps.extend(self.conclude(process, step));
        }
        steps
    }

    fn serve(&mut self, process: &Process, before: Step) -> Vec<Step> {
        let count = match process.application.request {
            None => 0,
            Some(Request::Prepare | Request::CommitAlone) if self.bounds.has_all_votes => 3,
            Some(_) => 1,
        };
        let votes = [Vote::Yes, Vote::ReadOnly, Vote::No("no".into())];
        let answer = |vote| {
            let (mut process, mut step) = (process.clone(), before);
            let answer = process.application.serve(ID, vote);
            let is_accepted = process.node.call(Instant::START, answer).is_ok();
            step.broken = step.broken.or_else(|| ensure(is_accepted, IN_TURN).err());
            self.conclude(process, step)
        };
        votes.into_iter().take(count).flat_map(answer).collect()
    }

    fn crashes(&mut self, process: &Process, before: Step) -> Vec<Step> {
        if self.bounds.faults.0[CRASHES] == 0 {
            return Vec::new();
        }
        let records = process.write.as_ref().map_or(&[][..], |write| &write.1);
        let crash = |kept: usize| {
            let (mut process, mut step, now) = (process.clone(), before, Instant::START);
            (step.faults.0[CRASHES], step.kept, process.write) = (1, Some(kept), None);
            records[..kept]
                .iter()
                .for_each(|it| process.disk.apply(it.clone()));
            process.application.crash();
            let prepared = (process.application.work == Work::Prepared).then_some(ID);
            let (config, saved) = (self.config(process.me, true), compacted(&process.disk));
            process.node = Node::restore(config, saved, prepared, now).unwrap();
            self.connect(&mut process, &mut step);
            if process.me == 0 {
                // Another transaction lets the new start send a horizon.
                let other = process.node.begin(now).unwrap();
                let all = Vec::from_iter((0..self.size as u64).map(NodeId));
                process.node.abort(now, other, &all).unwrap();
                // One tick sends the horizon. The next makes it durable on this node.
                for millis in [1_000, 2_000] {
                    process.node.tick(Instant::from_millis(millis));
                    self.settle(&mut process, &mut step);
                }
            }
            step.process = self.number(process);
            step
        };
        (0..=records.len()).map(crash).collect()
    }

    fn connect(&mut self, process: &mut Process, step: &mut Step) {
        for peer in (0..self.size as u64).map(NodeId) {
            process.node.link(Instant::START, peer, Link::Up(LinkId(1)));
        }
        self.settle(process, step);
    }

    fn settle(&mut self, process: &mut Process, step: &mut Step) {
        while self.drain(process, step) {
            process.persist();
        }
    }

    /// Carries out all outputs. Returns whether a write is in progress.
    fn drain(&mut self, process: &mut Process, step: &mut Step) -> bool {
        while let Some(output) = process.node.poll() {
            match output {
                Output::Send(envelope) if subject(&envelope.message).is_none_or(|id| id == ID) => {
                    process.application.on_send(&envelope.message);
                    if let Message::Recover(..) = envelope.message {
                        step.faults.0[BALLOTS] = 1;
                    }
                    let known = self.messages.iter().position(|it| *it == envelope);
                    let number = known.unwrap_or(self.messages.len());
                    self.messages.extend(known.is_none().then_some(envelope));
                    step.sent[number / 128] |= 1 << (number % 128);
                }
                Output::Send(_) => {}
                Output::Persist(write, batch) => {
                    process.write = Some((write, Vec::from_iter(batch)))
                }
                Output::Event(event) => {
                    let broken = process.application.on_event(&event).err();
                    step.broken = step.broken.or(broken);
                }
            }
        }
        process.write.is_some()
    }

    fn number(&mut self, process: Process) -> usize {
        let fingerprint = [0, 1].map(|salt| {
            let (mut hasher, records) =
                (DefaultHasher::new(), process.write.as_ref().map(|it| &it.1));
            (
                salt,
                &process.node,
                &process.disk,
                records,
                process.application,
            )
                .hash(&mut hasher);
            hasher.finish()
        });
        *self.numbers.entry(fingerprint).or_insert_with(|| {
            compacted(&process.disk);
            self.processes.push(process);
            self.steps.push(Vec::new());
            self.processes.len() - 1
        })
    }
}

impl Process {
    fn persist(&mut self) {
        let (write, records) = self.write.take().unwrap();
        records.into_iter().for_each(|it| self.disk.apply(it));
        self.node.persisted(Instant::START, write);
    }
}

impl State {
    fn after(mut self, node: usize, step: &Step) -> Self {
        self.processes[node] = step.process as u32;
        let ([a, b, c, d], [e, f, g, h]) = (self.network, step.sent);
        self.network = [a | e, b | f, c | g, d | h];
        let ([a, b, c, d, e], [f, g, h, i, j]) = (self.faults.0, step.faults.0);
        self.faults = Faults([a + f, b + g, c + h, d + i, e + j]);
        self
    }

    /// Returns whether all runs from `other` are possible from this state, too, if their processes are equal.
    fn includes(&self, other: &Self) -> bool {
        let ([a, b, c, d], [e, f, g, h]) = (self.network, other.network);
        (e & !a) | (f & !b) | (g & !c) | (h & !d) == 0 && self.faults.is_within(other.faults)
    }
}

impl Faults {
    const fn is_within(self, most: Self) -> bool {
        let ([a, b, c, d, e], [f, g, h, i, j]) = (self.0, most.0);
        a <= f && b <= g && c <= h && d <= i && e <= j
    }
}
