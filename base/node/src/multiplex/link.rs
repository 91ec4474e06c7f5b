//! One end of the link between two nodes of a group, with its queues.

use alloc::collections::VecDeque;
use core::mem;

use bytes::Bytes;
use synod_core::io::Delivery;
use synod_core::machine::{Envelope, Link, LinkId};
use synod_core::{GroupId, NodeId};

use super::packet::{Body, Fragment, Token};

/// The bytes that a queued message counts besides its content, so that empty ones have a limit too.
const OVERHEAD: usize = 128;

/// The link of one group to one peer.
pub(super) struct GroupLink {
    token: Token,
    must_announce: bool,
    /// Whether the peer has been sent any token, and so needs a `Close`.
    pub(super) has_announced: bool,
    current: Option<Incarnation>,
    /// The peer's token at a suspension. A late repetition of it starts no incarnation.
    suspended: Option<Token>,
    /// The incarnation that the driver knows as up. Changes of the link are derived from it instead
    /// of queued, so they take no memory while the driver is busy.
    reported: Option<LinkId>,
    /// The messages of the current incarnation or, while the link is down, of `reported`.
    inbound: Vec<Bytes>,
    inbound_bytes: usize,
}

struct Incarnation {
    id: LinkId,
    peer_token: Token,
    outbound: VecDeque<Fragment>,
    outbound_bytes: usize,
    /// The start of a message whose last fragment has not arrived.
    partial: Vec<u8>,
    /// Whether `partial` has grown since the driver has asked.
    has_progress: bool,
}

impl GroupLink {
    pub(super) const fn new(token: Token) -> Self {
        Self {
            token,
            must_announce: true,
            has_announced: false,
            current: None,
            suspended: None,
            reported: None,
            inbound: Vec::new(),
            inbound_bytes: 0,
        }
    }

    /// Starts the incarnation `id`, unless the peer only repeats its token.
    pub(super) fn become_up(&mut self, peer_token: Token, id: LinkId) {
        if self
            .current
            .as_ref()
            .map(|up| up.peer_token)
            .or(self.suspended)
            == Some(peer_token)
        {
            return;
        }
        self.take_inbound();
        // The peer has ignored earlier announcements if its group was closed at the time.
        self.must_announce = true;
        self.current = Some(Incarnation {
            id,
            peer_token,
            outbound: VecDeque::new(),
            outbound_bytes: 0,
            partial: Vec::new(),
            has_progress: false,
        });
    }

    /// Ends the incarnation because the peer has gone. A driver that knows the incarnation still
    /// gets its last messages.
    pub(super) fn become_down(&mut self) {
        if self
            .current
            .take()
            .is_some_and(|up| Some(up.id) != self.reported)
        {
            self.take_inbound();
        }
    }

    /// Drops all messages, and asks the peer for a new incarnation.
    pub(super) fn become_opening(&mut self, token: Token) {
        self.become_suspended(token);
        self.suspended = None;
        self.must_announce = true;
    }

    /// Drops all messages, and waits until the peer asks for a new incarnation.
    pub(super) fn become_suspended(&mut self, token: Token) {
        self.token = token;
        self.must_announce = false;
        self.suspended = self.current.take().map(|up| up.peer_token);
        self.take_inbound();
    }

    /// Drops the last messages of the ended incarnation `id`, because an earlier one was lost.
    pub(super) fn discard(&mut self, id: LinkId) {
        if self.current.is_none() && self.reported == Some(id) {
            self.take_inbound();
        }
    }

    /// Returns the current incarnation.
    pub(super) fn id(&self) -> Option<LinkId> {
        self.current.as_ref().map(|up| up.id)
    }

    pub(super) fn queued_bytes(&self) -> usize {
        let current = self.current.as_ref();
        self.inbound_bytes + current.map_or(0, |up| up.outbound_bytes + up.partial.len())
    }

    /// Queues a whole message for the peer.
    pub(super) fn push(&mut self, message: Fragment) {
        if let Some(up) = &mut self.current {
            up.outbound_bytes += message.bytes.len() + OVERHEAD;
            up.outbound.push_back(message);
        }
    }

    pub(super) fn has_packets(&self) -> bool {
        self.must_announce
            || self
                .current
                .as_ref()
                .is_some_and(|up| !up.outbound.is_empty())
    }

