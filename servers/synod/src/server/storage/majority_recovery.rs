//! The recovery of a cluster of named nodes that has lost a majority of its volumes.
//!
//! The survivor records the order and stops. At its next start it replays its log into a backup, and restores that as
//! the only voter of a new cluster. Then it makes the emptied nodes voters. A crash repeats the present step.

use std::error::Error;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use synod_core::replicated_log::{LogRecord, Restored, SnapshotSource};
use synod_core::replication::StoredNode;
use synod_core::{Chunks, LogIndex, LogStorage, StateMachine, StateMachineError};
use synod_node::backup::{
    self, BackupError, Restoration, RestoreOptions, Survivor, SurvivorReport,
};
use synod_node::wal::Inspection;
use synod_raft::Raft;
use synod_store::system::{remove_file, sync_directory};
use synod_time::lockstep;

use super::data_directory::{log_files, of_directory, stored_wording};
use super::own_storage;
use crate::encoding::stack::with_stack_for_commands;
use crate::engine::Engine;
use crate::error::StartError;
use crate::failure::FailureKind;
use crate::files::{DataDirectory, OWN_STORAGE};
use crate::recovery_order::{BACKUP, Order, Step};
use crate::runtime::lock;
use crate::server::protocol::{ProtocolConfig, examine, explain};
use crate::server::reporter::event::Event;
use crate::server::settings::Settings;
use crate::system::for_owner_of;

/// Replaces the log by that of a new cluster with the voter in `config`. Returns the new content of the storage, and the
/// state machine, which the start then restores from that. This function blocks.
pub(crate) fn rebuild(
    settings: &Settings,
    config: &ProtocolConfig,
    storage: Arc<dyn LogStorage>,
    state: Engine,
    through: Option<LogIndex>,
) -> Result<(Restored, Engine), StartError> {
    let state = Arc::new(Mutex::new(state));
    let replaced = replace_log(settings, config, &storage, &state, through);
    let restored = replaced.map_err(|error| match error.downcast::<StartError>() {
        Ok(error) => *error,
        Err(error) => StartError::directory(&settings.data, format!("the recovery has failed: {error}; start the node again to continue. To give up, delete its file `recover` and move away the database of a durable state, unless `{BACKUP}` exists")).with_kind(FailureKind::of(&*error)),
    })?;
    let state = Arc::into_inner(state).expect("the backup has ended");
    let state = state.into_inner().unwrap_or_else(PoisonError::into_inner);
    Ok((restored, state))
}

/// Stores the order to recover in the directory of a stopped node that is the only voter. Such a
/// node would serve its outdated state before it could take an order. For `synod-ctl`.
///
/// # Errors
///
/// A message for the operator.
pub fn order_recovery(directory: &Path, node: &StoredNode) -> Result<(), String> {
    let labels = of_directory(directory).labels().clone();
    if node.voters != [node.node] {
        return Err(format!(
            "this command is for a cluster with one voter, and this one has {}; start this node, \
             start the other voters with empty directories, and run `members recover`",
            labels.list(&node.voters)
        ));
    }
    // A second order would delete the backup from which an interrupted recovery continues.
    if Step::Rebuild.order(directory).is_some() {
        return Ok(());
    }
    let order = Order {
        survivor: node.node,
        emptied: Vec::new(),
        through: None,
        is_restore: false,
    };
    let store = || (order.store(directory)).map_err(|why| StartError::directory(directory, why));
    for_owner_of(directory, store).map_err(|why| why.to_string())
}

/// Deletes a write-ahead log whose files an earlier release has begun to replace by those in
/// `recover.log`. The backup has its data. This function blocks.
pub(crate) fn delete_half_replaced_log(data: &DataDirectory) -> io::Result<()> {
    let new_log = data.join("recover.log");
    if !new_log.exists() || !data.join(BACKUP).exists() {
        return Ok(());
    }
    let Some(_lock) = Step::Rebuild.lock(data)? else {
        return Ok(());
    };
    // The backup is about to become the only copy.
    backup::verify(fs::File::open(data.join(BACKUP))?).map_err(io::Error::other)?;
    for name in log_files(data)? {
        remove_file(data.join(name))?;
    }
    sync_directory(data)?;
    fs::remove_dir_all(new_log)
}

