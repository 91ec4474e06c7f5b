//! The times at which the parts of a message arrive on an ordered link.

use alloc::collections::BTreeMap;
use core::time::Duration;

use synod_core::machine::Rng;
use synod_core::{Instant, NodeId};

/// The interval at which a node learns that a part of a message has arrived, as from the transport
/// of `synod-node`.
const PARTIAL: Duration = Duration::from_millis(20);

const PACKET_BYTES: u64 = 1_200;

/// The properties of each link, in each direction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Path {
    /// The delay of a message in addition to the time for its bytes.
    pub(super) latency: Duration,
    pub(super) bytes_per_second: u64,
    /// The share of lost packets, per million.
    pub(super) loss: u32,
}

impl Path {
    pub(super) const fn time_for(self, bytes: u64) -> Duration {
        Duration::from_nanos(bytes * 1_000_000_000 / self.bytes_per_second)
    }
}

/// The queues of all links.
pub(super) struct Medium {
    rng: Rng,
    queues: BTreeMap<(NodeId, NodeId), Queue>,
}

/// The times at which everything sent so far in one direction has left, and has arrived.
struct Queue {
    left: Instant,
    arrived: Instant,
}

impl Medium {
    pub(super) const fn new(rng: Rng) -> Self {
        Self {
            rng,
            queues: BTreeMap::new(),
        }
    }

    /// Queues a message, and returns when each of its parts arrives. A lost packet is sent again
    /// after one to one and a half round trips, and all later bytes wait for it at the receiver.
    pub(super) fn send(
        &mut self,
        now: Instant,
        direction: (NodeId, NodeId),
        path: Path,
        mut bytes: u64,
    ) -> Vec<Instant> {
        let queue = self.queues.entry(direction).or_insert(Queue {
            left: now,
            arrived: now,
        });
        let most = path.bytes_per_second * PARTIAL.as_millis() as u64 / 1000;
        let mut arrivals = Vec::new();
        while bytes > 0 {
            let part = bytes.min(most);
            bytes -= part;
            queue.left = queue.left.max(now) + path.time_for(part);
            let mut delay = path.latency;
            let packets = part.div_ceil(PACKET_BYTES);
            if path.loss > 0 && (0..packets).any(|_| self.rng.chance(path.loss)) {
                delay += path.latency * self.rng.within(200, 300) as u32 / 100;
            }
            queue.arrived = queue.arrived.max(queue.left + delay);
            arrivals.push(queue.arrived);
        }
        arrivals
    }

    /// Empties the queues from and to a node.
    pub(super) fn disconnect(&mut self, id: NodeId) {
        self.queues.retain(|(from, to), _| *from != id && *to != id);
    }
}