    /// Takes the next packet for the peer.
    pub(super) fn next_packet(&mut self, group: GroupId, fragment_bytes: usize) -> Option<Body> {
        if mem::take(&mut self.must_announce) {
            self.has_announced = true;
            return Some(Body::Open(group, self.token));
        }
        let up = self.current.as_mut()?;
        let rest = up.outbound.front_mut()?;
        let fragment = Fragment {
            since_protocol: rest.since_protocol,
            is_last: rest.bytes.len() <= fragment_bytes,
            bytes: rest.bytes.split_to(rest.bytes.len().min(fragment_bytes)),
        };
        up.outbound_bytes -= fragment.bytes.len();
        if fragment.is_last {
            up.outbound_bytes -= OVERHEAD;
            up.outbound.pop_front();
        }
        if up.outbound.is_empty() {
            // Otherwise every idle link would keep the memory of its longest queue.
            up.outbound.shrink_to(8);
        }
        Some(Body::Data(group, up.peer_token, fragment))
    }

    pub(super) fn on_data(&mut self, token: Token, fragment: Fragment) {
        let Some(up) = self.current.as_mut().filter(|_| token == self.token) else {
            return;
        };
        up.has_progress = !fragment.is_last;
        let message = if fragment.is_last && up.partial.is_empty() {
            fragment.bytes
        } else {
            up.partial.extend_from_slice(&fragment.bytes);
            if !fragment.is_last {
                return;
            }
            // The log keeps payloads for long, so they must not hold spare capacity.
            mem::take(&mut up.partial).into_boxed_slice().into()
        };
        self.inbound_bytes += message.len() + OVERHEAD;
        self.inbound.push(message);
    }

    pub(super) fn has_progress(&self) -> bool {
        self.current.as_ref().is_some_and(|up| up.has_progress)
    }

    /// Returns the incarnation if a part of a message has arrived since the last call.
    pub(super) fn take_progress(&mut self) -> Option<LinkId> {
        let up = self.current.as_mut()?;
        mem::take(&mut up.has_progress).then_some(up.id)
    }

    pub(super) fn has_deliveries(&self) -> bool {
        self.reported != self.id() || !self.inbound.is_empty()
    }

    /// Appends the changes of the link and the messages from the peer to `into`.
    pub(super) fn deliver(&mut self, from: NodeId, to: NodeId, into: &mut Vec<Delivery<Bytes>>) {
        if let Some(id) = self.id().filter(|id| Some(*id) != self.reported) {
            if self.reported.replace(id).is_some() {
                into.push(Delivery::Link(from, Link::Down));
            }
            into.push(Delivery::Link(from, Link::Up(id)));
        }
        let Some(link) = self.reported else { return };
        for message in self.take_inbound() {
            into.push(Delivery::Message(Envelope {
                from,
                to,
                link,
                message,
            }));
        }
        if self.current.is_none() {
            self.reported = None;
            into.push(Delivery::Link(from, Link::Down));
        }
    }

    fn take_inbound(&mut self) -> Vec<Bytes> {
        self.inbound_bytes = 0;
        mem::take(&mut self.inbound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deliveries(link: &mut GroupLink) -> usize {
        let mut all = Vec::new();
        link.deliver(NodeId(2), NodeId(1), &mut all);
        all.len()
    }

    #[test]
    fn only_a_new_token_ends_a_suspension() {
        let mut link = GroupLink::new(Token(1));
        link.become_up(Token(7), LinkId(1));
        link.become_suspended(Token(2));
        link.become_up(Token(7), LinkId(2));
        assert_eq!(link.id(), None);
        link.become_up(Token(8), LinkId(3));
        assert_eq!(link.id(), Some(LinkId(3)));
    }

    #[test]
    fn an_ended_incarnation_delivers_nothing_after_a_gap() {
        let mut link = GroupLink::new(Token(1));
        link.become_up(Token(7), LinkId(1));
        assert_eq!(deliveries(&mut link), 1);
        link.on_data(
            Token(1),
            Fragment {
                since_protocol: 1,
                is_last: true,
                bytes: "after the gap".into(),
            },
        );
        link.become_down();
        link.discard(LinkId(1));
        assert_eq!(deliveries(&mut link), 1, "only the end of the link");
    }
}
