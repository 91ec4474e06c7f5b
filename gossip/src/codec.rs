//! The bytes of the fields in a packet. Numbers are little-endian.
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

/// A length of two bytes, and that many bytes.
impl<'a> Field<'a> for &'a [u8] {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u16).put(out);
        out.extend_from_slice(self);
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        let length = u16::take(input)?;
        input.split_off(..usize::from(length))
    }
}

impl<'a, T: Field<'a>> Field<'a> for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(self.is_some().into());
        self.iter().for_each(|value| value.put(out));
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        match u8::take(input)? {
            0 => Some(None),
            1 => T::take(input).map(Some),
            _ => None,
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
