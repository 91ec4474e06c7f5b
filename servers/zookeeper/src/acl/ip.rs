//! The scheme `ip`, whose patterns are addresses with an optional length of the prefix.

use alloc::string::{String, ToString};
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use synod_core::codec::need;
use synod_core::{Decode, DecodeError};

/// The longest pattern. Each check parses it, and only leading zeros could make a valid one longer.
const MAX_PATTERN_BYTES: usize = 64;

/// A range of addresses, such as `10.0.0.0/8` or `fd00::/64`.
pub(super) struct Network {
    address: IpAddr,
    /// The number of low bits in which a member may differ from `address`.
    host_bits: u32,
}

impl Network {
    pub(super) fn parse(pattern: &str) -> Option<Self> {
        if pattern.len() > MAX_PATTERN_BYTES {
            return None;
        }
        let (address, prefix) = match pattern.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix.parse::<u32>().ok()?)),
            None => (pattern, None),
        };
        let (address, width) = if address.contains('.') {
            (IpAddr::V4(parse_v4(address)?), Ipv4Addr::BITS)
        } else {
            (IpAddr::V6(address.parse().ok()?), Ipv6Addr::BITS)
        };
        let host_bits = width.checked_sub(prefix.unwrap_or(width))?;
        Some(Self { address, host_bits })
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        let difference = match (self.address, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => u128::from(own.to_bits() ^ other.to_bits()),
            (IpAddr::V6(own), IpAddr::V6(other)) => own.to_bits() ^ other.to_bits(),
            _ => return false,
        };
        u128::BITS - difference.leading_zeros() <= self.host_bits
    }
}

/// Parses four decimal numbers. ZooKeeper allows leading zeros, which `Ipv4Addr` refuses.
fn parse_v4(text: &str) -> Option<Ipv4Addr> {
    let mut parts = text.split('.');
    let mut octets = [0; 4];
    for octet in &mut octets {
        *octet = parts.next()?.parse().ok()?;
    }
    parts.next().is_none().then(|| octets.into())
}

/// Returns an address as ZooKeeper prints it: IPv6 has all eight groups.
pub(super) fn spell(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => {
            let groups = address.segments().map(|group| alloc::format!("{group:x}"));
            groups.join(":")
        }
    }
}

/// Appends the version of the protocol, 4 or 6, and the address.
pub(super) fn encode(address: &IpAddr, out: &mut BytesMut) {
    match address {
        IpAddr::V4(address) => {
            out.put_u8(4);
            out.put_u32_le(address.to_bits());
        }
        IpAddr::V6(address) => {
            out.put_u8(6);
            out.put_u128_le(address.to_bits());
        }
    }
}

pub(super) fn decode(input: &mut Bytes) -> Result<IpAddr, DecodeError> {
    let what = "an IP address";
    match u8::decode(input)? {
        4 => Ok(Ipv4Addr::from_bits(u32::decode(input)?).into()),
        6 => {
            need(input, what, size_of::<u128>())?;
            Ok(Ipv6Addr::from_bits(input.get_u128_le()).into())
        }
        tag => Err(DecodeError::Tag { what, tag }),
    }
}
