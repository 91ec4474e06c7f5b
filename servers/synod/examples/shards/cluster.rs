//! Hosts as processes on this machine, for the demonstration and the bench.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use synod_core::NodeId;
use tempfile::TempDir;

use crate::Result;
use crate::client::{ask_any, status};
use crate::layout::{Address, Layout};
use crate::wire::Request;

pub(crate) const FOUNDERS: [u64; 3] = [1, 2, 3];

pub(crate) struct Cluster {
    pub(crate) processes: BTreeMap<u64, Child>,
    directory: TempDir,
    options: &'static [&'static str],
    pub(crate) ports: Ports,
}

impl Cluster {
    /// Starts the founders in a new directory under `parent`, and creates the shards.
    pub(crate) async fn found(
        parent: &Path,
        shards: u64,
        options: &'static [&str],
    ) -> Result<Self> {
        let mut cluster = Self {
            processes: BTreeMap::new(),
            directory: tempfile::tempdir_in(parent)?,
            options,
            ports: Ports::reserve()?,
        };
        FOUNDERS.into_iter().try_for_each(|id| cluster.start(id))?;
        ask_any(&cluster.ports.via(&FOUNDERS), Request::Init(shards)).await?;
        Ok(cluster)
    }

    pub(crate) fn start(&mut self, id: u64) -> Result<()> {
        let founders = FOUNDERS.map(|id| self.ports.address(id)).join(",");
        let process = Command::new(std::env::current_exe()?)
            .args([
                "serve",
                "--host",
                &self.ports.address(id),
                "--founders",
                &founders,
            ])
            .arg("--data")
            .arg(self.directory.path().join(id.to_string()))
            .arg("--exit-with-stdin")
            .args(self.options)
            .stdin(Stdio::piped())
            .stderr(File::create(self.log(id))?)
            .spawn()?;
        self.processes.insert(id, process);
        Ok(())
    }

    pub(crate) fn kill(&mut self, id: u64) -> Result<()> {
        let mut process = self.processes.remove(&id).ok_or("the host is down")?;
        if let Some(status) = process.try_wait()? {
            let log = std::fs::read_to_string(self.log(id))?;
            return Err(format!("host {id} has ended by itself ({status}):\n{log}").into());
        }
        process.kill()?;
        process.wait()?;
        Ok(())
    }

    fn log(&self, id: u64) -> PathBuf {
        self.directory.path().join(format!("{id}.log"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for id in Vec::from_iter(self.processes.keys().copied()) {
            self.kill(id).unwrap_or_else(|error| eprintln!("{error}"));
        }
    }
}

/// Two free ports for each of the hosts 1 to 4. A UDP socket with the same number tells other
/// demonstrations that a port is taken, also while its host is down.
pub(crate) struct Ports(Vec<(u16, UdpSocket)>);

impl Ports {
    pub(crate) fn reserve() -> Result<Self> {
        // Outgoing connections use higher ports.
        let free = (10_100..12_000).filter_map(|port| {
            let reserved = UdpSocket::bind(("127.0.0.1", port)).ok()?;
            TcpListener::bind(("127.0.0.1", port)).ok()?;
            Some((port, reserved))
        });
        let ports = Vec::from_iter(free.take(8));
        (ports.len() == 8)
            .then_some(Self(ports))
            .ok_or_else(|| "no free ports".into())
    }

    pub(crate) fn address(&self, id: u64) -> String {
        format!("{id}=127.0.0.1:{}:{}", self.port(id, 0), self.port(id, 1))
    }

    /// Returns the addresses of these hosts for clients.
    pub(crate) fn via(&self, ids: &[u64]) -> Vec<String> {
        Vec::from_iter(
            ids.iter()
                .map(|id| format!("127.0.0.1:{}", self.port(*id, 1))),
        )
    }

    fn port(&self, id: u64, number: usize) -> u16 {
        self.0[2 * (id as usize - 1) + number].0
    }
}

/// Waits until no group moves, and the database of each host has exactly the shards that it holds.
pub(crate) async fn settled(via: &[String]) -> Result<Layout> {
    let stores_its_shards = async |id: NodeId, address: &Address| -> Result<bool> {
        let status = status(std::slice::from_ref(&address.clients)).await?;
        Ok(status
            .layout
            .held_by(id)
            .map(|(shard, _)| shard)
            .eq(status.stored))
    };
    loop {
        let layout = status(via).await?.layout;
        let mut is_settled = layout.moves.is_empty();
        for (id, address) in &layout.hosts {
            is_settled = is_settled && stores_its_shards(*id, address).await?;
        }
        if is_settled {
            return Ok(layout);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
