//! The builder of a server.

pub(super) mod ignored_settings;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_core::{LogIndex, LogStorage};
use synod_node::stream::{Network, Security, StreamConfigBuilder};
use synod_node::wal::{Wal, WalConfig};
#[cfg(feature = "paxos")]
use synod_paxos::log::ConfigBuilder as PaxosBuilder;
use synod_raft::ConfigBuilder as RaftBuilder;
#[cfg(feature = "zab")]
use synod_zab::ConfigBuilder as ZabBuilder;

use super::protocol::{Builders, Protocol};
use super::reporter::LogLine;
use super::reporter::event::Event;
use super::settings::{Settings, exposure};
use crate::builtin::BuiltIn;
use crate::cause::Advise;
use crate::cluster::Cluster;
use crate::error::StartError;
use crate::files::DataDirectory;
use crate::verification::Divergence;

pub(super) type Adjustments<T> = Vec<Box<dyn FnOnce(T) -> T + Send>>;
pub(super) type WrapStorage = Box<dyn FnOnce(Wal) -> Box<dyn LogStorage> + Send>;

/// A builder of a [`Server`](crate::Server). [`peers`](Self::peers) and [`data`](Self::data) are required;
/// [`start`](Self::start) checks all settings. A setting that cannot take effect causes an
/// [`Event::Warning`].
#[must_use]
pub struct ServerBuilder {
    pub(super) settings: Settings,
    pub(super) adjust_protocols: Adjustments<Builders>,
    pub(super) adjust_transport: Adjustments<StreamConfigBuilder>,
    pub(super) storage: Option<Box<dyn LogStorage>>,
    pub(super) wrap_storage: Option<WrapStorage>,
    /// The other cluster whose backups a restore accepts.
    pub(super) backup_source: Option<Cluster>,
}

/// Returns a builder with the defaults.
pub(super) fn new(cluster: Cluster, name: String) -> ServerBuilder {
    ServerBuilder {
        settings: Settings::new(cluster, name),
        adjust_protocols: Vec::new(),
        adjust_transport: Vec::new(),
        storage: None,
        backup_source: None,
        wrap_storage: None,
    }
}

impl ServerBuilder {
    /// Sets the addresses at which the nodes reach each other, including that of this node:
    /// `orders-0=a:7000, orders-1=b:7000, orders-2=c:7000`. In a new cluster, the listed nodes
    /// become the voters. An address may change at a restart. Host names are resolved for each
    /// connection, so they need not exist yet.
    ///
    /// The list need not match the members, because nodes tell each other their addresses. A listed
    /// address takes precedence, unless its node has announced that it has moved away from there.
    pub fn peers(mut self, peers: impl fmt::Display) -> Self {
        self.settings.peers = peers.to_string();
        self.settings.lists_all_nodes = false;
        self
    }

    /// Sets the directory for the log and the snapshots of this node.
    pub fn data(self, directory: impl Into<PathBuf>) -> Self {
        let path = directory.into();
        on_directory(self, DataDirectory::new(path))
    }

    /// Sets whether this node never founds a cluster. On an empty directory it then waits until a
    /// running cluster has added it, and learns the members from there. Default: `false`.
    ///
    /// [`wait_for_init`](Self::wait_for_init) does the same, and fits the first start, too.
    pub fn join(mut self, joins: bool) -> Self {
        self.settings.join = joins;
        self
    }

    /// Sets whether empty nodes create a cluster only at the command of an operator, so that
    /// missing volumes lead to no new cluster. They join an existing cluster without it. Default:
    /// `true`, unless the node uses TCP and all its listed and listening addresses are on loopback.
    ///
    /// The command is `synod-ctl init` or [`Admin::init`](crate::Admin::init) at the port for
    /// [`clients`](Self::clients), or an empty file `init` that you create in the directory while
    /// [`start`](Self::start) waits. With [`join`](Self::join), a node takes no such command. All
    /// founders must agree in this setting.
    pub const fn wait_for_init(mut self, waits: bool) -> Self {
        self.settings.waits_for_init = Some(waits);
        self
    }

