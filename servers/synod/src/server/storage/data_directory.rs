//! Opens the files of a data directory at a start: the write-ahead log, the name of the cluster,
//! and the announcement of the node. All functions block.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use synod_core::io::StorageError;
use synod_core::replicated_log::Restored;
use synod_core::replication::StoredNode;
use synod_core::{LogIndex, NodeId};
use synod_node::wal::{self, Directory, Inspection, OpenReport, OsDirectory, Wal, WalConfig};
use synod_store::system::remove_file;

use crate::address_book::AddressBook;
use crate::cause::{Cause, Wording};
use crate::cluster::Cluster;
use crate::error::StartError;
use crate::files::{DataDirectory, OWN_STORAGE};
use crate::membership::{Announcement, Volume};
use crate::recovery_order::Step;
use crate::server::protocol::{Protocol, examine};
use crate::tagged_fields::Version;

/// The file with the name of the cluster. The log has the node and the protocol.
const NAME: &str = "cluster";

/// The file with the announcement of the node.
pub(crate) const MEMBERS: &str = "members";

/// Opens the write-ahead log, unless the node has another storage. Also returns the damage that it
/// has mended.
pub(crate) fn open(
    path: &DataDirectory,
    cluster: &Cluster,
    wording: &Wording,
    protocol: Protocol,
    config: WalConfig,
) -> Result<(Wal, OpenReport, Option<String>), StartError> {
    let failed = |error| StartError::directory(path, error);
    // A new write-ahead log would make this node look empty, although it may have voted.
    if path.has(OWN_STORAGE).map_err(failed)? {
        let why = "its log is in a storage of the application; set storage(), or replace the node";
        return Err(StartError::directory(path, why));
    }
    let unusable = |error| {
        StartError::directory(path, wording.storage_error(&error)).with_kind((&error).into())
    };
    if path.simulated().is_none() {
        check(path, cluster, wording)?;
    }
    let open = || match path.simulated() {
        Some(files) => Wal::open_on(files, config.clone()),
        None => Wal::open(&path.path, config.clone()),
    };
    let error = match open() {
        Ok((wal, report)) => return Ok((wal, report, None)),
        Err(error @ StorageError::Corrupt { .. }) => error,
        Err(error) => return Err(unusable(error)),
    };

    let Some((log, node)) = usable_part(path, protocol, config.clone()) else {
        return Err(unusable(error));
    };
    // Without another voter, no node can supply lost records. A cut log may name former voters, so
    // the announcement must agree.
    let has_peers = |voters: &[NodeId]| voters.iter().any(|voter| *voter != node.node);
    let announced = read_announcement(path).map(|it| it.view.voters);
    let latest = announced.filter(|it| !it.is_empty());
    if Step::Rebuild.order(path).is_none() {
        if !has_peers(latest.as_ref().unwrap_or(&node.voters)) {
            let remedy = "`synod-ctl log recover` keeps the usable part of a single voter's log";
            let why = format!("{}; {remedy}", wording.storage_error(&error));
            return Err(StartError::directory(path, why));
        }
        // The usable part is from before the cluster grew, and would elect itself.
        if !has_peers(&node.voters) {
            return Err(unusable(error));
        }
    }
    let damage = log.damage();
    let (wal, report) = log.mend().and_then(|()| open()).map_err(unusable)?;
    Ok((wal, report, damage))
}

/// Returns the part of a damaged log on which its node can start, and that node.
fn usable_part(
    path: &DataDirectory,
    protocol: Protocol,
    config: WalConfig,
) -> Option<(Inspection, StoredNode)> {
    let directory: Arc<dyn Directory> = match path.simulated() {
        Some(files) => files,
        None => Arc::new(OsDirectory::new(&path.path).ok()?),
    };
    let log = Inspection::open_on(directory, config).ok()?;
    let node = examine(protocol, log.contents()).ok()??;
    // A node without entries may take itself for a new one, which does not abstain.
    (log.contents().last() > LogIndex::START).then_some((log, node))
}

/// Creates the directory of a node on a storage of the application, or checks it. A node that
/// started on another kind of storage than its own would look empty, and could found a cluster.
pub(crate) fn prepare(
    path: &DataDirectory,
    cluster: &Cluster,
    wording: &Wording,
) -> Result<(), StartError> {
    if let Ok(real) = path.on_disk() {
        let failed = |error| StartError::directory(path, error);
        // This also syncs the names of new directories.
        OsDirectory::new(real).map_err(failed)?;
        if !log_files(real).map_err(failed)?.is_empty() {
            let why = "it has a write-ahead log; remove storage(), or replace the node";
            return Err(StartError::directory(path, why));
        }
    }
    check(path, cluster, wording)
}

