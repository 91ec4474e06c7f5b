//! The bytes of a packet. Numbers are little-endian.
//!
//! ```text
//! packet = "sg" version:u8 signed:u8 length:u8 cluster item* signature?
//! item   = kind:u8 length:u16 fields           the first item is the record of the sender
//! ```
//!
//! `version` is the earliest version of the protocol that can read the packet. A reader skips items
//! of unknown kinds, and bytes after the fields that it knows. A later release can therefore add
//! both and keep the version, so that old and new nodes form one cluster in a rolling update.
//!
//! The decoder borrows from the packet. `synod_core::Decode` would count a reference for each name,
//! and most names in a packet are known already.

use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use bytes::BufMut;

use crate::event::DropCause;
use crate::keys::Keys;
use crate::limits::{BROADCAST_BYTES, NAME_BYTES, PACKET_BYTES, TAG_BYTES};
use crate::message::{Ack, Incarnation, Item, Life, Nonce, Record};

const MAGIC: [u8; 2] = *b"sg";
const VERSION: u8 = 1;

const ALIVE: u8 = 1;
const SUSPECT: u8 = 2;
const DOWN: u8 = 3;
const LEFT: u8 = 4;
const BROADCAST: u8 = 5;
const PING: u8 = 6;
const ACK: u8 = 7;
const PING_REQ: u8 = 8;
const NACK: u8 = 9;
const PULL: u8 = 10;
const PAGE: u8 = 11;

/// The size of an encoded [`Item::Page`].
pub(crate) const PAGE_BYTES: usize = 19;

/// Returns whether a packet can be sent to `address`.
pub(crate) const fn is_destination(address: SocketAddr) -> bool {
    address.port() != 0 && !address.ip().is_unspecified() && !address.ip().is_multicast()
}

pub(crate) fn encode_header(cluster: &str, keys: &Keys, out: &mut Vec<u8>) {
    out.put_slice(&MAGIC);
    out.put_u8(VERSION);
    out.put_u8(keys.signs().into());
    out.put_u8(cluster.len() as u8);
    out.put_slice(cluster.as_bytes());
}

pub(crate) fn encode_item(item: &Item<'_>, out: &mut Vec<u8>) {
    let start = out.len();
    out.put_slice(&[0; 3]);
    out[start] = encode_fields(item, out);
    let length = (out.len() - start - 3) as u16;
    out[start + 1..start + 3].copy_from_slice(&length.to_le_bytes());
}

/// Returns the kind of the item.
fn encode_fields(item: &Item<'_>, out: &mut Vec<u8>) -> u8 {
    match *item {
        Item::Alive(record) => {
            out.put_u64_le(record.life.0);
            out.put_u64_le(record.incarnation.0);
            out.put_u32_le(record.version);
            encode_address(record.address, out);
            out.put_u8(record.name.len() as u8);
            out.put_slice(record.name.as_bytes());
            out.put_u16_le(record.tags.len() as u16);
            out.put_slice(record.tags.as_bytes());
            ALIVE
        }
        Item::Suspect {
            life,
            incarnation,
            accuser,
        } => {
            out.put_u64_le(life.0);
            out.put_u64_le(incarnation.0);
            out.put_u64_le(accuser.0);
            SUSPECT
        }
        Item::Down { life, incarnation } => {
            out.put_u64_le(life.0);
            out.put_u64_le(incarnation.0);
            DOWN
        }
        Item::Left(life) => {
            out.put_u64_le(life.0);
            LEFT
        }
        Item::Broadcast {
            origin,
            number,
            payload,
        } => {
            out.put_u64_le(origin.0);
            out.put_u64_le(number);
            out.put_u16_le(payload.len() as u16);
            out.put_slice(payload);
            BROADCAST
        }
        Item::Ping {
            nonce,
            target,
            requester,
        } => {
            out.put_u32_le(nonce.0);
            encode_optional(target, out);
            encode_optional(requester, out);
            PING
        }
        Item::Ack(ack) => {
            out.put_u32_le(ack.nonce.0);
            out.put_u64_le(ack.life.0);
            out.put_u64_le(ack.incarnation.0);
            encode_optional(ack.requester, out);
            ACK
        }
        Item::PingReq { nonce, target } => {
            out.put_u32_le(nonce.0);
            out.put_u64_le(target.0);
            PING_REQ
        }
        Item::Nack(nonce) => {
            out.put_u32_le(nonce.0);
            NACK
        }
        Item::Pull { first, digest } => {
            out.put_u64_le(first.0);
            out.put_u64_le(digest);
            PULL
        }
        Item::Page { first, last } => {
            out.put_u64_le(first.0);
            out.put_u64_le(last.0);
            PAGE
        }
    }
}

fn encode_address(address: SocketAddr, out: &mut Vec<u8>) {
    match address.ip() {
        IpAddr::V4(ip) => {
            out.put_u8(4);
            out.put_slice(&ip.octets());
        }
        IpAddr::V6(ip) => {
            out.put_u8(6);
            out.put_slice(&ip.octets());
        }
    }
    out.put_u16_le(address.port());
}

