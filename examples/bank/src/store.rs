//! Three temporary processes of `synod-bank store`.

use std::net::{TcpListener, UdpSocket};

use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::Result;

pub(crate) const NODES: usize = 3;

pub(crate) struct Cluster {
    nodes: Vec<Child>,
    directory: TempDir,
    peers: Vec<String>,
    clients: Vec<String>,
    /// A UDP socket at each port, by which other demonstrations see that the port is taken.
    _reserved: Vec<UdpSocket>,
}

impl Cluster {
    pub(crate) fn start() -> Result<Self> {
        // Outgoing connections use higher ports, so they cannot take one while its node is down.
        let reserve = |port| {
            let address = format!("127.0.0.1:{port}");
            let socket = UdpSocket::bind(&address).ok()?;
            TcpListener::bind(&address).ok()?;
            Some((address, socket))
        };
        let free = (10_100..12_000).filter_map(reserve).take(2 * NODES);
        let (free, reserved): (Vec<_>, _) = free.unzip();
        let mut free = free.into_iter();
        let mut cluster = Self {
            nodes: Vec::new(),
            directory: TempDir::new()?,
            peers: free.by_ref().take(NODES).collect(),
            clients: free.collect(),
            _reserved: reserved,
        };
        for node in 0..NODES {
            cluster.nodes.push(cluster.command(node)?.spawn()?);
        }
        Ok(cluster)
    }

    /// Returns the addresses for clients.
    pub(crate) fn servers(&self) -> String {
        with_names(&self.clients)
    }

    pub(crate) async fn kill(&mut self, node: usize) -> Result {
        Ok(self.nodes[node].kill().await?)
    }

    pub(crate) fn restart(&mut self, node: usize) -> Result {
        self.nodes[node] = self.command(node)?.arg("--join").spawn()?;
        Ok(())
    }

    fn command(&self, node: usize) -> Result<Command> {
        let name = name(node);
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["store", &name, &with_names(&self.peers)])
            .arg(&self.clients[node])
            .arg(self.directory.path().join(&name))
            .kill_on_drop(true);
        Ok(command)
    }
}

fn name(node: usize) -> String {
    format!("bank-{}", node + 1)
}

fn with_names(addresses: &[String]) -> String {
    let entries = addresses.iter().enumerate();
    entries
        .map(|(node, address)| format!("{}={address},", name(node)))
        .collect()
}
