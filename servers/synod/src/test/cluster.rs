//! Servers whose network and directories are in memory.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::{self, FutureExt as _, WeakShared, pending, try_join_all};
use futures::stream::{self, AbortHandle, abortable};
use futures::{Stream, StreamExt as _};
use synod_core::NodeId;
use synod_core::machine::Rng;
use synod_node::stream::{BoxStream, Incoming, Network, Tunnel, byte_stream};
use synod_node::wal::sim_files::SimFiles;
use synod_time::lockstep;

use super::standstill;
use crate::client::ClientBuilder;
use crate::crash::Crash;
use crate::error::StartError;
use crate::files::DataDirectory;
use crate::runtime::{Runtime, follow_paused_clock, lock};
use crate::server::{Server, ServerBuilder, lists_all_nodes, on_directory, until_crash};
use crate::stderr::print_in_test;

/// The name of the cluster.
const NAME: &str = "test";

/// The host of the remote clients.
const CLIENT: &str = "client";

/// The indexes of the ports of a host.
const PEERS: usize = 0;
const CLIENTS: usize = 1;

/// The chunks under way in one direction of a connection.
const WINDOW: usize = 8;

/// The real time after which a paused clock counts as standing still. A thread that holds the clock
/// is reported earlier, and more precisely.
const STANDSTILL: Duration = Duration::from_secs(65);

/// The network and the directories of a cluster in memory. It hands out the builders of real
/// servers and clients, which open no port and write no file. Clones are the same cluster.
///
/// If tokio's clock is paused before the first server starts, the servers run on
/// [virtual time](crate::manual::using::testing#virtual-time).
///
/// ```
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Sum(u64);
/// # impl synod::Replicated for Sum {
/// #     type Command = u64;
/// #     type Response = u64;
/// #     type Query = ();
/// #     type Answer = u64;
/// #     fn apply(&mut self, n: u64) -> u64 { self.0 += n; self.0 }
/// #     fn query(&self, (): &()) -> u64 { self.0 }
/// # }
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = synod::test::MemoryCluster::new(3);
/// let mut servers = cluster.start(|_, node| node.start(Sum::default())).await?;
/// let client = cluster.client().connect::<Sum>().await?;
/// client.submit(5).await?;
///
/// servers[0].shutdown().await?;
/// servers[0] = cluster.node(1).start(Sum::default()).await?;
/// assert_eq!(servers[0].client().query(&()).await?, 5);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct MemoryCluster {
    size: u64,
    seed: u64,
    /// The hosts by their addresses.
    hosts: Arc<Mutex<BTreeMap<String, Host>>>,
}

#[derive(Debug)]
struct Host {
    data: DataDirectory,
    ports: [Tunnel; 2],
    is_isolated: bool,
    /// The handles that end the connections of this host.
    connections: Vec<AbortHandle>,
    /// The switch that ends its present servers, and their signal.
    power: Option<(AbortHandle, Crash)>,
}

impl MemoryCluster {
    /// Makes the cluster `test` with the voters `node-1` to `node-{size}`. No node runs yet. The
    /// methods of this type take the number in the name, which is not the id of the node.
    #[must_use]
    pub fn new(size: u64) -> Self {
        follow_clock();
        Self {
            size,
            seed: 0,
            hosts: Arc::default(),
        }
    }

    /// Does the same as [`new`](Self::new).
    #[must_use]
    pub fn named(size: u64) -> Self {
        Self::new(size)
    }

    /// Chooses another run on virtual time: other election time-outs, delays, identifiers and orders
    /// of threads. On a new runtime, one seed always gives one run. On the wall clock, this does
    /// nothing.
    #[must_use]
    pub fn seed(mut self, seed: u64) -> Self {
        lockstep::add_seed(seed);
        self.seed = seed;
        self
    }

    /// Starts the nodes 1 to `size` together, and returns their servers in this order. `start` gets
    /// the number and the builder of each node.
    ///
    /// # Errors
    ///
    /// The first error of a start.
    pub async fn start<T, F: Future<Output = Result<T, StartError>>>(
        &self,
        mut start: impl FnMut(u64, ServerBuilder) -> F,
    ) -> Result<Vec<T>, StartError> {
        try_join_all((1..=self.size).map(|node| start(node, self.node(node)))).await
    }

