//! The encoding of values for the network and the disk. Frames carry the version, all lengths are
//! checked, and payloads are not copied.

#[doc(hidden)]
pub mod formats;
mod table;

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Buf, Bytes, BytesMut};

use crate::machine::{ClusterId, GroupId, LinkId, LogIndex, NodeId, StorageId, Ticket};

/// A value that can be encoded as bytes.
pub trait Encode {
    /// Appends this value to `out`.
    fn encode(&self, out: &mut BytesMut);

    /// Returns the first version of the protocol between nodes that can decode this value. A
    /// transport does not send it to peers with an earlier version. Default: 1.
    fn since_protocol(&self) -> u16 {
        1
    }

    /// Returns the encoded value.
    fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }
}

/// A value that can be decoded from bytes.
pub trait Decode: Sized {
    /// Removes a value from the front of `input`. Payloads share the memory of `input`.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] for any bytes that [`Encode`] does not write. Decoding never panics, and
    /// never allocates more than a small multiple of the length of `input`.
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError>;

    /// Decodes a value that must take up all of `input`.
    ///
    /// # Errors
    ///
    /// [`DecodeError`], also if bytes are left over.
    fn decode_all(mut input: Bytes) -> Result<Self, DecodeError> {
        let value = Self::decode(&mut input)?;
        match input.len() {
            0 => Ok(value),
            left => Err(DecodeError::Trailing { left }),
        }
    }
}

/// The reason why bytes cannot be decoded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The input ends too early.
    #[error("{what} needs {needed} bytes, {left} are left")]
    Short {
        /// The value being decoded.
        what: &'static str,
        /// The required bytes.
        needed: u64,
        /// The remaining bytes.
        left: usize,
    },
    /// The tag is unknown to all versions so far.
    #[error("{what} has the unknown tag {tag}")]
    Tag {
        /// The value being decoded.
        what: &'static str,
        /// The tag.
        tag: u8,
    },
    /// This build does not read this format version.
    #[error("{what} has format version {found}, this build reads {supported}")]
    Version {
        /// The value being decoded.
        what: &'static str,
        /// The version of the bytes.
        found: u8,
        /// The version that this build reads.
        supported: u8,
    },
    /// A length or count exceeds its limit.
    #[error("{what} is {len}, the limit is {limit}")]
    TooLong {
        /// The value being decoded.
        what: &'static str,
        /// The length or count.
        len: u64,
        /// The limit.
        limit: u64,
    },
    /// The checksum does not match the contents.
    #[error("{what} has checksum {found:08x}, its contents have {computed:08x}")]
    Checksum {
        /// The value being decoded.
        what: &'static str,
        /// The checksum in the bytes.
        found: u32,
        /// The checksum of the contents.
        computed: u32,
    },
    /// The value breaks a rule.
    #[error("{what}: {why}")]
    Invalid {
        /// The value being decoded.
        what: &'static str,
        /// The rule.
        why: &'static str,
    },
    /// Bytes are left over after the value.
    #[error("{left} bytes are left over")]
    Trailing {
        /// The number of bytes.
        left: usize,
    },
    /// Another protocol wrote this state.
    #[error("it was written by {found}, and this node runs {wanted}")]
    OtherProtocol {
        /// The protocol that wrote it.
        found: crate::machine::LogProtocol,
        /// The protocol that reads it.
        wanted: crate::machine::LogProtocol,
    },
}

/// Checks that `input` has at least `needed` more bytes.
///
/// # Errors
///
/// [`DecodeError::Short`].
#[inline]
pub const fn need(input: &Bytes, what: &'static str, needed: usize) -> Result<(), DecodeError> {
    // Decoding removes bytes from the front, so `Bytes::len` is the remaining length.
    if input.len() < needed {
        return Err(DecodeError::Short {
            what,
            needed: needed as u64,
            left: input.len(),
        });
    }
    Ok(())
}

