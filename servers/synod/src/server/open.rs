//! The rest of a start, once the directory is open: ports, peers, protocol, node.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::{OptionFuture, RemoteHandle, abortable};
use synod_core::replicated_log::{LogConfig, Restored};
use synod_core::{Clock as _, Decode, Encode, LogIndex, LogStorage, ReplicatedLog};
use synod_node::stream::{
    InsecurePlaintext, Network, PROTOCOL, Security, StreamConfigBuilder, StreamTransport,
};
use synod_node::{Environment, Node};

use super::arrival::{self, Numbered};
use super::builder::Settings;
use super::event::{self, Event};
use super::gossip::{self, Gossip};
use super::identity::Peers;
use super::links::{self, Links};
use super::protocol::Builders;
use super::running::Running;
use super::{directory, inquiries, upkeep};
use crate::address_book::AddressBook;
use crate::client::{RawClient, Route};
use crate::endpoint::{self, Endpoint, Gate, Operations, Reachability, Readiness, Rules};
use crate::engine::Engine;
use crate::error::StartError;
use crate::membership::{Contacts, View};
use crate::rights::{Access, NodesOnly, UNRESTRICTED};
use crate::runtime::{Runtime, lock};

/// The first version of the transport whose nodes obey the version of the cluster.
const PROTOCOL_WITH_UPGRADES: u16 = 3;

/// A server whose directory is open.
pub(super) struct Start {
    pub(super) runtime: Runtime,
    pub(super) settings: Settings,
    pub(super) peers: Peers,
    pub(super) builders: Builders,
    pub(super) transport: StreamConfigBuilder,
    pub(super) storage: Box<dyn LogStorage>,
    pub(super) restored: Restored,
    pub(super) book: AddressBook,
    pub(super) contacts: Contacts,
    pub(super) state: Engine,
    pub(super) rules: Rules,
}

