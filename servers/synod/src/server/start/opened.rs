//! The second phase of a start: the directory, the storage and the database are open.

use std::sync::Arc;

use synod_core::replicated_log::Restored;
use synod_core::replication::StoredNode;
use synod_core::{Clock as _, LogStorage, StateMachine as _};
use synod_node::backup::GAP_MIN;
use synod_node::stream::{StreamConfig, StreamConfigBuilder};
use synod_time::lockstep;

use super::checked::{Checked, PendingBuilders};
use crate::address_book::{AddressBook, Entries};
use crate::api::unix_ms;
use crate::cause::Cause;
use crate::endpoint::{Rules, take_init_file};
use crate::engine::Engine;
use crate::error::StartError;
use crate::failure::FailureKind;
use crate::files::{DataDirectory, ORIGIN_COPY};
use crate::membership::{Lifecycle, Setup, Volume};
use crate::recovery_order::{Order, Step};
use crate::runtime::{Runtime, fresh_seed};
use crate::server::builder::{WrapStorage, adjusted, ignored_settings};
use crate::server::protocol::{Builders, Protocol, examine, explain};
use crate::server::reporter::event::Event;
use crate::server::settings::{Settings, validation};
use crate::server::storage::data_directory::{self, Markers};
use crate::server::storage::{majority_recovery, own_storage};
use crate::status::names;

/// A server that has read its data, and knows its id. It has no port yet.
pub(super) struct Opened {
    pub(super) parts: Parts,
    pub(super) lifecycle: Lifecycle,
    pub(super) builders: Builders,
    pub(super) transport: StreamConfigBuilder,
    /// The files that tie the directory to its cluster, once the node has joined.
    pub(super) markers: Markers,
}

/// The parts that each later phase passes on.
pub(super) struct Parts {
    pub(super) runtime: Runtime,
    pub(super) settings: Settings,
    pub(super) rules: Rules,
    pub(super) storage: Box<dyn LogStorage>,
    pub(super) has_own_storage: bool,
    /// The longest command of the log.
    pub(super) command_bytes: usize,
    pub(super) restored: Restored,
    pub(super) book: AddressBook,
    pub(super) engine: Engine,
}