    /// Sets whether this node is a [witness](crate::manual::operating::sites#two-replicas-and-a-witness): it votes and stores
    /// the log and the snapshot, but applies no command. This needs Raft. Default: `false`.
    pub fn witness(mut self, is_witness: bool) -> Self {
        self.settings.is_witness = is_witness;
        self.adjust_protocols.push(Box::new(move |mut all| {
            all.raft = all.raft.witness(is_witness);
            all
        }));
        self
    }

    /// Sets the protocol. Default: Raft.
    pub fn protocol(mut self, protocol: Protocol) -> Self {
        self.settings.protocol = protocol;
        self
    }

    /// Turns on a service beside the state, with the same log, ports and directory. Call it once for
    /// each service, on all nodes. Each [`Client`](crate::Client) of the cluster can then use it.
    ///
    /// Servers refuse the requests of a service until all members have it turned on, so a running
    /// cluster gains one by a rolling restart. After its first command, the service is a part of
    /// the cluster's data, and stays on without this setting. The state must be
    /// [`Replicated`](crate::Replicated) or [`Durable`](crate::durable::Durable).
    pub fn service(mut self, service: BuiltIn) -> Self {
        self.settings.services.insert(service);
        self
    }

    /// Accepts clients from other processes at this address. Without TLS, every client that can
    /// connect has all [`rights`](Self::rights). Default: only clients in this process.
    pub fn clients(mut self, address: impl Into<String>) -> Self {
        self.settings.clients = Some(address.into());
        self
    }

