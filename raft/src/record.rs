//! The durable state of a node besides its log.

use synod_core::NodeId;
use synod_core::machine::LogProtocol;
use synod_core::replication::ProtocolState;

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

synod_core::codec! {
    struct HardState { term, vote };
}
