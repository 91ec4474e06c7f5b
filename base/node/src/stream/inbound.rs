//! The queue of received messages for the driver, with a limit for each peer.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::mem;
use core::task::{Context, Poll, Waker};
use std::sync::Mutex;

use bytes::Bytes;
use futures::task::AtomicWaker;
use synod_core::io::{Delivery, TransportError};
use synod_core::machine::{Envelope, Link, LinkId};
use synod_core::{Decode, DecodeError, NodeId};

use crate::sync::{lock, move_all};

/// The most changes of the link to one peer that wait for the driver. Beyond it, all that waits
/// from this peer is dropped, or a peer that reconnects all the time would fill the queue of a busy
/// driver. Messages may be lost between incarnations of a link.
const CHANGES: usize = 8;

/// The side of an [`Inbound`] that the connections use. It hides the type of the messages, so that
/// the connections are compiled once, and not for each protocol.
pub(crate) trait Intake: Send + Sync {
    /// Announces a new incarnation. From then on, messages of earlier ones are dropped.
    fn up(&self, peer: NodeId, link: LinkId);

    /// Announces that `link` is down, unless a newer one has replaced it.
    fn down(&self, peer: NodeId, link: LinkId);

    /// Announces once more that the link to `peer` is down.
    fn still_down(&self, peer: NodeId);

    /// Records that a part of a message has arrived on `link`.
    fn note_partial(&self, peer: NodeId, link: LinkId);

    /// Waits until there is room for more messages from `peer`.
    fn poll_room(&self, peer: NodeId, cx: &Context<'_>) -> Poll<()>;

    /// Ends the queue. The driver gets `why` as an error after the remaining messages.
    fn end(&self, why: &str);

    /// Returns an empty batch for this queue.
    fn batch(self: Arc<Self>) -> Box<dyn Batch>;
}

/// The messages of one read, before they enter the queue.
pub(crate) trait Batch: Send {
    /// Adds the message of a frame.
    fn decode(&mut self, body: Bytes) -> Result<(), DecodeError>;

    fn count(&self) -> usize;

    /// Queues the messages as [`Inbound::push`] does.
    fn push(&mut self, route: (NodeId, NodeId, LinkId), bytes: usize) -> bool;
}

/// The queue of received messages and changes of links.
#[derive(Debug)]
pub(crate) struct Inbound<M> {
    max_bytes: usize,
    max_frames: usize,
    state: Mutex<State<M>>,
    driver: AtomicWaker,
    /// The driver, when it waits for parts of messages.
    listener: AtomicWaker,
}

#[derive(Debug)]
struct State<M> {
    queue: Vec<Delivery<M>>,
    peers: BTreeMap<NodeId, Pending>,
    /// Increases when the driver takes the queue, which makes counts of earlier rounds invalid.
    round: u64,
    /// Whether a peer without a link can be removed when the driver takes the queue.
    sweep: bool,
    /// Whether a connection waits for room.
    waiting: bool,
    ended: Option<TransportError>,
    /// Whether a driver has taken anything, and so knows the present links.
    has_served: bool,
    /// The links on which a part of a message has arrived, at most one for each peer.
    partial: Vec<(NodeId, LinkId)>,
}

/// The contents of the queue from one peer.
#[derive(Debug, Default)]
struct Pending {
    link: Option<LinkId>,
    round: u64,
    bytes: usize,
    frames: usize,
    changes: usize,
    /// The connection, if it waits for room.
    reader: Option<Waker>,
}

impl<M> Inbound<M> {
    pub(crate) fn new(max_bytes: usize, max_frames: usize) -> Self {
        Self {
            max_bytes,
            max_frames,
            state: Mutex::new(State {
                queue: Vec::new(),
                peers: BTreeMap::new(),
                round: 0,
                sweep: false,
                waiting: false,
                ended: None,
                has_served: false,
                partial: Vec::new(),
            }),
            driver: AtomicWaker::new(),
            listener: AtomicWaker::new(),
        }
    }

    /// Queues messages that arrived on `link` and had `bytes` on the wire. Returns `false`, and
    /// drops them, if `link` is no longer the current one. Leaves `messages` empty.
    fn push(
        &self,
        (own, peer, link): (NodeId, NodeId, LinkId),
        messages: &mut Vec<M>,
        bytes: usize,
    ) -> bool {
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        let round = state.round;
        let Some(pending) = state.peers.get_mut(&peer).filter(|p| p.link == Some(link)) else {
            messages.clear();
            return false;
        };
        pending.refresh(round);
        pending.bytes += bytes;
        pending.frames += messages.len();
        state.queue.extend(messages.drain(..).map(|message| {
            Delivery::Message(Envelope {
                from: peer,
                to: own,
                link,
                message,
            })
        }));
        drop(guard);
        self.driver.wake();
        true
    }

