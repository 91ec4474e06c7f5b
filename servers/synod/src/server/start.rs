//! The start of a server: its settings and its directory.

use std::marker::PhantomData;
use std::time::SystemTime;

use futures::future::BoxFuture;
use synod_core::replicated_log::Restored;
use synod_core::{Clock as _, LogStorage, NodeId, StateMachine};
use synod_node::ApplyOn;
use synod_node::stream::StreamConfig;

use super::builder::{ServerBuilder, Settings, adjusted};
use super::event::Event;
use super::open::Start;
use super::protocol::{Builders, Protocol, examine};
use super::running::{Running, Server};
use super::{directory, recovery, setup};
use crate::api::unix_ms;
use crate::durable::Durable;
use crate::encoding::{decode_state, encode_state};
use crate::endpoint::Rules;
use crate::engine::{App, Engine, OnDisk, Raw};
use crate::error::StartError;
use crate::failure::{EMPTY_STORAGE, LOG_ENDS};
use crate::files::DataDirectory;
use crate::membership::{Life, Peers};
use crate::recovery_order::Step;
use crate::replicated::{Replicated, Typed};
use crate::runtime::{Runtime, fresh_seed};
use crate::verification::Divergence;

impl ServerBuilder {
    /// Starts the server. `initial` is the state before the first command, and must be the same on all nodes and at all
    /// starts.
    ///
    /// This does not wait for a leader, so nodes may restart in any order; requests and [`Server::ready`] do. Only a node
    /// with an empty directory waits: for the peer with the lowest id, or as [`Server::named`] says.
    ///
    /// # Errors
    ///
    /// [`StartError`], with the value and the fix. Stored data is unchanged.
    pub async fn start<S: Replicated>(self, initial: S) -> Result<Server<S>, StartError> {
        encode_state(&initial)
            .and_then(|bytes| decode_state::<S>(&bytes))
            .map_err(|error| StartError::setting("start", error))?;
        self.host(Box::new(Typed(initial)), Rules::of::<S>()).await
    }

    /// Starts the server with a state in a database. The database is empty, or that of this node.
    ///
    /// To import an existing database, start all founders of a new cluster on copies of it. Later
    /// nodes start empty. A node with [other data](Durable::has_data) stops, and keeps it.
    ///
    /// The log keeps 8 MiB of entries in memory, unless you set the `limits` of the protocol. Raft's `apply_before_write`
    /// has no effect, because a crash could leave the database ahead of the log.
    ///
    /// # Errors
    ///
    /// As for [`start`](Self::start).
    pub async fn start_durable<D: Durable>(mut self, database: D) -> Result<Server<D>, StartError> {
        self.adjust_protocols.insert(0, Box::new(Builders::frugal));
        let builder = self.raft(|raft| raft.apply_before_write(false));
        let app = Box::new(OnDisk(database));
        builder.host(app, Rules::of::<D>()).await
    }

    pub(crate) async fn host<S>(
        self,
        app: Box<dyn App>,
        rules: Rules,
    ) -> Result<Server<S>, StartError> {
        Ok(Server {
            running: self.launch(app, rules).await?,
            state: PhantomData,
        })
    }

    /// Starts the server with a state machine over bytes, which has its own encoding and snapshots. The server adds
    /// sessions in memory, so the state must be rebuilt at each start, too.
    ///
    /// # Errors
    ///
    /// As for [`start`](Self::start).
    pub async fn start_raw(
        self,
        state: impl StateMachine + Send + 'static,
    ) -> Result<Server, StartError> {
        if state.applied().0 > 0 {
            let why = format!(
                "the state machine has applied entry {} already, but its sessions are lost; \
                 start with an empty one, or implement `Durable` and use `start_durable`",
                state.applied().0
            );
            return Err(StartError::setting("start_raw", why));
        }
        let app = Box::new(Raw(state, Vec::new()));
        self.host(app, Rules::default()).await
    }

