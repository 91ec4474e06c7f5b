//! The format of a datagram. `dev/docs/datagrams.md` has the layout.

use bytes::{BufMut as _, Bytes, BytesMut};
use synod_core::codec::formats::{instant, trailing};
use synod_core::{Decode, DecodeError, Encode, Instant};

use super::planted::{Planted, planted};

const VERSION: u8 = 1;

/// The bytes before the payload of a segment. All other headers are shorter.
const HEADER: usize = 93;

/// The bytes of a datagram with a segment, without the payload.
pub(super) const OVERHEAD: usize = HEADER + 4;

/// The least limit on the length of a datagram.
pub(super) const SHORTEST: u16 = 128;

/// The most segments from the first missing one on, which is what an [`Ack`] can describe.
pub(super) const SPAN: usize = u128::BITS as usize;

/// The bytes that a sender may send before it has a credit.
pub(super) const FIRST_CREDIT: usize = 16 << 10;

/// The name of one end of a connection. An endpoint never gives two connections the same name.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub(super) struct Name {
    /// A number that grows at the endpoint. It is 0 for an end that has no name yet.
    pub(super) serial: u64,
    /// A hash with the secret of the endpoint, which differs at each start.
    pub(super) tag: u64,
}

/// A datagram without its payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Header {
    pub(super) from: Name,
    pub(super) to: Name,
    /// The longest datagram that the sender takes.
    pub(super) longest: u16,
    pub(super) body: Body,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Body {
    /// The sender asks for a connection.
    Open,
    /// The answer to `Open`, with a name that the dialler must repeat.
    Offer,
    /// The sender refuses the connection, or does not have it.
    Reset,
    Stream {
        /// The time of the sender. No two datagrams of a connection have the same.
        stamp: Instant,
        ack: Ack,
        /// The number of the part of the stream that the payload is. An empty part is the end.
        segment: Option<u64>,
    },
}

/// An acknowledgement: what one end has received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Ack {
    /// The latest stamp.
    pub(super) echo: Instant,
    /// Whether that stamp has just arrived, so that the ack measures a round trip.
    pub(super) is_prompt: bool,
    /// The number of the first missing segment.
    pub(super) next: u64,
    /// Bit `k` is set if the segment `next + k` has arrived.
    pub(super) early: u128,
    /// The bytes of the stream, from its start, that this end has room for.
    pub(super) credit: u64,
}

synod_core::codec! {
    struct Name { serial, tag };
    struct Ack { echo as instant, is_prompt, next, early as Bits, credit };
    enum Body: "datagram" {
        1 => Open,
        2 => Offer,
        3 => Reset,
        4 => Stream { stamp as instant, ack, segment as trailing },
    };
    struct Header: "datagram", version VERSION { longest, from, to, body },
        require |it| it.longest >= SHORTEST => "its limit on datagrams is too low";
}

/// The format of a `u128`.
struct Bits;

impl Bits {
    fn encode(bits: &u128, out: &mut BytesMut) {
        out.put_u128_le(*bits);
    }

    fn decode(input: &mut Bytes) -> Result<u128, DecodeError> {
        let (low, high) = <(u64, u64)>::decode(input)?;
        Ok(u128::from(high) << 64 | u128::from(low))
    }
}

impl Header {
    /// Returns the datagram. Only a segment has a payload.
    pub(super) fn seal(&self, payload: &[u8]) -> Bytes {
        let mut out = BytesMut::with_capacity(OVERHEAD + payload.len());
        self.encode(&mut out);
        out.extend_from_slice(payload);
        crc32fast::hash(&out).encode(&mut out);
        out.freeze()
    }

    /// Returns the header and the payload, or `None` for bytes that are damaged, or of another
    /// format or version.
    pub(super) fn unseal(datagram: &[u8], planted: Planted) -> Option<(Self, &[u8])> {
        let (covered, sum) = datagram.split_last_chunk()?;
        let is_whole = crc32fast::hash(covered) == u32::from_le_bytes(*sum);
        if !is_whole && !planted!(planted, SkipChecksum) {
            return None;
        }
        let (header, payload) = covered.split_at(covered.len().min(HEADER));
        let header = Self::decode_all(Bytes::copy_from_slice(header)).ok()?;
        Some((header, payload))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: Header = Header {
        from: Name { serial: 1, tag: 2 },
        to: Name { serial: 3, tag: 4 },
        longest: 1200,
        body: Body::Stream {
            stamp: Instant::from_nanos(5),
            ack: Ack {
                echo: Instant::from_nanos(6),
                is_prompt: true,
                next: 7,
                early: 11 << 64 | 8,
                credit: 9,
            },
            segment: Some(10),
        },
    };

    #[test]
    fn a_segment_has_its_golden_bytes() {
        let words = |words: &[u64]| Vec::from_iter(words.iter().flat_map(|it| it.to_le_bytes()));
        let (head, tail) = (words(&[1, 2, 3, 4]), words(&[7, 8, 11, 9, 10]));
        let stamps = words(&[5, 6]);
        let parts = [&[1, 0xb0, 4], &head[..], &[4], &stamps, &[1], &tail, b"abc"];
        let mut golden = parts.concat();
        golden.extend(crc32fast::hash(&golden).to_le_bytes());
        assert_eq!(SEGMENT.seal(b"abc"), golden);
        assert_eq!(golden.len(), OVERHEAD + 3);
        assert_eq!(
            Header::unseal(&golden, Planted::default()),
            Some((SEGMENT, &b"abc"[..]))
        );
    }

    #[test]
    fn every_damaged_bit_and_every_cut_is_noticed() {
        let whole = SEGMENT.seal(b"abc");
        for bit in 0..whole.len() * 8 {
            let mut damaged = whole.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            for bytes in [&damaged[..], &whole[..bit / 8]] {
                assert_eq!(Header::unseal(bytes, Planted::default()), None);
            }
        }
    }
}