impl Opened {
    pub(super) async fn new(checked: Checked) -> Result<Self, StartError> {
        let Checked {
            runtime,
            mut settings,
            mut builders,
            app,
            ..
        } = checked;
        if checked.setup.waits_for_init {
            discard_init_file(&runtime, &settings).await?;
        }
        settings.wording.lacks_port =
            settings.clients.is_none() || settings.client_network.is_some();
        settings.engine.wording = settings.wording.clone();
        let (cluster, options) = (settings.cluster.id, settings.engine.clone());
        let engine = runtime.unblock(move || Engine::new(app, cluster, options));
        let mut engine = engine.await.map_err(|why| {
            StartError::setting("start_durable", &why).with_kind(FailureKind::of(&*why))
        })?;

        let path = settings.data.clone();
        let order = runtime.unblock(move || read_order(&path)).await?;
        let has_own_storage = checked.storage.is_some();
        let mut storage =
            open_log(&runtime, &settings, checked.storage, checked.wrap_storage).await?;
        let restored;
        if let Some(order) = order {
            let shared = Arc::<dyn LogStorage>::from(storage);
            storage = Box::new(Arc::clone(&shared));
            let recover = move || recover(&order, settings, builders, shared, engine);
            (settings, builders, restored, engine) = runtime.unblock(recover).await?;
        } else {
            let read = storage.restore().await;
            restored = read.map_err(|error| {
                StartError::directory(&settings.data, settings.wording.storage_error(&error))
                    .with_kind((&error).into())
            })?;
        }
        // No cluster could ever add this node.
        if restored.state.is_none() && settings.join && checked.setup.is_standalone() {
            let why = settings.wording.text(&Cause::NoData);
            return Err(StartError::directory(&settings.data, why).with_kind(FailureKind::LostData));
        }

        let (book, mut volume) = read_directory(&runtime, &settings, &restored).await?;
        if checked.setup.peers.len() > 1 && is_half_restored(&volume) {
            let why = "its restore was interrupted; move it aside, and repeat the restore";
            return Err(StartError::directory(&settings.data, why));
        }
        let is_outdated = is_of_other_restore(&engine, &restored, &volume);
        if !is_outdated {
            check_database(&engine, &restored, &settings)?;
        }
        if has_own_storage {
            let (path, log) = (settings.data.clone(), volume.log.clone());
            let kind = runtime.unblock(move || own_storage::check(&path, log.as_ref()));
            volume.storage = kind.await?;
        }

        let (setup, stored) = (checked.setup, volume.log.clone());
        let lifecycle = Lifecycle::new(setup.clone(), volume, fresh_seed(), runtime.now());
        let mut lifecycle = lifecycle.map_err(|owner| {
            let why = settings.wording.text(&Cause::ForeignDirectory(owner));
            StartError::directory(&settings.data, why)
        })?;
        settings.id = lifecycle.id();
        // Before the file `members` has the new list, after which a restart would keep the book.
        let book = if lifecycle.is_relocated {
            settings.report(&Event::Notice(synod_node::relocation::NOTICE.into()));
            let cleared = runtime.unblock(move || book.update(Entries::clear).map(|()| book));
            (cleared.await).map_err(|error| StartError::directory(&settings.data, error))?
        } else {
            book
        };
        settings.imports = engine.shared.lock().records.began_with_content();
        settings
            .wording
            .labels()
            .update(names(&lifecycle.contacts.roster()));
        // Not read again once the cluster has a time, which a jump of one voter's clock would move.
        lifecycle
            .contacts
            .read_clock(settings.id, unix_ms(lockstep::system_time()), runtime.now());

        let path = settings.data.clone();
        let mut engine = runtime.unblock(move || keep_origin(engine, &path)).await?;
        if is_outdated {
            engine.disregard_database();
        }
        for warning in checked.warnings {
            settings.report(&Event::Warning(warning));
        }
        let mut builders = builders.for_node(settings.id);
        if engine.is_transactional() {
            builders = ignored_settings::for_database(&settings, builders);
        }
        let marker = restored.snapshot.as_ref().filter(|it| it.size == 0);
        // The node's role does not show this while it learns, campaigns or leads.
        let is_witness = settings.protocol == Protocol::Raft && builders.raft.is_witness();
        engine.shared.lock().comparisons.is_witness = is_witness;
        // A witness cannot export a state for a replica that needs one.
        if marker.is_some() && is_witness && engine.is_transactional() {
            let why = "the database of this node is its snapshot; start the witness on an empty \
                       directory and an empty database, and replace this node";
            return Err(StartError::setting("witness", why));
        }
        if marker.is_some_and(|it| it.index() > engine.applied()) {
            engine.shared.database.note_loss();
            // The node must propose the repair of its database.
            builders = builders.forwarding();
        }
        let builders = settle_members(&settings, &setup, builders, stored.as_ref())?;
        let command_bytes = builders.clone().build(settings.protocol)?.command_bytes();
        let transport = StreamConfig::builder(settings.id, settings.cluster.id);
        let transport = adjusted(transport, checked.adjust_transport);
        if transport.has_callbacks() {
            let why = "the server sets `on_event` and `on_inquiry` there; use its own `on_event`";
            ignored_settings::report(&settings, "transport", why);
        }
        Ok(Self {
            lifecycle,
            builders,
            transport: transport.fit_commands(command_bytes),
            markers: Markers::new(&settings.cluster, has_own_storage),
            parts: Parts {
                runtime,
                settings,
                rules: checked.rules,
                storage,
                has_own_storage,
                command_bytes,
                restored,
                book,
                engine,
            },
        })
    }
}

/// Reports the settings for the first members that cannot take effect, and removes those that the
/// protocols have. A node with a `stored` log takes its members from there.
fn settle_members(
    settings: &Settings,
    setup: &Setup,
    builders: Builders,
    stored: Option<&StoredNode>,
) -> Result<Builders, StartError> {
    let mut founders = validation::founders(settings, &setup.peers).into_iter();
    let weights = || validation::check_weights(setup, &setup.founders).err();
    // A cluster that has run may have other members than its founders.
    match founders
        .find_map(Result::err)
        .or_else(|| weights().filter(|_| stored.is_none()))
    {
        Some(error) if stored.is_none() && !settings.join => return Err(error),
        Some(error) => settings.report(&Event::Warning(format!("ignores the setting {error}"))),
        None => {}
    }
    let builders = ignored_settings::without_members(settings, builders);
    if let Some(stored) = stored {
        #[cfg(feature = "paxos")]
        ignored_settings::check_fast_rounds(settings, stored);
        ignored_settings::check_weights(settings, setup, stored);
    }
    Ok(builders)
}

/// Deletes a command to found that is older than this start, as in a copy of a directory. This
/// precedes the creation of the directory, for which an operator may wait.
async fn discard_init_file(runtime: &Runtime, settings: &Settings) -> Result<(), StartError> {
    let path = settings.data.clone();
    let taken = runtime.unblock(move || take_init_file(&path)).await;
    if taken.map_err(|why| StartError::directory(&settings.data, why))? {
        settings.report(&Event::Warning(synod_node::init::TOO_EARLY.into()));
    }
    Ok(())
}

/// Returns an operator's order to recover the cluster from this node. This blocks.
fn read_order(path: &DataDirectory) -> Result<Option<Order>, StartError> {
    let failed = |error| StartError::directory(path, error);
    let order = Step::Rebuild.order_unless_reserved(path).map_err(failed)?;
    if order.is_some() {
        majority_recovery::delete_half_replaced_log(path).map_err(failed)?;
    }
    Ok(order)
}

