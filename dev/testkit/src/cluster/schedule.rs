//! The steps of a cluster: outputs, writes, deliveries and timers.

use std::time::Duration;

use synod_core::machine::{Envelope, LinkId, Output};
use synod_core::{Decode, Encode, Instant, Machine, NodeId};

use super::Cluster;
use super::protocol::{Effect, Id, Message, Polling, Protocol};

/// The most steps without an advance of time. More would mean that the nodes exchange messages
/// forever.
const MOST_STEPS: usize = 100_000;

impl<P: Protocol> Cluster<P> {
    /// Collects the outputs of a node. Writes and loads wait for [`sync`](Self::sync).
    pub fn pump(&mut self, id: impl Id) {
        while self.poll(id.node()) {}
    }

    /// Completes the pending writes and loads of a node, even on a disk that is stuck. Returns
    /// whether there were any.
    pub fn sync(&mut self, id: impl Id) -> bool {
        let any = self.complete_one(id.node());
        while self.complete_one(id.node()) {}
        self.after_input(id.node());
        any
    }

    /// Delivers a message on the current link of its sender, unless a fault loses it.
    pub fn deliver(&mut self, envelope: Envelope<Message<P>>) {
        let way = (envelope.from, envelope.to);
        let passes = |passes: &super::Filter<P>| passes(&envelope);
        if !self.cut.contains(&way)
            && self.passes.as_ref().is_none_or(passes)
            && self.nodes.get(&envelope.to).is_some_and(|node| node.up)
            && let Some(&link) = self.links.get(&way)
        {
            if let Some(received) = &mut self.received {
                received.push(envelope.clone());
            }
            self.input(envelope.to, |machine, now| {
                machine.step(now, Envelope { link, ..envelope });
            });
        }
    }

    /// Gives a node a message that no node has sent, whatever the faults. If no link is up, the
    /// message names one that never was.
    pub fn forge(&mut self, from: impl Id, to: impl Id, message: Message<P>) {
        let link = self.links.get(&(from.node(), to.node()));
        let envelope = Envelope {
            from: from.node(),
            to: to.node(),
            link: link.copied().unwrap_or(LinkId(0)),
            message,
        };
        self.input(to, |machine, now| machine.step(now, envelope));
    }

    /// Removes the selected messages from the network, and returns them.
    pub fn take(
        &mut self,
        select: impl Fn(&Envelope<Message<P>>) -> bool,
    ) -> Vec<Envelope<Message<P>>> {
        let taken = self.network.extract_if(.., |envelope| select(envelope));
        taken.collect()
    }

    /// Delivers the selected messages, but not the answers to them. Returns their number.
    pub fn deliver_all(&mut self, select: impl Fn(&Envelope<Message<P>>) -> bool) -> usize {
        let taken = self.take(select);
        let count = taken.len();
        for envelope in taken {
            self.deliver(envelope);
        }
        count
    }

    /// Lets each node poll and write once, and delivers one message. Returns whether there was
    /// anything to do.
    pub fn step(&mut self) -> bool {
        let mut moved = false;
        for id in self.ids() {
            moved |= self.work(id);
        }
        self.arrive();
        let next = self.network.iter().position(|it| self.may_arrive(it));
        if let Some(next) = next {
            let envelope = self.network.remove(next);
            self.deliver(envelope);
        }
        moved || next.is_some()
    }

    /// Lets each node poll and write once, and delivers all messages that are then in the network:
    /// one message delay. Returns whether there was anything to do.
    pub fn hop(&mut self) -> bool {
        let mut moved = false;
        for id in self.ids() {
            if self.work(id) {
                self.pump(id);
                moved = true;
            }
        }
        self.arrive();
        let network = std::mem::take(&mut self.network).into_iter();
        let (arrived, waiting): (Vec<_>, _) = network.partition(|it| self.may_arrive(it));
        self.network = waiting;
        for envelope in arrived {
            self.deliver(envelope);
            moved = true;
        }
        moved
    }

    /// Runs until nothing is left to do without an advance of time. Timers do not fire.
    pub fn settle(&mut self) {
        for _ in 0..MOST_STEPS {
            let moved = match self.polling {
                Polling::EachMessage => self.step(),
                Polling::EachInput | Polling::EachHop => self.hop(),
            };
            if !moved {
                return;
            }
        }
        panic!("the cluster does not come to rest");
    }

