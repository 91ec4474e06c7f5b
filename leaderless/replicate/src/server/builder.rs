//! The settings and the start of a server.

use alloc::boxed::Box;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use core::fmt;
use core::sync::atomic::AtomicBool;
use std::path::PathBuf;

use synod_core::{Clock as _, ClusterId, LogStorage, Storage as _, journal::Journal};
use synod_monitor::Task;
use synod_node::stream::{self, StreamTransport};
use synod_node::wal::{Wal, WalConfig};
use synod_node::{Driver, Environment, Limits, clock::TokioClock};
use tokio::{sync::watch, task::JoinSet};

use super::tasks::{INTERVAL, follow_members, refusal, report};
use super::{Exposure, Given, Members, Server, ServerError, init};
use crate::error::Names;
use crate::machine::{Config, MAX_ENTRY_BYTES, Replica};
use crate::{copies::Copies, layout::Layout, values::Values};

/// The settings of a [`Server`].
#[must_use = "nothing runs before `start`"]
pub struct ServerBuilder {
    cluster: String,
    name: String,
    listen: Option<String>,
    members: Members,
    copies: Copies,
    security: Arc<dyn stream::Security>,
    trusts_network: bool,
    waits_for_init: Option<bool>,
    configure: Box<dyn FnOnce(Config) -> Config + Send>,
}

impl Server {
    /// Begins the settings of the node `name` of `cluster`.
    pub fn builder(cluster: &str, name: &str) -> ServerBuilder {
        ServerBuilder {
            cluster: cluster.into(),
            name: name.into(),
            listen: None,
            members: Members {
                addresses: [].into(),
                names: Names::default(),
                layout: Layout::new([Members::id(name)]).expect("it has one member"),
            },
            copies: Copies::majority(3).expect("3 is in range"),
            security: Arc::new(stream::InsecurePlaintext),
            trusts_network: false,
            waits_for_init: None,
            configure: Box::new(|config| config),
        }
    }
}

impl ServerBuilder {
    /// Sets the members that found the cluster, or among which a new node waits to be listed.
    /// Default: this node alone, until [`Server::set_members`].
    ///
    /// A node that has a cluster uses its stored list, with the addresses of this one. Only a list
    /// that is new both to this node and to the cluster asks for a change, as `set_members` does.
    ///
    /// If all addresses differ from the stored ones, the node forgets those, and calls only the
    /// listed members. So a copy of a directory does not reach the cluster that it came from.
    pub fn members(self, members: Members) -> Self {
        Self { members, ..self }
    }

    /// Sets the `HOST:PORT` to listen on. Default: the address of this node among the members.
    pub fn listen(mut self, address: impl fmt::Display) -> Self {
        self.listen = Some(address.to_string().trim().into());
        self
    }

    /// Sets N, W and R. Default: 3, 2 and 2. The founders need the same N. Later, the cluster
    /// changes to an N once all members are set to it, and are that many. A node reports that it is
    /// set to another N than the cluster has, and stays [ready](Server::ready).
    pub fn copies(self, copies: Copies) -> Self {
        Self { copies, ..self }
    }

    /// Sets the security of the links, which proves the name of a peer. Beyond loopback, a node
    /// needs this or [`trusted_network`](Self::trusted_network).
    ///
    /// With the feature `tls` of `synod-node`, and the files that
    /// `synod-ctl certificates tls --cluster-name shop` makes:
    ///
    /// ```no_run
    /// use synod_node::ClusterId;
    /// use synod_node::tls::{NodeNames, Tls, TlsMaterial};
    /// use synod_replicate::{Members, Server};
    ///
    /// let files = TlsMaterial::from_files("tls/nodes.pem", "tls/nodes.key", "tls/ca.pem")?;
    /// let (node, cluster) = (Members::id("api-1"), ClusterId(Members::id("shop").0));
    /// let tls = Tls::with_names(node, cluster, NodeNames::of_cluster("shop"), files)?;
    /// let builder = Server::builder("shop", "api-1").security(tls);
    /// # Ok::<(), synod_node::tls::TlsError>(())
    /// ```
    pub fn security(mut self, security: impl stream::Security + 'static) -> Self {
        self.security = Arc::new(security);
        self
    }

    /// Sets whether only trusted programs can reach the port of this node, as behind a firewall or
    /// in a service mesh. Any program that reaches a port without TLS can read and change all data.
    /// Default: `false`.
    ///
    /// Without this setting, a node opens such a port only if all its listed and listening
    /// addresses are loopback addresses or `localhost`, and later dials no other address. A
    /// [`security`](Self::security) layer counts as TLS, except `InsecurePlaintext`.
    pub const fn trusted_network(mut self, is_trusted: bool) -> Self {
        self.trusts_network = is_trusted;
        self
    }

    /// Sets whether empty nodes create a cluster only at the command of an operator, so that
    /// missing volumes lead to no new cluster. They join an existing cluster without it. Default:
    /// `true`, unless all listed and listening addresses are on loopback.
    ///
    /// The command is an empty file `init` that you create in the directory of one founder while
    /// it runs, or [`Server::init`]. A founder that does not wait founds the cluster for all.
    pub const fn wait_for_init(mut self, waits: bool) -> Self {
        self.waits_for_init = Some(waits);
        self
    }

    /// Changes time-outs and limits, as in `.configure(|config| config.max_bytes(8 << 30))`.
    pub fn configure(mut self, change: impl FnOnce(Config) -> Config + Send + 'static) -> Self {
        self.configure = Box::new(|config| change((self.configure)(config)));
        self
    }

