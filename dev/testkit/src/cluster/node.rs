//! One machine with its disk and its application.

use std::time::Duration;

use synod_core::machine::{Batch, Envelope, Link, LinkId, LoadId, Output, WriteId};
use synod_core::{Instant, Machine, NodeId};
use synod_sim::Disk;

use super::protocol::{Event, Id, Message, Protocol, Record};

type Load<P> = <<P as Protocol>::Machine as Machine>::Load;

/// A machine, and the outputs that it has produced.
///
/// A test that drives a node alone plays its peers and its disk. Each method for that polls the
/// machine after its input. Writes stay pending until [`sync_one`](Self::sync_one) or
/// [`settle`](Self::settle), and loads until [`load`](Self::load).
#[derive(Clone)]
pub struct Node<P: Protocol> {
    /// The id of the node.
    pub id: NodeId,
    /// The machine.
    pub machine: P::Machine,
    /// The durable records.
    pub disk: P::Disk,
    /// The application.
    pub application: P::Application,
    /// The time of the next input.
    pub now: Instant,
    /// The pending writes, in order.
    pub writing: Vec<(WriteId, Batch<Record<P>>)>,
    /// The pending loads, in order.
    pub loads: Vec<(LoadId, Load<P>)>,
    /// The messages that the test has not taken yet. Empty in a cluster.
    pub sent: Vec<Envelope<Message<P>>>,
    /// The events since the start.
    pub events: Vec<Event<P>>,
    /// `false` after a crash.
    pub up: bool,
    /// Whether the machine's invariants are checked. A planted bug may break them.
    pub is_checked: bool,
}

impl<P: Protocol> Node<P> {
    /// Creates a node without links, whose machine has started on `disk`.
    pub fn from_parts(id: NodeId, machine: P::Machine, disk: P::Disk, now: Instant) -> Self {
        Self {
            id,
            machine,
            disk,
            application: P::Application::default(),
            now,
            writing: Vec::new(),
            loads: Vec::new(),
            sent: Vec::new(),
            events: Vec::new(),
            up: true,
            is_checked: true,
        }
    }

    /// Reports that link 1 to each other node of `peers` is up. Does not poll.
    pub fn connect(&mut self, peers: impl IntoIterator<Item = u64>) {
        for peer in peers.into_iter().filter(|peer| *peer != self.id.0) {
            let link = Link::Up(LinkId(1));
            self.machine.link(self.now, NodeId(peer), link);
        }
    }

    /// Reports a change of the link to a peer.
    pub fn link(&mut self, peer: impl Id, link: Link) {
        self.machine.link(self.now, peer.node(), link);
        self.pump();
    }

    /// Addresses a message of a peer to this node, on link 1.
    pub fn addressed(&self, from: impl Id, message: Message<P>) -> Envelope<Message<P>> {
        Envelope {
            from: from.node(),
            to: self.id,
            link: LinkId(1),
            message,
        }
    }

    /// Delivers a message.
    pub fn deliver(&mut self, envelope: Envelope<Message<P>>) {
        self.machine.step(self.now, envelope);
        self.pump();
    }

    /// Advances the time, and ticks.
    pub fn wait(&mut self, time: Duration) {
        self.now = self.now + time;
        self.machine.tick(self.now);
        self.pump();
    }

    /// Advances the time to the machine's deadline, which must exist, and ticks.
    pub fn wake(&mut self) {
        let wake = self.machine.deadline().expect("the node has a deadline");
        self.wait(wake.at.max(self.now).since(self.now));
    }

    /// Like [`wake`](Self::wake), but does nothing if the machine has no deadline.
    pub fn wake_if_any(&mut self) {
        if self.machine.deadline().is_some() {
            self.wake();
        }
    }

    /// Collects the outputs of the machine.
    pub fn pump(&mut self) {
        self.check();
        P::check_alone(&self.machine);
        while let Some(output) = self.machine.poll() {
            self.collect(output);
        }
    }

    /// Completes the first pending write.
    pub fn sync_one(&mut self) {
        self.complete_write();
        self.pump();
    }

    /// Completes writes until none is pending.
    pub fn settle(&mut self) {
        self.pump();
        while !self.writing.is_empty() {
            self.sync_one();
        }
    }

    /// Answers the loads that are pending now.
    pub fn load(&mut self) {
        for _ in 0..self.loads.len() {
            self.complete_load();
            self.pump();
        }
    }

    /// Applies a record to the disk, which must accept it.
    pub fn store(&mut self, record: Record<P>) {
        let stored = self.disk.apply(record);
        assert_eq!(stored, Ok(()), "a record of {}", self.id);
    }

    pub(super) fn check_input(&self, is_thorough: bool) {
        self.check();
        if is_thorough {
            P::check_alone(&self.machine);
        }
    }

    pub(super) fn check(&self) {
        if self.is_checked {
            P::check(&self.machine);
        }
    }

    pub(super) fn collect(&mut self, output: Output<Message<P>, Record<P>, Event<P>, Load<P>>) {
        self.check();
        match output {
            Output::Send(envelope) => self.sent.push(envelope),
            Output::Persist(write, records) => self.writing.push((write, records)),
            Output::Load(id, load) => self.loads.push((id, load)),
            Output::Event(event) => {
                P::apply(&mut self.application, &mut self.machine, self.now, &event);
                self.events.push(event);
            }
        }
    }

    /// Completes the first pending write, and returns its records.
    pub(super) fn complete_write(&mut self) -> Vec<Record<P>> {
        let (write, records) = self.writing.remove(0);
        let records = self.store_all(records);
        self.machine.persisted(self.now, write);
        records
    }

    pub(super) fn complete_load(&mut self) {
        let (id, load) = self.loads.remove(0);
        self.machine.loaded(self.now, id, self.disk.load(&load));
    }

    /// Stops the node. Stores and returns the first `kept` records of its pending writes.
    pub(super) fn crash(&mut self, kept: usize) -> Vec<Record<P>> {
        self.up = false;
        self.loads.clear();
        let pending = std::mem::take(&mut self.writing).into_iter();
        self.store_all(pending.flat_map(|(_, records)| records).take(kept))
    }

    fn store_all(&mut self, records: impl IntoIterator<Item = Record<P>>) -> Vec<Record<P>> {
        let records = Vec::from_iter(records);
        for record in &records {
            self.store(record.clone());
        }
        records
    }
}
