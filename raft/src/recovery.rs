//! The part of Raft in restoring a backup and in comparing the survivors of a lost majority.

use synod_core::LogIndex;
use synod_core::replicated_log::{LogPosition, Restored};
use synod_core::replication::{Genesis, Recoverable, RestoreError, StoredNode};

use crate::record::HardState;
use crate::{Config, Membership, Raft, Term};

impl Recoverable for Raft {
    type Config = Config;

    fn genesis(config: &Config, index: LogIndex, origin: &[u8]) -> Genesis {
        let state = HardState {
            term: Term(1),
            ..HardState::default()
        };
        let stamp = state.term.stamp();
        let position = LogPosition { stamp, index };
        Genesis::new(&config.replica, &state, position, origin)
    }

    /// Ranks logs by their last entry, as an election does (Raft §5.4.1).
    fn examine(restored: &Restored) -> Result<Option<StoredNode>, RestoreError> {
        StoredNode::read::<HardState, Membership>(restored, |node, state| node.term = state.term.0)
    }
}
