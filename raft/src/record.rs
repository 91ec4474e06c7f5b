//! The durable state of a node besides its log.

use bytes::{Bytes, BytesMut};
use synod_core::machine::LogProtocol;
use synod_core::replication::ProtocolState;
use synod_core::{Decode, DecodeError, Encode, NodeId};

use crate::Term;

/// The durable state of a node besides its log (Raft figure 2, "persistent state"). It is one record, so that no crash
/// separates the term from the vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct HardState {
    /// The latest term that the node has seen.
    pub(crate) term: Term,
    /// The node that got the vote in that term.
    pub(crate) vote: Option<NodeId>,
}

impl ProtocolState for HardState {
    const PROTOCOL: LogProtocol = LogProtocol::Raft;
}

impl Encode for HardState {
    fn encode(&self, out: &mut BytesMut) {
        self.term.encode(out);
        self.vote.encode(out);
    }
}

impl Decode for HardState {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            term: Decode::decode(input)?,
            vote: Decode::decode(input)?,
        })
    }
}
