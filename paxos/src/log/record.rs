//! The durable state of a node besides its slots.

use synod_core::LogIndex;
use synod_core::machine::LogProtocol;
use synod_core::replication::ProtocolState;

use crate::Ballot;

/// The durable state of a node besides its votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct HardState {
    /// The highest ballot that the node has promised. It takes part in no lower one. A proposer never uses a ballot
    /// twice, because it promises its own ballots, too, before it sends them.
    pub(crate) promised: Ballot,
    /// The last chosen slot. After the last write of this state, the node may have learned of more.
    pub(crate) chosen: LogIndex,
}

impl ProtocolState for HardState {
    const PROTOCOL: LogProtocol = LogProtocol::MultiPaxos;
}

synod_core::codec! {
    struct HardState { promised, chosen };
}