macro_rules! fixed {
    ($($type:ty, $get:ident;)*) => {$(
        impl Encode for $type {
            #[inline]
            fn encode(&self, out: &mut BytesMut) {
                out.extend_from_slice(&self.to_le_bytes());
            }
        }

        impl Decode for $type {
            #[inline]
            fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
                need(input, stringify!($type), size_of::<$type>())?;
                Ok(input.$get())
            }
        }
    )*};
}

fixed! {
    u8, get_u8;
    u16, get_u16_le;
    u32, get_u32_le;
    u64, get_u64_le;
}

impl Encode for bool {
    fn encode(&self, out: &mut BytesMut) {
        u8::from(*self).encode(out);
    }
}

impl Decode for bool {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match u8::decode(input)? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(DecodeError::Tag { what: "bool", tag }),
        }
    }
}

/// Bytes are encoded as a length of 4 bytes, followed by the bytes.
///
/// # Panics
///
/// If there are 4 GiB or more, which limits prevent.
impl Encode for Bytes {
    #[inline]
    fn encode(&self, out: &mut BytesMut) {
        encode_len(self.len(), out);
        out.extend_from_slice(self);
    }
}

impl Decode for Bytes {
    #[inline]
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let len = u32::decode(input)? as usize;
        need(input, "bytes", len)?;
        Ok(input.split_to(len))
    }
}

impl Encode for str {
    fn encode(&self, out: &mut BytesMut) {
        encode_len(self.len(), out);
        out.extend_from_slice(self.as_bytes());
    }
}

impl Encode for String {
    fn encode(&self, out: &mut BytesMut) {
        self.as_str().encode(out);
    }
}

impl Decode for String {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let bytes = Bytes::decode(input)?;
        let text = core::str::from_utf8(&bytes).map_err(|_| DecodeError::Invalid {
            what: "string",
            why: "is not utf-8",
        })?;
        Ok(text.into())
    }
}

impl<T: Encode> Encode for Option<T> {
    fn encode(&self, out: &mut BytesMut) {
        self.is_some().encode(out);
        if let Some(value) = self {
            value.encode(out);
        }
    }
}

impl<T: Decode> Decode for Option<T> {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(if bool::decode(input)? {
            Some(T::decode(input)?)
        } else {
            None
        })
    }
}

impl<T: Encode> Encode for [T] {
    fn encode(&self, out: &mut BytesMut) {
        encode_len(self.len(), out);
        self.iter().for_each(|item| item.encode(out));
    }
}

impl<T: Encode> Encode for Vec<T> {
    fn encode(&self, out: &mut BytesMut) {
        self.as_slice().encode(out);
    }
}

impl<T: Decode> Decode for Vec<T> {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let count = decode_count(input, "list")?;
        let mut items = Self::with_capacity(count.min(64));
        for _ in 0..count {
            items.push(T::decode(input)?);
        }
        Ok(items)
    }
}

impl<A: Encode, B: Encode> Encode for (A, B) {
    fn encode(&self, out: &mut BytesMut) {
        self.0.encode(out);
        self.1.encode(out);
    }
}

impl<A: Decode, B: Decode> Decode for (A, B) {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok((A::decode(input)?, B::decode(input)?))
    }
}

/// Encodes a length or count.
///
/// # Panics
///
/// If it is 2^32 or more, which limits prevent.
#[inline]
pub fn encode_len(len: usize, out: &mut BytesMut) {
    let len = u32::try_from(len).expect("limits keep lengths far below 2^32");
    len.encode(out);
}

/// Decodes a count of items. Each item takes at least one byte, so a count greater than the number
/// of remaining bytes is an error.
///
/// # Errors
///
/// [`DecodeError::Short`].
pub fn decode_count(input: &mut Bytes, what: &'static str) -> Result<usize, DecodeError> {
    let count = u32::decode(input)? as usize;
    need(input, what, count)?;
    Ok(count)
}

crate::codec! {
    struct NodeId(number);
    struct GroupId(number);
    struct ClusterId(number);
    struct StorageId(number);
    struct LogIndex(number);
    struct Ticket(number);
    struct LinkId(number);
}
