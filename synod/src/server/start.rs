//! The start of a server: settings, directory, protocol, ports, node. No peer is contacted before all of them are usable.

use std::marker::PhantomData;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{BoxFuture, OptionFuture, RemoteHandle, abortable};
use futures::{FutureExt as _, StreamExt as _};
use synod_core::replicated_log::{LogConfig, Restored};
use synod_core::{
    Clock as _, Decode, Encode, LogStorage, ReplicatedLog, SessionLimits, Sessions, StateMachine,
};
use synod_node::stream::{
    InsecurePlaintext, Security, StreamConfig, StreamConfigBuilder, StreamTransport, TransportEvent,
};
use synod_node::{Environment, EventOrGap, Events, Node, NodeEvent};

use super::builder::{ServerBuilder, Settings, adjusted, check_settings};
use super::directory;
use super::event::{Event, Observer};
use super::protocol::{Builders, ProtocolConfig, identity_event};
use super::running::{Running, Server};
use crate::address_book::{AddressBook, Entries};
use crate::addresses::Addresses;
use crate::client::{RawClient, Route};
use crate::encoding::{decode, encode};
use crate::endpoint::{self, CommandCheck, Endpoint, Operations, Reachability};
use crate::error::StartError;
use crate::replicated::{Replicated, Typed};
use crate::rights::{Access, NodesOnly, UNRESTRICTED};
use crate::runtime::Runtime;

impl ServerBuilder {
    /// Starts the server. `initial` is the state before the first command, and must be the same on all nodes and at all
    /// starts.
    ///
    /// This does not wait for a leader, so nodes may restart in any order; requests and [`Server::ready`] do. Only at
    /// the first start of a cluster does each node wait for the one with the lowest id.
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
    /// in [`Sessions`].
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
            let (runtime, settings) = (Runtime::current()?, self.settings);
            let peers = check_settings(&settings)?;
            let voters = Vec::from_iter(peers.keys().copied().filter(|_| !settings.join));
            let protocol = adjusted(Builders::new(settings.id, &voters), self.adjust_protocols)
                .build(settings.protocol)?;
            let transport = adjusted(
                StreamConfig::builder(settings.id, settings.cluster.id),
                self.adjust_transport,
            );

            let may_be_new = settings.found || settings.join;
            let (path, cluster, wal) = (
                settings.data.clone(),
                settings.cluster.clone(),
                settings.wal.clone(),
            );
            let (wal, report) = runtime
                .unblock(move || directory::open(&path, &cluster, may_be_new, wal))
                .await?;
            if let Some(repair) = report.repaired {
                (settings.observer)(&Event::Warning(repair.to_string()));
            }
            let storage = (self.wrap_storage)(wal);
            let restored = storage
                .restore()
                .await
                .map_err(|error| StartError::directory(&settings.data, error))?;
            if restored.state.is_none() && !may_be_new {
                return Err(StartError::NoData(settings.data));
            }
            let is_founding = restored.state.is_none() && settings.found;
            let start = Start {
                runtime,
                settings,
                peers,
                transport,
                storage,
                is_founding,
                state,
                check,
            };
            match protocol {
                ProtocolConfig::Raft(config) => start.run(config, restored).await,
                ProtocolConfig::Paxos(config) => start.run(config, restored).await,
                ProtocolConfig::Zab(config) => start.run(config, restored).await,
            }
        })
    }
}

/// A server whose directory is open.
struct Start {
    runtime: Runtime,
    settings: Settings,
    peers: Addresses,
    transport: StreamConfigBuilder,
    storage: Box<dyn LogStorage>,
    is_founding: bool,
    state: Box<dyn StateMachine + Send>,
    check: CommandCheck,
}

