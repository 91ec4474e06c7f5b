//! The cost of the machine alone: `cargo bench -p synod-zookeeper --bench server`.
//!
//! One server takes the requests, and its log commits at once. A second server applies the same
//! entries. Each figure is the best of several rounds, so other processes disturb it little.

#![allow(clippy::print_stdout, reason = "the table is the result")]
#![allow(clippy::unwrap_used, reason = "a bench fails like a test")]

#[path = "../tests/shared/client.rs"]
mod client;

use std::hint::black_box;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::{Instant, LogIndex, NodeId};
use synod_zookeeper::wire::{ConnectRequest, CreateFlags, Request, Xid};
use synod_zookeeper::{Config, ConnectionId, Output, Server};

const ROUNDS: usize = 200;
const IDLE_ROUNDS: usize = 20;
const IDLE_SESSIONS: usize = 10_000;
const DATA: [u8; 100] = [7; 100];

/// A server and its driver.
struct Node {
    server: Server,
    now: Instant,
    index: u64,
    /// The entries that the replica has not applied.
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

fn timed(work: impl FnOnce()) -> Duration {
    let start = std::time::Instant::now();
    work();
    start.elapsed()
}

/// Prints the time for one request, on its node and on a replica.
fn requests(name: &str, in_flight: u32, request: &dyn Fn(u32) -> Request) {
    let mut node = Node::new();
    let mut replica = Server::new(Config::default(), NodeId(1), 0);
    let id = node.connect();
    node.exchange(
        id,
        &packet([client::create("/node", DATA, CreateFlags::PERSISTENT)]),
    );
    let packet = packet((0..in_flight).map(request));
    // A round is shorter than a time slice of the scheduler.
    let packets = 1000 / in_flight;
    let mut on_node = Duration::MAX;
    let mut on_replica = Duration::MAX;
    for _ in 0..ROUNDS {
        on_node = on_node.min(timed(|| {
            for _ in 0..packets {
                node.exchange(id, &packet);
            }
        }));
        on_replica = on_replica.min(timed(|| {
            for (index, entry) in node.log.drain(..) {
                replica.apply(index, &entry, node.now).unwrap();
            }
        }));
    }
    let on_node = (on_node / packets / in_flight).as_nanos();
    let on_replica = (on_replica / packets / in_flight).as_nanos();
    println!("| {name} | {in_flight} | {on_node} | {on_replica} |");
}

/// Prints the share of a core that idle sessions take. Each pings every 1.3 s.
fn idle() {
    const TICK: Duration = Duration::from_millis(100);
    const TICKS_BETWEEN_PINGS: usize = 13;
    let mut node = Node::new();
    let sessions = Vec::from_iter((0..IDLE_SESSIONS).map(|_| node.connect()));
    let ping = packet([Request::Ping]);
    let shares = sessions.chunks(IDLE_SESSIONS.div_ceil(TICKS_BETWEEN_PINGS));
    // A round is longer than the time-out, so that every timer fires in it.
    let ticks = 4 * TICKS_BETWEEN_PINGS;
    let mut round = || {
        for share in shares.clone().cycle().take(ticks) {
            node.now = node.now + TICK;
            node.server.tick(node.now);
            share.iter().for_each(|&id| node.exchange(id, &ping));
        }
    };
    let best = (0..IDLE_ROUNDS).map(|_| timed(&mut round)).min().unwrap();
    let percent = 100.0 * best.div_duration_f64(TICK * ticks as u32);
    println!(
        "\n{IDLE_SESSIONS} idle sessions with a time-out of 4 s take {percent:.2} % of a core."
    );
}

fn main() {
    let set = |_| client::set_data("/node", DATA);
    let get = |_| client::get_data("/node", false);
    let create = |_| client::create("/node/child", DATA, CreateFlags::PERSISTENT_SEQUENTIAL);
    let mixed = |number| if number % 10 == 0 { set(0) } else { get(0) };
    println!("| request | in flight | ns on its node | ns on a replica |\n|---|---|---|---|");
    for in_flight in [1, 64, 1000] {
        requests("setData", in_flight, &set);
    }
    requests("create", 1000, &create);
    requests("getData", 1000, &get);
    requests("90 % getData", 1000, &mixed);
    idle();
}
