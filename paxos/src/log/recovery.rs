//! The part of Multi-Paxos in restoring a backup and in comparing the survivors of a lost majority.

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::replicated_log::{Entry, EntryKind, LogPosition, Restored, Run, Stamp};
use synod_core::replication::{Genesis, Recoverable, RestoreError, StoredNode};

use super::proposal::ProposalId;
use super::record::HardState;
use super::{Config, Membership, MultiPaxos};
use crate::Ballot;

impl Recoverable for MultiPaxos {
    type Config = Config;

    fn genesis(config: &Config, index: LogIndex, origin: &[u8]) -> Genesis {
        let proposer = config.replica.founding.voters().first().copied();
        let promised = Ballot::START.next_classic(proposer.unwrap_or_default());
        let state = HardState {
            promised,
            chosen: index,
        };
        let stamp = promised.stamp();
        let position = LogPosition { stamp, index };
        Genesis::new(&config.replica, &state, position, origin)
    }

    /// Ranks logs by their latest ballot before the first gap, then by the last slot that is chosen or has that ballot.
    /// This is an estimate: each slot is chosen by a quorum of its own, so no node need have all chosen values.
    fn examine(restored: &Restored) -> Result<Option<StoredNode>, RestoreError> {
        StoredNode::read::<HardState, Membership>(restored, |node, state| {
            node.term = state.promised.round;
            node.committed = node.committed.max(state.chosen);
            let mut end = node.committed;
            node.rank = (leadership(restored.compacted.1), end);
            let runs = restored.runs.iter().copied();
            node.outdated_from = first_outdated(restored.compacted.1, runs, node.committed);
            for run in &restored.runs {
                if run.first > end.next() {
                    break;
                }
                end = end.max(run.last);
                node.rank = node.rank.max((leadership(run.stamp), end));
            }
        })
    }

    fn command(entry: &Entry) -> Option<Bytes> {
        let Entry { kind, payload } = ProposalId::strip(entry);
        (kind == EntryKind::Command).then_some(payload)
    }
}

/// Returns the first slot after `chosen` whose vote is of an earlier leadership than that of a slot
/// before it. `base` is the ballot of the last compacted slot.
pub(super) fn first_outdated(
    base: Stamp,
    mut runs: impl Iterator<Item = Run>,
    chosen: LogIndex,
) -> Option<LogIndex> {
    let mut latest = leadership(base);
    runs.find_map(|run| {
        latest = latest.max(leadership(run.stamp));
        let is_outdated = leadership(run.stamp) < latest && run.last > chosen;
        is_outdated.then(|| run.first.max(chosen.next()))
    })
}

/// Returns one ballot for the classic and the fast rounds of a leader.
fn leadership(stamp: Stamp) -> Stamp {
    Ballot::from(stamp).as_classic().stamp()
}
