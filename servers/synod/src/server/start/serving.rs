//! The rest of a start, once the directory is open: ports, peers, protocol, node.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::{mpsc, oneshot};
use futures::future::{OptionFuture, RemoteHandle, abortable, join, lazy};
use synod_core::replicated_log::{FailStop, LogConfig, Restored};
use synod_core::{Clock as _, Decode, Encode, LogStorage, ReplicatedLog};
use synod_node::stream::{
    InsecurePlaintext, Network, PROTOCOL, Security, StreamConfigBuilder, StreamTransport,
};
use synod_node::{Environment, Node, NodeError};

use super::builder::Settings;
use super::driver::{self, Driver};
use super::event::{self, Event};
use super::links::Links;
use super::protocol::Builders;
use super::running::Running;
use super::{comparison, directory, duties, inquiries, readings};
use crate::address_book::AddressBook;
use crate::client::{RawClient, Route};
use crate::endpoint::{self, Endpoint, Gate, Operations, Question, Reachability, Readiness, Rules};
use crate::engine::Engine;
use crate::error::StartError;
use crate::membership::{Contacts, Input, Life, Stop};
use crate::rights::{Access, NodesOnly, UNRESTRICTED};
use crate::runtime::{Runtime, lock};

/// The first version of the transport whose nodes obey the version of the cluster.
const PROTOCOL_WITH_UPGRADES: u16 = 3;

/// A server whose directory is open.
pub(super) struct Start {
    pub(super) runtime: Runtime,
    pub(super) settings: Settings,
    pub(super) builders: Builders,
    pub(super) transport: StreamConfigBuilder,
    pub(super) storage: Box<dyn LogStorage>,
    pub(super) restored: Restored,
    pub(super) has_own_storage: bool,
    pub(super) book: AddressBook,
    pub(super) life: Life,
    pub(super) state: Engine,
    pub(super) rules: Rules,
}

