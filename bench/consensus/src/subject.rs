//! What a machine must offer to be measured.

use std::collections::VecDeque;

use bytes::BytesMut;

/// The node that leads, in every subject.
pub const LEADER: usize = 0;

/// A cluster of one crate's machines in one thread, in which node [`LEADER`] stands for election.
///
/// A subject keeps its log in memory, and does what the
/// crate's contract asks of its user: write before it sends, apply what is handed out. It does nothing else, and it
/// picks whatever is cheapest for the crate where the contract leaves a choice.
pub trait Subject {
    /// What one proposal carries. Made before the clock starts.
    type Command: From<Vec<u8>> + Clone;

    /// What the nodes send.
    type Message;

    /// `None` if the crate leaves encoding to its user.
    const SCALE: Option<Scale<Self::Message>> = None;

    /// Whether a commit shows only in a flush, so that a turn must end with one.
    const COMMITS_IN_FLUSH: bool = false;

    /// Whether node [`LEADER`] leads.
    fn is_elected(&self) -> bool;

    /// Proposes one command at the leader.
    fn propose(&mut self, command: Self::Command);

    /// Gives a message to a node.
    fn step(&mut self, at: usize, message: Self::Message);

    /// Carries out all that a node asks for.
    fn flush(&mut self, at: usize, network: &mut Network<Self::Message>);

    /// Nothing is under way: lets time pass until a timer has something to send.
    fn idle(&mut self);

    /// Entries that `node` knows to be committed, with or without those of the election.
    fn committed(&self, node: usize) -> u64;

    /// What `node` holds as committed, read after the clock has stopped; `None` if the crate carries no payload.
    fn log(&self, node: usize) -> Option<Vec<Vec<u8>>>;
}

/// The bytes that a message takes on a wire. The buffer is empty, for those who must encode to know.
pub type Scale<M> = fn(&M, &mut BytesMut) -> usize;

/// What all nodes have sent.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// All messages.
    pub messages: usize,
    /// Those that were sent, directly or as an answer, only because the cluster was idle.
    pub idle_messages: usize,
    /// Their bytes, or 0 if they were not weighed.
    pub bytes: usize,
}

/// Messages between nodes: in order, never lost, never encoded except to be weighed.
#[derive(Debug)]
pub struct Network<M> {
    pub(crate) inboxes: Vec<VecDeque<M>>,
    pub(crate) traffic: Traffic,
    scale: Option<Scale<M>>,
    buffer: BytesMut,
}

impl<M> Network<M> {
    /// A network of `nodes` nodes, numbered from 0.
    pub(crate) fn new(nodes: usize, scale: Option<Scale<M>>) -> Self {
        Self {
            inboxes: (0..nodes).map(|_| VecDeque::new()).collect(),
            traffic: Traffic::default(),
            scale,
            buffer: BytesMut::new(),
        }
    }

    /// Puts `message` into the inbox of node `to`.
    #[inline(always)]
    pub fn send(&mut self, to: usize, message: M) {
        self.traffic.messages += 1;
        let inbox = &mut self.inboxes[to];
        inbox.push_back(message);
        // Weighed in the inbox: a reference to the argument would cost a copy of every message, also without a scale.
        if let Some(scale) = self.scale
            && let Some(message) = inbox.back()
        {
            self.buffer.clear();
            self.traffic.bytes += scale(message, &mut self.buffer);
        }
    }
}