/// Returns the names of the segments, the snapshots and the watermark of a write-ahead log.
pub(crate) fn log_files(directory: &Path) -> io::Result<Vec<String>> {
    let names =
        fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    let has_form = |name: &str, start, end| name.starts_with(start) && name.ends_with(end);
    names.retain(|name| {
        name == "durable" || has_form(name, "log-", ".wal") || has_form(name, "snapshot-", ".dat")
    });
    Ok(names)
}

/// Deletes the files of a stopped node that has only waited for its cluster, so that a backup can be
/// restored there. Its log has never started, and so has neither a vote nor an entry.
pub(crate) fn clear_if_unused(directory: &Path, config: WalConfig) -> io::Result<()> {
    let log = wal::inspect(directory, config);
    let announcement = fs::read(directory.join(MEMBERS)).ok();
    let announcement = announcement.and_then(|it| Announcement::open(it.into()));
    if matches!(log, Err(StorageError::InUse { .. }))
        && !announcement.is_some_and(|(it, _)| it.has_data)
    {
        let why = "it is in use, and a restore needs an empty directory: stop its node first";
        return Err(io::Error::other(why));
    }
    if !log.is_ok_and(|it| *it.contents() == Restored::default()) {
        return Ok(());
    }
    for name in [MEMBERS.into(), "reserve".into()]
        .into_iter()
        .chain(log_files(directory)?)
    {
        match remove_file(directory.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

/// Refuses the directory of another cluster.
fn check(path: &DataDirectory, cluster: &Cluster, wording: &Wording) -> Result<(), StartError> {
    let why = match path.read_to_string(NAME) {
        Ok(text) => {
            let stored = text.trim_start_matches('\u{feff}').trim();
            if stored == cluster.name.clone().unwrap_or_else(|| cluster.to_string()) {
                return Ok(());
            }
            let owner = format!("the cluster {stored:?}, not {cluster}");
            wording.text(&Cause::ForeignDirectory(owner))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => format!("cannot read its file `{NAME}`: {error}"),
    };
    Err(StartError::directory(path, why))
}

/// The files that name the kind of storage and the cluster, each with its content.
pub(crate) struct Markers(Vec<(&'static str, String)>);

impl Markers {
    pub(crate) fn new(cluster: &Cluster, has_own_storage: bool) -> Self {
        let storage = has_own_storage.then(|| (OWN_STORAGE, String::new()));
        let name = cluster.name.as_ref().map(|it| (NAME, format!("{it}\n")));
        Self(storage.into_iter().chain(name).collect())
    }

    /// Also names a cluster that has a number, because a restore has checked its backup against that.
    pub(crate) fn of_restore(cluster: &Cluster, has_own_storage: bool) -> Self {
        let mut all = Self::new(cluster, has_own_storage);
        (all.0).extend(
            cluster
                .name
                .is_none()
                .then(|| (NAME, format!("{cluster}\n"))),
        );
        all
    }

    /// Writes the files that the directory lacks.
    pub(crate) fn record(self, path: &DataDirectory) -> Result<(), StartError> {
        let failed = |error| StartError::directory(path, format!("{error}, then start the node"));
        for (file, content) in self.0 {
            if !path.has(file).map_err(failed)? {
                path.replace(file, content).map_err(failed)?;
            }
        }
        Ok(())
    }
}

/// Reads the files beside the log. Peers tell a node the content of a missing or damaged
/// announcement.
pub(crate) fn read(
    path: &DataDirectory,
    log: Option<StoredNode>,
) -> Result<(AddressBook, Volume), StartError> {
    let book = AddressBook::open(path)?;
    let order = Step::Regrow.order(path);
    let volume = Volume {
        log,
        announcement: read_announcement(path),
        addresses: book.entries(),
        is_restoring: order.as_ref().is_some_and(|it| it.is_restore),
        regrow: order.map(|order| order.emptied),
        ..Volume::default()
    };
    Ok((book, volume))
}

/// Returns the wording of a stopped node, with the names in its directory.
#[must_use]
pub fn of_directory(path: &Path) -> Wording {
    let path = path.into();
    stored_wording(&DataDirectory::new(path))
}

pub(crate) fn stored_wording(path: &DataDirectory) -> Wording {
    let Announcement { own, others, .. } = read_announcement(path).unwrap_or_default();
    let wording = Wording::new(own.name.clone());
    let contacts = others.into_iter().chain([own]);
    wording
        .labels()
        .update(contacts.filter_map(|it| Some((it.node, it.name?))));
    wording
}

pub(crate) fn read_announcement(path: &DataDirectory) -> Option<Announcement> {
    let (announcement, _) = Announcement::open(path.read(MEMBERS).ok()?.into())?;
    Some(announcement)
}

pub(crate) fn store_announcement(
    path: &DataDirectory,
    announcement: &Announcement,
) -> io::Result<()> {
    path.replace(MEMBERS, announcement.seal(Version::Tagged))
}
