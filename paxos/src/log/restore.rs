//! The start of a node, from an empty storage or after a crash.

use alloc::vec::Vec;

use synod_core::replicated_log::{Entry, EntryKind, LogRecord, Restored, SnapshotMeta};
use synod_core::replication::{Identity, StoredIdentity, check_voters};
use synod_core::{Decode, Instant, LogIndex};

use super::delivery::restore_at_start;
use super::lease::Leases;
use super::membership::History;
use super::node::Node;
use super::planted::planted;
use super::record::HardState;
use super::slots::Slots;
use super::{Config, Membership, RestoreError};
use crate::Ballot;

/// Restores a node from its storage, with the leases that it may have granted.
pub(super) fn restore(
    config: Config,
    restored: Restored,
    now: Instant,
) -> Result<(Node, Leases), RestoreError> {
    let (source, seed) = (config.identities, config.seed);
    let (hard, identity, fresh) = match &restored.state {
        Some(state) => {
            let state = HardState::decode_all(state.clone());
            let mut hard = state.map_err(RestoreError::State)?;
            let stored = core::mem::take(&mut hard.identity);
            let (storage, known) = (hard.generation, core::mem::take(&mut hard.known));
            let identity = Identity::resume(hard.node, source, seed, storage, known, stored);
            (hard, identity, false)
        }
        None if restored.last() > LogIndex::START || restored.snapshot.is_some() => {
            return Err(RestoreError::StateMissing {
                last: restored.last(),
            });
        }
        None => {
            let identity = Identity::draw(config.id, source, seed);
            (found(&config, &identity), identity, true)
        }
    };
    if hard.node != config.id {
        return Err(RestoreError::OtherNode {
            found: hard.node,
            node: config.id,
        });
    }
    let mut config = config;
    let given = core::mem::replace(&mut config.founding, hard.founding.clone());
    let mut node = read_log(config, hard, identity, restored)?;
    let current = node.membership();
    let members = [current.voters(), current.learners()].concat();
    let stored = [node.config.founding.voters(), current.voters(), &members];
    check_voters(given.voters(), stored).map_err(RestoreError::OtherVoters)?;
    node.now = now;
    if !fresh && node.identity.must_be_written() {
        node.founded = false;
        node.write_state();
    }
    let mut leases = Leases::default();
    if fresh {
        node.founded = false;
        node.promise_durable = false;
        node.write_state();
        node.outbox
            .note_after(super::node::Note::Promised(node.promised));
    } else {
        leases = Leases::after_restart(&node);
    }
    if planted!(node, BallotReused) && node.promised.proposer == node.id() {
        // The node continues with its last ballot as if it had not used it.
        node.promised.round = node.promised.round.saturating_sub(2);
    }
    Ok((node, leases))
}

/// Returns the state of a node with an empty storage.
fn found(config: &Config, identity: &Identity) -> HardState {
    HardState {
        node: config.id,
        generation: identity.storage(),
        promised: Ballot::START,
        chosen: LogIndex::START,
        known: Vec::new(),
        founding: config.founding.clone(),
        identity: StoredIdentity::default(),
    }
}

/// Restores the votes, and finds out which are chosen.
fn read_log(
    config: Config,
    mut hard: HardState,
    identity: Identity,
    restored: Restored,
) -> Result<Node, RestoreError> {
    let (mut base, stamp) = restored.compacted;
    let mut ballot = Ballot::from(stamp);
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
    let snapshot = restored.snapshot;
    let covered = snapshot
        .as_ref()
        .map_or(LogIndex::START, SnapshotMeta::index);
    hard.chosen = hard.chosen.max(base).max(covered);
    let chosen = hard.chosen;
    let mut slots = Slots::restore((base, ballot), restored.runs, restored.tail);
    let mut compacts = false;
    if let Some(meta) = &snapshot
        && base < covered
        && (meta.id.origin != hard.generation || slots.gapless_end(base) < covered)
    {
        // The node crashed after it had installed a snapshot of another node, and before it dropped the entries that
        // the snapshot covers. These may have gaps, or may be votes for values that were never chosen. (An old leader
        // of slots 1 to 8 without a link to the others receives a snapshot up to slot 4. If it kept slots 1 to 4, its
        // own proposals would count as chosen.) Entries that a snapshot of this node covers were chosen here.
        (base, ballot) = (covered, Ballot::from(meta.stamp));
        slots.compact(base, ballot);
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
    let mut node = Node::new(config, hard, identity, slots, history);
    node.staged = restored.staged;
    let open = restored.configs.iter().filter(|(index, _)| *index > chosen);
    for (index, payload) in open {
        let (kind, payload) = (EntryKind::Config, payload.clone());
        node.open_configs.insert(*index, Entry { kind, payload });
    }
    // Entries that were accepted in the promised ballot count as before.
    let own = node.slots.runs_in(chosen.next(), node.slots.sealed());
    let own: Vec<_> = own
        .filter(|run| Ballot::from(run.stamp) == promised)
        .collect();
    for run in own {
        node.held.add(run.first, run.last);
        node.durable.add(run.first, run.last);
    }
    if let Some(meta) = snapshot {
        if compacts {
            node.outbox.write(LogRecord::Compact {
                through: meta.index(),
                stamp: meta.stamp,
            });
        }
        restore_at_start(&mut node, meta);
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
            History::new(LogIndex::START, config.founding.clone()),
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
