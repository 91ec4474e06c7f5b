//! Nodes with temporary directories, on free loopback ports.

use std::cell::RefCell;
use std::fmt::Display;
use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use rustix::process::{Pid, Signal, kill_process};
use synod::core::ClusterId;
use synod::{ClientBuilder, Server, ServerBuilder};
use synod_bench::{Result, Usage};
use synod_testkit::certificates::{Holder, params};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::{System, delay};

/// The processes of one system. Dropping the cluster kills them and removes their data.
#[derive(Debug)]
pub struct Cluster {
    /// The kind of the nodes.
    pub system: System,
    program: Option<PathBuf>,
    nodes: Vec<Node>,
    directory: TempDir,
    /// The certificate, the key and the authority of clients.
    tls: Option<[PathBuf; 3]>,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub id: u64,
    pub client: SocketAddr,
    pub peer: SocketAddr,
    /// The port of ZooKeeper's elections, or that of a distant node, whose `peer` is a proxy.
    pub election: SocketAddr,
    process: RefCell<Option<Child>>,
}

impl Cluster {
    /// Starts the nodes below `data`, and waits until all serve. `program` replaces the usual one.
    pub async fn start(system: System, data: &Path, program: Option<PathBuf>) -> Result<Self> {
        let count = match system {
            System::Redis => 1,
            System::FiveRedis | System::FiveSynod | System::DistantSynod | System::DistantNwr => 5,
            _ => 3,
        };
        let directory = TempDir::with_prefix_in("synod-bench-", data)?;
        let cluster = Self {
            system,
            program,
            nodes: Node::on_free_ports(count)?,
            tls: (system == System::SynodTls).then(|| certify(directory.path())),
            directory,
        };
        if matches!(system, System::DistantSynod | System::DistantNwr) {
            for node in &cluster.nodes {
                let proxy = tokio::net::TcpListener::bind(node.peer).await?;
                tokio::spawn(delay::serve(proxy, node.election, System::ROUND_TRIP));
            }
        }
        cluster.explain(cluster.revive().await)?;
        Ok(cluster)
    }

