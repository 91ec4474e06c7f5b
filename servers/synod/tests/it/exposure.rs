//! The defaults on loopback and beyond it. No test listens at a remote address or dials one: a
//! node only lists itself there, as behind the proxy of a service mesh.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use futures::future::join_all;
use synod::node::stream::{BoxStream, InsecurePlaintext, Secured, Security, Tunnel};
use synod::test::MemoryCluster;
use synod::{Host, NodeId, Server, ServerBuilder};
use synod_testkit::wait::eventually;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::loopback::{Port, is_virtual};
use crate::support::{
    Counters, PATIENCE, Site, all_ready, assert_says, patient, refuses, serve, soon, with_tls,
};

/// An address that is reserved for documentation.
const REMOTE: &str = "192.0.2.1:7000";

/// The address of a tunnel on loopback.
const LOCAL: &str = "127.0.0.1:7000";

/// Returns the builder of the only node of a cluster, with all defaults and no port for clients.
fn only_node(site: &Site, address: &str) -> ServerBuilder {
    let node = Server::named("orders", "a").peers(format!("a={address}"));
    node.data(site.data(1))
}

fn behind_proxy(site: &Site) -> ServerBuilder {
    only_node(site, REMOTE).listen(site.address(1))
}

fn tunnel() -> Tunnel {
    Tunnel::new(|_| async { Err(io::ErrorKind::NotConnected.into()) })
}

/// A security layer of an application.
struct OwnLayer;

#[async_trait::async_trait]
impl Security for OwnLayer {
    async fn connect(&self, _: NodeId, stream: BoxStream) -> io::Result<Secured> {
        self.accept(stream).await
    }

    async fn accept(&self, stream: BoxStream) -> io::Result<Secured> {
        InsecurePlaintext.accept(stream).await
    }
}

#[tokio::test]
async fn beyond_loopback_a_port_without_tls_is_refused_before_anything_is_created() {
    let site = Site::new(1);
    let local = || only_node(&site, site.address(1));
    let with_clients = || behind_proxy(&site).clients(site.server(1));
    let erased: Arc<dyn Security> = Arc::new(InsecurePlaintext);
    let host = Host::bind("orders", "a", "127.0.0.1:0", "127.0.0.1:0").await;
    let group = host.unwrap().group(1).peers(format!("a={REMOTE}"));
    let with_peer = local().peers(format!("a={}, b=b.invalid:1", site.address(1)));
    let standalone = Server::standalone("orders", site.data(1));
    let tunnelled = |address| only_node(&site, address).peer_network(tunnel());
    let for_clients = |address| tunnelled(address).client_network(tunnel());
    let half_secure = |node: ServerBuilder| node.security(OwnLayer, InsecurePlaintext);
    for (node, port, remote) in [
        (behind_proxy(&site), "peers", REMOTE),
        (with_peer, "peers", "b.invalid:1"),
        (local().listen("0.0.0.0:0"), "peers", "0.0.0.0:0"),
        (local().clients("[::]:0"), "peers", "[::]:0"),
        (group.data(site.data(1)), "peers", REMOTE),
        (with_clients().security(erased, OwnLayer), "peers", REMOTE),
        (half_secure(with_clients()), "clients", REMOTE),
        (tunnelled(REMOTE), "peers", REMOTE),
        (tunnelled("/queue/a"), "peers", "/queue/a"),
        (for_clients(LOCAL).clients(REMOTE), "peers", REMOTE),
        (half_secure(for_clients(REMOTE)), "clients", REMOTE),
        (standalone.clients("0.0.0.0:0"), "clients", "0.0.0.0:0"),
    ] {
        assert_says(
            synod::check_ports(&node),
            &format!("the port for {port} at"),
        );
        assert_says(
            synod::check_ports(&node),
            &format!("{remote:?} is not a loopback"),
        );
        soon(refuses(node, "set tls(), or set trusted_network(true)")).await;
        assert!(!site.data(1).exists());
    }
}

#[tokio::test]
async fn a_plain_cluster_continues_with_tls_a_trusted_network_or_without_a_port() {
    let site = Site::new(1);
    let [files] = site.certificates(["nodes"]);
    let with_clients = || behind_proxy(&site).clients(site.server(1));
    let half_secure = with_clients().security(OwnLayer, InsecurePlaintext);
    let tunnelled = |address| {
        let node = only_node(&site, address).peer_network(tunnel());
        node.client_network(tunnel())
    };
    let nodes = [
        only_node(&site, site.address(1)),
        only_node(&site, "localhost:7000").listen(site.address(1)),
        with_clients().trusted_network(true),
        with_tls(with_clients(), &files),
        with_clients().security(OwnLayer, OwnLayer),
        behind_proxy(&site).security(OwnLayer, InsecurePlaintext),
        half_secure.trusted_network(true),
        tunnelled(LOCAL),
        tunnelled(REMOTE).trusted_network(true),
        tunnelled("/run/a.sock").trusted_network(true),
        with_tls(tunnelled(REMOTE), &files),
    ];
    for (count, node) in (1..).zip(nodes) {
        let server = soon(serve(node)).await;
        assert_eq!(patient(&server).submit("n".into()).await, Ok(count));
        server.shutdown().await.unwrap();
    }
}

#[test]
fn a_standalone_node_needs_protection_only_for_its_clients() {
    let standalone = || Server::standalone("orders", "unused");
    let tunnelled = || standalone().client_network(tunnel());
    assert_says(synod::check_ports(&tunnelled()), "may lead beyond loopback");
    let remote = synod::check_ports(&tunnelled().clients(REMOTE));
    assert_says(remote, "the port for clients at");
    for node in [
        standalone(),
        standalone()
            .clients(REMOTE)
            .security(InsecurePlaintext, OwnLayer),
        tunnelled().clients(LOCAL),
        tunnelled().trusted_network(true),
        tunnelled().security(InsecurePlaintext, OwnLayer),
    ] {
        synod::check_ports(&node).unwrap();
    }
}

