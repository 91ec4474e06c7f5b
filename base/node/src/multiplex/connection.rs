//! The sending side of a connection: its window, and the order in which groups send.

use alloc::collections::BTreeSet;
use core::ops::Bound;

use synod_core::machine::{Envelope, LinkId};
use synod_core::{GroupId, NodeId};

use super::packet::{Body, Packet};

/// The number of parts of a window. The sender requests an acknowledgement after each part, so the
/// receiver needs neither a timer nor the sender's settings.
const PARTS: usize = 4;

/// The most packets in a part, because transports also limit the number of queued messages.
const PART_PACKETS: usize = 1024;

/// An incarnation of a link of the shared transport.
pub(super) struct Connection {
    node: NodeId,
    peer: NodeId,
    pub(super) id: LinkId,
    /// The groups that have packets to send.
    pub(super) ready: BTreeSet<GroupId>,
    /// The groups whose `Close` waits for room in the window.
    pub(super) closed: BTreeSet<GroupId>,
    last_served: Bound<GroupId>,
    part_bytes: usize,
    /// The bytes and packets in the current part.
    bytes: usize,
    packets: usize,
    unacknowledged_parts: usize,
}

impl Connection {
    pub(super) const fn new(node: NodeId, peer: NodeId, id: LinkId, window_bytes: usize) -> Self {
        Self {
            node,
            peer,
            id,
            ready: BTreeSet::new(),
            closed: BTreeSet::new(),
            last_served: Bound::Unbounded,
            part_bytes: window_bytes / PARTS,
            bytes: 0,
            packets: 0,
            unacknowledged_parts: 0,
        }
    }

    pub(super) const fn has_room(&self) -> bool {
        self.unacknowledged_parts < PARTS
    }

    /// Returns the next ready group in round-robin order.
    pub(super) fn next_group(&mut self) -> Option<GroupId> {
        let mut later = self.ready.range((self.last_served, Bound::Unbounded));
        let group = *later.next().or_else(|| self.ready.first())?;
        self.last_served = Bound::Excluded(group);
        Some(group)
    }

    /// Appends a packet to `outbox` and counts it towards the window.
    pub(super) fn send(&mut self, body: Body, outbox: &mut Vec<Envelope<Packet>>) {
        self.bytes += body.size();
        self.packets += 1;
        outbox.push(self.envelope(body));
        if self.bytes >= self.part_bytes || self.packets == PART_PACKETS {
            (self.bytes, self.packets) = (0, 0);
            self.unacknowledged_parts += 1;
            outbox.push(self.envelope(Body::AckRequest));
        }
    }

    pub(super) const fn on_ack(&mut self) {
        self.unacknowledged_parts = self.unacknowledged_parts.saturating_sub(1);
    }

    pub(super) const fn envelope(&self, body: Body) -> Envelope<Packet> {
        Envelope {
            from: self.node,
            to: self.peer,
            link: self.id,
            message: Packet(body),
        }
    }
}