impl Start {
    /// Runs the protocol whose settings `build` selects.
    pub(super) async fn run<P: LogConfig>(
        self,
        build: fn(Builders) -> Result<P, StartError>,
    ) -> Result<Running, StartError>
    where
        P::Log:
            ReplicatedLog<Detail: Send + Sync, Message: Encode + Decode + Send> + Send + 'static,
    {
        let (runtime, settings, peers) = (self.runtime, self.settings, self.peers);
        let start_log = |builders| {
            let log = build(builders)?.start(self.restored.clone(), runtime.now());
            log.map_err(|error| StartError::directory(&settings.data, error))
        };
        // No peer is contacted before all settings have proved usable.
        build(self.builders.clone())?;
        let continued = self.restored.state.is_some().then(|| {
            // The list may have other nodes than the voters by now.
            start_log(self.builders.clone())
                .or_else(|error| start_log(self.builders.clone().voters(&[])).or(Err(error)))
        });
        let continued = continued.transpose()?;
        let config = settings
            .node
            .clone()
            .build()
            .map_err(|error| StartError::setting("node", error))?;
        let protection = Protection::new(&settings)?;
        drop(listen_for_clients(&runtime, &settings).await?);

        let own_address = self.contacts.own().own.address.clone();
        let contacts = Arc::new(Mutex::new(self.contacts));
        if let Some(log) = &continued {
            // The file has no members after an upgrade or an early crash, and a further node would
            // then take its own list for the voters. The members in the log may be uncommitted, so
            // they get the lowest index.
            lock(&contacts).adopt(&View {
                index: LogIndex::START,
                ..View::of(&log.status())
            });
        }
        let reachability = Arc::new(Reachability::new(&Default::default()));
        let (observer, hints) = (settings.observer(), Arc::clone(&reachability));
        let engine = Arc::clone(&self.state.shared);
        let cards = gossip::respond(Arc::clone(&contacts), runtime.clone());
        let (shared, version) = (Arc::clone(&engine), self.rules.release.version);
        let stream = self.transport.on_inquiry(move |from, question| {
            inquiries::answer(&shared, version, from, question.clone())
                .or_else(|| cards(from, question))
        });
        // A node of `4cfb0ae` ignores upgrades and would diverge, so it must neither follow nor lead.
        let shared = Arc::clone(&engine);
        let stream = stream.oldest_protocol(move || match shared.version() {
            0 => PROTOCOL,
            _ => PROTOCOL_WITH_UPGRADES,
        });
        let stream = stream.on_event(move |event| {
            links::note(&hints, event);
            observer(&Event::Transport(event.clone()));
        });
        let stream = stream
            .build()
            .map_err(|error| StartError::setting("transport", error))?;
        if continued.is_none() && settings.name.is_some() {
            // The id must be durable before a peer makes it that of a founder.
            store_card(&runtime, &settings, &contacts).await?;
        }
        let address = settings.listen.as_ref().unwrap_or(&own_address);
        let network = match &settings.peer_network {
            Some(network) => Box::new(Arc::clone(network)),
            None => listen(&runtime, &settings, address).await?.0,
        };
        let (transport, connections) =
            StreamTransport::new(stream, Arc::new(runtime.clone()), network, protection.peers);
        let links: Arc<dyn Links> = Arc::new((transport.clone(), Arc::clone(&reachability)));
        let mut gossip = Gossip::new(Arc::clone(&contacts), Arc::clone(&links), runtime.clone());
        if settings.name.is_none() && !settings.join {
            gossip.guard_founding();
        }
        if continued.is_some() || settings.join {
            gossip.connect();
        }
        let connections = spawn(&runtime, connections);

        let arrived = async {
            let log = match continued {
                Some(log) => log,
                None => start_log(
                    arrive(&mut gossip, &settings, &peers, self.builders, &reachability).await?,
                )?,
            };
            let (path, cluster) = (settings.data.clone(), settings.cluster.clone());
            runtime
                .unblock(move || directory::record_name(&path, &cluster))
                .await?;
            Ok((log, listen_for_clients(&runtime, &settings).await?))
        };
        let (log, clients) = match arrived.await {
            Ok(arrived) => arrived,
            Err(error) => {
                // Frees the port for the next attempt.
                transport.close();
                connections.await;
                return Err(error);
            }
        };
        let (port, client_address) = clients.unzip();
        let clients = port.or_else(|| Some(Box::new(settings.client_network.clone()?)));
        announce_clients(&mut lock(&contacts), &settings, client_address);
        // Before the log runs, or a further node could take this one for a founder that waits.
        lock(&contacts).observe_members(&log.status());

        let environment = Environment {
            storage: self.storage,
            transport: transport.clone(),
            clock: runtime.clone(),
        };
        let (node, handle) = Node::new(log, self.state.run_as(settings.id), environment, config);
        let gate = Gate {
            rules: self.rules,
            time_deadline: OnceLock::new(),
            has_time: self.restored.state.is_none().into(),
            engine,
            contacts: Arc::clone(&contacts),
            node: handle.clone(),
            runtime: runtime.clone(),
        };
        let observer = settings.observer();
        runtime.spawn(event::report(handle.events(), Arc::clone(&observer)));
        let operations = Operations {
            cluster: settings.cluster.clone(),
            node: handle.clone(),
            readiness: Readiness::new(
                handle.clone(),
                runtime.clone(),
                Arc::clone(&contacts),
                Arc::clone(&gate.engine),
            ),
            contacts,
            runtime: runtime.clone(),
            protocol: settings.protocol.as_str(),
            book: Arc::new(self.book),
            directory: settings.data.clone(),
            peers: reachability,
            set_peer: Box::new(move |peer, address| links.set(peer, address)),
        };
        let endpoint = Arc::new(Endpoint {
            operations,
            node: handle,
            runtime: runtime.clone(),
            gate,
            outcome: OnceLock::new(),
        });
        let accept = clients
            .map(|network| endpoint::accept(network, protection.clients, Arc::clone(&endpoint)));
        let mut accept = accept.map(Box::pin);
        // A tunnel refuses clients until the first poll, which must not be later than the start.
        _ = futures::poll!(OptionFuture::from(accept.as_mut()));
        let (end, ended) = oneshot::channel();
        let end = Arc::new(end);
        let upkeep = upkeep::run(gossip, Arc::clone(&endpoint), &settings, Arc::clone(&end));
        let (background, stop_background) =
            abortable(futures::future::join(OptionFuture::from(accept), upkeep));
        let background = spawn(&runtime, background.map(drop));
        let running = Running {
            client: RawClient::new(Route::Local(Arc::clone(&endpoint), None)),
            endpoint: Arc::clone(&endpoint),
            client_address,
            keeps_feed: settings.engine.feed_bytes > 0,
            ended: ended.shared(),
            #[cfg(feature = "tls")]
            tls: settings.tls.zip(protection.tls),
        };
        runtime.spawn(async move {
            let outcome = node.run().await;
            if let Err(error) = endpoint.outcome.get_or_init(|| outcome) {
                observer(&Event::Failed(error.clone()));
            }
            if endpoint.operations.is_recovery_ordered().await {
                observer(&Event::Warning(
                    "has stopped for a recovery, which begins at its next start".into(),
                ));
            }
            stop_background.abort();
            transport.close();
            drop(transport);
            futures::join!(background, connections);
            drop(end);
        });
        Ok(running)
    }
}