    /// Returns the builder of a node, which continues with the data of its earlier starts. A node
    /// beyond `size` [joins](ServerBuilder::join) the cluster, and its start waits until an
    /// [`Admin`](crate::Admin) adds it.
    ///
    /// [`data`](ServerBuilder::data) puts the node on a real directory, which
    /// [`restore`](ServerBuilder::restore) and [`Admin::recover`](crate::Admin::recover) need.
    pub fn node(&self, node: u64) -> ServerBuilder {
        let is_founder = (1..=self.size).contains(&node);
        let builder = Server::named(NAME, format!("node-{node}")).wait_for_init(false);
        let listed = (1..=self.size).chain((!is_founder).then_some(node));
        let peers = listed.map(|peer| format!("node-{peer}={},", self.address(peer)));
        // The cluster may be older than the pause of the clock, or than its runtime.
        if follow_clock() {
            lockstep::add_seed(self.seed);
        }
        let builder = self.host(&self.address(node), |host| {
            let (_, crash) = host.power.get_or_insert_with(|| {
                let (signal, switch) = future::abortable(pending());
                (switch, signal.shared())
            });
            on_directory(until_crash(builder, crash), host.data.clone())
        });
        let is_listed = |host: &String| host == CLIENT || self.addresses().any(|it| it == *host);
        let has_not_grown = lock(&self.hosts).keys().all(is_listed);
        lists_all_nodes(builder.peers(String::from_iter(peers)), has_not_grown)
            .trusted_network(true)
            .peer_network(self.network(node))
            .client_network(self.interface(self.address(node), CLIENTS))
    }

    /// Returns the builder of a remote client or an [`Admin`](crate::Admin).
    pub fn client(&self) -> ClientBuilder {
        let servers = Vec::from_iter(self.addresses());
        let network = self.interface(CLIENT.into(), CLIENTS);
        ClientBuilder::new(NAME, servers.join(",")).network(network)
    }

    /// Returns the address of a node, for peers and for clients.
    #[must_use]
    pub fn address(&self, node: u64) -> String {
        format!("node-{node}:1")
    }

    /// Closes the connections of a node to its peers and to remote clients, and refuses new ones.
    /// The node keeps running, and [`Server::client`] still reaches it.
    pub fn isolate(&self, node: u64) {
        self.host(&self.address(node), |host| {
            host.is_isolated = true;
            host.connections.drain(..).for_each(|it| it.abort());
        });
    }

    /// Ends the isolation of a node.
    pub fn reconnect(&self, node: u64) {
        self.host(&self.address(node), |host| host.is_isolated = false);
    }

    /// Cuts the power of a node. Its server ends at once, and [`Server::stopped`] or its start returns an error.
    /// The next builder of the node finds only a random part of the writes that were not synced.
    /// Tables, and a log in a real directory, keep all their writes.
    ///
    /// The node begins no further command or commit, but no method of the state can be interrupted.
    /// The future is ready when those under way and the exports have returned and the state is dropped,
    /// so await it before you open the tables or the database again.
    /// If you hold the future of a start that is under way, drop or poll it meanwhile.
    ///
    /// # Panics
    ///
    /// The cluster has no node with this number.
    pub fn crash(&self, node: u64) -> impl Future<Output = ()> + Send + use<> {
        let is_known =
            (1..=self.size).contains(&node) || lock(&self.hosts).contains_key(&self.address(node));
        assert!(
            is_known,
            "the cluster has no node {node}: the numbers begin at 1, and are not ids"
        );
        let signal = self.host(&self.address(node), |host| {
            let (switch, signal) = host.power.take().unzip();
            let handles = switch.into_iter().chain(host.connections.drain(..));
            handles.for_each(|it| it.abort());
            // In a copy, because the threads of the server finish their jobs.
            let copy = SimFiles::new(lockstep::random());
            if let Some(files) = host.data.memory.replace(copy.clone()) {
                let left = files.power_loss(&mut Rng::new(lockstep::random()));
                for (name, _) in left.files() {
                    copy.put(&name, &left.contents(&name));
                }
            }
            signal?.downgrade()
        });
        async move {
            while let Ok(runtime) = Runtime::current() {
                runtime.sleep(Duration::from_millis(1)).await;
                if signal.as_ref().and_then(WeakShared::upgrade).is_none() {
                    break;
                }
            }
        }
    }

    /// Gives a node an empty directory for its next start, as after the loss of its disk. Real
    /// directories, such as those of tables, are yours to delete.
    pub fn wipe(&self, node: u64) {
        let address = self.address(node);
        self.host(&address, |it| it.data = DataDirectory::in_memory(&address));
    }

