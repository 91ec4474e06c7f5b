//! The entries with which replicas are compared and repaired. `server/tasks/replica_comparison.rs` and
//! `server/tasks/replica_repair.rs` propose them, and do the work that takes long.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use futures::channel::mpsc::Receiver;
use synod_core::{Chunks, Encode as _, LogIndex, NodeId, StateMachine, StateMachineError};
use synod_time::lockstep;
use xxhash_rust::xxh3::Xxh3;

use super::control::Transfer;
use super::freezes::Freeze;
use super::healing;
use super::origin::Origin;
use super::panics::contained;
use super::records::Records;
use super::shared::{Frozen, News, Part, Shared};
use super::{Batch, Engine};
use crate::durable;
use crate::failure::{EXISTING_DATA, LACKS_DATABASE};
use crate::planted::planted;
use crate::runtime::lock;
use crate::verification::{Divergence, Verification};
use crate::wire::CHUNK_TIMEOUT;

impl Engine {
    /// Sets the id of this node, which a named node does not know when it makes its engine.
    pub(crate) fn run_as(mut self, node: NodeId) -> Self {
        self.node = Some(node);
        self.update_isolation();
        self
    }

    /// Isolates this node while it is a suspect, or has its state from a node that was.
    pub(super) fn update_isolation(&self) {
        let Some(node) = self.node else { return };
        self.shared.change(|state| {
            let is_suspect = state.records.suspects().contains(&node);
            let before = state.records.faulty_origin();
            let inherited = before.filter(|origin| *origin != node);
            let origin = inherited.or_else(|| is_suspect.then_some(node));
            let origin = origin.filter(|_| self.options.divergence != Divergence::Report);
            state.records.set_faulty_origin(origin);
            let is_isolated =
                origin.is_some() || state.is_leaving || matches!(self.batch, Batch::Void);
            let was_isolated = self.shared.is_isolated.swap(is_isolated, Relaxed);
            if is_isolated != was_isolated || origin != before {
                self.shared.isolations.fetch_add(1, Relaxed);
                // A database may have stored the mark just before a crash, without the snapshot.
                let needs_snapshot = origin != before || self.shared.is_durable && origin.is_some();
                state.news.push(News::Isolation {
                    is_isolated,
                    needs_snapshot,
                });
            }
        });
    }

    /// Freezes the state for its digest, or for the receiver of a transfer.
    pub(super) fn freeze(
        &mut self,
        index: LogIndex,
        transfer: Option<Transfer>,
    ) -> durable::Result<()> {
        {
            let own = &mut self.shared.lock().comparisons;
            let may_freeze = own.freezes_after.take_if(|it| *it < index).is_some();
            own.asked = index;
            // The empty founders of an import ask at once, and each blocks until it is served.
            let is_awaited =
                transfer.is_some() && self.shared.is_durable && !self.shared.is_replaying();
            if !(may_freeze || is_awaited) {
                return Ok(());
            }
            if transfer.is_some() {
                own.donated.clone_from(&transfer);
            } else {
                own.taken = index;
                own.digest = None;
                if !self.shared.is_replaying() {
                    own.undecided = vec![index];
                }
            }
        }
        // A database is frozen between two transactions.
        self.commit(index)?;
        let began = lockstep::now();
        let chunks = contained(|| match transfer {
            Some(_) if self.shared.differs() => Err("this node is isolated".into()),
            Some(_) => Ok(self.snapshot()?),
            None => self.comparable(),
        });
        let frozen = Frozen {
            chunks,
            took: lockstep::since(began),
            transfer,
        };
        self.shared
            .change(|state| state.comparisons.frozen.push_back(frozen));
        Ok(())
    }

