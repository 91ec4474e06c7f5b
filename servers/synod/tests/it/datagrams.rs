//! Servers on a `MessageNetwork`: on a simulated medium that loses datagrams, and on UDP.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{join, join_all};
use futures::{AsyncReadExt as _, AsyncWriteExt as _, FutureExt as _};
use synod::bytes::Bytes;
use synod::core::machine::Rng;
use synod::node::clock::TokioClock;
use synod::node::datagram::MessageNetwork;
use synod::node::stream::Network as _;
use synod::test::{MemoryCluster, check_network};
use synod::{Client, ClientBuilder, NodeId, Protocol, Server};
use tokio::net::UdpSocket;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use crate::support::{
    Counters, PATIENCE, Site, all_founded, all_ready, assert_says, free_address, index_of, name,
    patient, refuses, serve, soon, stop_all, wait_for, with_tls,
};

/// A medium, whose round trip is 10 ms unless a test changes it.
#[derive(Clone)]
struct Medium(Arc<Mutex<Air>>);

struct Air {
    networks: BTreeMap<String, MessageNetwork>,
    rng: Rng,
    /// The chance of a loss, in percent.
    loss: u64,
    /// A longer datagram is always lost.
    max_bytes: usize,
    delay: Duration,
    /// The number of datagrams that were too short for a segment, which are mostly acks.
    acks: u64,
}

impl Medium {
    fn new(loss: u64) -> Self {
        // This gives the random numbers of the networks a seed.
        _ = MemoryCluster::new(0);
        Self(Arc::new(Mutex::new(Air {
            networks: BTreeMap::new(),
            rng: Rng::new(1),
            loss,
            max_bytes: 1200,
            delay: Duration::from_millis(5),
            acks: 0,
        })))
    }

    fn bind(&self, address: &str) -> MessageNetwork {
        let (medium, from) = (Arc::downgrade(&self.0), address.to_owned());
        let runtime = tokio::runtime::Handle::current();
        let send = move |to: &str, bytes: Bytes| {
            let Some(air) = medium.upgrade() else { return };
            let mut air = air.lock().unwrap();
            air.acks += u64::from(bytes.len() < 97);
            let is_lost = air.rng.below(100) < air.loss || bytes.len() > air.max_bytes;
            let receiver = air.networks.get(to).filter(|_| !is_lost).cloned();
            let (from, arrival) = (from.clone(), sleep(air.delay));
            drop(air);
            runtime.spawn(arrival.map(move |()| receiver.map(|it| it.deliver(from, &bytes))));
        };
        let (network, timers) = MessageNetwork::new(address, 1200, TokioClock::new(), send);
        tokio::spawn(timers);
        let networks = &mut self.0.lock().unwrap().networks;
        networks.insert(address.into(), network.clone());
        network
    }
}

