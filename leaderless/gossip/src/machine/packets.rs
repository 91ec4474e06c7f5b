//! The assembly and the opening of packets, and the items that ride on them (SWIM §4.1).

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::convert::Infallible;
use core::net::SocketAddr;

use bytes::Bytes;
use synod_core::machine::{Envelope, LinkId, NodeId, Output};

use super::config::ConfigBuilder as Settings;
use crate::codec::Field;
use crate::event::{Change, DropCause, Drops, Event};
use crate::keys::SIGNATURE_BYTES;
use crate::member::Member;
use crate::message::{Item, Life, PACKET_BYTES, Record, decode_items};

const VERSION: u8 = 1;
const CONTENT_BYTES: usize = PACKET_BYTES - SIGNATURE_BYTES;

/// The size of an encoded [`Item::Page`].
const PAGE_BYTES: usize = 18;

/// The waiting outputs from which on only changes are added. The driver takes no outputs while a
/// send is pending, but still delivers packets.
const OUTPUTS: usize = 4096;

/// A datagram of at most 1,232 bytes. The network may lose, repeat, delay and reorder it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Packet {
    /// The destination of a packet that is sent, and the source of a packet that has arrived. Give
    /// an IPv4 source as such, and not mapped to IPv6 as a socket for both families does.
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

/// Checks a whole packet, and returns its items.
pub(super) fn open<'a>(packet: &'a [u8], settings: &Settings) -> Result<Vec<Item<'a>>, DropCause> {
    let (is_signed, length) = match *packet {
        [b's', b'g', version, ..] if version != VERSION => return Err(DropCause::Version),
        _ if packet.len() > PACKET_BYTES => return Err(DropCause::Oversized),
        [b's', b'g', _, signed @ (0 | 1), length, ..] => (signed == 1, usize::from(length)),
        _ => return Err(DropCause::Malformed),
    };
    if packet.get(5..5 + length).ok_or(DropCause::Malformed)? != settings.cluster.as_bytes() {
        return Err(DropCause::Cluster);
    }
    let content = match is_signed {
        true => settings.keys.verify(packet).ok_or(DropCause::Key)?,
        false if settings.keys.accepts_unsigned => packet,
        false => return Err(DropCause::Unsigned),
    };
    let items = content.get(5 + length..).and_then(decode_items);
    items.ok_or(DropCause::Malformed)
}

pub(super) type SwimOutput = Output<Packet, Infallible, Event, Infallible>;

/// The outputs of the machine. It writes no records, so no output waits for a disk.
///
/// The three queues fill a packet in their order. A refutation therefore waits neither for the
/// records of a thousand nodes that have just joined, nor for broadcasts (chitchat#119).
#[derive(Clone, Default, Debug)]
pub(super) struct Outgoing {
    pub(super) outputs: VecDeque<SwimOutput>,
    /// Suspicions, refutations and departures.
    pub(super) urgent: Rumors,
    /// New members and new tags.
    pub(super) records: Rumors,
    pub(super) broadcasts: Rumors,
    pub(super) drops: Drops,
    /// Whether the last output was dropped.
    is_backlogged: bool,
    /// The packet that is being assembled.
    packet: Vec<u8>,
}

impl Outgoing {
    pub(super) fn queued(&self) -> usize {
        self.urgent.len() + self.records.len() + self.broadcasts.len()
    }

    /// Forgets all rumors and broadcasts.
    pub(super) fn forget(&mut self) {
        for queue in [&mut self.urgent, &mut self.records, &mut self.broadcasts] {
            queue.0.clear();
        }
    }