    /// Returns the version, the timers, the services and the state. It leaves out the commands of timers, the
    /// sessions and the feed, in whose bytes a correct map may have any order.
    pub(super) fn comparable(&self) -> durable::Result<Chunks> {
        self.check_whole()?;
        // Together with its origin, such a copy could outvote the correct state.
        let origin = self.shared.lock().records.faulty_origin();
        if let Some(origin) = origin.filter(|it| Some(*it) != self.node) {
            let origin = self.options.wording.labels().word(origin);
            return Err(format!("it has restored a snapshot of the isolated node {origin}").into());
        }
        // The shared state will own the chunks.
        let shared = Arc::downgrade(&self.shared);
        let warn = Box::new(move |warning| {
            if let Some(shared) = shared.upgrade()
                && !std::mem::replace(&mut shared.lock().comparisons.has_warned, true)
            {
                shared.tell(News::Warning(format!("{warning}")));
            }
        });
        // The secret shows that all members compute such digests.
        let omits_empty = self.shared.secret.is_set();
        let freeze = || -> durable::Result<_> {
            let services = lock(&self.shared.services).checkpoint()?;
            let must_read = std::mem::take(&mut self.shared.lock().comparisons.must_read);
            let data = match self.app.quick_digest()? {
                Some(kept) if !must_read => Some(Bytes::from(kept).into()),
                Some(kept) => self
                    .app
                    .comparable_bytes(omits_empty, warn)?
                    .map(|read| checked(&self.shared, read, kept)),
                None => self.app.comparable_bytes(omits_empty, warn)?,
            };
            Ok((services, data))
        };
        let (services, data) = self.shared.freezing(Freeze::Digest, freeze)?;
        let data = data.ok_or("its state machine has no `comparable_bytes`")?;
        let mut front = BytesMut::new();
        self.shared.version().encode(&mut front);
        let records = &self.shared.lock().records;
        for (due, name, _) in records.timers().chain(records.leases()) {
            (due, name.len() as u64).encode(&mut front);
            front.extend_from_slice(name);
        }
        let front = [front.freeze(), services].into_iter().map(Ok);
        Ok(Chunks::new(front.chain(data)))
    }

    /// Takes note of the result of a comparison, unless a later one has overtaken it.
    pub(super) fn judge(&self, found: Verification) {
        let mut state = self.shared.lock();
        state.comparisons.undecided.retain(|it| *it != found.index);
        if found.index < state.comparisons.decided {
            drop(state);
            // A node that starts or stops may wait for this verdict.
            return self.shared.change(|_| ());
        }
        // A comparison in which all nodes were busy must not hide the slow one before it.
        if found.digests.len() > 1 {
            state.comparisons.decided = found.index;
        }
        let serving = found.serving(&state.records.suspects());
        for (node, digest) in found.digests.iter().copied().filter(|_| serving.is_some()) {
            // `Report` isolates no node. So a node records only its own difference, which its next
            // replay must know.
            let is_own = Some(node) == self.node && self.app.is_typed();
            let is_needed = is_own || self.options.divergence != Divergence::Report;
            let differs = Some(digest) != serving;
            state.records.set_suspect(node, is_needed && differs);
        }
        if let Some(node) = self.node {
            healing::end(&mut state.records, node, &found);
        }
        // Once its origin agrees with the others again, a copy may take part in comparisons.
        if let Some((node, origin)) = self.node.zip(state.records.faulty_origin())
            && origin != node
            && serving.is_some()
            && found.digest_of(origin) == serving
        {
            state.records.set_suspect(node, true);
            state.records.set_faulty_origin(Some(node));
        }
        for (node, _) in found
            .not_compared
            .iter()
            .filter(|_| planted!(AccusesAbsent))
        {
            state.records.set_suspect(*node, true);
        }
        if !found.has_difference() && found.digests.len() > 1 {
            let agreed = found.compared().map(|node| (node, found.index));
            state.comparisons.agreed.extend(agreed);
        }
        // A node that replays the log or catches up has not taken part, and raises no old alarm.
        let digest = state.comparisons.digest.clone().and_then(Result::ok);
        let own = self
            .node
            .zip(digest)
            .filter(|_| found.index == state.comparisons.taken);
        if found.digests.len() > 1 && own.is_some_and(|own| found.digests.contains(&own)) {
            state.news.push(News::Compared(found.clone()));
            if self.node.is_some_and(|it| found.majority.contains(&it)) {
                state.records.set_own_origin(None);
            }
        }
        if found.index >= state.comparisons.latest.index {
            state.comparisons.latest = found;
        }
        drop(state);
        self.update_isolation();
    }