async fn conforms(loss: u64) {
    let (medium, mut hosts) = (Medium::new(loss), 0);
    let report = check_network(async || {
        hosts += 1;
        let address = format!("host-{hosts}:1");
        Ok((medium.bind(&address), address))
    });
    assert_eq!(report.await.unwrap().skipped, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_network_conforms() {
    conforms(0).await;
}

#[tokio::test(start_paused = true)]
async fn the_network_conforms_when_a_tenth_is_lost() {
    conforms(10).await;
}

/// Returns three servers, and a client of their leader.
async fn found(
    cluster: &MemoryCluster,
    medium: &Medium,
    protocol: Protocol,
) -> (Vec<Server<Counters>>, Client<Counters>) {
    let servers = join_all([1, 2, 3].map(|k| {
        let node = cluster.node(k).protocol(protocol);
        serve(node.peer_network(medium.bind(&cluster.address(k))))
    }));
    let servers = soon(servers).await;
    all_founded(&servers).await;
    patient(&servers[0]).submit("first".into()).await.unwrap();
    let status = wait_for(servers[0].node(), |it| it.leader.is_some()).await;
    let client = patient(&servers[index_of(&servers, status.leader.unwrap())]);
    (servers, client)
}

/// Sixteen callers at the leader offer 1,000 commands a second. Returns the percentage that commits.
async fn goodput(protocol: Protocol, loss: u64, seconds: u64) -> u64 {
    let (cluster, medium) = (MemoryCluster::new(3), Medium::new(0));
    let (servers, client) = found(&cluster, &medium, protocol).await;

    medium.0.lock().unwrap().loss = loss;
    let (began, count) = (Instant::now(), AtomicU64::new(0));
    let end = began + Duration::from_secs(seconds);
    let call = async |k| {
        let mut ticks = interval_at(began + Duration::from_millis(k), Duration::from_millis(16));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while ticks.tick().await < end && Instant::now() < end {
            client.submit("n".into()).await.unwrap();
            count.fetch_add(1, Relaxed);
        }
    };
    join_all((0..16).map(call)).await;
    for server in &servers {
        let applied = patient(server).query("n").await;
        assert_eq!(applied, Ok(count.load(Relaxed)));
    }
    stop_all(&servers).await;
    count.into_inner() / (10 * seconds)
}

#[tokio::test(start_paused = true)]
async fn most_commands_commit_when_a_tenth_is_lost() {
    for protocol in [Protocol::Raft, Protocol::MultiPaxos, Protocol::Zab] {
        let percent = goodput(protocol, 10, 1).await;
        assert!(percent >= 60, "{protocol:?}: {percent} %");
    }
}

#[tokio::test(start_paused = true)]
async fn the_messages_of_commands_carry_the_acks() {
    for protocol in [Protocol::Raft, Protocol::MultiPaxos, Protocol::Zab] {
        let (cluster, medium) = (MemoryCluster::new(3), Medium::new(0));
        let (servers, client) = found(&cluster, &medium, protocol).await;
        medium.0.lock().unwrap().delay = Duration::from_millis(1);
        for len in [100, 6000] {
            let send = async || {
                for _ in 0..50 {
                    client.submit("n".repeat(len)).await.unwrap();
                }
                std::mem::take(&mut medium.0.lock().unwrap().acks)
            };
            // The credit grows with the first bytes of a stream.
            send().await;
            let acks = send().await;
            // An ack of each follower on each command would make 100.
            assert!(acks < 75, "{protocol:?}, {len} bytes: {acks}");
        }
        stop_all(&servers).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_network_without_a_listener_refuses_streams() {
    let medium = Medium::new(0);
    let [caller, listener] = ["a", "b"].map(|it| medium.bind(it));
    let failure = async |to| {
        caller
            .connect(NodeId(2), to)
            .await
            .err()
            .map(|it| it.kind())
    };
    assert_eq!(failure("b").await, Some(ErrorKind::ConnectionRefused));
    let (accepted, failed) = join(listener.accept(), failure("b")).await;
    assert_eq!((accepted.unwrap().remote.as_str(), failed), ("a", None));

    assert!(timeout(PATIENCE, listener.accept()).await.is_err());
    assert_eq!(failure("b").await, Some(ErrorKind::ConnectionRefused));
    assert_eq!(failure("c").await, Some(ErrorKind::TimedOut));
}

#[tokio::test(start_paused = true)]
async fn a_limit_that_is_too_high_and_dropped_timers_are_named() {
    let medium = Medium::new(0);
    medium.0.lock().unwrap().max_bytes = 512;
    let [caller, listener] = ["a", "b"].map(|it| medium.bind(it));
    let (_accepted, opened) = join(listener.accept(), caller.connect(NodeId(2), "b")).await;
    let mut stream = opened.unwrap();
    stream.write_all(&[0; 2000]).await.unwrap();
    assert_says(soon(stream.read(&mut [0])).await, "take 1200 bytes");

    let (network, _) = MessageNetwork::new("c", 1200, TokioClock::new(), |_, _| ());
    assert_says(network.connect(NodeId(2), "b").await, "spawn the future");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_names_a_path_that_loses_long_datagrams_and_serves_on_it() {
    for (protocol, delay) in [
        (Protocol::Raft, 1),
        (Protocol::MultiPaxos, 5),
        (Protocol::Zab, 40),
    ] {
        let (cluster, medium) = (MemoryCluster::new(3), Medium::new(0));
        medium.0.lock().unwrap().max_bytes = 1099;
        medium.0.lock().unwrap().delay = Duration::from_millis(delay);
        let log = Arc::new(Mutex::new(String::new()));
        let servers = join_all([1, 2, 3].map(|k| {
            let node = cluster.node(k).protocol(protocol).trusted_network(true);
            let log = Arc::clone(&log);
            let node = node.on_log(move |line| *log.lock().unwrap() += &format!("{line}\n"));
            serve(node.peer_network(medium.bind(&cluster.address(k))))
        }));
        let servers = soon(servers).await;
        all_founded(&servers).await;

        let written = patient(&servers[0]).submit("n".repeat(5000)).await;
        let log = log.lock().unwrap().clone();
        assert!(log.contains("take 1200 bytes"), "{protocol:?}: {log}");
        assert_eq!(written, Ok(1), "{protocol:?}: {log}");
        stop_all(&servers).await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_path_that_loses_long_datagrams_gets_shorter_ones_and_only_for_a_while() {
    // Returns whether a stream delivers 2,000 bytes within 2 s, and whether its close succeeds.
    async fn carries(
        [caller, listener]: &[MessageNetwork; 2],
        begin: impl FnOnce(),
    ) -> (bool, bool) {
        let (accepted, opened) = join(listener.accept(), caller.connect(NodeId(2), "b")).await;
        let (mut reader, mut writer) = (accepted.unwrap().stream, opened.unwrap());
        begin();
        writer.write_all(&[0; 2000]).await.unwrap();
        let read = timeout(Duration::from_secs(2), reader.read_exact(&mut [0; 2000])).await;
        (read.is_ok(), writer.close().await.is_ok())
    }

    let medium = Medium::new(0);
    let ends = ["a", "b"].map(|it| medium.bind(it));
    let set_limit = |bytes| medium.0.lock().unwrap().max_bytes = bytes;
    // An outage loses the short datagrams, too.
    assert_eq!(carries(&ends, || set_limit(0)).await, (false, true));
    set_limit(600);
    assert_eq!(carries(&ends, || ()).await, (false, false));
    assert_eq!(carries(&ends, || ()).await, (true, true));
    sleep(Duration::from_secs(610)).await;
    assert_eq!(carries(&ends, || ()).await, (false, false));
}

/// macOS and Windows refuse an address of the other family.
#[tokio::test(start_paused = true)]
async fn a_socket_of_ipv6_gets_ipv4_addresses_in_their_mapped_form() {
    for (own, peer, expected) in [
        ("[::]:1", "127.0.0.1:2", "[::ffff:127.0.0.1]:2"),
        ("[::]:1", "[::1]:2", "[::1]:2"),
        ("0.0.0.0:1", "127.0.0.1:2", "127.0.0.1:2"),
        ("topic", "127.0.0.1:2", "127.0.0.1:2"),
    ] {
        let (sender, receiver) = std::sync::mpsc::channel();
        let send = move |to: &str, _| sender.send(to.to_owned()).unwrap();
        let (network, _timers) = MessageNetwork::new(own, 1200, TokioClock::new(), send);
        assert!(network.connect(NodeId(2), peer).now_or_never().is_none());
        assert_eq!(receiver.try_recv().as_deref(), Ok(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_close_does_not_wait_for_the_peer() {
    let medium = Medium::new(0);
    let [caller, listener] = ["a", "b"].map(|it| medium.bind(it));
    let (accepted, opened) = join(listener.accept(), caller.connect(NodeId(2), "b")).await;
    let (mut reader, mut writer, mut read) = (accepted.unwrap().stream, opened.unwrap(), vec![]);
    writer.write_all(&[7; 100_000]).await.unwrap();
    assert!(matches!(writer.close().now_or_never(), Some(Ok(()))));
    soon(reader.read_to_end(&mut read)).await.unwrap();
    assert_eq!(read, [7; 100_000]);
}

/// Returns the networks "a" and "b", whose functions that send deliver at once.
fn wired() -> [MessageNetwork; 2] {
    let networks = Arc::new(Mutex::new(BTreeMap::<String, MessageNetwork>::new()));
    ["a", "b"].map(|own| {
        let all = Arc::clone(&networks);
        let (network, timers) = MessageNetwork::new(own, 128, TokioClock::new(), move |to, it| {
            let receiver = all.lock().unwrap()[to].clone();
            receiver.deliver(own, &it);
        });
        tokio::spawn(timers);
        networks.lock().unwrap().insert(own.into(), network.clone());
        network
    })
}

/// A server closes an idle client only when it has accepted one more than it may serve.
#[tokio::test(start_paused = true)]
async fn the_network_takes_more_streams_than_a_server_has_clients() {
    let [caller, listener] = wired();
    let mut streams = Vec::new();
    while streams.len() <= 20_000 {
        let both = join(listener.accept(), caller.connect(NodeId(2), "b"));
        let Ok((accepted, opened)) = timeout(Duration::from_millis(100), both).await else {
            panic!("only {} streams are accepted", streams.len());
        };
        streams.push((accepted.unwrap(), opened.unwrap()));
    }
}

/// The offer arrives while the request is being sent, as it may on another thread.
#[tokio::test(start_paused = true)]
async fn a_datagram_that_falls_due_during_a_send_does_not_wait_for_the_timers() {
    let [caller, listener] = wired();
    let mut accepted = listener.accept();
    assert!((&mut accepted).now_or_never().is_none());
    let opened = caller.connect(NodeId(2), "b").now_or_never();
    assert!(matches!(opened, Some(Ok(_))));
    assert!(matches!(accepted.now_or_never(), Some(Ok(_))));
}

#[tokio::test(start_paused = true)]
async fn the_function_that_sends_may_deliver() {
    let [caller, listener] = wired();
    let (accepted, opened) = join(listener.accept(), caller.connect(NodeId(2), "b")).await;
    let (mut reader, mut writer, mut read) = (accepted.unwrap().stream, opened.unwrap(), vec![]);
    // A drop still delivers the bytes.
    writer.write_all(&[7; 100_000]).await.unwrap();
    drop(writer);
    soon(reader.read_to_end(&mut read)).await.unwrap();
    assert_eq!(read, [7; 100_000]);
}

#[tokio::test(start_paused = true)]
async fn beyond_loopback_the_network_needs_tls_or_trust() {
    let (site, medium) = (Site::new(1), Medium::new(0));
    let [files] = site.certificates(["nodes"]);
    let node = |address: &str| {
        let node = Server::named("orders", "a").peers(format!("a={address}"));
        node.data(site.data(1)).peer_network(medium.bind(address))
    };
    synod::check_ports(&node("127.0.0.1:1")).unwrap();
    let on_all = node("127.0.0.1:1").peer_network(medium.bind("0.0.0.0:1"));
    assert_says(
        synod::check_ports(&on_all),
        "\"0.0.0.0:1\" is not a loopback",
    );
    for address in ["a.invalid:1", "/queue/a"] {
        let words = format!("the port for peers at {address:?}");
        soon(refuses(node(address), &words)).await;
        synod::check_ports(&node(address).trusted_network(true)).unwrap();
        synod::check_ports(&with_tls(node(address), &files)).unwrap();
    }
}

async fn udp(address: &str) -> io::Result<MessageNetwork> {
    let socket = Arc::new(UdpSocket::bind(address).await?);
    let sender = Arc::clone(&socket);
    let send = move |to: &str, bytes: Bytes| {
        // The network resolves names.
        _ = sender.try_send_to(&bytes, to.parse::<SocketAddr>().unwrap());
    };
    let own = socket.local_addr()?;
    let (network, timers) = MessageNetwork::new(own, 1200, TokioClock::new(), send);
    let (inbox, mut buffer) = (network.clone(), [0; 1200]);
    tokio::spawn(timers);
    tokio::spawn(async move {
        loop {
            if let Ok((len, from)) = socket.recv_from(&mut buffer).await {
                inbox.deliver(from, &buffer[..len]);
            }
        }
    });
    Ok(network)
}

#[tokio::test]
async fn servers_with_tls_and_a_client_run_on_udp() {
    let site = Site::new(3);
    let [nodes, client] = site.certificates(["nodes", "client-web"]);
    let mut networks = Vec::new();
    for k in site.numbers() {
        let (peers, clients) = (udp(site.address(k)).await, udp(site.server(k)).await);
        networks.push((peers.unwrap(), clients.unwrap()));
    }
    let start = |k: u64| {
        let (peers, clients) = networks[k as usize - 1].clone();
        let node = Server::named("orders", name(k)).data(site.data(k));
        let node = node.peers(site.peers(3).replace("127.0.0.1", "localhost"));
        let node = node.clients(site.server(k)).wait_for_init(false);
        serve(with_tls(
            node.peer_network(peers).client_network(clients),
            &nodes,
        ))
    };
    let mut servers = soon(join_all([1, 2, 3].map(start))).await;
    all_founded(&servers).await;

    let remote = ClientBuilder::new("orders", site.servers());
    let remote = remote.network(udp(&free_address()).await.unwrap());
    let [certificate, key, authority] = client;
    let remote = remote.tls(certificate, key, authority);
    let client = remote.build::<Counters>().unwrap();
    let (client, long) = (client.with_timeout(PATIENCE), "x".repeat(50_000));
    assert_eq!(client.submit(long.clone()).await, Ok(1));
    servers[0].shutdown().await.unwrap();
    assert_eq!(client.submit(long.clone()).await, Ok(2));
    servers[0] = soon(start(1)).await;
    all_ready(&servers).await;
    assert_eq!(patient(&servers[0]).query(&long).await, Ok(2));
    stop_all(&servers).await;
}
