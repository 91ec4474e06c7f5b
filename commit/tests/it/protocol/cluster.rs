//! Machines in one thread, with a network and disks that a test controls. The bench uses it, too.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use synod_commit::protocol::{
    Command, Config, ConfigBuilder, Event, Node, OnePhase, Reply, TransactionId, Vote,
};
use synod_core::machine::{Batch, Envelope, Link, LinkId, Output, WriteId};
use synod_core::{Instant, Machine, NodeId};

/// A machine with the simplest application.
pub(crate) trait Member: Machine<Load = Infallible> {
    /// Returns the answer to an event, of an application that has this opinion of its work.
    fn answer(event: &Self::Event, vote: &Vote) -> Option<Self::Command>;
}

/// The index of a host is its id.
pub(crate) struct Cluster<M: Member> {
    pub(crate) now: Instant,
    pub(crate) hosts: Vec<Host<M>>,
    /// The messages that were not allowed to pass.
    pub(crate) held: Vec<Envelope<M::Message>>,
    pub(crate) messages: usize,
    pub(crate) writes: usize,
    /// The messages in transit, each with the length of the chain of messages that it ends.
    network: VecDeque<(usize, Envelope<M::Message>)>,
}

pub(crate) struct Host<M: Member> {
    pub(crate) machine: Option<M>,
    pub(crate) disk: Vec<M::Record>,
    /// Without a vote, the application answers no event.
    pub(crate) vote: Option<Vote>,
    /// The events, each with the number of message delays before it.
    pub(crate) events: Vec<(usize, M::Event)>,
    pub(crate) is_disk_stalled: bool,
    write: Option<(WriteId, Batch<M::Record>)>,
}

impl<M: Member> Cluster<M> {
    pub(crate) fn new(machines: impl IntoIterator<Item = M>) -> Self {
        let machines = Vec::from_iter(machines);
        let host = |_| Host {
            machine: None,
            disk: Vec::new(),
            vote: Some(Vote::Yes),
            events: Vec::new(),
            is_disk_stalled: false,
            write: None,
        };
        let mut cluster = Self {
            now: Instant::START,
            hosts: machines.iter().map(host).collect(),
            held: Vec::new(),
            messages: 0,
            writes: 0,
            network: VecDeque::new(),
        };
        for (node, machine) in machines.into_iter().enumerate() {
            cluster.start(node, machine);
        }
        cluster
    }

    /// Replaces the machine of a host. Its write in progress is lost.
    pub(crate) fn start(&mut self, node: usize, mut machine: M) {
        for peer in 0..self.hosts.len() as u64 {
            machine.link(self.now, NodeId(peer), Link::Up(LinkId(1)));
        }
        let host = &mut self.hosts[node];
        (host.machine, host.write) = (Some(machine), None);
        host.events.clear();
        self.drain(node, 0);
    }

    pub(crate) fn call(&mut self, node: usize, command: M::Command) -> M::Reply {
        let machine = self.hosts[node].machine.as_mut().unwrap();
        let reply = machine.call(self.now, command);
        self.drain(node, 0);
        reply
    }

    /// Delivers the messages that pass, until there are none.
    pub(crate) fn run(&mut self, mut passes: impl FnMut(&Envelope<M::Message>) -> bool) {
        while let Some((delays, envelope)) = self.network.pop_front() {
            let node = envelope.to.0 as usize;
            if let Some(machine) = &mut self.hosts[node].machine
                && passes(&envelope)
            {
                machine.step(self.now, envelope);
                self.drain(node, delays);
            } else {
                self.held.push(envelope);
            }
        }
    }

    /// Runs while this time passes.
    pub(crate) fn wait(
        &mut self,
        time: Duration,
        mut passes: impl FnMut(&Envelope<M::Message>) -> bool,
    ) {
        let end = self.now + time;
        (0..self.hosts.len()).for_each(|node| self.drain(node, 0));
        self.run(&mut passes);
        while let Some((at, node)) = self.next_timer().filter(|(at, _)| *at <= end) {
            self.now = at;
            self.hosts[node].machine.as_mut().unwrap().tick(at);
            self.drain(node, 0);
            self.run(&mut passes);
        }
        self.now = end;
    }

    pub(crate) fn next_timer(&self) -> Option<(Instant, usize)> {
        let timer = |node: usize| Some((self.hosts[node].machine.as_ref()?.deadline()?.at, node));
        (0..self.hosts.len()).filter_map(timer).min()
    }

    fn drain(&mut self, node: usize, delays: usize) {
        let host = &mut self.hosts[node];
        let Some(machine) = &mut host.machine else {
            return;
        };
        loop {
            if let Some((write, records)) = host.write.take_if(|_| !host.is_disk_stalled) {
                host.disk.extend(records);
                self.writes += 1;
                machine.persisted(self.now, write);
            }
            match machine.poll() {
                None => return,
                Some(Output::Send(envelope)) => {
                    self.messages += 1;
                    self.network.push_back((delays + 1, envelope));
                }
                Some(Output::Persist(write, records)) => host.write = Some((write, records)),
                Some(Output::Event(event)) => {
                    let answer = host.vote.as_ref().and_then(|vote| M::answer(&event, vote));
                    answer.map(|answer| machine.call(self.now, answer));
                    host.events.push((delays, event));
                }
            }
        }
    }
}

impl Cluster<Node> {
    /// Founds the nodes. The log of each has its number.
    pub(crate) fn found(size: u64, settings: impl Fn(ConfigBuilder) -> ConfigBuilder) -> Self {
        let config = |id| settings(Config::builder(NodeId(id))).build().unwrap();
        Self::new((0..size).map(|id| Node::found(config(id), id, Instant::START)))
    }

    /// Begins a transaction with work on these nodes.
    pub(crate) fn work(&mut self, participants: &[NodeId]) -> TransactionId {
        let Ok(Reply::Begun(id)) = self.call(0, Command::Begin) else {
            panic!("the coordinator refuses a transaction");
        };
        for node in participants {
            self.call(node.0 as usize, Command::Join(id)).unwrap();
        }
        id
    }

    /// Begins a transaction and its commit. No message has arrived yet.
    pub(crate) fn commit(&mut self, participants: &[NodeId]) -> TransactionId {
        let id = self.work(participants);
        self.call(0, Command::Commit(id, participants.into()))
            .unwrap();
        id
    }
}

impl Member for Node {
    fn answer(event: &Event, vote: &Vote) -> Option<Command> {
        Some(match (event, vote) {
            (Event::Prepare(id), _) => Command::Vote(*id, vote.clone()),
            (Event::CommitAlone(id), Vote::No(reason)) => {
                Command::DecidedAlone(*id, OnePhase::RolledBack(reason.clone()))
            }
            (Event::CommitAlone(id), _) => Command::DecidedAlone(*id, OnePhase::Committed),
            (Event::Finish(id, _), _) => Command::Finished(*id),
            _ => return None,
        })
    }
}