fn encode_optional(life: Option<Life>, out: &mut Vec<u8>) {
    out.put_u8(life.is_some().into());
    if let Some(life) = life {
        out.put_u64_le(life.0);
    }
}

/// Checks a whole packet, and returns the record of its sender and the other items.
pub(crate) fn decode<'a>(
    packet: &'a [u8],
    cluster: &str,
    keys: &Keys,
) -> Result<(Record<'a>, Vec<Item<'a>>), DropCause> {
    let mut reader = Reader(packet);
    if reader.array() != Some(MAGIC) {
        return Err(DropCause::Malformed);
    }
    if reader.u8().ok_or(DropCause::Malformed)? != VERSION {
        return Err(DropCause::Version);
    }
    if packet.len() > PACKET_BYTES {
        return Err(DropCause::Oversized);
    }
    let is_signed = reader.flag().ok_or(DropCause::Malformed)?;
    if reader.short().ok_or(DropCause::Malformed)? != cluster.as_bytes() {
        return Err(DropCause::Cluster);
    }
    let header_bytes = packet.len() - reader.0.len();
    let content = match is_signed {
        true => keys.verify(packet).ok_or(DropCause::Key)?,
        false if keys.accepts_unsigned() => packet,
        false => return Err(DropCause::Unsigned),
    };
    let items = content.get(header_bytes..).and_then(decode_items);
    items.ok_or(DropCause::Malformed)
}

fn decode_items(bytes: &[u8]) -> Option<(Record<'_>, Vec<Item<'_>>)> {
    let mut reader = Reader(bytes);
    if reader.u8()? != ALIVE {
        return None;
    }
    let sender = Reader(reader.long()?).record()?;
    let mut items = Vec::with_capacity(reader.0.len().div_ceil(32));
    while let Some(kind) = reader.u8() {
        let mut fields = Reader(reader.long()?);
        items.push(match kind {
            ALIVE => Item::Alive(fields.record()?),
            SUSPECT => Item::Suspect {
                life: fields.life()?,
                incarnation: fields.incarnation()?,
                accuser: fields.life()?,
            },
            DOWN => Item::Down {
                life: fields.life()?,
                incarnation: fields.incarnation()?,
            },
            LEFT => Item::Left(fields.life()?),
            BROADCAST => Item::Broadcast {
                origin: fields.life()?,
                number: fields.u64()?,
                payload: fields.long().filter(|all| all.len() <= BROADCAST_BYTES)?,
            },
            PING => Item::Ping {
                nonce: fields.nonce()?,
                target: fields.optional()?,
                requester: fields.optional()?,
            },
            ACK => Item::Ack(Ack {
                nonce: fields.nonce()?,
                life: fields.life()?,
                incarnation: fields.incarnation()?,
                requester: fields.optional()?,
            }),
            PING_REQ => Item::PingReq {
                nonce: fields.nonce()?,
                target: fields.life()?,
            },
            NACK => Item::Nack(fields.nonce()?),
            PULL => Item::Pull {
                first: fields.life()?,
                digest: fields.u64()?,
            },
            PAGE => Item::Page {
                first: fields.life()?,
                last: fields.life()?,
            },
            _ => continue,
        });
    }
    Some((sender, items))
}

/// The bytes that are not read yet. Each method returns `None` for bytes that no sender writes.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn u8(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn flag(&mut self) -> Option<bool> {
        self.u8().filter(|flag| *flag <= 1).map(|flag| flag == 1)
    }

    /// Reads a length of one byte, and that many bytes.
    fn short(&mut self) -> Option<&'a [u8]> {
        let length = self.u8()?;
        self.0.split_off(..usize::from(length))
    }

    /// Reads a length of two bytes, and that many bytes.
    fn long(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_le_bytes(self.array()?);
        self.0.split_off(..usize::from(length))
    }

    fn life(&mut self) -> Option<Life> {
        self.u64().map(Life)
    }

    fn optional(&mut self) -> Option<Option<Life>> {
        match self.flag()? {
            true => self.life().map(Some),
            false => Some(None),
        }
    }

    fn incarnation(&mut self) -> Option<Incarnation> {
        self.u64().map(Incarnation)
    }

    fn nonce(&mut self) -> Option<Nonce> {
        self.array().map(u32::from_le_bytes).map(Nonce)
    }

    fn address(&mut self) -> Option<SocketAddr> {
        let ip = match self.u8()? {
            4 => IpAddr::from(self.array::<4>()?),
            6 => IpAddr::from(self.array::<16>()?),
            _ => return None,
        };
        let address = SocketAddr::new(ip, u16::from_le_bytes(self.array()?));
        is_destination(address).then_some(address)
    }

    fn record(&mut self) -> Option<Record<'a>> {
        let record = Record {
            life: self.life()?,
            incarnation: self.incarnation()?,
            version: u32::from_le_bytes(self.array()?),
            address: self.address()?,
            name: str::from_utf8(self.short()?).ok()?,
            tags: str::from_utf8(self.long()?).ok()?,
        };
        let has_name = (1..=NAME_BYTES).contains(&record.name.len());
        (has_name && record.tags.len() <= TAG_BYTES).then_some(record)
    }
}
