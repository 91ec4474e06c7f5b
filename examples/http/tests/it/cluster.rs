//! The processes, and requests to them.

use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use synod_http::LocalCluster;

/// The longest wait for anything, enough for a loaded machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// Starts three nodes and waits until all are ready.
pub(crate) fn start() -> LocalCluster {
    // Below the ports of outgoing connections, which could take the port of a node while it is down.
    let port = 9000 + (std::process::id() % 100) as u16 * 10;
    let cluster = LocalCluster::start(env!("CARGO_BIN_EXE_synod-http").into(), port).unwrap();
    for id in LocalCluster::IDS {
        wait_until_ready(cluster.address(id));
    }
    cluster
}

pub(crate) fn wait_until_ready(node: SocketAddr) {
    wait_for("the port", || TcpStream::connect(node).ok());
    wait_for("readiness", || (get(node, "/ready").0 == 200).then_some(()));
}

/// Returns the leader, and then the other nodes.
pub(crate) fn leader_first(cluster: &LocalCluster) -> [usize; 3] {
    let leads = |id: &usize| get(cluster.address(*id), "/status").1["role"] == "leader";
    let mut ids = LocalCluster::IDS;
    let leader = wait_for("a leader", || ids.iter().position(leads));
    ids.swap(0, leader);
    ids
}

pub(crate) fn signal(cluster: &mut LocalCluster, id: usize, signal: Signal) {
    kill_process(Pid::from_child(cluster.process(id)), signal).unwrap();
}

pub(crate) fn kill(cluster: &mut LocalCluster, id: usize) {
    cluster.process(id).kill().unwrap();
    cluster.process(id).wait().unwrap();
}

#[track_caller]
pub(crate) fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    while began.elapsed() < DEADLINE {
        match attempt() {
            Some(found) => return found,
            None => std::thread::sleep(Duration::from_millis(50)),
        }
    }
    panic!("waited {DEADLINE:?} for {what}");
}

pub(crate) fn get(node: SocketAddr, path: &str) -> (u16, Value) {
    response(send(node, &format!("GET {path}"), "", ""))
}

pub(crate) fn change(node: SocketAddr, item: &str, by: i32) -> (u16, Value) {
    let body = json!({ "item": item, "change": by });
    post(node, "application/json", &body.to_string())
}

pub(crate) fn post(node: SocketAddr, media_type: &str, body: &str) -> (u16, Value) {
    let length = body.len();
    let headers = format!("content-type: {media_type}\r\ncontent-length: {length}\r\n");
    response(send(node, "POST /stock", &headers, body))
}

pub(crate) fn send(node: SocketAddr, target: &str, headers: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(node).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let request =
        format!("{target} HTTP/1.1\r\nhost: {node}\r\nconnection: close\r\n{headers}\r\n{body}");
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

/// Returns the status code and the body.
pub(crate) fn response(stream: TcpStream) -> (u16, Value) {
    let text = io::read_to_string(stream).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    (status, serde_json::from_str(body).unwrap())
}