    /// Adds an output that `peer` has caused or gets, if there is room. The first drop is reported.
    pub(super) fn offer(&mut self, peer: SocketAddr, output: SwimOutput) {
        if self.outputs.len() < OUTPUTS {
            self.is_backlogged = false;
            return self.outputs.push_back(output);
        }
        let cause = DropCause::Backlog;
        *self.drops.entry(cause).or_default() += 1;
        if !core::mem::replace(&mut self.is_backlogged, true) {
            self.emit(Event::Dropped { cause, from: peer });
        }
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(event));
    }

    pub(super) fn report(&mut self, change: Change) {
        self.emit(Event::Change(change));
    }

    pub(super) fn count_drop(&mut self, cause: DropCause, from: SocketAddr) {
        *self.drops.entry(cause).or_default() += 1;
        self.offer(from, Output::Event(Event::Dropped { cause, from }));
    }

    pub(super) fn count_unreachable(&mut self, member: Member, source: SocketAddr) {
        *self.drops.entry(DropCause::Unreachable).or_default() += 1;
        self.offer(source, Output::Event(Event::Unreachable { member, source }));
    }

    /// Begins a packet with the record of this node and `items`, which always fit.
    pub(super) fn begin(
        &mut self,
        settings: &Settings,
        own: Record<'_>,
        items: &[Option<Item<'_>>],
    ) {
        let (out, cluster) = (&mut self.packet, settings.cluster.as_bytes());
        out.clear();
        out.extend([b's', b'g', VERSION, settings.keys.signs.into()]);
        (cluster.len() as u8).put(out);
        out.extend_from_slice(cluster);
        Item::Alive(own).encode(out);
        items.iter().flatten().for_each(|item| item.encode(out));
    }

    /// Fills the packet with rumors, each of which uses up `cost` transmissions: 0 or 1.
    pub(super) fn add_rumors(&mut self, peers: usize, cost: u32) {
        // λ log(n) in SWIM §4.1.
        let transmissions = 3 + (peers + 1).ilog2();
        for queue in [&mut self.urgent, &mut self.records, &mut self.broadcasts] {
            queue.fill(&mut self.packet, transmissions, cost);
        }
    }

    /// Fills the packet with a page of `records`, which are sorted by life and begin at `first`.
    pub(super) fn add_page<'a>(&mut self, first: Life, records: impl Iterator<Item = Record<'a>>) {
        let mut last = Life(u64::MAX);
        for record in records {
            let before = self.packet.len();
            Item::Alive(record).encode(&mut self.packet);
            if self.packet.len() + PAGE_BYTES > CONTENT_BYTES {
                self.packet.truncate(before);
                // The first record always fits, so an earlier life exists.
                last = Life(record.life.0 - 1);
                break;
            }
        }
        Item::Page(first, last).encode(&mut self.packet);
    }

    pub(super) fn finish(&mut self, settings: &Settings, peer: SocketAddr) {
        debug_assert!(self.packet.len() <= CONTENT_BYTES, "all limits add up");
        settings.keys.sign(&mut self.packet);
        let bytes = Bytes::copy_from_slice(&self.packet);
        let packet = Packet { peer, bytes };
        self.offer(peer, Output::Send(packet.into()));
    }
}

/// A life, and for a broadcast its number.
type Subject = (Life, Option<u64>);

/// Encoded items, at most one for each subject, sorted by the number of their transmissions.
///
/// An item is sent about a dozen times for each time that it is added. A list makes sending a
/// sequential copy, where a tree would move each item to another node.
#[derive(Clone, Default, Debug)]
pub(super) struct Rumors(VecDeque<Rumor>);

#[derive(Clone, Debug)]
struct Rumor {
    subject: Subject,
    sent: u32,
    bytes: Vec<u8>,
}

impl Rumors {
    /// The most items. A full queue drops the one that it has sent most often.
    const LIMIT: usize = 4096;

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds an item in place of the earlier one about `subject`.
    pub(super) fn push(&mut self, subject: Subject, item: Item<'_>) {
        if let Some(earlier) = self.0.iter().position(|rumor| rumor.subject == subject) {
            self.0.remove(earlier);
        }
        self.0.truncate(Self::LIMIT - 1);
        let mut bytes = Vec::with_capacity(64);
        item.encode(&mut bytes);
        self.0.push_front(Rumor {
            subject,
            sent: 0,
            bytes,
        });
    }

    /// Appends the items that were sent least often, and retires each after `transmissions`.
    fn fill(&mut self, packet: &mut Vec<u8>, transmissions: u32, cost: u32) {
        let mut taken = 0;
        while let Some(rumor) = self.0.get_mut(taken)
            && packet.len() + rumor.bytes.len() <= CONTENT_BYTES
        {
            packet.extend_from_slice(&rumor.bytes);
            rumor.sent += cost;
            taken += 1;
        }
        // If the packet was full within a run of equal counts, the part of that run that was sent
        // changes places with the rest. Each swap puts one item in order.
        if let Some(sent) = self.0.get(taken).map(|rumor| rumor.sent) {
            let first = self
                .0
                .range(..taken)
                .take_while(|rumor| rumor.sent <= sent)
                .count();
            let end = taken
                + self
                    .0
                    .range(taken..)
                    .take_while(|rumor| rumor.sent == sent)
                    .count();
            for (early, late) in (first..taken).zip((taken..end).rev()) {
                self.0.swap(early, late);
            }
        }
        while self.0.back().is_some_and(|it| it.sent >= transmissions) {
            self.0.pop_back();
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_core::machine::Rng;

    use super::*;
    use crate::message::Incarnation;

    #[test]
    fn rumors_stay_sorted_and_each_is_sent_equally_often() {
        let mut rng = Rng::new(1);
        let mut rumors = Rumors::default();
        let mut sent = [0; 300];
        let mut lives = (0..300).map(Life);
        while rumors.len() > 0 || sent[299] == 0 {
            for life in lives.by_ref().take(rng.below(20) as usize) {
                rumors.push((life, None), Item::Down(life, Incarnation(0)));
                rumors.push((life, None), Item::Left(life));
            }
            let start = CONTENT_BYTES - rng.below(300) as usize;
            let mut packet = alloc::vec![0; start];
            rumors.fill(&mut packet, 4, 1);
            assert!(rumors.0.iter().is_sorted_by_key(|rumor| rumor.sent));
            for item in decode_items(&packet[start..]).unwrap() {
                let Item::Left(life) = item else {
                    panic!("{item:?} was replaced");
                };
                sent[life.0 as usize] += 1;
            }
        }
        assert_eq!(sent, [4; 300]);
    }
}
