//! Steps of the named tests. Node 0 coordinates, and nodes 1 and 2 take part. In Paxos Commit, nodes 3 to 5 are the acceptors.

use std::time::Duration;

use synod_commit::protocol::{
    Config, ConfigBuilder, Decision, Event, Message, Node, Outcome, Record, Saved, TransactionId,
    Waiting,
};
use synod_core::machine::{Envelope, LinkId};
use synod_core::{Machine, NodeId};

use super::cluster::Cluster;

pub(super) type Nodes = Cluster<Node>;

pub(super) const BOTH: [NodeId; 2] = [NodeId(1), NodeId(2)];
pub(super) const ACCEPTORS: [NodeId; 3] = [NodeId(3), NodeId(4), NodeId(5)];
pub(super) const SECOND: Duration = Duration::from_secs(1);
/// Longer than all time-outs together.
pub(super) const LONG: Duration = Duration::from_mins(5);

pub(super) const fn all(_: &Envelope<Message>) -> bool {
    true
}

pub(super) const fn none(_: &Envelope<Message>) -> bool {
    false
}

/// Passes the messages that are not for this node.
pub(super) fn not_to(node: u64) -> impl Fn(&Envelope<Message>) -> bool {
    move |envelope| envelope.to != NodeId(node)
}

pub(super) fn two_phase() -> Nodes {
    Nodes::found(3, |config| config)
}

pub(super) fn paxos() -> Nodes {
    Nodes::found(6, |config| config.acceptors(ACCEPTORS))
}

impl Nodes {
    pub(super) fn restart(&mut self, node: usize, prepared: &[TransactionId]) {
        self.restart_with(node, prepared, |config| config);
    }

    pub(super) fn restart_with(
        &mut self,
        node: usize,
        prepared: &[TransactionId],
        settings: impl Fn(ConfigBuilder) -> ConfigBuilder,
    ) {
        let config = settings(Config::builder(NodeId(node as u64))).build();
        let prepared = prepared.iter().copied();
        let machine = Node::restore(config.unwrap(), self.saved(node), prepared, self.now);
        self.hosts[node].is_disk_stalled = false;
        self.start(node, machine.unwrap());
    }

    /// Delivers a message. Its answers are in transit afterwards, or held.
    pub(super) fn tell(&mut self, from: u64, to: u64, message: Message) {
        let envelope = Envelope {
            from: NodeId(from),
            to: NodeId(to),
            link: LinkId(1),
            message,
        };
        let machine = self.hosts[to as usize].machine.as_mut().unwrap();
        machine.step(self.now, envelope);
        self.wait(Duration::ZERO, none);
    }

    /// Returns the held messages of a node, and removes all.
    pub(super) fn sent_by(&mut self, node: u64) -> Vec<Message> {
        let held = self.held.drain(..).filter(|it| it.from == NodeId(node));
        held.map(|it| it.message).collect()
    }

    pub(super) fn saved(&self, node: usize) -> Saved {
        self.hosts[node].disk.iter().cloned().collect()
    }

    /// Returns the durable records of a node that concern single transactions.
    pub(super) fn kept(&self, node: usize) -> Vec<Record> {
        let is_kept = |record: &Record| !matches!(record, Record::Started(_) | Record::Forget(_));
        self.saved(node).records().filter(is_kept).collect()
    }

    /// Returns the events of this start of a node, after `Ready`.
    pub(super) fn events(&self, node: usize) -> Vec<Event> {
        let events = self.hosts[node].events.iter().map(|it| it.1.clone());
        events.filter(|event| *event != Event::Ready).collect()
    }

    pub(super) fn outcomes(&self) -> Vec<Outcome> {
        let outcome = |event| match event {
            Event::Resolved(_, outcome) => Some(outcome),
            _ => None,
        };
        self.events(0).into_iter().filter_map(outcome).collect()
    }

    pub(super) fn finishes(&self, node: usize) -> Vec<Decision> {
        let decision = |event| match event {
            Event::Finish(_, decision) => Some(decision),
            _ => None,
        };
        self.events(node).into_iter().filter_map(decision).collect()
    }

    pub(super) fn waiting(&self, node: usize) -> Vec<Waiting> {
        let status = self.hosts[node].machine.as_ref().unwrap().status(self.now);
        status.into_iter().map(|open| open.waiting).collect()
    }

    /// Lets all messages pass for a long time. No node may keep a timer or a transaction.
    #[track_caller]
    pub(super) fn assert_comes_to_rest(&mut self) {
        self.wait(LONG, all);
        assert_eq!(self.next_timer(), None);
        for node in (0..self.hosts.len()).filter(|node| self.hosts[*node].machine.is_some()) {
            assert_eq!((self.waiting(node), self.kept(node)), (vec![], vec![]));
        }
    }
}