    /// Waits until one node leads and all others follow, and returns the position of the leader.
    pub async fn leader(&self) -> Result<usize> {
        let end = Instant::now() + Duration::from_secs(90);
        loop {
            let roles = try_join_all(self.nodes.iter().map(|node| self.system.leads(node, self)));
            let roles = timeout(Duration::from_secs(2), roles).await;
            if let Ok(Ok(roles)) = &roles
                && let Some(leader) = roles.iter().position(|leads| *leads == Some(true))
                && roles.iter().filter(|leads| **leads != Some(false)).count() == 1
            {
                return Ok(leader);
            }

            self.nodes.iter().try_for_each(|it| it.pid().map(drop))?;
            if Instant::now() > end {
                return Err(format!("the nodes have elected no leader: {roles:?}").into());
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns the client port of the node at a position, modulo the number of nodes.
    pub fn address(&self, position: usize) -> SocketAddr {
        self.nodes[position % self.nodes.len()].client
    }

    /// Returns a client for servers of synod.
    pub fn client(&self) -> ClientBuilder {
        let servers = clients(&self.nodes);
        match &self.tls {
            Some([own, key, ca]) => ClientBuilder::new(ClusterId(1), servers).tls(own, key, ca),
            None => ClientBuilder::any_cluster(servers),
        }
    }

    /// Returns the working directories of the nodes.
    pub fn homes(&self) -> impl Iterator<Item = PathBuf> {
        self.nodes.iter().map(|node| self.home(node))
    }

    /// Returns the CPU time of all nodes, and the memory of the largest. Fails if one has ended.
    pub fn usage(&self) -> Result<Usage> {
        let mut each = (1..self.nodes.len()).map(|position| self.usage_of(position));
        each.try_fold(self.usage_of(0)?, |sum, usage| Ok(sum.and(usage?)))
    }

    /// Returns the CPU time and the memory of one node.
    pub fn usage_of(&self, position: usize) -> Result<Usage> {
        self.nodes[position].pid().map(Usage::of)
    }

    /// Sends SIGKILL, and does not wait, which would stop the load.
    pub fn kill(&self, position: usize) -> Result {
        let mut process = self.nodes[position].process.borrow_mut();
        Ok(process.iter_mut().try_for_each(Child::kill)?)
    }

    /// Sends SIGSTOP. The connections of the node stay open, as they do when its host vanishes.
    pub fn hang(&self, position: usize) -> Result {
        let pid = Pid::from_raw(self.nodes[position].pid()?.try_into()?);
        Ok(kill_process(
            pid.ok_or("a node has no process")?,
            Signal::STOP,
        )?)
    }

    /// Kills some nodes if they run, starts them from their directories, and waits until all serve.
    pub async fn restart(&self, positions: &[usize]) -> Result {
        positions.iter().for_each(|&it| self.nodes[it].stop());
        self.revive().await
    }

    /// Kills node 1 of a `Server` cluster, and returns a builder that continues it in this process.
    pub fn take_over(&self, name: &str) -> ServerBuilder {
        let node = &self.nodes[0];
        node.stop();
        node.server(name, &self.nodes, self.home(node).join("db"))
    }

    /// Adds the name of the system and the last output of its nodes to an error.
    pub fn explain<T>(&self, result: Result<T>) -> Result<T> {
        let outputs = self.nodes.iter().map(|node| {
            let log = fs::read_to_string(self.home(node).join("output")).unwrap_or_default();
            // The frames of a Java stack trace begin with a tab.
            let lines = Vec::from_iter(log.lines().filter(|line| !line.starts_with('\t')));
            let last = &lines[lines.len().saturating_sub(2)..];
            format!("\nnode {}: {}", node.id, last.join(" / "))
        });
        let name = self.system.name();
        result.map_err(|error| format!("{name}: {error}{}", String::from_iter(outputs)).into())
    }

    /// Starts each node that has no process.
    async fn revive(&self) -> Result {
        for node in self.nodes.iter().filter(|it| it.process.borrow().is_none()) {
            let home = self.home(node);
            fs::create_dir_all(&home)?;
            let output = File::create(home.join("output"))?;
            let usual = self.system.program()?;
            let mut command = self.program.as_ref().map_or(usual, Command::new);

            let process = command
                .args(self.system.configure(node, &self.nodes, &home)?.split(' '))
                .current_dir(home)
                .stdin(Stdio::null())
                .stdout(output.try_clone()?)
                .stderr(output)
                .spawn()
                .map_err(|error| format!("cannot run {:?}: {error}", command.get_program()))?;
            node.process.replace(Some(process));
        }
        self.leader().await.map(drop)
    }

    fn home(&self, node: &Node) -> PathBuf {
        self.directory.path().join(node.id.to_string())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.iter().for_each(Node::stop);
    }
}

impl Node {
    fn on_free_ports(count: u64) -> Result<Vec<Self>> {
        // The ports stay bound until all are chosen, so that they differ.
        let mut bound = Vec::new();
        let mut free = || {
            bound.push(TcpListener::bind("127.0.0.1:0")?);
            bound[bound.len() - 1].local_addr()
        };
        Result::from_iter((1..=count).map(|id| {
            Ok(Self {
                id,
                client: free()?,
                peer: free()?,
                election: free()?,
                process: RefCell::default(),
            })
        }))
    }

    /// Returns the name of this node in a cluster of synod.
    pub(crate) fn name(&self) -> String {
        format!("node-{}", self.id)
    }

    fn server(&self, name: &str, all: &[Self], data: PathBuf) -> ServerBuilder {
        Server::named(name, self.name())
            .peers(named_peers(all))
            .clients(self.client.to_string())
            .data(data)
            .on_event(|_| ())
    }

    fn pid(&self) -> Result<u32> {
        let mut process = self.process.borrow_mut();
        let process = process.as_mut().ok_or("a node has not started")?;
        match process.try_wait()? {
            None => Ok(process.id()),
            Some(status) => Err(format!("node {} has ended with {status}", self.id).into()),
        }
    }

    fn stop(&self) {
        if let Some(mut process) = self.process.take() {
            process.kill().and_then(|()| process.wait()).ok();
        }
    }
}

/// Returns three servers to start in this process, and the list of their client ports.
pub fn in_process(name: &str, data: &TempDir) -> Result<([ServerBuilder; 3], String)> {
    let nodes = Node::on_free_ports(3)?;
    let servers = std::array::from_fn(|position| {
        nodes[position].server(name, &nodes, data.path().join(format!("{name}-{position}")))
    });
    Ok((servers, clients(&nodes)))
}

/// Writes the files for TLS in synod-kv's default cluster, and returns those of clients.
fn certify(directory: &Path) -> [PathBuf; 3] {
    let authority = Holder::authority("bench");
    let write = |holder: &str| {
        let name = format!("{holder}.c1.synod");
        authority.write(&directory.join(holder), params(&name, &[&name]))
    };
    write("nodes");
    write("client-bench")
}

/// Returns the peers of a cluster of synod: `node-1=ADDRESS,node-2=ADDRESS` and so on.
pub(crate) fn named_peers(nodes: &[Node]) -> String {
    let items = nodes.iter().map(|it| format!("{}={}", it.name(), it.peer));
    Vec::from_iter(items).join(",")
}

/// Returns the addresses for clients.
fn clients(nodes: &[Node]) -> String {
    Vec::from_iter(nodes.iter().map(|node| node.client.to_string())).join(",")
}

/// Returns `1=ADDRESS,2=ADDRESS` and so on.
pub(crate) fn list<T: Display>(nodes: &[Node], address: impl Fn(&Node) -> T) -> String {
    let items = nodes.iter().map(|it| format!("{}={}", it.id, address(it)));
    Vec::from_iter(items).join(",")
}
