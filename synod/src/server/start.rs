//! The start of a server: its settings and its directory.

use std::marker::PhantomData;

use futures::future::BoxFuture;
use synod_core::replicated_log::Restored;
use synod_core::{LogStorage, NodeId, StateMachine};
use synod_node::stream::StreamConfig;

use super::builder::{ServerBuilder, Settings, adjusted};
use super::event::Event;
use super::identity::{Peers, first_contacts};
use super::open::Start;
use super::protocol::{Builders, Protocol, examine};
use super::running::{Running, Server};
use super::{directory, recovery};
use crate::address_book::AddressBook;
use crate::encoding::{decode, encode};
use crate::endpoint::CommandCheck;
use crate::error::StartError;
use crate::recovery_order::Step;
use crate::replicated::{Replicated, Typed};
use crate::runtime::Runtime;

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
        encode(&initial)
            .and_then(|bytes| decode::<S>(&bytes))
            .map_err(|error| StartError::setting("start", error))?;
        let check = |command: &[u8]| decode::<S::Command>(command).map(drop);
        let running = self.launch(Box::new(Typed(initial)), check).await?;
        Ok(Server {
            running,
            state: PhantomData,
        })
    }

    /// Starts the server with a state machine over bytes, which has its own encoding and snapshots. The server wraps it
    /// in [`Sessions`](synod_core::Sessions).
    ///
    /// # Errors
    ///
    /// As for [`start`](Self::start).
    pub async fn start_raw(
        self,
        state: impl StateMachine + Send + 'static,
    ) -> Result<Server, StartError> {
        let running = self.launch(Box::new(state), |_| Ok(())).await?;
        Ok(Server {
            running,
            state: PhantomData,
        })
    }

    /// Boxed, so that the protocols are compiled with this crate and not again with each change of the application.
    #[inline(never)]
    fn launch(
        self,
        state: Box<dyn StateMachine + Send>,
        check: CommandCheck,
    ) -> BoxFuture<'static, Result<Running, StartError>> {
        Box::pin(async move {
            let (runtime, mut settings) = (Runtime::current()?, self.settings);
            let peers = Peers::check(&settings)?;
            let mut adjust = Some(self.adjust_protocols);
            let mut builders = |id, voters: &[NodeId]| {
                adjusted(Builders::new(id, voters), adjust.take().unwrap_or_default())
            };
            // A bad setting creates no directory, unless the directory must first name the id.
            let mut known = None;
            if let Peers::Numbered(peers) = &peers {
                let voters = Vec::from_iter(peers.keys().copied().filter(|_| !settings.join));
                known
                    .insert(builders(settings.id, &voters))
                    .clone()
                    .build(settings.protocol)?;
            }

            let (path, mut state) = (settings.data.clone(), state);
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
                    recovery::rebuild(&settings, &config, state).map(|state| (settings, state))
                };
                (settings, state) = runtime.unblock(rebuild).await?;
            }

            let (storage, restored) = open_log(&runtime, &settings, self.wrap_storage).await?;
            let path = settings.data.clone();
            let (book, card) = runtime
                .unblock(move || (AddressBook::open(&path), directory::read_card(&path)))
                .await;
            let log = examine(settings.protocol, &restored)
                .map_err(|error| StartError::directory(&settings.data, error))?;
            let book = book?;
            let contacts = first_contacts(&peers, &settings, log.as_ref(), card, book.entries())?;
            settings.id = contacts.own().own.node;
            let builders = known.unwrap_or_else(|| builders(settings.id, &[]));
            let transport = adjusted(
                StreamConfig::builder(settings.id, settings.cluster.id),
                self.adjust_transport,
            );
            let protocol = settings.protocol;
            let start = Start {
                runtime,
                settings,
                peers,
                builders,
                transport,
                storage,
                restored,
                book,
                contacts,
                state,
                check,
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

/// Opens the log, and reads it.
async fn open_log(
    runtime: &Runtime,
    settings: &Settings,
    wrap: impl FnOnce(synod_node::wal::Wal) -> Box<dyn LogStorage>,
) -> Result<(Box<dyn LogStorage>, Restored), StartError> {
    let may_be_new = settings.found || settings.join || settings.name.is_some();
    let (path, cluster, wal) = (
        settings.data.clone(),
        settings.cluster.clone(),
        settings.wal.clone(),
    );
    let (wal, report) = runtime
        .unblock(move || directory::open(&path, &cluster, may_be_new, wal))
        .await?;
    if let Some(repair) = report.repaired {
        settings.report(&Event::Warning(repair.to_string()));
    }
    let storage = wrap(wal);
    let restored = storage
        .restore()
        .await
        .map_err(|error| StartError::directory(&settings.data, error))?;
    if restored.state.is_none() && !may_be_new {
        return Err(StartError::NoData(settings.data.to_path_buf()));
    }
    Ok((storage, restored))
}
