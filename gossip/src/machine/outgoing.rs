//! The assembly of packets, and the queue of outputs.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::convert::Infallible;
use core::net::SocketAddr;

use bytes::Bytes;
use synod_core::NodeId;
use synod_core::machine::{Envelope, LinkId, Output};

use super::config::Config;
use super::rumors::Rumors;
use crate::codec::{PAGE_BYTES, encode_header, encode_item};
use crate::event::{Change, Event};
use crate::keys::{Keys, SIGNATURE_BYTES};
use crate::limits::PACKET_BYTES;
use crate::message::{Item, Life, Record};

const CONTENT_BYTES: usize = PACKET_BYTES - SIGNATURE_BYTES;

/// The most broadcasts that a node spreads at a time.
const BROADCASTS: usize = 1024;

/// A datagram of at most 1,232 bytes. The network may lose, repeat, delay and reorder it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Packet {
    /// The destination of a packet that is sent, and the source of a packet that has arrived.
    pub peer: SocketAddr,
    /// The content.
    pub bytes: Bytes,
}

impl From<Packet> for Envelope<Packet> {
    fn from(message: Packet) -> Self {
        Self {
            from: NodeId(0),
            to: NodeId(0),
            link: LinkId(0),
            message,
        }
    }
}

/// The outputs of the machine. It writes no records, so no output waits for a disk.
#[derive(Clone, Debug)]
pub(super) struct Outgoing {
    pub(super) outputs: VecDeque<Output<Packet, Infallible, Event, Infallible>>,
    pub(super) rumors: Rumors<Life>,
    pub(super) broadcasts: Rumors<(Life, u64)>,
    /// The packet that is being assembled.
    packet: Vec<u8>,
}

impl Outgoing {
    pub(super) fn new(max_members: usize) -> Self {
        Self {
            outputs: VecDeque::new(),
            rumors: Rumors::new(max_members),
            broadcasts: Rumors::new(BROADCASTS),
            packet: Vec::with_capacity(PACKET_BYTES),
        }
    }

    pub(super) fn queued(&self) -> usize {
        self.rumors.len() + self.broadcasts.len()
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(event));
    }

    pub(super) fn report(&mut self, change: Change) {
        self.emit(Event::Change(change));
    }

    /// Begins a packet with the record of this node and `items`, which always fit.
    pub(super) fn begin(&mut self, config: &Config, local: Record<'_>, items: &[Option<Item<'_>>]) {
        self.packet.clear();
        encode_header(&config.cluster, &config.keys, &mut self.packet);
        encode_item(&Item::Alive(local), &mut self.packet);
        for item in items.iter().flatten() {
            encode_item(item, &mut self.packet);
        }
    }

    /// Fills the packet. Membership goes first, so that broadcasts cannot delay a refutation.
    pub(super) fn add_rumors(&mut self, peers: usize) {
        // λ log(n) in SWIM §4.1.
        let transmissions = 3 + (peers + 1).ilog2();
        let packet = &mut self.packet;
        self.rumors.fill(packet, CONTENT_BYTES, transmissions);
        self.broadcasts.fill(packet, CONTENT_BYTES, transmissions);
    }

    /// Fills the packet with a page of `records`, which are sorted by life and begin at `first`.
    pub(super) fn add_page<'a>(&mut self, first: Life, records: impl Iterator<Item = Record<'a>>) {
        let mut last = Life(u64::MAX);
        for record in records {
            let before = self.packet.len();
            encode_item(&Item::Alive(record), &mut self.packet);
            if self.packet.len() + PAGE_BYTES > CONTENT_BYTES {
                self.packet.truncate(before);
                // The first record always fits, so an earlier life exists.
                last = Life(record.life.0 - 1);
                break;
            }
        }
        encode_item(&Item::Page { first, last }, &mut self.packet);
    }

    pub(super) fn finish(&mut self, peer: SocketAddr, keys: &Keys) {
        debug_assert!(
            self.packet.len() <= CONTENT_BYTES,
            "limits keep packets short"
        );
        keys.sign(&mut self.packet);
        let bytes = Bytes::copy_from_slice(&self.packet);
        let packet = Packet { peer, bytes };
        self.outputs.push_back(Output::Send(packet.into()));
    }
}
