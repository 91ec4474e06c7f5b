//! The part of ZAB in restoring a backup and in comparing the survivors of a lost majority.

use synod_core::LogIndex;
use synod_core::replicated_log::{LogPosition, Restored, Stamp};
use synod_core::replication::{Genesis, Recoverable, RestoreError, StoredNode};

use crate::record::HardState;
use crate::{Config, Epoch, Membership, Zab};

impl Recoverable for Zab {
    type Config = Config;

    fn genesis(config: &Config, index: LogIndex, origin: &[u8]) -> Genesis {
        let epoch = Epoch::START.next();
        let state = HardState {
            accepted: epoch,
            current: epoch,
            ..HardState::default()
        };
        // The snapshot counts as the only entry of the epoch, because the counter of a zxid has 32 bits.
        let stamp = epoch.stamp(index.previous());
        let position = LogPosition { stamp, index };
        Genesis::new(&config.replica, &state, position, origin)
    }

    /// Ranks histories as discovery does: by the current epoch, then by the last zxid.
    fn examine(restored: &Restored) -> Result<Option<StoredNode>, RestoreError> {
        StoredNode::read::<HardState, Membership>(restored, |node, state| {
            node.term = state.accepted.0;
            node.committed = node.committed.max(state.settled.min(restored.last()));
            node.rank.0 = Stamp {
                number: state.current.0,
                node: node.rank.0.number,
            };
        })
    }
}
