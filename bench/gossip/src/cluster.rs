//! A cluster in virtual time, which counts what its nodes send and report.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use bytes::Bytes;
use synod_core::Instant;
use synod_core::machine::Rng;

use crate::node::{Create, Host, Input, Node, Setup};
use crate::replay::Recording;

/// The packets that the socket of a paused node holds.
const SOCKET_PACKETS: usize = 256;

/// The node whose inputs are recorded. It is not the seed, and is never paused.
const RECORDED: usize = 1;

pub(crate) struct Cluster {
    create: Create,
    size: usize,
    processes: Vec<Process>,
    network: Network,
    pub(crate) counts: Counts,
    pub(crate) recording: Recording,
}

#[derive(Default)]
pub(crate) struct Counts {
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
    /// The reports that a member is down, for members that were never paused and for the others.
    pub(crate) healthy_down: u64,
    pub(crate) paused_down: u64,
}

struct Process {
    node: Box<dyn Node>,
    state: State,
    was_paused: bool,
    /// The earliest tick in the queue.
    timer: Option<Instant>,
    /// For each other node, whether this node has it as a member.
    view: Vec<bool>,
    /// The number of nodes that are not crashed and have this node as a member.
    known_by: usize,
}

enum State {
    Running,
    Paused { socket: Vec<Input> },
    Crashed,
}

struct Network {
    now: Instant,
    rng: Rng,
    loss_per_million: u32,
    /// Inputs for nodes, by time and sequence number.
    queue: BTreeMap<(Instant, u64), (usize, Input)>,
    sequence: u64,
}

/// The outputs of one step.
#[derive(Default)]
struct Outputs {
    packets: Vec<(usize, Bytes)>,
    changes: Vec<(usize, bool)>,
}

impl Cluster {
    /// Creates a cluster without nodes, for which `size` is the expected number.
    pub(crate) fn new(create: Create, size: usize, seed: u64) -> Self {
        Self {
            create,
            size,
            processes: Vec::new(),
            network: Network {
                now: Instant::START,
                rng: Rng::new(seed),
                loss_per_million: 0,
                queue: BTreeMap::new(),
                sequence: 0,
            },
            counts: Counts::default(),
            recording: Recording::default(),
        }
    }

    pub(crate) fn now(&self) -> Instant {
        self.network.now
    }

    /// Starts a new node and returns its index.
    pub(crate) fn start(&mut self) -> usize {
        let index = self.processes.len();
        let setup = Setup {
            index,
            cluster_size: self.size,
            random: self.network.rng.next_u64(),
            now: self.now(),
        };
        if index == RECORDED {
            self.recording.origin = Some((self.create, setup));
        }
        self.processes.push(Process {
            node: (self.create)(setup),
            state: State::Running,
            was_paused: false,
            timer: None,
            view: Vec::new(),
            known_by: 0,
        });
        self.deliver(index, Input::Start);
        index
    }

    pub(crate) fn crash(&mut self, index: usize) {
        self.processes[index].state = State::Crashed;
        for member in 0..self.processes.len() {
            self.update_view(index, member, false);
        }
    }

    pub(crate) fn pause(&mut self, index: usize) {
        self.processes[index].state = State::Paused { socket: Vec::new() };
        self.processes[index].was_paused = true;
    }

    /// Resumes a node. It reads its socket before its timers fire, so that a late acknowledgement
    /// still counts.
    pub(crate) fn resume(&mut self, index: usize) {
        let state = mem::replace(&mut self.processes[index].state, State::Running);
        let State::Paused { socket } = state else {
            panic!("node {index} is not paused");
        };
        for packet in socket {
            self.deliver(index, packet);
        }
        self.set_timer(index);
    }

    pub(crate) fn lose(&mut self, percent: u32) {
        self.network.loss_per_million = percent * 10_000;
    }

