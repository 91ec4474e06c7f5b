//! Keys, whose bytes have the order of their values.
//!
//! | type | bytes |
//! |---|---|
//! | an integer | big-endian, with the sign inverted |
//! | a string or bytes | the bytes with `00` as `00 ff`, and then `00 00` |
//! | an array of bytes | the bytes |
//! | a tuple | its parts |

use std::fmt::Write as _;

use bytes::Bytes;
use synod_core::{LogIndex, NodeId};

/// The part of a key whose type is not known. It stands for any parts.
pub(super) const UNKNOWN: &str = "_,";

/// The type of strings and of bytes, which are stored alike.
const BYTES: &str = "bytes,";

/// The key of a [`Table`](super::Table). The rows of a table have the order of their keys.
///
/// Unlike the type of a value, the type of a key cannot change. For a type of your own, pass on to
/// a key that represents it:
///
/// ```
/// use synod::tables::Key;
///
/// struct UserId(u64);
///
/// impl Key for UserId {
///     fn write(&self, out: &mut Vec<u8>) {
///         self.0.write(out);
///     }
///
///     fn read(input: &mut &[u8]) -> Option<Self> {
///         u64::read(input).map(Self)
///     }
///
///     fn write_type(out: &mut String) {
///         u64::write_type(out);
///     }
/// }
/// ```
pub trait Key: Sized {
    /// Appends the bytes of this key. They must sort as the keys do, and must not be the beginning
    /// of those of another key.
    fn write(&self, out: &mut Vec<u8>);

    /// Reads a key from the front of `input`, and leaves the rest there.
    fn read(input: &mut &[u8]) -> Option<Self>;

    /// Appends the stored type, by calling this function for each key that represents this one. A
    /// table [refuses keys of another type](crate::manual::using::tables#mistakes-in-a-schema). With
    /// the default, it accepts any type in place of this key and of the parts after it.
    fn write_type(out: &mut String) {
        out.push_str(UNKNOWN);
    }
}

impl<const N: usize> Key for [u8; N] {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        input.split_off(..N)?.try_into().ok()
    }

    fn write_type(out: &mut String) {
        _ = write!(out, "[u8; {N}],");
    }
}

macro_rules! integers {
    ($($type:ty)*) => {$(
        impl Key for $type {
            fn write(&self, out: &mut Vec<u8>) {
                (self ^ Self::MIN).to_be_bytes().write(out);
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                Some(Self::from_be_bytes(Key::read(input)?) ^ Self::MIN)
            }

            fn write_type(out: &mut String) {
                out.push_str(concat!(stringify!($type), ","));
            }
        }
    )*};
}

integers!(u8 u16 u32 u64 u128 i8 i16 i32 i64 i128);

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    for part in bytes.split(|byte| *byte == 0) {
        out.extend_from_slice(part);
        out.extend_from_slice(&[0, 0xff]);
    }
    out.pop();
    out.push(0);
}

