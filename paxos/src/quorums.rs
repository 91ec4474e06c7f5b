//! The encoding of quorum systems, for the configurations of a log and the storage of a decree.

use bytes::{Bytes, BytesMut};
use synod_core::{Decode, DecodeError, Encode};
use synod_quorum::{PaxosQuorums, Quorum};

pub(crate) fn encode(phases: &PaxosQuorums, out: &mut BytesMut) {
    let bytes = |quorum: &Quorum| Bytes::from(quorum.encode());
    bytes(phases.phase1()).encode(out);
    bytes(phases.phase2()).encode(out);
    phases.fast().map(bytes).encode(out);
}

pub(crate) fn decode(input: &mut Bytes) -> Result<PaxosQuorums, DecodeError> {
    let phase1 = Bytes::decode(input)?;
    let phase2 = Bytes::decode(input)?;
    let fast = Option::<Bytes>::decode(input)?;
    decode_phases(&phase1, &phase2, fast.as_ref()).ok_or(DecodeError::Invalid {
        what: "configuration",
        why: "holds no quorum system of Paxos",
    })
}

/// Decodes the quorums, and proves again that they intersect. Returns `None` for all bytes except
/// their one encoding.
pub(crate) fn decode_phases(
    phase1: &Bytes,
    phase2: &Bytes,
    fast: Option<&Bytes>,
) -> Option<PaxosQuorums> {
    let one = Quorum::decode(phase1).ok()?;
    let two = Quorum::decode(phase2).ok()?;
    let fast = match fast {
        None => None,
        Some(fast) => Some(Quorum::decode(fast).ok()?),
    };
    let phases = match &fast {
        None => PaxosQuorums::new(&one, &two).ok()?,
        Some(fast) => PaxosQuorums::with_fast(&one, &two, fast).ok()?,
    };
    // Each quorum system must be encoded over all members: that is the one encoding.
    let whole = phases.phase1() == &one && phases.phase2() == &two;
    (whole && phases.fast() == fast.as_ref()).then_some(phases)
}