    /// Makes a suspect of each member that is not known to have the state of `chosen`.
    pub(super) fn break_tie(&self, found: &Verification, chosen: NodeId) -> durable::Result<()> {
        let mut state = self.shared.lock();
        // Two nodes may compare at once, and the first choice counts.
        let is_overtaken =
            found.index < state.comparisons.decided || state.records.suspects().contains(&chosen);
        if is_overtaken || self.options.divergence == Divergence::Report || planted!(IgnoresTies) {
            return Ok(());
        }
        let serving = found.digest_of(chosen);
        for node in found
            .compared()
            .filter(|it| found.digest_of(*it) != serving)
        {
            state.records.set_suspect(node, true);
        }
        for (node, _) in &found.not_compared {
            if Some(*node) != self.node || self.history.digest_at(found.index) != serving {
                state.records.set_suspect(*node, true);
            }
        }
        drop(state);
        self.update_isolation();
        Ok(())
    }

    /// Gives or takes the state at this entry, if this node is an end of the transfer. At a
    /// replay, the receiver has no inbox.
    pub(super) fn repair(&mut self, index: LogIndex, transfer: Transfer) -> durable::Result<()> {
        if Some(transfer.from) == self.node {
            return self.freeze(index, Some(transfer));
        }
        let is_this = |(expected, _): &mut (Transfer, _)| *expected == transfer;
        let Some((_, parts)) = self.shared.lock().comparisons.inbox.take_if(is_this) else {
            return Ok(());
        };
        // This node has never agreed with a majority, so its first content may be data.
        if self.shared.lock().records.origins_are(Origin::is_unique) {
            return Err(EXISTING_DATA.into());
        }
        let outcome = if self.receive(parts)? {
            healing::note_copy(&mut self.shared.lock().records);
            self.commit(index)?;
            // No log repeats a repair. An operator who rebuilds one database after the other could
            // otherwise lose all of them in one power cut.
            if self.shared.database.has_syncer() {
                self.shared.database.sync()?;
            }
            Some(index)
        } else {
            None
        };
        self.shared
            .change(|state| state.comparisons.repaired = Some(outcome));
        Ok(())
    }

    /// Restores the snapshot in `parts`, and returns whether all of it has arrived. This blocks.
    fn receive(&mut self, mut parts: Receiver<Part>) -> durable::Result<bool> {
        let mut next = move || lockstep::wait_for(CHUNK_TIMEOUT, parts.next())??;
        let Some(first) = next() else {
            return Ok(false);
        };
        let is_cut = Arc::new(AtomicBool::new(false));
        let cut = Arc::clone(&is_cut);
        let rest = std::iter::from_fn(move || {
            let part = (!cut.load(Relaxed)).then(&mut next).flatten();
            cut.store(part.is_none(), Relaxed);
            let part = part.ok_or_else(|| StateMachineError::new("the donor has failed"));
            Some(part).filter(|part| !part.as_ref().is_ok_and(Bytes::is_empty))
        });
        let snapshot = Chunks::new(Chunks::from(first).chain(rest.fuse()));
        let restored = self.replace(snapshot, Self::check_donor);
        if !is_cut.load(Relaxed) {
            return restored.map(|()| true);
        }
        // The node does not stop: with the donor down, the cluster may need its vote.
        self.batch = Batch::Void;
        self.update_isolation();
        Ok(false)
    }