impl Key for Vec<u8> {
    fn write(&self, out: &mut Vec<u8>) {
        write_bytes(self, out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let mut bytes = Self::new();
        loop {
            let length = input.iter().position(|byte| *byte == 0)?;
            bytes.extend_from_slice(input.split_off(..length)?);
            match <[u8; 2]>::read(input)? {
                [0, 0] => return Some(bytes),
                [0, 0xff] => bytes.push(0),
                _ => return None,
            }
        }
    }

    fn write_type(out: &mut String) {
        out.push_str(BYTES);
    }
}

impl Key for Bytes {
    fn write(&self, out: &mut Vec<u8>) {
        write_bytes(self, out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        Vec::read(input).map(Self::from)
    }

    fn write_type(out: &mut String) {
        out.push_str(BYTES);
    }
}

impl Key for String {
    fn write(&self, out: &mut Vec<u8>) {
        write_bytes(self.as_bytes(), out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        Self::from_utf8(Vec::read(input)?).ok()
    }

    fn write_type(out: &mut String) {
        out.push_str(BYTES);
    }
}

macro_rules! numbers {
    ($($type:ident)*) => {$(
        impl Key for $type {
            fn write(&self, out: &mut Vec<u8>) {
                self.0.write(out);
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                u64::read(input).map(Self)
            }

            fn write_type(out: &mut String) {
                u64::write_type(out);
            }
        }
    )*};
}

numbers!(LogIndex NodeId);

#[cfg(feature = "id")]
impl<K> Key for synod_id::Id<K> {
    fn write(&self, out: &mut Vec<u8>) {
        u64::from(*self).write(out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        u64::read(input)?.try_into().ok()
    }

    fn write_type(out: &mut String) {
        u64::write_type(out);
    }
}

macro_rules! tuple {
    ($($part:ident $position:tt)*) => {
        #[allow(unused_variables, reason = "`()` has no part")]
        impl<$($part: Key),*> Key for ($($part,)*) {
            fn write(&self, out: &mut Vec<u8>) {
                $(self.$position.write(out);)*
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                Some(($($part::read(input)?,)*))
            }

            fn write_type(out: &mut String) {
                $($part::write_type(out);)*
            }
        }
    };
}

tuple!();
tuple!(A 0 B 1);
tuple!(A 0 B 1 C 2);
tuple!(A 0 B 1 C 2 D 3);

/// Returns whether two results of [`Key::write_type`] may describe the same keys.
pub(super) fn are_alike(one: &str, other: &str) -> bool {
    let covers = |open: &str, to: &str| {
        open.find(UNKNOWN)
            .is_some_and(|at| to.starts_with(&open[..at]))
    };
    one == other || covers(one, other) || covers(other, one)
}

/// Returns whether the bytes of a key may be of a type.
pub(super) fn fits(parts: &str, mut key: &[u8]) -> bool {
    let number =
        |part: &str, front, back| part.strip_prefix(front)?.strip_suffix(back)?.parse().ok();
    for part in parts.split_inclusive(',') {
        let bits: Option<usize> = number(part, "u", ",").or_else(|| number(part, "i", ","));
        let is_read = match bits
            .map(|it| it / 8)
            .or_else(|| number(part, "[u8; ", "],"))
        {
            Some(bytes) => key.split_off(..bytes).is_some(),
            None if part == BYTES => Vec::read(&mut key).is_some(),
            None => return true,
        };
        if !is_read {
            return false;
        }
    }
    key.is_empty()
}

/// Returns the first key that follows all keys with this prefix.
pub(super) fn after_all(mut prefix: Vec<u8>) -> Vec<u8> {
    let last = prefix.iter().rposition(|byte| *byte < 0xff);
    let last = last.expect("the length of the name is less");
    prefix.truncate(last + 1);
    prefix[last] += 1;
    prefix
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use synod_core::machine::Rng;

    use super::*;

    fn bytes(key: &impl Key) -> Vec<u8> {
        let mut out = Vec::new();
        key.write(&mut out);
        out
    }

    #[test]
    fn keys_have_these_bytes() {
        let key = ((1_u16, -2_i16), String::from("a\0b"), [7_u8; 2]);
        assert_eq!(bytes(&key), b"\0\x01\x7f\xfea\0\xffb\0\0\x07\x07");
        assert_eq!(bytes(&(Bytes::new(), ())), b"\0\0");
        assert_eq!(bytes(&LogIndex(9)), b"\0\0\0\0\0\0\0\x09");

        let mut parts = String::new();
        <((u16, i16), String, [u8; 2], (Bytes, (), LogIndex))>::write_type(&mut parts);
        assert_eq!(parts, "u16,i16,bytes,[u8; 2],bytes,u64,");
    }

    fn assert_order<K: Key + Ord + Debug>(draw: impl Fn(&mut Rng) -> K) {
        let rng = &mut Rng::new(1);
        for _ in 0..5000 {
            let (one, other) = (draw(rng), draw(rng));
            let written = bytes(&one);
            assert_eq!(
                written.cmp(&bytes(&other)),
                one.cmp(&other),
                "{one:?} {other:?}"
            );
            let mut parts = String::new();
            K::write_type(&mut parts);
            assert!(fits(&parts, &written) && !fits(&parts, &written[..written.len() - 1]));
            let mut input = &written[..];
            assert_eq!((K::read(&mut input), input.len()), (Some(one), 0));
            assert_eq!(K::read(&mut &written[..written.len() - 1]), None);
        }
    }

    #[test]
    fn keys_keep_their_order_and_read_back() {
        let byte = |rng: &mut Rng| [0, 1, 0xfe, 0xff][rng.below(4) as usize];
        let text = |rng: &mut Rng| Vec::<u8>::from_iter((0..rng.below(4)).map(|_| byte(rng)));
        let number = |rng: &mut Rng| i16::from_be_bytes([byte(rng), byte(rng)]);
        assert_order(|rng| (text(rng), text(rng)));
        assert_order(|rng| (text(rng), byte(rng), number(rng), [byte(rng); 3]));
        assert_order(|rng| (text(rng), number(rng) as u16));
    }
}
