//! The directory of a new cluster's first node, made from a backup, and the state machine that makes a backup from a log.

use std::io::Read;
use std::path::PathBuf;

use synod_core::StateMachine;
use synod_node::backup::{self, BackupError, RestoreOptions, RestoreReport};
use synod_time::lockstep;

use super::{data_directory, own_storage};
use crate::cluster::Cluster;
use crate::durable::Durable;
use crate::engine::{App, Engine, InMemory, OnDisk};
use crate::error::StartError;
use crate::failure::FailureKind;
use crate::recovery_order::Order;
use crate::release::Release;
use crate::replicated::Replicated;
use crate::runtime::{Runtime, fresh_seed};
use crate::server::builder::{ServerBuilder, adjusted, ignored_settings};
use crate::server::protocol::Builders;
use crate::server::reporter::event::Event;
use crate::server::settings::{Settings, validation};
use crate::system::for_owner_of;

impl ServerBuilder {
    /// Lets [`restore`](Self::restore) accept a backup of this other cluster or group, as for a
    /// test cluster or a move to groups. Default: a backup must name this cluster, or none.
    pub fn accept_backup_of(mut self, source: impl Into<Cluster>) -> Self {
        self.backup_source = Some(source.into());
        self
    }

    /// Fills the empty data directory of **one** node from a backup, for a new cluster. Then start
    /// all nodes, the others with empty directories.
    ///
    /// The start of this node waits until all other [`founders`](Self::founders) are present and
    /// empty, and it serves once they vote. If one of them has other data, it serves no client, so a
    /// repeated restore loses no write. The new cluster may have other nodes and another protocol
    /// than the old one.
    ///
    /// If root calls this, the new files go to the owner of the directory, or else of its parent.
    ///
    /// A [`storage`](Self::storage) of your own must be empty, too. If the restore into it is
    /// interrupted, no node starts; empty the storage and the directory, and repeat it.
    ///
    /// # Sessions and indexes
    ///
    /// The backup includes the sessions of the clients. A client of `synod-node` keeps its session
    /// across a restore. If it repeats a command that the backup contains, it gets the stored
    /// response, and the command is not applied again. Sessions that were opened after the backup
    /// count as expired.
    ///
    /// The id of a session is a log index, and must never be issued twice. The new log therefore
    /// begins [far beyond the old one](crate::manual::operating::backup#indexes-and-fencing-tokens-after-a-restore).
    ///
    /// # Errors
    ///
    /// [`StartError::Restore`] for a damaged file or a directory with data, which stays unchanged;
    /// [`StartError::Setting`] as for a start, and for the backup of
    /// [another cluster](Self::accept_backup_of).
    pub async fn restore(self, file: impl Into<PathBuf>) -> Result<RestoreReport, StartError> {
        let file = file.into();
        restore(self, Box::new(move || backup::open(&file))).await
    }

    /// Works as [`restore`](Self::restore) does, on bytes that it reads only once, such as those of
    /// a pipe. It reads them on another thread.
    ///
    /// # Errors
    ///
    /// As for `restore`. If the bytes are damaged or break off, the directory is empty or
    /// incomplete. Empty it, and a [`storage`](Self::storage) of your own, and repeat the restore.
    pub async fn restore_from(
        self,
        source: impl Read + Send + 'static,
    ) -> Result<RestoreReport, StartError> {
        restore(self, Box::new(|| Ok(Box::new(source)))).await
    }

    /// Returns the state machine that [`start`](Self::start) would run, with sessions, versions, time and timers. Pass it
    /// to [`Survivor::into_backup`](synod_node::backup::Survivor::into_backup).
    ///
    /// # Errors
    ///
    /// As for [`durable_state_machine`](Self::durable_state_machine).
    pub fn state_machine<S: Replicated>(
        &self,
        initial: S,
    ) -> Result<Box<dyn StateMachine + Send>, StartError> {
        engine(&self.settings, Box::new(InMemory::new(initial)), false)
    }

    /// Returns the same for [`start_durable`](Self::start_durable). A recovery needs an empty database, or
    /// [a copy of the survivor's](crate::manual::operating::recovery#without-a-running-node).
    /// This blocks.
    ///
    /// # Errors
    ///
    /// [`StartError::Setting`] if the state is unusable.
    pub fn durable_state_machine<D: Durable>(
        &self,
        database: D,
    ) -> Result<Box<dyn StateMachine + Send>, StartError> {
        engine(
            &self.settings,
            Box::new(OnDisk::new(database)),
            D::IS_TABLES,
        )
    }
}

fn engine(
    of: &Settings,
    app: Box<dyn App>,
    has_tables: bool,
) -> Result<Box<dyn StateMachine + Send>, StartError> {
    let mut options = of.engine.clone();
    options.has_tables = has_tables;
    let engine = Engine::new(app, of.cluster.id, options);
    let engine = engine.map_err(|why| {
        StartError::setting("state_machine", &why).with_kind(FailureKind::of(&*why))
    })?;
    Ok(Box::new(engine))
}

