//! The bytes of the fields in a packet. Random numbers have a fixed size and are little-endian.
//! Lengths and counters are usually small, and each is a [`Varint`].
//!
//! Decoded fields borrow from the packet. `synod_core::Decode` would count a reference for each
//! name, and most names in a packet are known already.

use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

/// A value in a packet that lives for `'a`.
pub(crate) trait Field<'a>: Sized {
    fn put(&self, out: &mut Vec<u8>);

    /// Removes a value from the front of `input`. Returns `None` for bytes that no sender writes.
    fn take(input: &mut &'a [u8]) -> Option<Self>;
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl Field<'_> for $type {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_le_bytes());
            }

            fn take(input: &mut &[u8]) -> Option<Self> {
                let bytes = input.split_off(..size_of::<Self>())?;
                bytes.try_into().ok().map(Self::from_le_bytes)
            }
        }
    )*};
}

numbers!(u8, u16, u32, u64);

/// A number in LEB128: seven bits in each byte, the lowest first. The top bit announces a further
/// byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Varint(pub(crate) u64);

impl Field<'_> for Varint {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        let mut rest = self.0;
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }

    #[inline]
    fn take(input: &mut &[u8]) -> Option<Self> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = *input.split_off_first()?;
            number |= u64::from(byte & 0x7f).checked_mul(1 << shift)?;
            if byte < 0x80 {
                return Some(Self(number));
            }
        }
        None
    }
}

/// A length, and that many bytes.
impl<'a> Field<'a> for &'a [u8] {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        Varint(self.len() as u64).put(out);
        out.extend_from_slice(self);
    }

    #[inline]
    fn take(input: &mut &'a [u8]) -> Option<Self> {
        let length = usize::try_from(Varint::take(input)?.0).ok()?;
        input.split_off(..length)
    }
}

impl Field<'_> for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push((*self).into());
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let byte = u8::take(input)?;
        (byte <= 1).then_some(byte == 1)
    }
}

impl<'a, T: Field<'a>> Field<'a> for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        match bool::take(input)? {
            false => Some(None),
            true => T::take(input).map(Some),
        }
    }
}

/// The 4 or 16 bytes of the host with their length, and the port.
impl Field<'_> for SocketAddr {
    fn put(&self, out: &mut Vec<u8>) {
        match self.ip() {
            IpAddr::V4(ip) => ip.octets().as_slice().put(out),
            IpAddr::V6(ip) => ip.octets().as_slice().put(out),
        }
        self.port().put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let ip = match <&[u8]>::take(input)? {
            &[a, b, c, d] => IpAddr::from([a, b, c, d]),
            octets => IpAddr::from(<[u8; 16]>::try_from(octets).ok()?),
        };
        destination(Self::new(ip, u16::take(input)?))
    }
}

/// Returns the one form of `address` that nodes compare, or `None` if no packet can be sent there.
pub(crate) fn destination(address: SocketAddr) -> Option<SocketAddr> {
    let ip = address.ip().to_canonical();
    let is_one_socket = address.port() != 0 && !ip.is_unspecified() && !ip.is_multicast();
    is_one_socket.then(|| SocketAddr::new(ip, address.port()))
}