    /// Boxed, so that the protocols are compiled with this crate and not again with each change of the application.
    #[inline(never)]
    fn launch(
        self,
        app: Box<dyn App>,
        rules: Rules,
    ) -> BoxFuture<'static, Result<Running, StartError>> {
        Box::pin(async move {
            let (runtime, mut settings) = (Runtime::current()?, self.settings);
            let mut release = rules.release.clone();
            if rules.awaits_all_members {
                release.version = 1;
            }
            let setup = setup::check(&settings, release)?;
            let mut adjust = Some(self.adjust_protocols);
            let mut builders = |id, voters: &[NodeId]| {
                adjusted(Builders::new(id, voters), adjust.take().unwrap_or_default())
            };
            // A bad setting creates no directory, unless the directory must first name the id.
            let mut known = None;
            if let Peers::Numbered(_, peers) = &setup.peers {
                let voters = Vec::from_iter(peers.keys().copied().filter(|_| !settings.join));
                known
                    .insert(builders(settings.id, &voters))
                    .clone()
                    .build(settings.protocol)?;
            }

            settings
                .engine
                .verify_every
                .take_if(|_| !app.is_comparable());
            if settings.engine.divergence == Divergence::Repair {
                // The engine blocks during a repair, and the driver must not.
                settings.node = settings.node.apply_on(ApplyOn::Thread);
            }
            let threaded = settings.node.clone().apply_on(ApplyOn::Thread);
            settings.engine.may_block = settings.node.clone().build().ok() == threaded.build().ok();
            let (cluster, options) = (settings.cluster.id, settings.engine.clone());
            let state = runtime.unblock(move || Engine::new(app, cluster, options));
            let mut state = state
                .await
                .map_err(|why| StartError::setting("start_durable", why))?;
            let path = settings.data.clone();
            if let Some(order) = runtime.unblock(move || Step::Rebuild.order(&path)).await {
                if known.is_some() {
                    let why = "it has an order to recover a cluster of named nodes; start it with its name";
                    return Err(StartError::directory(&settings.data, why));
                }
                settings.id = order.survivor;
                let config = known
                    .insert(builders(settings.id, &[settings.id]))
                    .clone()
                    .build(settings.protocol)?;
                let rebuild = move || {
                    let state = keep_origin(state, &settings.data)?;
                    recovery::rebuild(&settings, &config, state).map(|state| (settings, state))
                };
                (settings, state) = runtime.unblock(rebuild).await?;
            }

            let has_own_storage = self.storage.is_some();
            let (storage, restored) =
                open_log(&runtime, &settings, self.storage, self.wrap_storage).await?;
            check_database(&state, &restored, &settings)?;
            let path = settings.data.clone();
            let unusable = |why: String| StartError::directory(&settings.data, why);
            let log =
                examine(settings.protocol, &restored).map_err(|it| unusable(it.to_string()))?;
            let (book, volume) = runtime.unblock(move || directory::read(&path, log)).await?;
            let was_member = volume.card.as_ref().is_some_and(|card| card.key.is_some());
            if has_own_storage && was_member && restored.state.is_none() {
                return Err(unusable(EMPTY_STORAGE.into()));
            }
            let mut life =
                Life::new(setup, volume, fresh_seed(), runtime.now()).map_err(unusable)?;
            settings.id = life.id();
            // Read once, so that a later jump of the clock cannot move the time of a cluster with one voter.
            life.contacts
                .read_clock(settings.id, unix_ms(SystemTime::now()), runtime.now());
            let builders = known.unwrap_or_else(|| builders(settings.id, &[]));
            let transport = adjusted(
                StreamConfig::builder(settings.id, settings.cluster.id),
                self.adjust_transport,
            );
            let path = settings.data.clone();
            let state = runtime.unblock(move || keep_origin(state, &path)).await?;
            let protocol = settings.protocol;
            let start = Start {
                runtime,
                settings,
                builders,
                transport,
                storage,
                restored,
                has_own_storage,
                book,
                life,
                state,
                rules,
            };
            match protocol {
                Protocol::Raft => start.run(Builders::raft).await,
                Protocol::MultiPaxos => start.run(Builders::multi_paxos).await,
                Protocol::FastPaxos => start.run(Builders::fast_paxos).await,
                Protocol::Zab => start.run(Builders::zab).await,
            }
        })
    }
}

/// Refuses a database that is ahead of the log, before the node records anything or contacts a peer.
fn check_database(state: &Engine, log: &Restored, settings: &Settings) -> Result<(), StartError> {
    let (applied, last) = (state.applied().0, log.last().0);
    if applied <= last {
        return Ok(());
    }
    let why = format!(
        "{LOG_ENDS} {last}, and the database has applied entry {applied}; \
         correct the path of either, or delete the database, which the cluster then rebuilds"
    );
    Err(StartError::directory(&settings.data, why))
}

/// Copies a new database that may have data, before a snapshot can replace it. This blocks.
fn keep_origin(state: Engine, path: &DataDirectory) -> Result<Engine, StartError> {
    let copy = state.origin_copy();
    if let Some((name, content)) = copy.map_err(|why| StartError::setting("start_durable", why))? {
        path.replace_from(&name, content)
            .map_err(|why| StartError::directory(path, why))?;
    }
    Ok(state)
}

/// Opens the log, and reads it.
async fn open_log(
    runtime: &Runtime,
    settings: &Settings,
    own: Option<Box<dyn LogStorage>>,
    wrap: impl FnOnce(synod_node::wal::Wal) -> Box<dyn LogStorage>,
) -> Result<(Box<dyn LogStorage>, Restored), StartError> {
    let may_be_new = settings.found || settings.join || settings.name.is_some();
    let (path, cluster, wal) = (
        settings.data.clone(),
        settings.cluster.clone(),
        settings.wal.clone(),
    );
    let storage = if let Some(storage) = own {
        let prepare = move || directory::prepare(&path, &cluster);
        runtime.unblock(prepare).await?;
        storage
    } else {
        let (wal, report) = runtime
            .unblock(move || directory::open(&path, &cluster, may_be_new, wal))
            .await?;
        if let Some(repair) = report.repaired {
            settings.report(&Event::Warning(repair.to_string()));
        }
        wrap(wal)
    };

    let restored = storage
        .restore()
        .await
        .map_err(|error| StartError::directory(&settings.data, error))?;
    if restored.state.is_none() && !may_be_new {
        return Err(StartError::NoData(settings.data.to_path_buf()));
    }
    Ok((storage, restored))
}
