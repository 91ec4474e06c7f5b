//! The packets between two multiplexers.

use bytes::Bytes;
use synod_core::{Decode, Encode, GroupId};
use synod_node::multiplex::Packet;

/// Checks that a packet has one encoding.
pub fn decode(data: &[u8]) {
    crate::decode::canonical::<Packet>(data);
}

/// Returns a packet of each kind.
pub fn seeds() -> [Vec<u8>; 5] {
    let end = (GroupId(7), 3_u64);
    let fragment = (1_u16, (true, Bytes::from_static(b"message")));
    let bodies = [
        (1, end.to_bytes()),
        (2, end.0.to_bytes()),
        (3, (end, fragment).to_bytes()),
        (4, Bytes::new()),
        (5, Bytes::new()),
    ];
    bodies.map(|(tag, body)| {
        let packet = Packet::decode_all([&[1, tag], &body[..]].concat().into());
        packet.expect("each seed is valid").to_bytes().into()
    })
}