/// The function that opens a backup, once the settings have proved usable. It blocks.
type Open = Box<dyn FnOnce() -> Result<Box<dyn Read + Send>, BackupError> + Send>;

async fn restore(builder: ServerBuilder, open: Open) -> Result<RestoreReport, StartError> {
    let data = builder.settings.data.to_path_buf();
    let fill = move || for_owner_of(&data, || fill_directory(builder, open));
    let restored = Runtime::current()?.unblock(fill).await;
    crate::stderr::drain().await;
    restored
}

/// Refuses a backup whose `source` is neither this cluster nor the accepted one.
fn check_source(source: &str, own: &Cluster, accepted: Option<&Cluster>) -> Result<(), StartError> {
    // The backup of a cluster without a name has its id.
    let is_source =
        |it: &Cluster| it.name.as_deref() == Some(source) || it.id.0.to_string() == source;
    if is_source(own) || accepted.is_some_and(is_source) {
        return Ok(());
    }
    let why = format!(
        "the backup is from the cluster {source:?}, and this node belongs to {own}; choose a backup \
         of this cluster, or name that source in this setting"
    );
    Err(StartError::setting("accept_backup_of", why))
}

fn fill_directory(builder: ServerBuilder, open: Open) -> Result<RestoreReport, StartError> {
    let mut settings = builder.settings;
    let setup = validation::check(&settings, Release::default())?;
    if settings.is_witness || !setup.founders.contains(&setup.name) {
        let setting = if settings.is_witness {
            "witness"
        } else {
            "founders"
        };
        let why = "a restore needs a founder that is not a witness; start this node empty";
        return Err(StartError::setting(setting, why));
    }
    validation::check_weights(&setup, &setup.founders)?;
    let mut announcement = setup.restored_announcement(fresh_seed());
    settings.id = announcement.own.node;
    let (id, data) = (settings.id, &settings.data);
    let builders = adjusted(Builders::new(id), builder.adjust_protocols);
    let builders = ignored_settings::without_members(&settings, builders).voters(&[id]);
    let config = builders.build(settings.protocol)?;
    let failed = |error| StartError::directory(data, error);
    let path = data.on_disk().map_err(failed)?;

    // The name makes the key of the cluster random.
    let options = RestoreOptions::new(fresh_seed().to_string()).at_time(lockstep::system_time());
    let backup = open().and_then(|source| config.open_backup(source, &options));
    let backup = backup.map_err(StartError::Restore)?;
    if let Some(source) = &backup.info().cluster {
        check_source(source, &settings.cluster, builder.backup_source.as_ref())?;
    }
    announcement.key = Some(backup.genesis.cluster.0);
    let record = || {
        Order::store_restored(id, path).map_err(failed)?;
        data_directory::Markers::of_restore(&settings.cluster, builder.storage.is_some())
            .record(data)?;
        data_directory::store_announcement(data, &announcement).map_err(failed)
    };

    let mut report = if let Some(storage) = &builder.storage {
        data_directory::prepare(data, &settings.cluster, &settings.wording)?;
        let found =
            lockstep::wait(storage.restore()).map_err(|it| StartError::Restore(it.into()))?;
        // A node that has only offered its id for a founding has no data.
        let has_announcement = data.has(data_directory::MEMBERS).map_err(failed)?
            && !data_directory::read_announcement(data).is_some_and(|it| it.is_waiting());
        if has_announcement || found.state.is_some() || found.snapshot.is_some() {
            let why = "it or its storage has data; a restore needs both empty";
            return Err(StartError::directory(data, why));
        }

        // Beside this announcement, no node starts until the storage has the last record.
        record()?;
        own_storage::record(data, backup.genesis.snapshot.id.origin).map_err(failed)?;
        let report = backup.copy(|record| lockstep::wait(storage.write(record.into())));
        report.map_err(StartError::Restore)?
    } else {
        data_directory::clear_if_unused(path, settings.wal.clone()).map_err(failed)?;
        let report = backup.fill(path, settings.wal.clone());
        let report = report.map_err(StartError::Restore)?;
        record()?;
        report
    };

    report.labels = data_directory::stored_wording(data).labels().clone();
    let new = settings.protocol.as_str();
    if let Some(old) = report.backup.protocol.as_deref().filter(|it| *it != new) {
        settings.report(&Event::Warning(format!(
            "is restored for the protocol {new:?}, and the backup is from {old:?}: start all nodes \
             with {new:?}, or restore again with {old:?}"
        )));
    }
    settings.report(&Event::Notice(format!(
        "is restored from the backup {:016x}, as the first voter of the new cluster {}",
        report.backup.id, report.cluster
    )));
    Ok(report)
}
