//! The start of a node, from an empty storage or after a crash.

use alloc::vec::Vec;
use core::mem::take;

use synod_core::replicated_log::{Entry, EntryKind, LogRecord, Restored, SnapshotMeta};
use synod_core::replication::{LocalLog as _, ReplicaNode as _, StoredState};
use synod_core::{Decode, Instant, LogIndex};

use super::lease::Leases;
use super::membership::History;
use super::node::{Node, Note};
use super::planted::planted;
use super::record::HardState;
use super::slots::Slots;
use super::{Config, Membership, RestoreError};
use crate::Ballot;

/// Restores a node from its storage, with the leases that it may have granted.
pub(super) fn restore(
    mut config: Config,
    restored: Restored,
    now: Instant,
) -> Result<(Node, Leases), RestoreError> {
    let is_new = restored.state.is_none();
    let stored =
        StoredState::read(config.replica.clone(), &restored).map_err(RestoreError::shared)?;
    config.replica.founding = stored.founding.clone();
    let mut node = read_log(config, stored, restored, now)?;
    if !node.replica.is_founded {
        node.write_state();
    }
    node.assign_storages();
    let mut leases = Leases::default();
    if is_new {
        node.promise_durable = false;
        node.replica
            .outbox
            .note_after(Note::Promised(node.promised));
    } else {
        leases = Leases::after_restart(&node);
    }
    if planted!(node, BallotReused) && node.promised.proposer == node.id() {
        // The node continues with its last ballot as if it had not used it.
        node.promised.round = node.promised.round.saturating_sub(2);
    }
    Ok((node, leases))
}

/// Restores the votes, and finds out which are chosen.
fn read_log(
    config: Config,
    stored: StoredState<HardState, Membership>,
    mut restored: Restored,
    now: Instant,
) -> Result<Node, RestoreError> {
    let mut hard = stored.protocol;
    let (mut base, stamp) = restored.compacted;
    if base > LogIndex::START && restored.snapshot.is_none() {
        return Err(RestoreError::SnapshotMissing { compacted: base });
    }
    let promised = hard.promised;
    if let Some(run) = restored
        .runs
        .iter()
        .find(|run| Ballot::from(run.stamp).rank() > promised.rank())
    {
        return Err(RestoreError::VoteAhead {
            index: run.first,
            vote: run.stamp.into(),
            promised,
        });
    }
    let snapshot = restored.snapshot.clone();
    let covered = snapshot
        .as_ref()
        .map_or(LogIndex::START, SnapshotMeta::index);
    hard.chosen = hard.chosen.max(base).max(covered);
    let chosen = hard.chosen;
    let (runs, tail) = (take(&mut restored.runs), take(&mut restored.tail));
    let mut slots = Slots::restore((base, stamp.into()), runs, tail);
    let mut compacts = false;
    if let Some(meta) = &snapshot
        && base < covered
        && (meta.id.origin != stored.storage() || slots.gapless_end(base) < covered)
    {
        // The node crashed after it had installed a snapshot of another node, and before it dropped the entries that
        // the snapshot covers. These may have gaps, or may be votes for values that were never chosen. (An old leader
        // of slots 1 to 8 without a link to the others receives a snapshot up to slot 4. If it kept slots 1 to 4, its
        // own proposals would count as chosen.) Entries that a snapshot of this node covers were chosen here.
        base = covered;
        slots.compact(base, meta.stamp);
        compacts = true;
    }
    let end = slots.gapless_end(base);
    if end < chosen {
        return Err(RestoreError::Hole {
            chosen,
            missing: end.next(),
        });
    }
    let history = read_history(&config, snapshot.as_ref(), base, chosen, &restored.configs)?;
    let replica = stored.start((slots, history), &restored, now);
    let mut node = Node::new(config, hard, replica.map_err(RestoreError::shared)?);
    let open = restored.configs.iter().filter(|(index, _)| *index > chosen);
    for (index, payload) in open {
        let (kind, payload) = (EntryKind::Config, payload.clone());
        node.open_configs.insert(*index, Entry { kind, payload });
    }
    // Entries that were accepted in the promised ballot count as before.
    let own = node
        .replica
        .log
        .runs_in(chosen.next(), node.replica.log.sealed());
    let own: Vec<_> = own
        .filter(|run| Ballot::from(run.stamp) == promised)
        .collect();
    for run in own {
        node.held.add(run.first, run.last);
        node.replica.log.durable.add(run.first, run.last);
    }
    if let Some(meta) = snapshot.filter(|_| compacts) {
        node.replica.outbox.write(LogRecord::Compact {
            through: meta.index(),
            stamp: meta.stamp,
        });
    }
    #[cfg(feature = "planted")]
    if planted!(node, HandOutTwice) {
        let replica = &mut node.replica;
        synod_core::replication::planted::deliver_twice(&mut replica.pipeline, &replica.log);
    }
    Ok(node)
}

/// Returns the configurations that are known to be chosen.
fn read_history(
    config: &Config,
    snapshot: Option<&SnapshotMeta>,
    base: LogIndex,
    chosen: LogIndex,
    configs: &[(LogIndex, bytes::Bytes)],
) -> Result<History, RestoreError> {
    let read = |index, bytes: &bytes::Bytes| {
        Membership::decode_all(bytes.clone()).map_err(|error| RestoreError::Config { index, error })
    };
    let (mut history, covered) = match snapshot {
        Some(meta) => {
            let membership = read(meta.index(), &meta.config)?;
            (History::new(base, membership), meta.index())
        }
        None => (
            History::new(LogIndex::START, config.replica.founding.clone()),
            LogIndex::START,
        ),
    };
    for (index, bytes) in configs {
        // The configuration of the snapshot is the one for the entries that it covers and that are still in the log.
        if *index > covered && *index <= chosen {
            history.push(*index, read(*index, bytes)?);
        }
    }
    Ok(history)
}