impl Start {
    async fn run<P: LogConfig>(self, protocol: P, restored: Restored) -> Result<Running, StartError>
    where
        P::Log:
            ReplicatedLog<Detail: Send + Sync, Message: Encode + Decode + Send> + Send + 'static,
    {
        let log = protocol
            .start(restored, self.runtime.now())
            .map_err(|error| StartError::directory(&self.settings.data, error))?;
        let (runtime, settings, peers) = (self.runtime, self.settings, self.peers);
        let config = settings
            .node
            .clone()
            .build()
            .map_err(|error| StartError::setting("node", error))?;
        let security = settings.security.clone();
        #[cfg(feature = "tls")]
        let tls = settings
            .tls
            .as_ref()
            .map(|files| files.open(&settings.cluster, settings.id))
            .transpose()?;
        #[cfg(feature = "tls")]
        let security = tls.clone().map(for_both).or(security);
        let [mut peer_security, client_security] =
            security.unwrap_or_else(|| for_both(InsecurePlaintext));
        let access = Access::new(settings.rights.as_deref(), client_security)?;
        // With a security layer of the application and no rights, a node may have the id 0.
        if settings.security.is_none() || settings.rights.is_some() {
            peer_security = Arc::new(NodesOnly(peer_security));
        }
        if settings.clients.is_some() && settings.rights.is_none() {
            (settings.observer)(&Event::Warning(UNRESTRICTED.into()));
        }

        let path = settings.data.clone();
        let book = runtime.unblock(move || AddressBook::open(&path)).await?;
        let mut addresses = book.entries();
        addresses.extend(Entries::clone(&peers));
        let status = log.status();
        for member in status
            .voters
            .iter()
            .chain(&status.learners)
            .filter(|member| !addresses.contains_key(member))
        {
            (settings.observer)(&Event::MissingAddress(*member));
        }
        let reachability = Arc::new(Reachability::new(&addresses));
        let stream = stream_config(self.transport, &settings, &addresses, &reachability)?;
        let clients = OptionFuture::from(
            settings
                .clients
                .as_deref()
                .map(|address| runtime.listen(address)),
        );
        let (clients, client_address) = clients.await.transpose()?.unzip();
        let (network, _) = runtime
            .listen(
                settings
                    .listen
                    .as_ref()
                    .unwrap_or_else(|| &peers[&settings.id]),
            )
            .await?;
        let (transport, connections) =
            StreamTransport::new(stream, Arc::new(runtime.clone()), network, peer_security);
        let connections = spawn(&runtime, connections);
        if self.is_founding
            && let Err(waited) = wait_for_founder(&runtime, &settings, &peers, &transport).await
        {
            let why = format!("{waited}: {}", reachability.hint());
            transport.close();
            connections.await;
            return Err(StartError::Unreachable(why));
        }
        let (path, cluster) = (settings.data.clone(), settings.cluster.clone());
        let recorded = runtime.unblock(move || directory::record_name(&path, &cluster));
        if let Err(error) = recorded.await {
            // Frees the port for the next attempt.
            transport.close();
            connections.await;
            return Err(error);
        }

        let environment = Environment {
            storage: self.storage,
            transport: transport.clone(),
            clock: runtime.clone(),
        };
        let state = Sessions::new(self.state, SessionLimits::default());
        let (node, handle) = Node::new(log, state, environment, config);
        runtime.spawn(report(handle.events(), Arc::clone(&settings.observer)));
        let links = transport.clone();
        let operations = Operations {
            node: handle.clone(),
            runtime: runtime.clone(),
            protocol: settings.protocol.as_str(),
            book: Arc::new(book),
            peers: reachability,
            set_peer: Box::new(move |peer, address| links.set_peer(peer, address)),
        };
        let endpoint = Arc::new(Endpoint {
            operations,
            cluster: settings.cluster,
            node: handle,
            runtime: runtime.clone(),
            check: self.check,
            outcome: OnceLock::new(),
        });
        let accept =
            clients.map(|network| endpoint::accept(network, access, Arc::clone(&endpoint)));
        let (accept, stop_accepting) = abortable(OptionFuture::from(accept));
        let accept = spawn(&runtime, accept.map(drop));
        let (end, ended) = oneshot::channel();
        let running = Running {
            client: RawClient::new(Route::Local(Arc::clone(&endpoint))),
            endpoint: Arc::clone(&endpoint),
            client_address,
            ended: ended.shared(),
            #[cfg(feature = "tls")]
            tls: settings.tls.zip(tls),
        };
        let observer = settings.observer;
        runtime.spawn(async move {
            let outcome = node.run().await;
            if let Err(error) = endpoint.outcome.get_or_init(|| outcome) {
                observer(&Event::Failed(error.clone()));
            }
            stop_accepting.abort();
            transport.close();
            drop(transport);
            futures::join!(accept, connections);
            drop(end);
        });
        Ok(running)
    }
}

