//! The recovery of a cluster of named nodes that has lost a majority of its volumes.
//!
//! The survivor records the order and stops. At its next start it replays its log into a backup, and restores that as
//! the only voter of a new cluster. Then it makes the emptied nodes voters. A crash repeats the present step.

use std::error::Error;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_core::{Chunks, LogIndex, StateMachine, StateMachineError};
use synod_node::backup::{self, RestoreOptions, Survivor};
use synod_paxos::log::MultiPaxos;
use synod_raft::Raft;
use synod_zab::Zab;

use super::builder::Settings;
use super::event::Event;
use super::protocol::ProtocolConfig;
use crate::engine::Engine;
use crate::error::StartError;
use crate::recovery_order::{BACKUP, Step};
use crate::runtime::lock;

/// The directory in which the new log is made.
const NEW_LOG: &str = "recover.log";

/// Replaces the log by that of a new cluster with the voter in `config`. Returns the state machine, which the start then
/// restores from that log. This function blocks.
pub(super) fn rebuild(
    settings: &Settings,
    config: &ProtocolConfig,
    state: Engine,
) -> Result<Engine, StartError> {
    let state = Arc::new(Mutex::new(state));
    replace_log(settings, config, Lent(Arc::clone(&state))).map_err(|error| {
        StartError::directory(&settings.data, format!("the recovery has failed: {error}; start the node again to continue. To give up, delete its file `recover` and the database of a durable state, unless `{BACKUP}` exists"))
    })?;
    let state = Arc::into_inner(state).expect("the backup has ended");
    Ok(state
        .into_inner()
        .unwrap_or_else(std::sync::PoisonError::into_inner))
}

fn replace_log(
    settings: &Settings,
    config: &ProtocolConfig,
    state: Lent,
) -> Result<(), Box<dyn Error>> {
    let (data, wal) = (&*settings.data, settings.wal.clone());
    let (file, new_log) = (data.join(BACKUP), data.join(NEW_LOG));
    // The start that has begun this work may still run, even if its future was dropped.
    let Some(_lock) = Step::Rebuild.lock(data)? else {
        return Ok(());
    };
    if !file.exists() {
        let survivor = match config {
            ProtocolConfig::Raft(_) => Survivor::open::<Raft>(data, wal.clone()),
            ProtocolConfig::Paxos(_) => Survivor::open::<MultiPaxos>(data, wal.clone()),
            ProtocolConfig::Zab(_) => Survivor::open::<Zab>(data, wal.clone()),
        }?;
        let report = survivor.report().to_string().replace('\n', "; ");
        settings.report(&Event::Warning(format!(
            "recovers the cluster from its own log: {report}"
        )));
        backup::save(survivor.into_backup(state)?, &file)?;
    }
    if new_log.exists() {
        fs::remove_dir_all(&new_log)?;
    }
    let backup = config.open_backup(&file, &RestoreOptions::new("recovered"))?;
    backup.fill(&new_log, wal)?;
    for name in log_files(data)? {
        fs::remove_file(data.join(name))?;
    }
    for name in log_files(&new_log)? {
        fs::rename(new_log.join(&name), data.join(name))?;
    }
    Step::Rebuild.finish(data)?;
    fs::remove_dir_all(new_log)?;
    Ok(fs::remove_file(file)?)
}

/// Returns the names of the segments, the snapshots and the watermark of a write-ahead log.
pub(super) fn log_files(directory: &Path) -> io::Result<Vec<String>> {
    let names =
        fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    let has_form = |name: &str, start, end| name.starts_with(start) && name.ends_with(end);
    names.retain(|name| {
        name == "durable" || has_form(name, "log-", ".wal") || has_form(name, "snapshot-", ".dat")
    });
    Ok(names)
}

/// The state machine of the server, while a backup uses it. It is offered the whole log, also if it is durable.
struct Lent(Arc<Mutex<Engine>>);

impl StateMachine for Lent {
    fn apply(&mut self, index: LogIndex, command: &Bytes) -> Bytes {
        lock(&self.0).apply(index, command)
    }

    fn query(&self, query: &Bytes) -> Bytes {
        lock(&self.0).query(query)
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