    /// Starts the node with a write-ahead log in `directory`, which is created if it is missing.
    /// Does not wait for other members.
    ///
    /// # Errors
    ///
    /// A setting is invalid, or the address or the directory cannot be used.
    pub async fn start(self, directory: impl Into<PathBuf>) -> Result<Server, ServerError> {
        self.check()?;
        let directory = directory.into();
        // This precedes the creation of the directory, for which an operator may wait.
        let had_file = init::take_file(directory.clone()).await?;
        let path = directory.clone();
        let wal = tokio::task::spawn_blocking(|| Wal::open(path, WalConfig::default()));
        let (wal, _) = wal.await.map_err(|_| ServerError::Stopped)??;
        let server = self.launch(Arc::new(wal), Some(directory)).await?;
        if had_file {
            server.incident("init", synod_node::init::TOO_EARLY);
        }
        Ok(server)
    }

    /// Starts the node on another storage. Such a node has no directory for the file `init`.
    ///
    /// # Errors
    ///
    /// As for [`start`](Self::start).
    pub async fn start_on(self, storage: Arc<dyn LogStorage>) -> Result<Server, ServerError> {
        self.launch(storage, None).await
    }

    async fn launch(
        self,
        storage: Arc<dyn LogStorage>,
        directory: Option<PathBuf>,
    ) -> Result<Server, ServerError> {
        let exposure = self.check()?;
        let cluster = ClusterId(Members::id(&self.cluster).0);
        let id = Members::id(&self.name);
        let listen = &exposure.port;
        let unusable = |why: std::io::Error| ServerError::Listen(listen.clone(), why.to_string());
        let network = stream::TokioTcp::bind(listen).await.map_err(unusable)?;
        let address = network.local_addr().map_err(unusable)?;

        let clock = TokioClock::new();
        let copies = self.copies.count();
        let disk = Arc::clone(&storage);
        let storage = Journal::open(storage).await?;
        let random = synod_core::machine::entropy().ok_or(ServerError::Entropy)?;
        let config = Config::new(id, self.copies, self.members.layout.clone(), random);
        let config = config.wait_for_init(exposure.waits_for_init(&self.members));
        let config = (self.configure)(config).cluster(cluster);
        let replica = Replica::new(config, storage.restore().await?, clock.now());
        let name = self.name.clone();
        let replica = replica.map_err(|why| ServerError::Settings { name, why })?;

        let task = Arc::new(Task::start("replica", self.name));
        let (publish, book) = watch::channel(self.members.clone());
        let (reports, names) = (Arc::clone(&task), book.clone());
        let links = stream::StreamConfig::builder(id, cluster)
            .max_frame((copies + 1) * MAX_ENTRY_BYTES)
            .max_outbound_bytes(4 * (copies + 1) * MAX_ENTRY_BYTES)
            .keepalive(INTERVAL)
            // Former and future members dial, too. The machine decides who gets data.
            .accept_unknown(true)
            .on_event(move |event| {
                let why = refusal(event, &names.borrow());
                if let Some(why) = why {
                    reports.incident(clock.now(), "refused_peer", why);
                }
            });
        let links = links.build().expect("the limits are in range for every N");
        let (transport, connections) =
            StreamTransport::new(links, Arc::new(clock), network, self.security);
        let environment = Environment {
            storage,
            transport: transport.clone(),
            clock,
        };
        let (driver, machine, _) = Driver::new(replica, environment, Limits::default());

        let (given, lists) = watch::channel(Given::new(self.members));
        let mut helpers = JoinSet::from_iter([connections]);
        let values = Values::new(machine.clone());
        helpers.spawn(report(
            task.clone(),
            clock,
            values.clone(),
            book.clone(),
            copies,
            disk,
        ));
        let follow = follow_members(
            transport,
            values,
            lists,
            publish,
            exposure.clone(),
            task.clone(),
        );
        helpers.spawn(follow);
        if let Some(directory) = directory {
            helpers.spawn(init::watch_file(
                directory,
                machine.clone(),
                book.clone(),
                task.clone(),
            ));
        }
        let reports = Arc::downgrade(&task);
        let (ended, end) = watch::channel(None);
        let run = async move {
            let result = driver.run().await;
            helpers.shutdown().await;
            let result = result.inspect_err(|why| task.incident(clock.now(), "stopped", why));
            ended.send_replace(Some(result.map_err(ServerError::Failed)));
        };
        Ok(Server {
            id,
            address,
            copies,
            exposure,
            machine,
            given,
            book,
            has_asked: AtomicBool::new(false),
            was_ready: AtomicBool::new(false),
            invalid: watch::Sender::new(Ok(())),
            reports,
            end,
            _task: JoinSet::from_iter([run]),
        })
    }

    /// Checks the names and the addresses, before the node touches its directory or its port.
    fn check(&self) -> Result<Exposure, ServerError> {
        for name in [&self.cluster, &self.name] {
            if name.trim().is_empty() {
                return Err(ServerError::Name(name.clone()));
            }
        }
        let listed = self.members.addresses.get(&Members::id(&self.name));
        let port = self.listen.as_ref().or(listed).cloned();
        let exposure = Exposure {
            port: port.ok_or_else(|| ServerError::Unlisted(self.name.clone()))?,
            is_protected: self.trusts_network || !self.security.is_insecure(),
            waits_for_init: self.waits_for_init,
        };
        exposure.check(self.members.addresses.values())?;
        Ok(exposure)
    }
}

impl fmt::Debug for ServerBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServerBuilder").field(&self.name).finish()
    }
}