    /// Waits until a part of a message has arrived.
    pub(crate) fn poll_partial(&self, cx: &Context<'_>) -> Poll<(NodeId, LinkId)> {
        self.listener.register(cx.waker());
        lock(&self.state)
            .partial
            .pop()
            .map_or(Poll::Pending, Poll::Ready)
    }

    /// Waits until the queue is not empty, and moves its contents to the end of `into`.
    pub(crate) fn poll_take(
        &self,
        into: &mut Vec<Delivery<M>>,
        cx: &Context<'_>,
    ) -> Poll<Result<(), TransportError>> {
        let mut state = lock(&self.state);
        if state.queue.is_empty() {
            if let Some(ended) = &state.ended {
                return Poll::Ready(Err(ended.clone()));
            }
            self.driver.register(cx.waker());
            return Poll::Pending;
        }
        move_all(&mut state.queue, into);
        state.next_round();
        state.has_served = true;
        Poll::Ready(Ok(()))
    }

    /// Returns whether a driver has taken anything.
    pub(crate) fn has_served(&self) -> bool {
        lock(&self.state).has_served
    }
}

impl<M: Decode + Send + 'static> Intake for Inbound<M> {
    fn up(&self, peer: NodeId, link: LinkId) {
        let mut state = lock(&self.state);
        state.change(peer, Link::Up(link)).link = Some(link);
        drop(state);
        self.driver.wake();
    }

    fn down(&self, peer: NodeId, link: LinkId) {
        let mut state = lock(&self.state);
        if state.peers.get(&peer).is_some_and(|p| p.link == Some(link)) {
            state.change(peer, Link::Down).link = None;
            state.sweep = true;
            drop(state);
            self.driver.wake();
        }
    }

    fn still_down(&self, peer: NodeId) {
        let mut state = lock(&self.state);
        state.change(peer, Link::Down);
        state.sweep = true;
        drop(state);
        self.driver.wake();
    }

    fn note_partial(&self, peer: NodeId, link: LinkId) {
        let mut state = lock(&self.state);
        state.partial.retain(|(known, _)| *known != peer);
        state.partial.push((peer, link));
        drop(state);
        self.listener.wake();
    }

    fn poll_room(&self, peer: NodeId, cx: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        let round = state.round;
        let Some(pending) = state.peers.get_mut(&peer) else {
            return Poll::Ready(());
        };
        pending.refresh(round);
        if pending.bytes < self.max_bytes && pending.frames < self.max_frames {
            return Poll::Ready(());
        }
        pending.reader = Some(cx.waker().clone());
        state.waiting = true;
        Poll::Pending
    }

    fn end(&self, why: &str) {
        lock(&self.state)
            .ended
            .get_or_insert_with(|| TransportError(why.into()));
        self.driver.wake();
    }

    fn batch(self: Arc<Self>) -> Box<dyn Batch> {
        Box::new(Decoded {
            inbound: self,
            messages: Vec::new(),
        })
    }
}

struct Decoded<M> {
    inbound: Arc<Inbound<M>>,
    messages: Vec<M>,
}

impl<M: Decode + Send> Batch for Decoded<M> {
    fn decode(&mut self, body: Bytes) -> Result<(), DecodeError> {
        self.messages.push(M::decode_all(body)?);
        Ok(())
    }

    fn count(&self) -> usize {
        self.messages.len()
    }

    fn push(&mut self, route: (NodeId, NodeId, LinkId), bytes: usize) -> bool {
        self.inbound.push(route, &mut self.messages, bytes)
    }
}

impl<M> State<M> {
    fn change(&mut self, peer: NodeId, link: Link) -> &mut Pending {
        let round = self.round;
        let pending = self.peers.entry(peer).or_default();
        pending.refresh(round);
        if pending.changes == CHANGES {
            pending.clear();
            self.queue.retain(|delivery| match delivery {
                Delivery::Link(of, _) => *of != peer,
                Delivery::Message(envelope) => envelope.from != peer,
            });
        }
        pending.changes += 1;
        self.queue.push(Delivery::Link(peer, link));
        pending
    }

    fn next_round(&mut self) {
        self.round += 1;
        if mem::take(&mut self.waiting) {
            let readers = self.peers.values_mut().filter_map(|p| p.reader.take());
            readers.for_each(Waker::wake);
        }
        if mem::take(&mut self.sweep) {
            self.peers.retain(|_, pending| pending.link.is_some());
        }
    }
}

impl Pending {
    fn refresh(&mut self, round: u64) {
        if self.round != round {
            self.round = round;
            self.clear();
        }
    }

    const fn clear(&mut self) {
        self.bytes = 0;
        self.frames = 0;
        self.changes = 0;
    }
}

#[cfg(test)]
#[path = "inbound_tests.rs"]
mod tests;