/// The start of a node, and its events.
struct Start {
    task: JoinHandle<Server<Counters>>,
    events: Arc<Mutex<String>>,
}

impl Start {
    fn new(node: ServerBuilder) -> Self {
        let events = Arc::<Mutex<String>>::default();
        let log = Arc::clone(&events);
        let node = node.on_event(move |event| *log.lock().unwrap() += &format!("{event}\n"));
        let task = tokio::spawn(serve(node));
        Self { task, events }
    }

    async fn says(&self, words: &str) {
        let has_said = || self.events.lock().unwrap().contains(words);
        eventually(async || has_said() || self.task.is_finished()).await;
        assert!(has_said(), "{}", self.events.lock().unwrap());
    }

    async fn server(self) -> Server<Counters> {
        soon(self.task).await.unwrap()
    }
}

const WAITS: &str = "waits for `synod-ctl init`";

#[tokio::test]
async fn beyond_loopback_a_node_without_its_volume_founds_no_second_cluster() {
    let site = Site::new(1);
    let node = || behind_proxy(&site).clients(site.server(1));
    let start = Start::new(node().trusted_network(true));
    start.says(WAITS).await;
    site.admin().init().await.unwrap();
    start.server().await.shutdown().await.unwrap();

    fs::remove_dir_all(site.data(1)).unwrap();
    Start::new(node().trusted_network(true)).says(WAITS).await;
}

/// Starts one of two nodes on a network of their own, with all defaults and no port for clients.
fn on_own_network(site: &Site, memory: &MemoryCluster, k: u64) -> Start {
    let peers = format!("n1={}, n2={}", memory.address(1), memory.address(2));
    let node = Server::named("orders", format!("n{k}")).peers(peers);
    let node = node.trusted_network(true);
    Start::new(node.data(site.data(k)).peer_network(memory.network(k)))
}

#[tokio::test(start_paused = true)]
async fn the_file_init_founds_a_cluster_only_if_it_appears_while_the_node_waits() {
    let (site, memory) = (Site::new(2), MemoryCluster::new(0));
    let file = site.data(1).join("init");
    // As in a copy of a directory, or in an image.
    fs::create_dir_all(site.data(1)).unwrap();
    fs::write(&file, "").unwrap();
    let [first, second] = [1, 2].map(|k| on_own_network(&site, &memory, k));
    first.says("counts only if you create it while").await;
    first.says(&format!("create the empty file {file:?}")).await;
    first.says(WAITS).await;
    assert!(!file.exists());

    fs::write(&file, "a file of the application").unwrap();
    sleep(Duration::from_secs(5)).await;
    assert!(file.exists() && !first.task.is_finished());

    fs::write(&file, "").unwrap();
    let (first, second) = (first.server().await, second.server().await);
    assert_eq!(patient(&first).submit("n".into()).await, Ok(1));
    assert!(!file.exists());

    // The command founds nothing beside a node with data.
    first.shutdown().await.unwrap();
    fs::remove_dir_all(site.data(1)).unwrap();
    let emptied = on_own_network(&site, &memory, 1);
    emptied.says("a member has its name").await;
    fs::write(&file, "").unwrap();
    emptied.says("founded no cluster: the cluster exists").await;
    second.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_file_init_waits_a_minute_for_an_absent_founder() {
    for (delay, founds) in [(30, true), (90, false)] {
        let (site, memory) = (Site::new(2), MemoryCluster::new(0));
        let first = on_own_network(&site, &memory, 1);
        first.says("does not answer").await;
        fs::write(site.data(1).join("init"), "").unwrap();
        sleep(Duration::from_secs(delay)).await;

        let _second = on_own_network(&site, &memory, 2);
        sleep(Duration::from_secs(20)).await;
        assert_eq!(first.task.is_finished(), founds);
        if !founds {
            first.says("founded no cluster").await;
            first.says(WAITS).await;
        }
    }
}

/// Empties the last of three nodes, and returns whether it becomes ready without a command.
async fn heals(site: &Site, adjust: impl Fn(ServerBuilder, u64) -> ServerBuilder) -> bool {
    let start = |k: u64| {
        let node = Server::named("orders", format!("node-{k}")).peers(site.peers(3));
        serve(adjust(node.data(site.data(k)), k))
    };
    let servers = soon(join_all([1, 2, 3].map(start))).await;
    assert_eq!(patient(&servers[2]).submit("n".into()).await, Ok(1));
    all_ready(&servers).await;
    servers[2].shutdown().await.unwrap();
    fs::remove_dir_all(site.data(3)).unwrap();
    soon(start(3)).await.ready(PATIENCE).await.is_ok()
}

#[tokio::test]
async fn on_loopback_an_emptied_node_replaces_its_former_self() {
    assert!(heals(&Site::new(3), |node, _| node).await);
}

#[tokio::test(start_paused = true)]
async fn elsewhere_a_rollout_with_a_wrong_mount_halts_at_its_first_node() {
    assert!(is_virtual());
    for is_set in [false, true] {
        let site = Site::new(3);
        let adjust = |node: ServerBuilder, k| {
            let node = node.peer_network(Port::at(site.address(k)));
            let node = node.wait_for_init(false);
            if is_set {
                node.replace_lost(true)
            } else {
                node
            }
        };
        assert_eq!(heals(&site, adjust).await, is_set);
    }
}