    pub(crate) fn run(&mut self, span: Duration) {
        let end = self.now() + span;
        while let Some(entry) = self.network.queue.first_entry()
            && entry.key().0 <= end
        {
            let ((at, _), (index, input)) = entry.remove_entry();
            self.network.now = at;
            self.deliver(index, input);
        }
        self.network.now = end;
    }

    /// Runs until `done` holds, or at most for `limit`, and returns the time that it took.
    pub(crate) fn run_until(&mut self, limit: Duration, done: impl Fn(&Self) -> bool) -> Duration {
        let start = self.now();
        while !done(self) && self.now().since(start) < limit {
            self.run(Duration::from_millis(10));
        }
        self.now().since(start)
    }

    /// Returns the number of other nodes that the node has as members.
    pub(crate) fn members(&self, index: usize) -> usize {
        self.processes[index].view.iter().filter(|it| **it).count()
    }

    /// Returns the number of other nodes that have the node as a member.
    pub(crate) fn known_by(&self, index: usize) -> usize {
        self.processes[index].known_by
    }

    fn deliver(&mut self, index: usize, input: Input) {
        let now = self.now();
        let process = &mut self.processes[index];
        let is_tick = matches!(input, Input::Tick);
        if is_tick {
            process.timer.take_if(|timer| *timer <= now);
        }
        match &mut process.state {
            State::Running => {
                if !is_tick || process.node.deadline().is_some_and(|at| at <= now) {
                    self.step(index, input);
                }
                self.set_timer(index);
            }
            State::Paused { socket } if !is_tick && socket.len() < SOCKET_PACKETS => {
                socket.push(input);
            }
            State::Paused { .. } | State::Crashed => {}
        }
    }

    fn step(&mut self, index: usize, input: Input) {
        let now = self.now();
        let mut outputs = Outputs::default();
        self.processes[index].node.handle(now, &input, &mut outputs);
        let sent_bytes = outputs
            .packets
            .iter()
            .map(|(_, bytes)| bytes.len() as u64)
            .sum();
        if index == RECORDED {
            self.recording.push(now, input, sent_bytes);
        }
        self.counts.packets += outputs.packets.len() as u64;
        self.counts.bytes += sent_bytes;
        for (to, bytes) in outputs.packets {
            self.network.send(to, Input::Packet { from: index, bytes });
        }
        for (member, is_up) in outputs.changes {
            if !is_up && self.processes[member].was_paused {
                self.counts.paused_down += 1;
            } else if !is_up {
                self.counts.healthy_down += 1;
            }
            self.update_view(index, member, is_up);
        }
    }

    fn update_view(&mut self, index: usize, member: usize, is_up: bool) {
        let nodes = self.processes.len();
        let view = &mut self.processes[index].view;
        view.resize(nodes, false);
        if member == index || mem::replace(&mut view[member], is_up) == is_up {
            return;
        }
        if is_up {
            self.processes[member].known_by += 1;
        } else {
            self.processes[member].known_by -= 1;
        }
    }

    fn set_timer(&mut self, index: usize) {
        let process = &mut self.processes[index];
        let Some(deadline) = process.node.deadline() else {
            return;
        };
        let at = deadline.max(self.network.now);
        if process.timer.is_none_or(|timer| at < timer) {
            process.timer = Some(at);
            self.network.schedule(at, index, Input::Tick);
        }
    }
}

impl Network {
    fn send(&mut self, to: usize, packet: Input) {
        if !self.rng.chance(self.loss_per_million) {
            let delay = Duration::from_micros(self.rng.within(200, 1_000));
            self.schedule(self.now + delay, to, packet);
        }
    }

    fn schedule(&mut self, at: Instant, index: usize, input: Input) {
        self.sequence += 1;
        self.queue.insert((at, self.sequence), (index, input));
    }
}

impl Host for Outputs {
    fn send(&mut self, to: usize, bytes: &[u8]) {
        self.packets.push((to, Bytes::copy_from_slice(bytes)));
    }

    fn report(&mut self, member: usize, is_up: bool) {
        self.changes.push((member, is_up));
    }
}