fn replace_log(
    settings: &Settings,
    config: &ProtocolConfig,
    storage: &Arc<dyn LogStorage>,
    state: &Arc<Mutex<Engine>>,
    through: Option<LogIndex>,
) -> Result<Restored, Box<dyn Error>> {
    let data = &settings.data;
    // The start that has begun this work may still run, even if its future was dropped.
    let turn = Step::Rebuild.lock(data)?;
    let log = Inspection::of(Arc::clone(storage))?;
    let old = log.contents().clone();
    if turn.is_none() {
        return Ok(old);
    }

    let file = data.join(BACKUP);
    let stored = examine(settings.protocol, &old).map_err(|why| explain(&why))?;
    let has_own_storage = data.has(OWN_STORAGE)?;
    let check = || {
        has_own_storage
            .then(|| own_storage::check(data, stored.as_ref()))
            .transpose()
    };
    remove_partial_backups(data)?;
    // An existing backup is from an interrupted attempt, which may have overwritten the log.
    if !file.exists() {
        check()?;
        let survivor = match config {
            ProtocolConfig::Raft(_) => Survivor::new::<Raft>(log),
            #[cfg(feature = "paxos")]
            ProtocolConfig::Paxos(_) => Survivor::new::<synod_paxos::log::MultiPaxos>(log),
            #[cfg(feature = "zab")]
            ProtocolConfig::Zab(_) => Survivor::new::<synod_zab::Zab>(log),
        }?;
        check_end(survivor.report(), through)?;
        let report = survivor
            .report()
            .with_labels(&stored_wording(&settings.data).labels());
        let report = report.replace("\n- ", "\n").replace(":\n", ": ");
        let report = report.replace('\n', "; ");
        settings.report(&Event::Warning(format!(
            "recovers the cluster from its own log: {report}"
        )));
        let is_marker = old.snapshot.as_ref().is_some_and(|it| it.size == 0);
        let applied = is_marker.then(|| lock(state).applied());
        let state = Lent(Arc::clone(state), applied.unwrap_or_default());
        let replayed = with_stack_for_commands(move || survivor.into_backup(state))?;
        backup::save(replayed?, &file)?;
    }

    // The time of the backup, because an attempt after a crash must make the same log.
    let (info, source) = backup::open_argument(&file)?;
    let options = RestoreOptions::new("recovered").at_time(info.created);
    let backup = config.open_backup(Box::new(source), &options)?;
    let new_id = backup.genesis.snapshot.id.origin;
    // After a crash, the storage may have the new id and the directory still the old one. The check
    // would refuse that storage.
    if stored.as_ref().is_none_or(|it| it.storage != new_id) {
        check()?;
    }
    let restored = overwrite(&**storage, &old, backup)?;
    if has_own_storage {
        own_storage::record(data, new_id)?;
    }
    // The backup goes last, or a crash would leave an order that recovers the new log again.
    Step::Rebuild.finish(data)?;
    remove_file(file)?;
    Ok(restored)
}

/// Refuses an order of 0.1.6 that asks for other entries than the recovery applies. The log that has
/// them is about to be replaced.
fn check_end(report: &SurvivorReport, through: Option<LogIndex>) -> Result<(), String> {
    match through {
        Some(through) if through.min(report.last) != report.end => Err(format!(
            "the order asks for the entries up to {0}, but only those up to {1} give a state that \
             has existed; to recover these, delete `through={0}` from the file `recover`",
            through.0, report.end.0
        )),
        Some(_) | None => Ok(()),
    }
}

/// Deletes the files of the attempts that were killed while they wrote the backup.
fn remove_partial_backups(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.starts_with(BACKUP) && name.ends_with(".partial") {
            remove_file(directory.join(name))?;
        }
    }
    Ok(())
}

/// Writes a backup over the `old` content of a storage, and returns the new content. The snapshot
/// is far beyond the old log, so its activation removes that log.
fn overwrite(
    storage: &dyn LogStorage,
    old: &Restored,
    backup: Restoration,
) -> Result<Restored, BackupError> {
    let id = backup.genesis.snapshot.id;
    let is_repeated = old.snapshot.as_ref().is_some_and(|it| it.id == id);
    let mut new = Restored::default();
    backup.copy(|mut record| {
        match &mut record {
            // This also discards a snapshot that the node was receiving.
            LogRecord::Stage { lane, .. } if old.staged.is_some() => {
                *lane = SnapshotSource::Received;
            }
            LogRecord::Activate { meta, .. } => {
                new.compacted = (meta.index(), meta.stamp);
                new.snapshot = Some(meta.clone());
            }
            LogRecord::State(state) => new.state = Some(state.clone()),
            LogRecord::Stage { .. }
            | LogRecord::Put(_)
            | LogRecord::Truncate { .. }
            | LogRecord::Compact { .. } => {}
        }
        // An interrupted attempt has activated this snapshot, and a storage may refuse to replace
        // its log by the same one again. Only the state may be missing.
        if is_repeated && new.state.is_none() {
            return Ok(());
        }
        lockstep::wait(storage.write(record.into()))
    })?;
    Ok(new)
}

/// The state machine of the server, while a backup uses it. A durable one is offered the whole log, too,
/// unless it continues after this entry because the snapshot is a marker.
struct Lent(Arc<Mutex<Engine>>, LogIndex);

impl StateMachine for Lent {
    fn apply(&mut self, index: LogIndex, command: &Bytes) -> Bytes {
        lock(&self.0).apply(index, command)
    }

    fn query(&self, query: &Bytes) -> Bytes {
        lock(&self.0).query(query)
    }

    fn applied(&self) -> LogIndex {
        self.1
    }

    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        lock(&self.0).snapshot()
    }

    fn end_batch(&mut self, through: LogIndex) -> Result<(), StateMachineError> {
        lock(&self.0).end_batch(through)
    }

    fn restore(&mut self, snapshot: Chunks) -> Result<(), StateMachineError> {
        lock(&self.0).restore(snapshot)
    }
}