fn for_both(security: impl Security + 'static) -> [Arc<dyn Security>; 2] {
    let security: Arc<dyn Security> = Arc::new(security);
    [Arc::clone(&security), security]
}

/// Spawns a task. Its handle resolves after the future was dropped, with the sockets in it.
fn spawn(runtime: &Runtime, future: impl Future<Output = ()> + Send + 'static) -> RemoteHandle<()> {
    let (task, handle) = future.map(drop).remote_handle();
    runtime.spawn(task);
    handle
}

fn stream_config(
    mut builder: StreamConfigBuilder,
    settings: &Settings,
    peers: &Entries,
    reachability: &Arc<Reachability>,
) -> Result<StreamConfig, StartError> {
    for (peer, address) in peers.iter().filter(|(peer, _)| **peer != settings.id) {
        builder = builder.peer(*peer, address);
        reachability.failed(*peer, "no answer yet");
    }
    let (observer, reachability) = (Arc::clone(&settings.observer), Arc::clone(reachability));
    let builder = builder.on_event(move |event| {
        match &event {
            TransportEvent::Up { peer, .. } => reachability.reached(*peer),
            TransportEvent::Down { peer, why, .. } => reachability.failed(*peer, why),
            TransportEvent::Failed {
                peer: Some(peer),
                why,
                ..
            } => reachability.failed(*peer, why),
            TransportEvent::Refused { peer, why, .. }
            | TransportEvent::RefusedBy {
                peer: Some(peer),
                why,
                ..
            } => reachability.failed(*peer, why),
            _ => {}
        }
        observer(&Event::Transport(event.clone()));
    });
    builder
        .build()
        .map_err(|error| StartError::setting("transport", error))
}

/// Waits until this new node has reached the node with the lowest id. Otherwise two new nodes could found a second cluster
/// while the third node, which has the data of the first one, is still starting.
async fn wait_for_founder<M>(
    runtime: &Runtime,
    settings: &Settings,
    peers: &Addresses,
    transport: &StreamTransport<M>,
) -> Result<(), String> {
    let Some((founder, address)) = peers
        .first_key_value()
        .filter(|(first, _)| **first != settings.id)
    else {
        return Ok(());
    };
    (settings.observer)(&Event::WaitsForFounder(*founder, address.clone()));
    let (within, began) = (settings.founder_timeout, runtime.now());
    while !transport.links().iter().any(|(peer, _)| peer == founder) {
        if runtime.now().since(began) >= within {
            return Err(format!(
                "node {} founds the cluster and has not answered within {within:?}",
                founder.0
            ));
        }
        runtime.sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

/// Passes on the events of the node that concern an operator.
async fn report(mut events: Events, observer: Observer) {
    while let Some(next) = events.next().await {
        let event = match next {
            EventOrGap::Event(NodeEvent::Role(change)) => Some(Event::Role(change)),
            EventOrGap::Event(NodeEvent::SnapshotFailed(error)) => {
                Some(Event::Warning(format!("a snapshot has failed: {error}")))
            }
            EventOrGap::Event(event) => identity_event(&event).map(Event::Identity),
            EventOrGap::Missed(_) => None,
        };
        event.iter().for_each(&*observer);
    }
}
