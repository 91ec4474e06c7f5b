//! One direction of a TCP connection: segments arrive in order, cut anywhere, and sometimes late.

use bytes::Bytes;
use synod_core::machine::{Rng, mix};

use super::context::{ClientItem, Context, Item, Mishap, Segment, ServerItem, Socket};
use super::setup::{LONGEST_FAULT, MILLI};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Direction {
    ToServer,
    ToClient,
}

#[derive(Debug)]
pub(crate) struct Pipe {
    pub(crate) socket: Socket,
    direction: Direction,
    rng: Rng,
    writes: u64,
    /// The arrival of the last segment.
    busy_until: u64,
}

impl Pipe {
    pub(crate) fn new(cx: &Context<'_>, socket: Socket, direction: Direction) -> Self {
        let name = mix(mix(socket.client as u64, socket.number), direction as u64);
        Self {
            socket,
            direction,
            rng: cx.stream(name),
            writes: 0,
            busy_until: 0,
        }
    }

    /// Sends bytes, and returns how long they take.
    pub(crate) fn write(&mut self, cx: &mut Context<'_>, mut bytes: Bytes) -> u64 {
        let stall = match self.direction {
            Direction::ToServer => Mishap::RequestsStall,
            Direction::ToClient => Mishap::RepliesStall,
        };
        if self.rng.chance(100_000) {
            let length = self.rng.below(bytes.len() as u64) as usize;
            self.send(cx, Segment::Data(bytes.split_to(length)));
        }
        self.writes += 1;
        let count = self.socket.number << 16 | self.writes;
        if let Some(mut rng) = stall.strikes(cx, self.socket.client, count) {
            cx.strike("sockets stalled");
            self.delay(cx, rng.below(LONGEST_FAULT));
        }
        self.send(cx, Segment::Data(bytes))
    }

    /// Lets no further segment arrive within `delay`.
    pub(crate) fn delay(&mut self, cx: &Context<'_>, delay: u64) {
        self.busy_until = self.busy_until.max(cx.now() + delay);
    }

    /// Sends a segment, and returns how long it takes.
    pub(crate) fn send(&mut self, cx: &mut Context<'_>, segment: Segment) -> u64 {
        let latency = self.rng.below(2 * MILLI);
        self.busy_until = (self.busy_until + 1).max(cx.now() + latency);
        let delay = self.busy_until - cx.now();
        let Socket { client, node, .. } = self.socket;
        match self.direction {
            Direction::ToServer => {
                let item = ServerItem::Arrived(self.socket, segment);
                cx.later_on(node, delay, Item::Server(node, item));
            }
            Direction::ToClient => {
                let item = ClientItem::Arrived(self.socket, segment);
                cx.later(delay, Item::Client(client, item));
            }
        }
        delay
    }
}