impl Start {
    /// Runs the protocol whose settings `build` selects.
    pub(super) async fn run<P: LogConfig>(
        mut self,
        build: fn(Builders) -> Result<P, StartError>,
    ) -> Result<Running, StartError>
    where
        P::Log:
            ReplicatedLog<Detail: Send + Sync, Message: Encode + Decode + Send> + Send + 'static,
    {
        let (runtime, settings) = (self.runtime, self.settings);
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

        let own_address = self.life.contacts.own().own.address.clone();
        let known = self.life.contacts.peers();
        let reachability = Arc::new(Reachability::new(&known));
        for peer in known.into_keys() {
            reachability.failed(peer, "no answer yet");
        }
        let life = Arc::new(Mutex::new(self.life));
        let observe = |log: &P::Log| {
            lock(&life).handle(Input::Log(Box::new(log.status()), None), runtime.now());
        };
        // Before any peer asks, or a further node could take this one for a founder that waits.
        continued.iter().for_each(observe);

        let (observer, hints) = (settings.observer(), Arc::clone(&reachability));
        let engine = Arc::clone(&self.state.shared);
        let rules = self.rules.clone();
        let cards = driver::respond(Arc::clone(&life), runtime.clone());
        let (shared, version) = (Arc::clone(&engine), self.rules.release.version);
        let stream = self.transport.on_inquiry(move |from, question| {
            inquiries::answer(&shared, version, from, question.clone())
                .or_else(|| readings::answer(&rules, &question))
                .or_else(|| cards(from, question))
        });
        // A node of `4cfb0ae` ignores upgrades and would diverge, so it must neither follow nor lead.
        let shared = Arc::clone(&engine);
        let stream = stream.oldest_protocol(move || match shared.version() {
            0 => PROTOCOL,
            _ => PROTOCOL_WITH_UPGRADES,
        });
        let note_refusal = driver::note_refusal(Arc::clone(&life), runtime.clone());
        let stream = stream.on_event(move |event| {
            note_refusal(event);
            hints.note(event);
            observer(&Event::Transport(event.clone()));
        });
        let stream = stream
            .build()
            .map_err(|error| StartError::setting("transport", error))?;
        let address = settings.listen.as_ref().unwrap_or(&own_address);
        let network = match &settings.peer_network {
            Some(network) => Box::new(Arc::clone(network)),
            None => listen(&runtime, &settings, address).await?.0,
        };
        let (transport, connections) =
            StreamTransport::new(stream, Arc::new(runtime.clone()), network, protection.peers);
        let links: Arc<dyn Links> = Arc::new((transport.clone(), Arc::clone(&reachability)));
        let (end, ended) = oneshot::channel();
        let end = Arc::new(end);
        let mut driver = Driver::new(&life, &links, &runtime, &settings, &end);

        let arrived = async {
            let voters = driver.run(None).await;
            let voters = voters.map_err(|why| start_error(why, &settings, &reachability))?;
            let log = match continued {
                Some(log) => log,
                // These voters are the list, unless the application has adjusted them.
                None if settings.name.is_none() && (settings.join || !voters.is_empty()) => {
                    start_log(self.builders)?
                }
                None => start_log(self.builders.voters(&voters))?,
            };
            observe(&log);
            let (path, cluster) = (settings.data.clone(), settings.cluster.clone());
            runtime
                .unblock(move || directory::record(&path, &cluster, self.has_own_storage))
                .await?;
            Ok((log, listen_for_clients(&runtime, &settings).await?))
        };
        // In this order, so that a restarted node knows its peers before it accepts their links.
        let connections = lazy(|_| spawn(&runtime, connections));
        let (arrived, connections) = join(arrived, connections).await;
        let (log, clients) = match arrived {
            Ok(arrived) => arrived,
            Err(error) => {
                // Frees the port for the next attempt.
                drop(driver);
                transport.close();
                connections.await;
                return Err(error);
            }
        };
        let (port, client_address) = clients.unzip();
        let clients = port.or_else(|| Some(Box::new(settings.client_network.clone()?)));
        announce_clients(&mut lock(&life).contacts, &settings, client_address);

        let views = std::mem::take(&mut self.state.views);
        let environment = Environment {
            storage: self.storage,
            transport: transport.clone(),
            clock: runtime.clone(),
        };
        let founds = self.restored.state.is_none() && log.status().voters.contains(&settings.id);
        let log_end = (!founds).then(|| self.restored.last());
        let state = self.state.run_as(settings.id).replaying(log_end);
        let (node, handle) = Node::new(log, state, environment, config);
        let shared = Arc::clone(&engine);
        let node = node.postpone_snapshots_while(move || shared.is_replaying());
        let (questions, asked) = mpsc::unbounded();
        let gate = Gate {
            questions,
            rules: self.rules,
            time_deadline: OnceLock::new(),
            has_time: self.restored.state.is_none().into(),
            engine,
            life: Arc::clone(&life),
            node: handle.clone(),
            runtime: runtime.clone(),
        };
        let observer = settings.observer();
        let of_log = driver::note_identity(Arc::clone(&life), runtime.clone(), settings.observer());
        runtime.spawn(event::report(handle.events(), of_log));
        let peers = Arc::clone(&links);
        let operations = Operations {
            cluster: settings.cluster.clone(),
            node: handle.clone(),
            readiness: Readiness::new(
                handle.clone(),
                runtime.clone(),
                Arc::clone(&life),
                Arc::clone(&gate.engine),
            ),
            life,
            runtime: runtime.clone(),
            protocol: settings.protocol.as_str(),
            book: Arc::new(self.book),
            directory: settings.data.clone(),
            peers: reachability,
            set_peer: Box::new(move |peer, address| peers.set(peer, address)),
        };
        let endpoint = Arc::new(Endpoint {
            operations,
            node: handle,
            runtime: runtime.clone(),
            gate,
            client_memory: settings.client_memory,
            counts_watches: settings.counts_watches,
            outcome: OnceLock::new(),
        });
        let accept = clients
            .map(|network| endpoint::accept(network, protection.clients, Arc::clone(&endpoint)));
        let mut accept = accept.map(Box::pin);
        // A tunnel refuses clients until the first poll, which must not be later than the start.
        _ = futures::poll!(OptionFuture::from(accept.as_mut()));
        let upkeep = upkeep(driver, Arc::clone(&endpoint), links, asked, &settings);
        let (background, stop_background) = abortable(join(OptionFuture::from(accept), upkeep));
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
            let outcome = node.with_views(views).run().await;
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

/// Returns the background work of a running server.
fn upkeep(
    mut driver: Driver,
    endpoint: Arc<Endpoint>,
    links: Arc<dyn Links>,
    questions: mpsc::UnboundedReceiver<Question>,
    settings: &Settings,
) -> impl Future<Output = ()> + use<> {
    let observer = settings.observer();
    let options = settings.engine.clone();
    async move {
        let live = async {
            let why = driver.run(Some(&endpoint)).await;
            let rule = "a node runs once, with the protocol of its cluster";
            let evidence = why.expect_err("the log starts once").to_string();
            let error = NodeError::FailStop(FailStop { rule, evidence });
            endpoint.outcome.get_or_init(|| Err(error));
            // A clone must not complete the requests under way.
            links.close();
            endpoint.node.shutdown().await;
        };
        let members = inquiries::Members {
            endpoint: &endpoint,
            links: &*links,
        };
        let compare = comparison::run(members, &options, &observer);
        let ask = readings::run(members, questions);
        futures::join!(live, duties::run(&endpoint, &observer), compare, ask);
    }
}

fn start_error(why: Stop, settings: &Settings, peers: &Reachability) -> StartError {
    match why {
        Stop::NoFounder(..) => StartError::Unreachable(format!("{why}: {}", peers.hint())),
        Stop::Protocol(_) => StartError::setting("protocol", why),
        Stop::Duplicate(_) | Stop::Outdated | Stop::Unwritable(_) => {
            StartError::directory(&settings.data, why)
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
    contacts.announce(|own| own.client_address = address);
}

/// Spawns a task. Its handle resolves after the future was dropped, with the sockets in it.
fn spawn(runtime: &Runtime, future: impl Future<Output = ()> + Send + 'static) -> RemoteHandle<()> {
    let (task, handle) = future.map(drop).remote_handle();
    runtime.spawn(task);
    handle
}