    /// Treats the database as one that has applied no entry, so that the node replaces its content
    /// by the snapshot.
    pub(crate) fn disregard_database(&mut self) {
        self.stored = LogIndex::START;
        let mut queries = lock(&self.shared.queries);
        queries.committed = LogIndex::START;
        queries.committing = LogIndex::START;
    }

    /// Handles a marker that the node restores, because the database is behind it.
    pub(super) fn lose_database(&mut self) -> durable::Result<()> {
        if !self.shared.is_durable || self.node.is_none() || !self.options.may_block {
            return Err(LACKS_DATABASE.into());
        }
        // The repair continues this transaction.
        self.begin(self.stored)?;
        // The node does not stop: its log is whole, and the cluster may need its vote.
        self.shared.database.note_loss();
        self.batch = Batch::Void;
        self.update_isolation();
        Ok(())
    }

    /// Refuses a donor that is known to lack the first content of this database.
    fn check_donor(&self, donor: &Records) -> durable::Result<()> {
        let origins = {
            let records = &self.shared.lock().records;
            records.own_origin().zip(records.origin())
        };
        if let Some((own, cluster)) = origins
            && let Some(warning) = own.check_donor(cluster, donor.falls_short_of_origin())?
        {
            self.shared.tell(News::Warning(warning));
        }
        Ok(())
    }

    pub(super) fn check_whole(&self) -> durable::Result<()> {
        match self.batch {
            Batch::Void if self.shared.database.is_lost() => Err(LACKS_DATABASE.into()),
            Batch::Void => Err("a repair of the state has not been completed".into()),
            Batch::None | Batch::Open | Batch::Restored | Batch::Failed(_) => Ok(()),
        }
    }
}

/// Fails a transfer whose donor is this node, if it has no frozen state in use. It has then skipped
/// the entry of the repair: by a snapshot, in a replay, or because it was busy. Frozen states are
/// used in order, so the failure cannot overtake a state that the node has frozen at that entry.
pub(super) fn on_reminder(
    engine: &Engine,
    index: LogIndex,
    transfer: Transfer,
) -> durable::Result<()> {
    engine.shared.change(|state| {
        let own = &mut state.comparisons;
        let is_due = |after: &mut LogIndex| *after < index && Some(transfer.from) == engine.node;
        if own.donated.as_ref() != Some(&transfer) && own.freezes_after.take_if(is_due).is_some() {
            own.frozen.push_back(Frozen {
                chunks: Err("this node has skipped its request".into()),
                took: Duration::ZERO,
                transfer: Some(transfer),
            });
        }
    });
    Ok(())
}

/// Passes on the digest from a pass over all data, and warns if it is not the quick one. The
/// operator would otherwise look for the cause of the difference in `apply`.
fn checked(shared: &Arc<Shared>, read: Chunks, kept: Vec<u8>) -> Chunks {
    let shared = Arc::downgrade(shared);
    Chunks::new(std::iter::once_with(move || {
        let read = read.collect_bytes()?;
        let shared = shared.upgrade();
        if let Some(shared) = &shared {
            shared.lock().comparisons.is_damaged = read != kept;
        }
        if let Some(shared) = shared.filter(|_| read != kept) {
            let text = "has a damaged database, whose data no longer has its digest; if the other \
                        nodes agree, stop this one, move its database aside, and start it";
            shared.tell(News::Warning(text.into()));
        }
        Ok(read)
    }))
}

/// Hashes a frozen state. This blocks, and gives up when the node has ended.
pub(crate) fn hash(engine: &Shared, chunks: durable::Result<Chunks>) -> durable::Result<u64> {
    let mut hasher = Xxh3::new();
    for chunk in chunks? {
        if engine.lock().has_ended {
            return Err("the node has stopped".into());
        }
        hasher.update(&chunk?);
    }
    Ok(hasher.digest())
}
