//! What a machine must offer to be measured.

use std::collections::VecDeque;

use bytes::BytesMut;

use crate::payload::Digest;

/// The node that leads, in every subject.
pub const LEADER: usize = 0;

/// A cluster of one crate's machines in one thread, already elected, node [`LEADER`] leading.
///
/// A subject moves messages between its nodes without encoding them, keeps its log in memory, and does what the
/// crate's contract asks of its user: write before it sends, apply what is handed out. It does nothing else, and it
/// picks whatever is cheapest for the crate where the contract leaves a choice.
pub trait Subject {
    /// What one proposal carries. Made before the clock starts.
    type Command;

    /// A command that owns a copy of `payload`.
    fn command(payload: &[u8]) -> Self::Command;

    /// Proposes one command at the leader. Nothing needs to be sent before the next [`turn`](Self::turn).
    fn propose(&mut self, command: Self::Command);

    /// One round: the leader's messages leave, every follower handles what arrived and answers, the leader handles
    /// the answers. `false` if no message was delivered.
    fn turn(&mut self) -> bool;

    /// Nothing is under way: lets time pass until a timer has something to send.
    fn idle(&mut self);

    /// Commands that `node` knows to be committed.
    fn committed(&self, node: usize) -> u64;

    /// Messages sent so far, by all nodes.
    fn messages(&self) -> u64;

    /// Weighs every message that is sent from now on, if the crate itself says how messages are encoded.
    fn weigh(&mut self) {}

    /// Bytes sent since [`weigh`](Self::weigh); `None` before, and if the crate leaves encoding to its user.
    fn wire_bytes(&self) -> Option<u64> {
        None
    }

    /// What `node` holds as committed, read after the clock has stopped; `None` if the crate carries no payload.
    fn digest(&self, node: usize) -> Option<Digest>;
}

/// The bytes that a message takes on a wire. The buffer is empty, for those who must encode to know.
pub type Scale<M> = fn(&M, &mut BytesMut) -> usize;

/// Messages between nodes: in order, never lost, never encoded except to be weighed.
#[derive(Debug)]
pub struct Network<M> {
    inboxes: Vec<VecDeque<M>>,
    sent: u64,
    scale: Option<Scale<M>>,
    buffer: BytesMut,
    bytes: u64,
}

impl<M> Network<M> {
    /// A network of `nodes` nodes, numbered from 0.
    pub fn new(nodes: usize) -> Self {
        Self {
            inboxes: (0..nodes).map(|_| VecDeque::new()).collect(),
            sent: 0,
            scale: None,
            buffer: BytesMut::new(),
            bytes: 0,
        }
    }

    /// Weighs every message that is sent from now on.
    pub fn weigh(&mut self, scale: Scale<M>) {
        self.scale = Some(scale);
    }

    /// Puts `message` into the inbox of node `to`.
    #[inline(always)]
    pub fn send(&mut self, to: usize, message: M) {
        self.sent += 1;
        let inbox = &mut self.inboxes[to];
        inbox.push_back(message);
        // Weighed in the inbox: a reference to the argument would cost a copy of every message, also without a scale.
        if let Some(scale) = self.scale
            && let Some(message) = inbox.back()
        {
            self.buffer.clear();
            self.bytes += scale(message, &mut self.buffer) as u64;
        }
    }

    /// The next message for `node`.
    pub fn receive(&mut self, node: usize) -> Option<M> {
        self.inboxes[node].pop_front()
    }

    /// All messages ever sent.
    pub fn sent(&self) -> u64 {
        self.sent
    }

    /// Bytes of the messages that were weighed; `None` if there is no scale.
    pub fn bytes(&self) -> Option<u64> {
        self.scale.map(|_| self.bytes)
    }
}