    /// Sets the address at which this node listens for peers, such as `0.0.0.0:7000` in a container. Default: its own
    /// address among the peers.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.settings.listen = Some(address.into());
        self
    }

    /// Connects to the peers through a network of your own, such as a [`Tunnel`](synod_node::stream::Tunnel)
    /// in your HTTP or gRPC server. The node then opens no port for peers, and ignores
    /// [`listen`](Self::listen). Addresses are `HOST:PORT`, or paths. Default: TCP.
    ///
    /// Beyond loopback, the network needs TLS or [`trusted_network`](Self::trusted_network), as a
    /// port does.
    pub fn peer_network(mut self, network: impl Network + 'static) -> Self {
        self.settings.peer_network = Some(Arc::new(network));
        self
    }

    /// Accepts clients from a network of your own instead of a port. The network must be another
    /// than that for peers. Without TLS, each of these clients has all [`rights`](Self::rights),
    /// so beyond loopback the node needs TLS or [`trusted_network`](Self::trusted_network).
    ///
    /// The node announces the address in [`clients`](Self::clients) to them, or else its own
    /// address among the peers.
    pub fn client_network(mut self, network: impl Network + 'static) -> Self {
        self.settings.client_network = Some(Arc::new(network));
        self
    }

    /// Keeps the log and the snapshots in a storage of your own. The node then ignores
    /// [`wal`](Self::wal) and [`wrap_storage`](Self::wrap_storage). Default: the write-ahead log.
    ///
    /// [`data`](Self::data) is still required, for the names and addresses of the members, and may
    /// hold the files of the storage. A directory of a node on the write-ahead log is refused, and
    /// so is a later start without this setting, with an empty storage or with that of another
    /// node. The storage must refuse a second process itself.
    ///
    /// Backups, [`restore`](Self::restore) and [`Admin::recover`](crate::Admin::recover) work as
    /// usual. The node keeps the disk from filling up only if the storage reports its
    /// [`space`](synod_core::Storage::space).
    pub fn storage(mut self, storage: impl LogStorage + 'static) -> Self {
        self.storage = Some(Box::new(storage));
        self
    }

    /// Enables mutual TLS for peers and clients with three PEM files. Beyond loopback, a node
    /// needs this or [`trusted_network`](Self::trusted_network).
    ///
    /// The nodes of the cluster `orders` share a certificate with the DNS name
    /// `nodes.orders.synod`.
    ///
    /// The file `authorities` may also contain revocation lists. A list stays in force after its
    /// next update is due, so an outage of the authority does not stop the cluster. If an authority
    /// has no list in the file, none of its certificates counts as revoked. The file is rejected if
    /// a list names one of its authorities as the issuer, but lacks that authority's signature.
    #[cfg(feature = "tls")]
    pub fn tls(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        authorities: impl Into<PathBuf>,
    ) -> Self {
        let files = [certificate.into(), key.into(), authorities.into()];
        self.settings.tls = Some(crate::tls::TlsFiles(files));
        self
    }

    /// Sets whether only trusted programs can reach the ports of this node, as behind a firewall or
    /// in a service mesh. Any program that reaches a port without TLS can read and change all data.
    /// Default: `false`.
    ///
    /// Without this setting, a node opens such a port only if all its listed and listening
    /// addresses are loopback addresses or `localhost`. A [`security`](Self::security) layer counts
    /// as TLS, except `InsecurePlaintext`. A [network of your own](Self::peer_network) counts as a
    /// port, and a path as an address beyond loopback. If that network authenticates both ends
    /// itself, set this instead of TLS.
    pub const fn trusted_network(mut self, is_trusted: bool) -> Self {
        self.settings.trusts_network = is_trusted;
        self
    }

    /// Sets security layers of your own for peers and for clients, for example with SPIFFE names or revocation lists.
    pub fn security(
        mut self,
        peers: impl Security + 'static,
        clients: impl Security + 'static,
    ) -> Self {
        self.settings.security = Some([Arc::new(peers), Arc::new(clients)]);
        self
    }

    /// Gives rights to clients by the names in their certificates: `web=read+write, ops=read+admin`.
    /// The client `web` of the cluster `orders` has the DNS name `client-web.orders.synod`.
    ///
    /// `read` allows queries, `write` commands, and `admin` changes of the members and the leader. A
    /// backup needs `read` and `admin`. A client that is not listed may only ask for the status.
    /// The port for clients must have TLS.
    ///
    /// Default: every client may read and write, and only the client `admin` and the holder of a
    /// node's certificate have `admin`. Without TLS, every client has all rights.
    ///
    /// If you use [`security`](Self::security), pass a `Tls` as its second argument. A layer of
    /// your own also works if it returns `true` from `proves_names` and provides `Identity::names`.
    pub fn rights(mut self, rights: impl fmt::Display) -> Self {
        self.settings.rights = Some(rights.to_string());
        self
    }

    /// Sets how long [`start`](Self::start) waits for the host name of this node to appear in the
    /// DNS. The wait for the peers has no limit. Default: 60 s.
    pub fn founder_timeout(mut self, timeout: Duration) -> Self {
        self.settings.founder_timeout = timeout;
        self
    }

    /// Sets the peers that found a new cluster: `orders-0, orders-1`.
    /// The other peers wait until they are added. Default: all peers.
    pub fn founders(mut self, names: impl fmt::Display) -> Self {
        self.settings.founders = Some(names.to_string());
        self
    }

    /// Gives weights to the votes of a new or restored cluster: `orders-0=2`. A quorum then needs
    /// more than half of the total weight, so give no voter half of it. Set it on all nodes; founders
    /// with different weights found no cluster. Default: 1 for each voter.
    ///
    /// A node keeps its weight when it is replaced. A [recovery](crate::Admin::recover) resets the
    /// weights to 1. On Fast Paxos, voters with weights can be replaced, but not added or removed.
    pub fn weights(mut self, weights: impl fmt::Display) -> Self {
        self.settings.weights = Some(weights.to_string());
        self
    }

    /// Sets whether a node that has returned empty becomes a voter without a command of an
    /// operator, once it has caught up. The leader decides, so set it on all nodes. Default:
    /// `false`, unless the node uses TCP and all its listed and listening addresses are on loopback.
    ///
    /// With `true`, a rolling restart with a wrong mount moves one node after another to an empty
    /// directory. With `false`, it halts at its first node, which does not become ready.
    pub fn replace_lost(mut self, is_automatic: bool) -> Self {
        self.settings.replaces_lost = Some(is_automatic);
        self
    }

    /// Limits the total memory for the requests, watches, responses and buffers of all client
    /// connections. When seven eighths of the limit are in use, the server closes the connection
    /// that holds the most memory. That client keeps its sessions. The minimum is 16 MiB. Default:
    /// 256 MiB, and watches count only if you call this method.
    ///
    /// A single command of a remote client may take a quarter of the limit. A connection counts as
    /// 6 KiB, and a watch as 4 KiB. Long requests may take 64 MiB in total before further ones have
    /// to wait, and so may long answers. Leave room for them if your clients use them.
    pub const fn client_memory(mut self, limit_bytes: usize) -> Self {
        self.settings.client_memory = limit_bytes;
        self.settings.counts_watches = true;
        self
    }

    /// Keeps the latest commands and their responses for [`Server::feed`](crate::Server::feed), up to this many bytes.
    /// They are in memory, in snapshots, and in the database of a durable state. Set it on all nodes. Default: 0.
    ///
    /// Each command counts with its encoded size, that of its response, and 128 further bytes.
    pub const fn keep_feed(mut self, limit_bytes: u64) -> Self {
        self.settings.engine.feed_bytes = limit_bytes;
        self
    }

    /// Leaves out the command or the upgrade of this entry, which has stopped the nodes. Set it on all nodes, or their
    /// states differ. Keep it until `synod-ctl status --check` no longer asks for it.
    ///
    /// If a node has stopped because its replay contradicts this entry, it accepts the new state.
    pub fn skip_entry(mut self, index: u64) -> Self {
        self.settings.engine.skipped.insert(LogIndex(index));
        self
    }

    /// Sets the time between the comparisons of the replicas that this node starts as the leader,
    /// or `None` for only those of [`Admin::verify`](crate::Admin::verify). The leader waits at
    /// least 200 times as long as its digest takes, and skips an idle cluster. A time below
    /// 10 ms counts as 10 ms. Default: 60 s.
    ///
    /// Unless this is `None`, typed states are also compared when the commands pause, and when a
    /// node stops or starts. A later replay is checked against these comparisons.
    pub fn verify_every(mut self, interval: impl Into<Option<Duration>>) -> Self {
        // A shorter time would keep an idle node busy.
        let least = Duration::from_millis(10);
        self.settings.engine.verify_every = interval.into().map(|it| it.max(least));
        self
    }

    /// Sets what this node does if its state differs from that of a majority of the voters. Set it
    /// on all nodes. With [`Divergence::Repair`], the state machine always has a thread of its
    /// own. Default: [`Divergence::Isolate`].
    pub const fn on_divergence(mut self, reaction: Divergence) -> Self {
        self.settings.engine.divergence = reaction;
        self
    }

    /// Sets the receiver of events, which must not block. Its panic, as of `eprintln!` on a closed pipe, loses only that
    /// event. Default: as for [`on_log`](Self::on_log).
    pub fn on_event(mut self, observer: impl Fn(&Event) + Send + Sync + 'static) -> Self {
        self.settings.receivers.observer = Some(Arc::new(move |event| {
            drop(catch_unwind(AssertUnwindSafe(|| observer(event))))
        }));
        self
    }

    /// Sets the receiver of the lines for a log, under the same rules as [`on_event`](Self::on_event).
    /// The lines call nodes by their names, and sum up a message that repeats once a minute.
    /// Default, unless you have set `on_event`: `tracing`, with the target `synod`. Without a
    /// subscriber, warnings, errors and the reasons why the node waits go to standard error.
    pub fn on_log(mut self, log: impl Fn(&LogLine) + Send + Sync + 'static) -> Self {
        let log = move |line: &LogLine| drop(catch_unwind(AssertUnwindSafe(|| log(line))));
        self.settings.receivers.log = Some(Arc::new(log));
        self
    }

    // The lower layers.

    /// Adjusts the settings that apply if the protocol is Raft: time-outs, leases, priorities.
    ///
    /// On all protocols, `voters`, `learners` and `quorums` have no effect, because no id is known
    /// before the founding. Use [`founders`](Self::founders) and [`weights`](Self::weights).
    pub fn raft(
        mut self,
        adjust: impl FnOnce(RaftBuilder) -> RaftBuilder + Send + 'static,
    ) -> Self {
        self.settings.tuned.push("raft");
        self.adjust_protocols.push(Box::new(|mut all| {
            all.raft = adjust(all.raft);
            all
        }));
        self
    }

    /// Adjusts the settings that apply if the protocol is Multi-Paxos or Fast Paxos.
    #[cfg(feature = "paxos")]
    pub fn paxos(
        mut self,
        adjust: impl FnOnce(PaxosBuilder) -> PaxosBuilder + Send + 'static,
    ) -> Self {
        self.settings.tuned.push("paxos");
        self.adjust_protocols.push(Box::new(|mut all| {
            all.paxos = adjust(all.paxos);
            all
        }));
        self
    }

    /// Adjusts the settings that apply if the protocol is ZAB.
    #[cfg(feature = "zab")]
    pub fn zab(mut self, adjust: impl FnOnce(ZabBuilder) -> ZabBuilder + Send + 'static) -> Self {
        self.settings.tuned.push("zab");
        self.adjust_protocols.push(Box::new(|mut all| {
            all.zab = adjust(all.zab);
            all
        }));
        self
    }

    /// Adjusts the driver: when it takes snapshots, and how many requests it accepts.
    pub fn node(
        mut self,
        adjust: impl FnOnce(synod_node::ConfigBuilder) -> synod_node::ConfigBuilder,
    ) -> Self {
        self.settings.node = adjust(self.settings.node);
        self
    }

    /// Adjusts the connections between nodes. Their events go to [`on_event`](Self::on_event).
    pub fn transport(
        mut self,
        adjust: impl FnOnce(StreamConfigBuilder) -> StreamConfigBuilder + Send + 'static,
    ) -> Self {
        self.adjust_transport.push(Box::new(adjust));
        self
    }

    /// Sets the settings of the write-ahead log.
    pub fn wal(mut self, config: WalConfig) -> Self {
        self.settings.wal = config;
        self
    }

    /// Puts a layer around the write-ahead log, for example to inject faults.
    pub fn wrap_storage(
        mut self,
        wrap: impl FnOnce(Wal) -> Box<dyn LogStorage> + Send + 'static,
    ) -> Self {
        self.wrap_storage = Some(Box::new(wrap));
        self
    }
}

