//! The messages in flight, as a part of a state.

use core::hash::Hash;

use super::driver::Host;
use super::nodes::{Action, Input, Packet, Step};

/// The messages in flight, and the rules by which they arrive.
pub trait Network: Clone + Eq + Hash {
    /// Creates a network in which these messages are in flight.
    fn new(packets: Vec<Packet>) -> Self;

    /// Returns the inputs that may arrive next.
    fn arrivals<T>(&self) -> impl Iterator<Item = Action<T>>;

    /// Returns the network after the step of one of `nodes` nodes, or `None` if it is unchanged.
    fn after<H: Host>(
        &self,
        action: Action<H::Trigger>,
        step: &Step<H>,
        nodes: usize,
    ) -> Option<Self>;

    /// Removes the messages that would change nothing and could only arrive next.
    fn drop_idle(&mut self, _is_idle: impl FnMut(Packet) -> bool) {}
}

/// The set of all messages that were ever sent.
///
/// No message leaves the set. So each can arrive in any order, repeatedly or never, also after
/// restarts. That covers more than a real network does.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Unordered(Box<[Packet]>);

impl Unordered {
    /// Returns all messages in ascending order.
    pub fn packets(&self) -> &[Packet] {
        &self.0
    }
}

impl Network for Unordered {
    fn new(mut packets: Vec<Packet>) -> Self {
        packets.sort_unstable();
        packets.dedup();
        Self(packets.into())
    }

    fn arrivals<T>(&self) -> impl Iterator<Item = Action<T>> {
        self.0.iter().copied().map(Action::deliver)
    }

    fn after<H: Host>(&self, _: Action<H::Trigger>, step: &Step<H>, _: usize) -> Option<Self> {
        let is_new = |packet| self.0.binary_search(packet).is_err();
        let has_news = step.sent.iter().any(is_new);
        has_news.then(|| Self::new([&self.0, &step.sent[..]].concat()))
    }
}

/// A queue for each direction of each link, without gaps or repetitions.
///
/// When a link breaks, the news of its replacement joins the end of both queues. Any first part of
/// the messages before the news may still arrive. The messages that a node sends before it has
/// received the news are lost. A crash breaks all links of the node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Ordered(Vec<Queued>);

/// An item of a queue. [`Ordered`] has all queues one after the other, sorted by their ends.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Queued {
    /// The places of the sender and of the receiver.
    ends: [u8; 2],
    /// The message, or `None` for the news that the link was replaced.
    packet: Option<Packet>,
}

impl Queued {
    const fn message(packet: Packet) -> Self {
        let ends = [packet.from() as u8, packet.to() as u8];
        let packet = Some(packet);
        Self { ends, packet }
    }

    const fn link_up(from: usize, to: usize) -> Self {
        let ends = [from as u8, to as u8];
        Self { ends, packet: None }
    }

    fn arrival<T>(self) -> Action<T> {
        let [from, to] = self.ends.map(usize::from);
        Action::new(to, self.packet.map_or(Input::LinkUp(from), Input::Message))
    }

    fn is_among(self, places: &[usize]) -> bool {
        self.ends.iter().all(|end| places.contains(&(*end).into()))
    }
}

impl Ordered {
    /// Returns the number of messages and news in all queues.
    pub const fn in_flight(&self) -> usize {
        self.0.len()
    }

    /// Returns the next arrival between any two of these places.
    pub fn first_among<T>(&self, places: &[usize]) -> Option<Action<T>> {
        let first = self.0.iter().find(|item| item.is_among(places))?;
        Some(first.arrival())
    }

    /// Loses the messages between these places. The news of replaced links stays.
    pub fn lose_among(&mut self, places: &[usize]) {
        self.0
            .retain(|item| item.packet.is_none() || !item.is_among(places));
    }

    fn is_head(&self, index: usize) -> bool {
        index == 0 || self.0[index - 1].ends != self.0[index].ends
    }

    /// Removes an item that has arrived, and the lost ones before it in its queue.
    fn take(&mut self, item: Queued) {
        let begin = self.0.partition_point(|other| other.ends < item.ends);
        let index = self.0.iter().position(|other| *other == item);
        self.0.drain(begin..=index.expect("the item is in flight"));
    }

    fn send(&mut self, packets: &[Packet]) {
        for packet in packets {
            if !self
                .0
                .contains(&Queued::link_up(packet.to(), packet.from()))
            {
                let item = Queued::message(*packet);
                let end = self.0.partition_point(|other| other.ends <= item.ends);
                self.0.insert(end, item);
            }
        }
    }

    /// Replaces a link in one direction. The messages on an earlier replacement are lost if `to`
    /// has not learned of it.
    fn cut(&mut self, from: usize, to: usize) {
        let news = Queued::link_up(from, to);
        let end = self.0.partition_point(|other| other.ends <= news.ends);
        let earlier = self.0.iter().position(|other| *other == news);
        self.0.splice(earlier.unwrap_or(end)..end, [news]);
    }
}

impl Network for Ordered {
    fn new(packets: Vec<Packet>) -> Self {
        let mut network = Self(Vec::new());
        network.send(&packets);
        network
    }

    fn arrivals<T>(&self) -> impl Iterator<Item = Action<T>> {
        // The news of a replaced link arrives early if all messages before it are lost.
        let is_next = |index: &usize| self.is_head(*index) || self.0[*index].packet.is_none();
        let next = (0..self.0.len()).filter(is_next);
        next.map(|index| self.0[index].arrival())
    }

    fn after<H: Host>(
        &self,
        action: Action<H::Trigger>,
        step: &Step<H>,
        nodes: usize,
    ) -> Option<Self> {
        let mut next = self.clone();
        let place = action.place;
        match action.input {
            Input::Message(packet) => next.take(Queued::message(packet)),
            Input::LinkUp(peer) => next.take(Queued::link_up(peer, place)),
            Input::Break(peer) => {
                next.cut(place, peer);
                next.cut(peer, place);
            }
            Input::Trigger(_) | Input::Nothing => {}
        }
        let (before_crash, rest) = step.sent.split_at(step.sent_before_crash);
        if action.is_crash() {
            next.send(before_crash);
            next.0.retain(|item| usize::from(item.ends[1]) != place);
            for peer in (0..nodes).filter(|peer| *peer != place) {
                next.cut(place, peer);
            }
        }
        next.send(rest);
        (next != *self).then_some(next)
    }

    fn drop_idle(&mut self, mut is_idle: impl FnMut(Packet) -> bool) {
        let mut index = 0;
        while index < self.0.len() {
            if self.is_head(index) && self.0[index].packet.is_some_and(&mut is_idle) {
                self.0.remove(index);
            } else {
                index += 1;
            }
        }
    }
}
