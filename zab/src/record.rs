//! The durable state of a node besides its log.

use synod_core::LogIndex;
use synod_core::machine::LogProtocol;
use synod_core::replication::ProtocolState;

use crate::Epoch;

/// The durable state of a node besides its log. It is one record, so both epochs change together. ZooKeeper has a file
/// for each, and after a crash between the two writes the node does not start again (ZOOKEEPER-2307).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct HardState {
    /// The last epoch that the node has accepted. It follows no leader of an earlier one (the paper's `f.p`).
    pub(crate) accepted: Epoch,
    /// The last epoch whose initial history the node has (the paper's `f.a`).
    pub(crate) current: Epoch,
    /// The index of the last configuration that is known to be committed.
    pub(crate) settled: LogIndex,
}

impl ProtocolState for HardState {
    const PROTOCOL: LogProtocol = LogProtocol::Zab;
}

synod_core::codec! {
    struct HardState: "zab state" { accepted, current, settled },
        require |state| state.current <= state.accepted
            => "follows an epoch that it has not accepted";
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use synod_core::{Decode, Encode};

    use super::*;

    fn is_readable(accepted: u64, current: u64) -> bool {
        let state = HardState {
            accepted: Epoch(accepted),
            current: Epoch(current),
            settled: LogIndex(3),
        };
        let mut out = BytesMut::new();
        state.encode(&mut out);
        let read = HardState::decode_all(out.freeze());
        assert!(read.is_err() || read == Ok(state));
        read.is_ok()
    }

    #[test]
    fn an_inconsistent_state_is_refused() {
        assert!(is_readable(0, 0));
        assert!(is_readable(5, 5));
        assert!(is_readable(5, 4));
        assert!(!is_readable(4, 5), "the epoch was not accepted");
    }
}