/// Carries out an operator's order to recover the cluster from this node. This blocks.
fn recover(
    order: &Order,
    mut settings: Settings,
    builders: PendingBuilders,
    storage: Arc<dyn LogStorage>,
    engine: Engine,
) -> Result<(Settings, PendingBuilders, Restored, Engine), StartError> {
    settings.id = order.survivor;
    let builders = builders.for_node(settings.id);
    let config = builders.clone().voters(&[settings.id]);
    let config = config.build(settings.protocol)?;
    let engine = keep_origin(engine, &settings.data)?;
    let (restored, engine) =
        majority_recovery::rebuild(&settings, &config, storage, engine, order.through)?;
    let builders = PendingBuilders::Ready(Box::new(builders));
    Ok((settings, builders, restored, engine))
}

async fn open_log(
    runtime: &Runtime,
    settings: &Settings,
    own: Option<Box<dyn LogStorage>>,
    wrap: Option<WrapStorage>,
) -> Result<Box<dyn LogStorage>, StartError> {
    let (path, cluster, wal) = (
        settings.data.clone(),
        settings.cluster.clone(),
        settings.wal.clone(),
    );
    let wording = settings.wording.clone();
    Ok(if let Some(storage) = own {
        let prepare = move || data_directory::prepare(&path, &cluster, &wording);
        runtime.unblock(prepare).await?;
        storage
    } else {
        let protocol = settings.protocol;
        let (wal, report, damage) = runtime
            .unblock(move || data_directory::open(&path, &cluster, &wording, protocol, wal))
            .await?;
        if let Some(damage) = damage {
            let text = format!("has mended its log, and has kept the former files: {damage}");
            settings.report(&Event::Warning(text));
        } else if report.watermark_lost {
            let text =
                "has started without a sound file `durable`, and has written that file again";
            settings.report(&Event::Warning(text.into()));
        } else if let Some(repair) = report.repaired {
            settings.report(&Event::Warning(repair.to_string()));
        }
        match wrap {
            Some(wrap) => wrap(wal),
            None => Box::new(wal),
        }
    })
}

/// Returns whether a restore has written its log, and not the order that makes it wait for its peers.
fn is_half_restored(volume: &Volume) -> bool {
    let is_bare = |it: &StoredNode| {
        it.voters == [it.node] && it.learners.is_empty() && it.rank.1 == it.committed
    };
    let log = volume.log.as_ref().filter(|it| it.committed.0 >= GAP_MIN);
    log.is_some_and(is_bare) && volume.announcement.is_none() && volume.regrow.is_none()
}

/// Returns whether the bare snapshot of a restore meets the database of another restore, whose
/// indexes happen to be greater. A database of the same restore cannot be that far ahead.
fn is_of_other_restore(engine: &Engine, log: &Restored, volume: &Volume) -> bool {
    let past = volume.announcement.as_ref().and_then(|it| it.past);
    past.is_some_and(|it| it.is_restored)
        && log.snapshot.is_some()
        && log.last() == log.compacted.0
        && engine.applied().0 > log.last().0 + GAP_MIN / 100
}

/// Refuses a database that is ahead of the log, before the node records anything or contacts a peer.
fn check_database(engine: &Engine, log: &Restored, settings: &Settings) -> Result<(), StartError> {
    let (applied, last) = (engine.applied().0, log.last().0);
    if applied <= last {
        return Ok(());
    }
    let why = format!(
        "its log ends at entry {last}, and the database has applied entry {applied}; \
         correct the path of either, or move the database aside; do not delete it, because it may \
         have the only copy of the latest writes"
    );
    Err(StartError::directory(&settings.data, why).with_kind(FailureKind::LostData))
}

/// Reads the files beside the log.
async fn read_directory(
    runtime: &Runtime,
    settings: &Settings,
    restored: &Restored,
) -> Result<(AddressBook, Volume), StartError> {
    let path = settings.data.clone();
    let log = examine(settings.protocol, restored)
        .map_err(|why| StartError::directory(&path, explain(&why)))?;
    runtime
        .unblock(move || data_directory::read(&path, log))
        .await
}

/// Copies a new database that may have data, before a snapshot can replace it. This blocks.
fn keep_origin(engine: Engine, path: &DataDirectory) -> Result<Engine, StartError> {
    // Release 0.1.6 has left its copies readable.
    path.make_private(ORIGIN_COPY);
    let copy = engine.origin_copy();
    if let Some((name, content)) = copy.map_err(|why| StartError::setting("start_durable", why))? {
        path.replace_private(&name, content)
            .map_err(|why| StartError::directory(path, why))?;
    }
    Ok(engine)
}
