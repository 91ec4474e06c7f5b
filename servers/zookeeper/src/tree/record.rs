//! The name, metadata and data of a node in one allocation.
//!
//! ```text
//! name length, name, kind, [owner or TTL], czxid, mzxid, ctime, mtime, version, aversion,
//! 0 for null or 1, data
//! ```
//!
//! All numbers are LEB128. They take about 27 bytes, where fixed widths would take 54. Snapshots
//! contain records as they are, so this layout is part of their format.
//!
//! Differences from `czxid` and `ctime` would be shorter still. But then the first setData would
//! lengthen a record, and the next record would not fit into the memory that the old one frees.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::wire::{SessionId, Zxid};

/// The longest encoding of the numbers of a record.
const MAX_NUMBER_BYTES: usize = 72;

/// The encoded [`Fields`] of a node. A record never changes, so clones of the tree share it.
#[derive(Clone)]
pub(super) struct Record(Arc<[u8]>);

/// The properties of a node that do not depend on its children or its ACL's entries.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct Fields<'a> {
    pub(super) name: &'a [u8],
    pub(super) kind: Kind,
    pub(super) czxid: Zxid,
    pub(super) mzxid: Zxid,
    pub(super) ctime: i64,
    pub(super) mtime: i64,
    pub(super) version: i32,
    pub(super) aversion: i32,
    pub(super) data: Option<&'a [u8]>,
}

/// The rule by which a node ends without a delete request.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    #[default]
    Persistent,
    Ephemeral(SessionId),
    Container,
    Ttl {
        ttl_ms: i64,
    },
}

impl Record {
    pub(super) fn new(fields: &Fields<'_>) -> Self {
        let data = fields.data.unwrap_or_default();
        let mut out = Vec::with_capacity(MAX_NUMBER_BYTES + fields.name.len() + data.len());
        put(fields.name.len() as i64, &mut out);
        out.extend_from_slice(fields.name);
        let kind: &[i64] = match fields.kind {
            Kind::Persistent => &[0],
            Kind::Ephemeral(owner) => &[1, owner.0],
            Kind::Container => &[2],
            Kind::Ttl { ttl_ms } => &[3, ttl_ms],
        };
        let metadata = [
            fields.czxid.0,
            fields.mzxid.0,
            fields.ctime,
            fields.mtime,
            fields.version.into(),
            fields.aversion.into(),
            fields.data.is_some().into(),
        ];
        for number in kind.iter().chain(&metadata) {
            put(*number, &mut out);
        }
        out.extend_from_slice(data);
        Self(out.into())
    }

    /// Returns the name, without the cost of decoding the other fields.
    #[inline]
    pub(super) fn name(&self) -> &[u8] {
        match &self.0[..] {
            // Searches call this for each comparison, and nearly all lengths take one byte.
            [len @ ..0x80, rest @ ..] => &rest[..usize::from(*len)],
            _ => self.fields().name,
        }
    }

    pub(super) fn fields(&self) -> Fields<'_> {
        Fields::decode(&self.0).expect("`new` has encoded the record")
    }

    /// Returns the data without copying it.
    pub(super) fn data(&self) -> Option<Bytes> {
        let start = self.0.len() - self.fields().data?.len();
        Some(Bytes::from_owner(Arc::clone(&self.0)).slice(start..))
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl<'a> Fields<'a> {
    /// Returns `None` if `input` is not a record.
    pub(super) fn decode(mut input: &'a [u8]) -> Option<Self> {
        let input = &mut input;
        let name_len = usize::try_from(take(input)?).ok()?;
        let name = input.split_off(..name_len)?;
        let kind = match take(input)? {
            0 => Kind::Persistent,
            1 => Kind::Ephemeral(SessionId(take(input)?)),
            2 => Kind::Container,
            3 => Kind::Ttl {
                ttl_ms: take(input)?,
            },
            _ => return None,
        };
        Some(Self {
            name,
            kind,
            czxid: Zxid(take(input)?),
            mzxid: Zxid(take(input)?),
            ctime: take(input)?,
            mtime: take(input)?,
            version: take(input)?.try_into().ok()?,
            aversion: take(input)?.try_into().ok()?,
            data: match take(input)? {
                0 if input.is_empty() => None,
                1 => Some(input),
                _ => return None,
            },
        })
    }
}

/// Appends seven bits at a time, lowest first. A negative number takes ten bytes.
fn put(number: i64, out: &mut Vec<u8>) {
    let mut bits = number.cast_unsigned();
    while bits >= 0x80 {
        out.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    out.push(bits as u8);
}

fn take(input: &mut &[u8]) -> Option<i64> {
    let mut number = 0;
    let mut shift = 0;
    loop {
        let byte = *input.split_off_first()?;
        number |= i64::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}
