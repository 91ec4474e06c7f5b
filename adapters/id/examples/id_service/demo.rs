//! Three nodes as processes on this machine, and a client.

use std::collections::{BTreeMap, HashSet};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use synod_id::{Id, Layout};

use super::{Order, Outcome};

const TIMEOUT: Duration = Duration::from_secs(30);

const NAMES: [&str; 3] = ["ids-1", "ids-2", "ids-3"];

/// The running nodes by their names.
type Nodes = BTreeMap<&'static str, Node>;

pub(super) fn run() -> Outcome {
    let directory = tempfile::tempdir()?;
    // Outgoing connections use higher ports, so they cannot take one while its node is down.
    let ports = (8_500..9_000).filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
    let peers: String = NAMES
        .iter()
        .zip(ports)
        .map(|(node, port)| format!("{node}=127.0.0.1:{port},"))
        .collect();
    let start = |node: &str, flags: &[&str]| -> Outcome<Node> {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg(node)
            .arg(&peers)
            .arg(directory.path().join(node));
        let child = command
            .arg("127.0.0.1:0")
            .args(flags)
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(Node {
            child,
            address: None,
        })
    };
    let (mut nodes, mut ids) = (BTreeMap::new(), HashSet::new());
    for node in NAMES {
        nodes.insert(node, start(node, &[])?);
    }
    fetch_ids(&mut nodes, &mut ids)?;

    let mut statuses = report(&mut nodes)?.into_iter();
    let leader = statuses
        .find(|(_, status)| status.starts_with("leader"))
        .map_or(NAMES[0], |(node, _)| node);
    println!("killing node {leader}");
    nodes.remove(&leader);

    // The other two serve during their election, and then store new reservations.
    let deadline = Instant::now() + TIMEOUT;
    let mut waiting = reservations(&mut nodes)?;
    while !waiting.is_empty() {
        if Instant::now() > deadline {
            return Err("a node has stored no reservation since the kill".into());
        }
        fetch_ids(&mut nodes, &mut ids)?;
        std::thread::sleep(Duration::from_millis(50));
        waiting = &waiting & &reservations(&mut nodes)?;
    }
    report(&mut nodes)?;

    println!("starting node {leader} again");
    nodes.insert(leader, start(leader, &["--join"])?);
    fetch_ids(&mut nodes, &mut ids)?;
    report(&mut nodes)?;
    let last = *ids.iter().max().ok_or("no ids")?;
    println!(
        "{} ids, all different; the last is {last}: {:?}",
        ids.len(),
        Layout::JAVASCRIPT.decode(last)?
    );
    Ok(())
}

fn fetch_ids(nodes: &mut Nodes, ids: &mut HashSet<Id<Order>>) -> Outcome {
    for node in nodes.values_mut() {
        for _ in 0..5 {
            let id = node.get("/id")?.parse()?;
            if !ids.insert(id) {
                return Err(format!("{id} was issued twice").into());
            }
        }
    }
    Ok(())
}

/// Prints and returns the status of each node.
fn report(nodes: &mut Nodes) -> Outcome<Vec<(&'static str, String)>> {
    let mut statuses = Vec::new();
    for (name, node) in nodes {
        let status = node.get("/status")?;
        println!("node {name}: {status}");
        statuses.push((*name, status));
    }
    Ok(statuses)
}

/// Returns the worker number and the end of the reservation of each node.
fn reservations(nodes: &mut Nodes) -> Outcome<HashSet<String>> {
    let part = |status: String| status.split(',').skip(1).take(2).collect();
    nodes
        .values_mut()
        .map(|node| node.get("/status").map(part))
        .collect()
}

/// A process, which is killed when this is dropped.
struct Node {
    child: Child,
    address: Option<String>,
}

impl Node {
    fn get(&mut self, path: &str) -> Outcome<String> {
        // A node prints its address when it is ready, or ends.
        if let Some(output) = self.child.stdout.take() {
            self.address = BufReader::new(output).lines().next().transpose()?;
        }
        let mut stream =
            TcpStream::connect(self.address.as_ref().ok_or("a node has not started")?)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        match response.split_once("\r\n\r\n") {
            Some((head, body)) if head.contains(" 200 ") => Ok(body.into()),
            _ => Err(response.into()),
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _may_have_ended = self.child.kill().and_then(|()| self.child.wait());
    }
}
