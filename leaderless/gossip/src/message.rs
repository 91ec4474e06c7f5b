//! The contents of packets.
//!
//! ```text
//! packet = "sg" version:u8 signed:u8 length:u8 cluster item* signature?
//! item   = kind:u8 length:varint fields        the first item is the record of the sender
//! ```
//!
//! `version` is the earliest version of the protocol that can read the packet. A reader skips items
//! of unknown kinds, and bytes after the fields that it knows. A later release can therefore add
//! both and keep the version, so that old and new nodes form one cluster in a rolling update.

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::codec::{Field, Varint};

/// The longest packet. With the headers of UDP and IPv6 it has 1,280 bytes, which every IPv6 path
/// carries without fragments. The other limits let a direct ack and two records fit into it.
pub(crate) const PACKET_BYTES: usize = 1232;
pub(crate) const CLUSTER_BYTES: usize = 63;
pub(crate) const NAME_BYTES: usize = 120;
pub(crate) const TAG_BYTES: usize = 384;
pub(crate) const BROADCAST_BYTES: usize = 512;

/// A random number that identifies one start of one node.
///
/// No two starts in a cluster may have the same life, so draw it from the operating system. Lives
/// are not ordered by time, and no clock decides which start is the later one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Life(pub u64);

/// The counter by which a member overrides earlier statements about itself. Only the member raises
/// it (SWIM §4.2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Incarnation(pub(crate) u64);

/// A random number that ties an ack to its ping.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Nonce(pub(crate) u32);

macro_rules! newtypes {
    ($($type:ty),*) => {$(
        impl Field<'_> for $type {
            fn put(&self, out: &mut Vec<u8>) {
                self.0.put(out);
            }

            fn take(input: &mut &[u8]) -> Option<Self> {
                Field::take(input).map(Self)
            }
        }
    )*};
}

newtypes!(Life, Nonce);

impl Field<'_> for Incarnation {
    fn put(&self, out: &mut Vec<u8>) {
        Varint(self.0).put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        Varint::take(input).map(|number| Self(number.0))
    }
}

/// The description of a live member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Record<'a> {
    pub(crate) life: Life,
    pub(crate) incarnation: Incarnation,
    pub(crate) version: u32,
    pub(crate) address: SocketAddr,
    pub(crate) name: &'a str,
    /// Keys and values in the order of the keys, each followed by NUL.
    pub(crate) tags: &'a str,
}

impl Record<'_> {
    /// Returns whether this life has the better claim to a name that both lives use.
    pub(crate) fn outranks(&self, other: &Record<'_>) -> bool {
        (self.incarnation, self.life) > (other.incarnation, other.life)
    }
}

impl<'a> Field<'a> for Record<'a> {
    fn put(&self, out: &mut Vec<u8>) {
        self.life.put(out);
        self.incarnation.put(out);
        Varint(self.version.into()).put(out);
        self.address.put(out);
        self.name.as_bytes().put(out);
        self.tags.as_bytes().put(out);
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        let record = Self {
            life: Field::take(input)?,
            incarnation: Field::take(input)?,
            version: Varint::take(input)?.0.try_into().ok()?,
            address: Field::take(input)?,
            name: str::from_utf8(Field::take(input)?).ok()?,
            tags: str::from_utf8(Field::take(input)?).ok()?,
        };
        let has_name = (1..=NAME_BYTES).contains(&record.name.len());
        (has_name && record.tags.len() <= TAG_BYTES).then_some(record)
    }
}

/// Defines [`Item`] and both directions of its encoding from one table.
macro_rules! items {
    ($($(#[$doc:meta])* $kind:literal => $name:ident($($field:ident: $type:ty),*),)*) => {
        /// One part of a packet.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(crate) enum Item<'a> {
            $($(#[$doc])* $name($($type),*),)*
        }

        impl<'a> Item<'a> {
            /// Returns the kind.
            fn put_fields(&self, out: &mut Vec<u8>) -> u8 {
                match self {
                    $(Self::$name($($field),*) => {
                        $($field.put(out);)*
                        $kind
                    })*
                }
            }

            /// Returns `Some(None)` for a kind that this version does not know.
            fn take_fields(kind: u8, mut fields: &'a [u8]) -> Option<Option<Self>> {
                Some(match kind {
                    $($kind => Some(Self::$name($(<$type as Field>::take(&mut fields)?),*)),)*
                    _ => None,
                })
            }
        }
    };
}

items! {
    1 => Alive(record: Record<'a>),
    2 => Suspect(suspect: Life, incarnation: Incarnation, accuser: Life),
    /// The *confirm* of SWIM §4.2.
    3 => Down(member: Life, incarnation: Incarnation),
    4 => Left(member: Life),
    5 => Broadcast(origin: Life, number: u64, payload: &'a [u8]),
    /// Only the life `target` answers; without a target, any node of the cluster does. A helper
    /// adds the address of the requester of an indirect probe, and so keeps no state for it.
    6 => Ping(nonce: Nonce, target: Option<Life>, requester: Option<SocketAddr>),
    /// It names its author, because a helper forwards it to the address `to`. `lists` says whether
    /// the author lists the node that has begun the probe.
    7 => Ack(nonce: Nonce, author: Life, at: Incarnation, lists: bool, to: Option<SocketAddr>),
    8 => PingReq(nonce: Nonce, target: Life),
    /// The receipt for a `PingReq`.
    9 => Nack(target: Life),
    /// Requests the members from the life `first` on. The digest is that of the sender's members.
    10 => Pull(first: Life, digest: u64),
    /// States that the packet lists all of the sender's members from `first` to `last`.
    11 => Page(first: Life, last: Life),
}

impl Item<'_> {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&[0; 2]);
        out[start] = self.put_fields(out);
        // The varint of the length has one byte or two, since an item fits into a packet.
        let length = out.len() - start - 2;
        out[start + 1] = length as u8;
        if length >= 0x80 {
            out[start + 1] |= 0x80;
            out.insert(start + 2, (length >> 7) as u8);
        }
    }
}

/// Decodes all items of a packet, or none.
pub(crate) fn decode_items(mut input: &[u8]) -> Option<Vec<Item<'_>>> {
    let mut items = Vec::with_capacity(input.len() / 16 + 1);
    while let Some(kind) = u8::take(&mut input) {
        match Item::take_fields(kind, Field::take(&mut input)?)? {
            Some(Item::Broadcast(.., payload)) if payload.len() > BROADCAST_BYTES => return None,
            item => items.extend(item),
        }
    }
    Some(items)
}