    /// Ticks every node whose deadline has come.
    pub fn tick(&mut self) {
        let now = self.now;
        let is_due = |machine: &P::Machine| machine.deadline().is_some_and(|wake| wake.at <= now);
        for id in self.ids() {
            if self.is_active(id) && is_due(&self.node(id).machine) {
                self.input(id, |machine, now| {
                    machine.tick(now);
                    let is_done = P::POLL_ENDS_TIMERS || !is_due(machine);
                    assert!(is_done, "a tick moves the deadline of {id} on");
                });
            }
        }
    }

    /// Returns the time of the next deadline or arrival of a message.
    pub fn next_event(&self) -> Option<Instant> {
        let active = self.nodes.values().filter(|node| self.is_active(node.id));
        let deadlines = active.filter_map(|node| Some(node.machine.deadline()?.at));
        let arrival = self.in_transit.front().map(|(at, _)| *at);
        Some(deadlines.chain(arrival).min()?.max(self.now))
    }

    /// Runs for `duration`. Each timer fires and each message arrives at its exact time.
    pub fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        self.settle();
        let mut repeats = 0;
        while let Some(at) = self.next_event().filter(|at| *at <= end) {
            repeats = if at == self.now { repeats + 1 } else { 0 };
            assert!(repeats < MOST_STEPS, "a deadline stays at {at:?}");
            self.now = at;
            if self.in_transit.front().is_some_and(|(due, _)| *due <= at) {
                self.settle();
            }
            self.tick();
            if self.polling != Polling::EachInput || !self.network.is_empty() {
                self.settle();
            }
        }
        self.now = end;
    }

    /// Carries out one output of a node. Returns whether there was one.
    pub(super) fn poll(&mut self, id: NodeId) -> bool {
        if !self.is_active(id) {
            return false;
        }
        let node = self.nodes.get_mut(&id).expect("it is active");
        node.now = self.now;
        let Some(output) = node.machine.poll() else {
            return false;
        };
        let effect = match &output {
            Output::Send(envelope) => Some(Effect::Sent(envelope.clone())),
            Output::Persist(_, records) if self.stuck.contains(&id) => {
                Some(Effect::Begun(records.iter().cloned().collect()))
            }
            Output::Persist(..) | Output::Load(..) => None,
            Output::Event(event) => {
                let protocol = &mut self.protocol;
                protocol.observe(id, &node.machine, &node.application, event);
                Some(Effect::Told(event.clone()))
            }
        };
        self.history.extend(effect.map(|it| (self.now, id, it)));
        node.collect(output);
        if let Some(envelope) = node.sent.pop() {
            let decoded = Message::<P>::decode_all(envelope.message.to_bytes());
            assert_eq!(decoded.as_ref(), Ok(&envelope.message), "the codec");
            self.sent.push(envelope.clone());
            if self.latency.is_zero() && self.in_transit.is_empty() {
                self.network.push(envelope);
            } else {
                let arrival = self.now + self.latency;
                self.in_transit.push_back((arrival, envelope));
            }
        }
        true
    }

    /// Completes the first pending write of a node, or else its first load. Returns whether there
    /// was one.
    pub(super) fn complete_one(&mut self, id: NodeId) -> bool {
        let node = self.node_mut(id);
        if !node.writing.is_empty() {
            let stored = Effect::Stored(node.complete_write());
            self.history.push((self.now, id, stored));
        } else if !node.loads.is_empty() {
            node.complete_load();
        } else {
            return false;
        }
        self.node(id).check_input(self.is_thorough);
        true
    }

    pub(super) fn after_input(&mut self, id: NodeId) {
        while self.polling == Polling::EachInput && self.work(id) {}
    }

    pub(super) fn is_active(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.up) && !self.hung.contains(&id)
    }

    pub(super) fn may_arrive(&self, envelope: &Envelope<Message<P>>) -> bool {
        !self.held.contains(&(envelope.from, envelope.to)) && !self.hung.contains(&envelope.to)
    }

    /// Polls a node and completes its writes and loads. Returns whether there were any.
    fn work(&mut self, id: NodeId) -> bool {
        self.pump(id);
        let any = self.is_active(id) && !self.stuck.contains(&id) && self.complete_one(id);
        while any && self.complete_one(id) {}
        any
    }

    /// Moves the messages whose latency has passed to the network.
    fn arrive(&mut self) {
        while let Some((_, arrived)) = self.in_transit.pop_front_if(|(at, _)| *at <= self.now) {
            self.network.push(arrived);
        }
    }
}
