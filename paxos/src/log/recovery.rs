//! The part of Multi-Paxos in restoring a backup and in comparing the survivors of a lost majority.

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::replicated_log::{Entry, EntryKind, LogPosition, Restored};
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
        let (state, stamp) = (
            HardState {
                promised,
                chosen: index,
            },
            promised.stamp(),
        );
        Genesis::new(
            &config.replica.clone(),
            &state,
            LogPosition { stamp, index },
            origin,
        )
    }

    /// Ranks logs by their latest ballot before the first gap, then by the last slot that is chosen or has that ballot.
    /// This is an estimate: each slot is chosen by a quorum of its own, so no node need have all chosen values.
    fn examine(restored: &Restored) -> Result<Option<StoredNode>, RestoreError> {
        StoredNode::read::<HardState, Membership>(restored, |node, state| {
            node.term = state.promised.round;
            node.committed = node.committed.max(state.chosen);
            let leadership = |stamp| Ballot::from(stamp).as_classic().stamp();
            let mut end = node.committed;
            node.rank = (leadership(restored.compacted.1), end);
            let mut latest = node.rank.0;
            node.outdated_from = restored.runs.iter().find_map(|run| {
                latest = latest.max(leadership(run.stamp));
                let is_outdated = leadership(run.stamp) < latest && run.last > node.committed;
                is_outdated.then(|| run.first.max(node.committed.next()))
            });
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