    /// Returns the network on which a node reaches its peers. To inject faults, wrap it and pass it
    /// to [`peer_network`](ServerBuilder::peer_network). A builder that is not from
    /// [`node`](Self::node) also needs [`trusted_network`](ServerBuilder::trusted_network).
    pub fn network(&self, node: u64) -> impl Network + use<> {
        self.interface(self.address(node), PEERS)
    }

    /// Returns the addresses of the founders.
    fn addresses(&self) -> impl Iterator<Item = String> {
        (1..=self.size).map(|node| self.address(node))
    }

    fn interface(&self, own: String, port: usize) -> Interface {
        let cluster = self.clone();
        Interface { cluster, own, port }
    }

    fn host<T>(&self, address: &str, access: impl FnOnce(&mut Host) -> T) -> T {
        let new = || Host {
            data: DataDirectory::in_memory(address),
            // These tunnels only accept.
            ports: [(); 2].map(|()| Tunnel::new(|_| pending())),
            is_isolated: false,
            connections: Vec::new(),
            power: None,
        };
        access(lock(&self.hosts).entry(address.into()).or_insert_with(new))
    }
}

impl Drop for MemoryCluster {
    fn drop(&mut self) {
        // This fails the test if a thread has blocked, even if the test tolerates failed requests.
        _ = lockstep::is_on();
    }
}

/// Blocks a method of a state until `future` is ready.
///
/// On virtual time, no task runs and no time passes while such a method does. A fake that is slow on
/// purpose, or a state that calls an async driver, must therefore wait through this function. Hold no
/// mutex meanwhile. It also works on the wall clock. Never call it in a task, or with
/// `ApplyOn::Driver`, which runs the state in one.
///
/// ```
/// # use std::time::Duration;
/// fn slow_commit() {
///     synod::test::block_on(tokio::time::sleep(Duration::from_secs(5)));
/// }
/// ```
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let was_on = lockstep::is_on();
    let mut future = std::pin::pin!(future);
    lockstep::wait(std::future::poll_fn(|cx| {
        if was_on && !lockstep::is_on() {
            // The timers of a runtime that has ended would panic, and bury the result of the test.
            std::panic::resume_unwind(Box::new("the test has ended"));
        }
        future.as_mut().poll(cx)
    }))
}

/// Begins to follow and to watch the clock, if it is paused. Returns whether this call has begun that.
fn follow_clock() -> bool {
    let has_begun = follow_paused_clock();
    if let Some(Ok(runtime)) = has_begun.then(Runtime::current) {
        runtime.spawn(standstill::watch(
            runtime.clone(),
            STANDSTILL,
            print_in_test,
        ));
    }
    has_begun
}

/// Delays the chunks of a connection on virtual time, which a loop of requests would otherwise stop.
fn delayed(chunks: mpsc::Receiver<Bytes>) -> impl Stream<Item = io::Result<Bytes>> {
    let delay = async |chunks| {
        if let Some(Ok(runtime)) = lockstep::is_on().then(Runtime::current) {
            runtime
                .sleep(Duration::from_millis(1 + lockstep::random() % 2))
                .await;
        }
        stream::iter(chunks)
    };
    let at_once = if lockstep::is_on() { WINDOW } else { 1 };
    chunks.ready_chunks(at_once).then(delay).flatten().map(Ok)
}

/// The network of a cluster, as one port of the host at the address `own` sees it.
struct Interface {
    cluster: MemoryCluster,
    own: String,
    port: usize,
}

#[async_trait::async_trait]
impl Network for Interface {
    async fn connect(&self, _: NodeId, address: &str) -> io::Result<BoxStream> {
        let Self { cluster, own, port } = self;
        let (to_far, from_near) = mpsc::channel(WINDOW);
        let (to_near, from_far) = mpsc::channel(WINDOW);
        let (from_near, forth) = abortable(delayed(from_near));
        let (from_far, back) = abortable(delayed(from_far));
        for end in [address, own] {
            let is_isolated = cluster.host(end, |host| {
                host.connections.extend([forth.clone(), back.clone()]);
                host.is_isolated
            });
            if is_isolated {
                return Err(io::ErrorKind::HostUnreachable.into());
            }
        }
        let listener = cluster.host(address, |host| host.ports[*port].clone());
        listener.deliver(byte_stream(from_near, to_near), own)?;
        Ok(byte_stream(from_far, to_far))
    }

    async fn accept(&self) -> io::Result<Incoming> {
        let Self { cluster, own, port } = self;
        let listener = cluster.host(own, |host| host.ports[*port].clone());
        listener.accept().await
    }
}
