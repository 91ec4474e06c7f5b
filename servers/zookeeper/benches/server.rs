//! The cost of the machine alone. One server takes the requests, and its log commits at once.
#![allow(clippy::unwrap_used, reason = "a bench fails like a test")]

#[path = "../tests/shared/client.rs"]
mod client;
#[path = "../../../dev/testkit/bench_suite/mod.rs"]
mod suite;

use std::hint::black_box;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use suite::{Suite, scaled};
use synod_core::{Instant, LogIndex, NodeId};
use synod_zookeeper::wire::{ConnectRequest, CreateFlags, Request, Xid};
use synod_zookeeper::{Config, ConnectionId, Output, Server};

/// The requests to one server, whose tree and log would otherwise grow with the time of the bench.
const REQUESTS: u64 = 8000;
const IDLE_SESSIONS: u64 = scaled(10_000);
const DATA: [u8; 100] = [7; 100];

/// A server and its driver.
struct Node {
    server: Server,
    now: Instant,
    index: u64,
    /// The entries for a replica.
    log: Vec<(LogIndex, Bytes)>,
}

impl Node {
    fn new() -> Self {
        let config = Config::builder().max_connections_per_address(usize::MAX);
        let mut server = Server::new(config.build().unwrap(), NodeId(0), 0);
        server.leader_changed(Some(NodeId(0)), Instant::START);
        Self {
            server,
            now: Instant::START,
            index: 0,
            log: Vec::new(),
        }
    }

    /// Opens a session with the shortest time-out, 4 s.
    fn connect(&mut self) -> ConnectionId {
        let peer = ([192, 0, 2, 1], 1).into();
        let id = self.server.accept(peer, [0; 16], self.now).unwrap();
        let mut packet = BytesMut::new();
        ConnectRequest::default().encode(&mut packet);
        self.exchange(id, &packet);
        id
    }

    fn exchange(&mut self, id: ConnectionId, packet: &[u8]) {
        assert!(self.server.receive(id, &mut packet.into(), self.now));
        self.transmit(id);
        self.settle();
    }

    fn transmit(&mut self, id: ConnectionId) {
        while black_box(self.server.transmit(id, self.now)).is_some() {}
    }

    fn settle(&mut self) {
        while let Some(output) = self.server.poll(self.now, 0) {
            match output {
                Output::Propose(entry) => {
                    self.index += 1;
                    let index = LogIndex(self.index);
                    self.server.apply(index, &entry, self.now).unwrap();
                    self.log.push((index, entry));
                }
                Output::Wake(id) => self.transmit(id),
                Output::Close(_, reason) => panic!("{reason}"),
                Output::Expired { .. } => panic!("every session pings"),
            }
        }
    }
}

fn packet(requests: impl IntoIterator<Item = Request>) -> BytesMut {
    let mut packet = BytesMut::new();
    for request in requests {
        request.encode(Xid(1), &mut packet);
    }
    packet
}

/// Starts a server, gives it all requests in copies of this packet, and returns its log.
fn serve(requests: &[u8], in_flight: u64) -> Vec<(LogIndex, Bytes)> {
    let mut node = Node::new();
    let id = node.connect();
    let create = client::create("/node", DATA, CreateFlags::PERSISTENT);
    node.exchange(id, &packet([create]));
    for _ in 0..REQUESTS / in_flight {
        node.exchange(id, requests);
    }
    node.log
}

fn replicate(log: &[(LogIndex, Bytes)]) -> Server {
    let mut replica = Server::new(Config::default(), NodeId(1), 0);
    for (index, entry) in log {
        replica.apply(*index, entry, Instant::START).unwrap();
    }
    replica
}

/// Returns a function that lets 1.3 s pass, in which each session pings once.
fn idle() -> impl FnMut() {
    let mut node = Node::new();
    let sessions = Vec::from_iter((0..IDLE_SESSIONS).map(|_| node.connect()));
    let ping = packet([Request::Ping]);
    move || {
        for share in sessions.chunks(sessions.len().div_ceil(13)) {
            node.now = node.now + Duration::from_millis(100);
            node.server.tick(node.now);
            share.iter().for_each(|&id| node.exchange(id, &ping));
        }
        node.log.clear();
    }
}

fn main() {
    let set = |_| client::set_data("/node", DATA);
    let get = |_| client::get_data("/node", false);
    let create = |_| client::create("/node/child", DATA, CreateFlags::PERSISTENT_SEQUENTIAL);
    let mixed = |number| if number % 10 == 0 { set(0) } else { get(0) };

    let mut suite = Suite::new("zookeeper/server");
    let mut measure = |name: &str, in_flight: u64, request: &dyn Fn(u64) -> Request| {
        let requests = packet((0..in_flight).map(request));
        let serve = || serve(&requests, in_flight);
        suite.case(format!("{name}/{in_flight} in flight"), REQUESTS, || serve);
        // Reads do not reach a replica.
        if matches!(request(0), Request::Write(_)) {
            suite.case(
                format!("{name}/{in_flight} in flight/replica"),
                REQUESTS,
                || {
                    let log = serve();
                    move || replicate(&log)
                },
            );
        }
    };
    for in_flight in [1, 64, 1000] {
        measure("setData", in_flight, &set);
    }
    measure("create", 1000, &create);
    measure("getData", 1000, &get);
    measure("90 % getData", 1000, &mixed);
    suite.case(
        format!("1.3 s of {IDLE_SESSIONS} idle sessions"),
        IDLE_SESSIONS,
        idle,
    );
}