/// Gives a server a directory, which may be in memory.
pub(crate) fn on_directory(mut builder: ServerBuilder, directory: DataDirectory) -> ServerBuilder {
    builder.settings.data = directory;
    builder
}

/// Tells a server whether the network has no node besides its peers.
pub(crate) const fn lists_all_nodes(mut builder: ServerBuilder, does: bool) -> ServerBuilder {
    builder.settings.lists_all_nodes = does;
    builder
}

/// Checks the ports as a start does, and creates nothing.
///
/// # Errors
///
/// A port needs TLS, and has none.
pub fn check_ports(builder: &ServerBuilder) -> Result<(), StartError> {
    exposure::check_ports(&builder.settings)
}

/// Gives a server the advice of its program.
pub fn advise(mut builder: ServerBuilder, advise: Advise) -> ServerBuilder {
    builder.settings.wording.advise = Some(advise);
    builder
}

pub(super) fn adjusted<T>(value: T, adjustments: Adjustments<T>) -> T {
    adjustments
        .into_iter()
        .fold(value, |value, adjust| adjust(value))
}

impl fmt::Debug for ServerBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { cluster, name, .. } = &self.settings;
        f.debug_struct("ServerBuilder")
            .field("cluster", cluster)
            .field("name", name)
            .finish_non_exhaustive()
    }
}