/// Waits until an empty node may start, and returns the settings of its protocol.
async fn arrive(
    gossip: &mut Gossip,
    settings: &Settings,
    peers: &Peers,
    builders: Builders,
    reachability: &Reachability,
) -> Result<Builders, StartError> {
    let peers = match peers {
        Peers::Named(..) => {
            let voters = arrival::of_named(gossip, settings).await;
            // A founder that restarts must still name the others, which may have missed the founding.
            store_card(&gossip.runtime, settings, &gossip.contacts).await?;
            if !voters.is_empty() {
                settings.report(&Event::Notice(
                    "founds a new, empty cluster, because all listed nodes were empty".into(),
                ));
            }
            return Ok(builders.voters(&voters));
        }
        Peers::Numbered(_) if settings.join => return Ok(builders),
        Peers::Numbered(peers) => peers,
    };
    for (peer, address) in peers.iter().filter(|(peer, _)| **peer != settings.id) {
        reachability.set_address(*peer, address.clone());
    }
    match arrival::of_numbered(gossip, settings, peers).await {
        Numbered::Founder => Ok(builders),
        Numbered::Without(_) if settings.is_founder_optional => Ok(builders),
        Numbered::Without(first) => Err(StartError::Unreachable(format!(
            "node {} founds the cluster and has not answered within {:?}: {}",
            first.0,
            settings.founder_timeout,
            reachability.hint()
        ))),
        Numbered::Joiner => {
            let text = "is empty, and its peers have a cluster in which it does not vote: it joins once it is added";
            settings.report(&Event::Notice(text.into()));
            Ok(builders.voters(&[]))
        }
    }
}

/// The security layers of both ports.
struct Protection {
    peers: Arc<dyn Security>,
    clients: Access,
    #[cfg(feature = "tls")]
    tls: Option<synod_node::tls::Tls>,
}

impl Protection {
    fn new(settings: &Settings) -> Result<Self, StartError> {
        let security = settings.security.clone();
        #[cfg(feature = "tls")]
        let tls = settings
            .tls
            .as_ref()
            .map(|files| files.open(&settings.cluster, settings.id))
            .transpose()?;
        #[cfg(feature = "tls")]
        let security = tls.clone().map(for_both).or(security);
        let [mut peers, clients] = security.unwrap_or_else(|| for_both(InsecurePlaintext));
        let clients = Access::new(settings.rights.as_deref(), clients)?;
        // With a security layer of the application and no rights, a node may have the id 0.
        if settings.security.is_none() || settings.rights.is_some() {
            peers = Arc::new(NodesOnly(peers));
        }
        let has_clients = settings.clients.is_some() || settings.client_network.is_some();
        if has_clients && settings.rights.is_none() {
            settings.report(&Event::Warning(UNRESTRICTED.into()));
        }
        Ok(Self {
            peers,
            clients,
            #[cfg(feature = "tls")]
            tls,
        })
    }
}

fn for_both(security: impl Security + 'static) -> [Arc<dyn Security>; 2] {
    let security: Arc<dyn Security> = Arc::new(security);
    [Arc::clone(&security), security]
}

/// Listens at an address. A named node waits for its own host name, which may appear in the DNS after its start.
async fn listen(
    runtime: &Runtime,
    settings: &Settings,
    address: &str,
) -> Result<(Box<dyn Network>, SocketAddr), StartError> {
    let may_change = settings.name.is_some() && address.parse::<SocketAddr>().is_err();
    let (began, mut is_reported) = (runtime.now(), false);
    loop {
        match runtime.listen(address).await {
            Err(StartError::Listen { error, .. })
                if may_change
                    && !matches!(error.kind(), ErrorKind::AddrInUse | ErrorKind::InvalidInput)
                    && runtime.now().since(began) < settings.founder_timeout =>
            {
                if !std::mem::replace(&mut is_reported, true) {
                    settings.report(&Event::Notice(format!(
                        "waits until it can listen at {address}: {error}"
                    )));
                }
                runtime.sleep(Duration::from_millis(500)).await;
            }
            outcome => return outcome,
        }
    }
}

/// Listens for clients. A node that waits for its cluster keeps this port closed, so that clients do not wait for it.
async fn listen_for_clients(
    runtime: &Runtime,
    settings: &Settings,
) -> Result<Option<(Box<dyn Network>, SocketAddr)>, StartError> {
    let listening = settings
        .clients
        .as_deref()
        .filter(|_| settings.client_network.is_none())
        .map(|address| listen(runtime, settings, address));
    OptionFuture::from(listening).await.transpose()
}

fn announce_clients(contacts: &mut Contacts, settings: &Settings, bound: Option<SocketAddr>) {
    let own = &contacts.own().own;
    let setting = settings.clients.as_ref().unwrap_or(&own.address);
    let port = match settings.client_network {
        Some(_) => setting
            .rsplit(':')
            .next()
            .and_then(|it| it.trim().parse().ok()),
        None => bound.map(|bound| bound.port()),
    };
    let address = port.and_then(|port| own.address_for_clients(setting, port));
    contacts.serve_clients(address);
}

async fn store_card(
    runtime: &Runtime,
    settings: &Settings,
    contacts: &Mutex<Contacts>,
) -> Result<(), StartError> {
    let (path, card) = (settings.data.clone(), lock(contacts).card());
    let stored = runtime
        .unblock(move || directory::store_card(&path, &card))
        .await;
    stored.map_err(|error| StartError::directory(&settings.data, error))
}

/// Spawns a task. Its handle resolves after the future was dropped, with the sockets in it.
fn spawn(runtime: &Runtime, future: impl Future<Output = ()> + Send + 'static) -> RemoteHandle<()> {
    let (task, handle) = future.map(drop).remote_handle();
    runtime.spawn(task);
    handle
}
