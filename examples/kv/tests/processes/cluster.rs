//! The nodes as processes, and the faults of a process. They always end with the trial: they are
//! killed when [`Cluster`] is dropped, end with their standard input, and the operating system
//! kills them when the thread that has started them ends.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use synod_core::NodeId;
use synod_kv::Addresses;

use crate::proxy::Proxies;

/// The program of this version.
pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_synod-kv");

/// The time-out for the effect of a signal.
const SOON: Duration = Duration::from_secs(5);

/// The addresses, directories and options of the nodes.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    pub(crate) dir: PathBuf,
    /// The program of the nodes that start from now on.
    pub(crate) program: PathBuf,
    /// The addresses for other nodes, and those for clients.
    pub(crate) peers: Addresses,
    pub(crate) clients: Arc<Addresses>,
    /// The prefix of the command of each node, for example to enter its network.
    pub(crate) prefix: BTreeMap<NodeId, Vec<String>>,
    pub(crate) env: Vec<(String, String)>,
    /// Further options of each node.
    pub(crate) options: BTreeMap<NodeId, Vec<String>>,
    /// The protocol.
    pub(crate) protocol: &'static str,
    /// Whether each node has a small file system of its own.
    pub(crate) has_disks: bool,
}

/// Returns the directory of the small file system of a node.
pub(crate) fn disk(dir: &Path, node: NodeId) -> PathBuf {
    dir.join(format!("disk-{}", node.0))
}

impl Layout {
    /// Makes a layout with free ports of the loopback interface.
    pub(crate) fn loopback(dir: &Path, nodes: u64) -> Result<Self, String> {
        let mut ports = synod_kv::free_ports(2 * nodes)?.into_iter();
        let mut addresses = || -> Addresses {
            let ports = ports.by_ref().take(usize::try_from(nodes).unwrap());
            let addresses = ports.map(|port| format!("127.0.0.1:{port}"));
            (1..).map(NodeId).zip(addresses).collect()
        };
        Ok(Self {
            dir: dir.into(),
            program: PROGRAM.into(),
            peers: addresses(),
            clients: Arc::new(addresses()),
            prefix: BTreeMap::new(),
            env: Vec::new(),
            options: BTreeMap::new(),
            protocol: "raft",
            has_disks: false,
        })
    }

    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.peers.keys().copied().collect()
    }

    /// Returns the file that fills the file system of a node.
    pub(crate) fn ballast(&self, node: NodeId) -> PathBuf {
        disk(&self.dir, node).join("ballast")
    }

    /// Returns the data directory of a node.
    pub(crate) fn data(&self, node: NodeId) -> PathBuf {
        if self.has_disks {
            return disk(&self.dir, node).join("data");
        }
        self.dir.join(format!("node-{}", node.0))
    }

    /// Returns the output file of a node's tracer.
    pub(crate) fn trace(&self, node: NodeId) -> PathBuf {
        self.dir.join(format!("node-{}.strace", node.0))
    }

    pub(crate) fn log(&self, node: NodeId) -> PathBuf {
        self.dir.join(format!("node-{}.log", node.0))
    }

    /// Returns the standard error of a node since its first start.
    pub(crate) fn said(&self, node: NodeId) -> String {
        let said = fs::read(self.log(node)).unwrap_or_default();
        String::from_utf8_lossy(&said).into_owned()
    }

    /// Counts the lines in the logs of all nodes that contain one of these texts.
    pub(crate) fn lines_with(&self, any: &[&str]) -> u64 {
        let said: Vec<String> = self.nodes().iter().map(|node| self.said(*node)).collect();
        let lines = said.iter().flat_map(|said| said.lines());
        lines
            .filter(|line| any.iter().any(|what| line.contains(what)))
            .count() as u64
    }
}

/// A running node.
struct Life {
    child: Child,
    is_paused: bool,
}

impl Life {
    fn send(&self, node: NodeId, signal: Signal) -> Result<(), String> {
        let sent = kill_process(Pid::from_child(&self.child), signal);
        sent.map_err(|error| format!("cannot send {signal:?} to node {}: {error}", node.0))
    }
}

/// The running nodes.
pub(crate) struct Cluster {
    lives: BTreeMap<NodeId, Life>,
    pub(crate) layout: Layout,
    pub(crate) proxies: Option<Proxies>,
    dies_with_us: bool,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for life in self.lives.values_mut() {
            // An error means that the process has already ended. SIGKILL also ends a paused
            // process.
            let _gone = life.child.kill();
        }
        for life in self.lives.values_mut() {
            let _gone = life.child.wait();
        }
    }
}

impl Cluster {
    /// Makes a cluster without running nodes.
    pub(crate) fn new(layout: Layout, proxies: Option<Proxies>) -> Self {
        let probe = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "true"])
            .stderr(Stdio::null())
            .status();
        Self {
            lives: BTreeMap::new(),
            layout,
            proxies,
            dies_with_us: probe.is_ok_and(|status| status.success()),
        }
    }

    /// Starts a node that is not running, under `wrapper` (a tracer with its options) if it is
    /// given.
    pub(crate) fn start(&mut self, node: NodeId, wrapper: &[String]) -> Result<(), String> {
        let peers = self.layout.peers.iter().map(|(peer, address)| {
            let proxy = self.proxies.as_ref();
            let proxy = proxy.and_then(|proxies| proxies.address(node, *peer));
            format!("{}={}", peer.0, proxy.unwrap_or(address))
        });
        let arguments = [
            "serve",
            "--id",
            &node.0.to_string(),
            "--peers",
            &peers.collect::<Vec<_>>().join(","),
            "--client-addr",
            &self.layout.clients[&node],
            "--data",
            self.layout.data(node).to_str().unwrap(),
        ]
        .map(String::from);
        self.start_with(node, wrapper, &arguments)
    }

    /// Starts a node with these arguments, and the protocol and options of the layout.
    pub(crate) fn start_with(
        &mut self,
        node: NodeId,
        wrapper: &[String],
        arguments: &[String],
    ) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("cannot start node {}: {error}", node.0);
        let mut words: Vec<String> = Vec::new();
        if self.dies_with_us {
            words.extend(["setpriv", "--pdeathsig", "KILL"].map(String::from));
        }
        words.extend(self.layout.prefix.get(&node).into_iter().flatten().cloned());
        words.extend(wrapper.iter().cloned());
        words.push(self.layout.program.display().to_string());
        let log = self.open_log(node).map_err(failed)?;
        let child = Command::new(&words[0])
            .args(&words[1..])
            .args(arguments)
            .args(["--exit-with-stdin", "--protocol", self.layout.protocol])
            .args(self.layout.options.get(&node).into_iter().flatten())
            .env_remove("SYNOD_KV_CLUSTER")
            .envs(self.layout.env.iter().cloned())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .map_err(failed)?;
        let is_paused = false;
        self.lives.insert(node, Life { child, is_paused });
        Ok(())
    }

    /// Returns the number of open connections with damaged bytes.
    pub(crate) fn damaged(&self) -> u64 {
        let proxies = self.proxies.as_ref();
        proxies.map_or(0, |proxies| proxies.counts.damaged.load(Ordering::Relaxed))
    }

    fn open_log(&self, node: NodeId) -> std::io::Result<File> {
        let path = self.layout.log(node);
        OpenOptions::new().create(true).append(true).open(path)
    }

    pub(crate) fn runs(&self, node: NodeId) -> bool {
        self.lives.get(&node).is_some_and(|life| !life.is_paused)
    }

    /// Returns the number of bytes that a running node has read from files.
    pub(crate) fn bytes_read(&self, node: NodeId) -> usize {
        let io = fs::read_to_string(format!("/proc/{}/io", self.lives[&node].child.id())).unwrap();
        let count = io.lines().find_map(|line| line.strip_prefix("rchar: "));
        count.unwrap().parse().unwrap()
    }

    pub(crate) fn is_down(&self, node: NodeId) -> bool {
        !self.lives.contains_key(&node)
    }

    /// Kills a node with SIGKILL. Returns its exit status if it was running, because it may have
    /// ended by itself just before.
    pub(crate) fn kill(&mut self, node: NodeId) -> Result<Option<ExitStatus>, String> {
        let Some(mut life) = self.lives.remove(&node) else {
            return Ok(None);
        };
        let killed = life.child.kill().and_then(|()| life.child.wait());
        let killed = killed.map_err(|error| format!("cannot kill node {}: {error}", node.0));
        killed.map(Some)
    }

    pub(crate) fn kill_all(&mut self) -> Result<(), String> {
        let mut nodes = self.layout.nodes().into_iter();
        nodes.try_for_each(|node| self.kill(node).map(drop))
    }

    /// Stops a running node with SIGTERM, and checks that it ends without an error.
    pub(crate) async fn terminate(&mut self, node: NodeId) -> Result<(), String> {
        let life = self.lives.get_mut(&node).expect("the node runs");
        life.send(node, Signal::TERM)?;
        let since = Instant::now();
        while matches!(life.child.try_wait(), Ok(None)) && since.elapsed() < 4 * SOON {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        match self.kill(node)? {
            Some(status) if status.success() => Ok(()),
            status => Err(format!("node {} after SIGTERM: {status:?}", node.0)),
        }
    }

    /// Pauses a node with SIGSTOP.
    pub(crate) fn pause(&mut self, node: NodeId) -> Result<bool, String> {
        self.signal(node, Signal::STOP, true)
    }

    /// Continues a paused node with SIGCONT.
    pub(crate) fn resume(&mut self, node: NodeId) -> Result<bool, String> {
        self.signal(node, Signal::CONT, false)
    }

    /// Sends SIGHUP, so that the node reloads its certificates.
    pub(crate) fn hang_up(&self, node: NodeId) -> Result<(), String> {
        let life = self.lives.get(&node);
        life.map_or(Ok(()), |life| life.send(node, Signal::HUP))
    }

    fn signal(&mut self, node: NodeId, signal: Signal, pauses: bool) -> Result<bool, String> {
        let Some(life) = self.lives.get_mut(&node) else {
            return Ok(false);
        };
        if life.is_paused == pauses {
            return Ok(false);
        }
        life.send(node, signal)?;
        let process = life.child.id().to_string();
        let until = Instant::now() + SOON;
        while is_stopped(&process) != pauses {
            if Instant::now() > until {
                return Err(format!("{signal:?} did nothing to node {}", node.0));
            }
            std::thread::yield_now();
        }
        life.is_paused = pauses;
        Ok(true)
    }

    /// Returns the nodes that have ended by themselves, with their exit status. They can be started
    /// again.
    pub(crate) fn ended(&mut self) -> Vec<(NodeId, ExitStatus)> {
        let mut ended = Vec::new();
        for (node, life) in &mut self.lives {
            if let Ok(Some(status)) = life.child.try_wait() {
                ended.push((*node, status));
            }
        }
        for (node, _) in &ended {
            self.lives.remove(node);
        }
        ended
    }

    /// Stops all nodes, and checks that no remaining process uses this directory.
    pub(crate) fn stop(mut self) -> Result<(), String> {
        for node in self.layout.nodes() {
            let status = self.kill(node)?;
            if let Some(status) = status.filter(|status| status.code().is_some()) {
                return Err(format!("node {} has ended by itself: {status}", node.0));
            }
        }
        let until = Instant::now() + SOON;
        loop {
            let left = processes_about(&self.layout.dir);
            if left.is_empty() {
                return Ok(());
            }
            if Instant::now() > until {
                return Err(format!("processes are left behind: {left:?}"));
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

/// Returns the state of a process as in proc(5); `T` means stopped by a signal.
fn is_stopped(process: &str) -> bool {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(')').map_or("", |(_, rest)| rest.trim());
    state.starts_with('T')
}

/// Returns the command lines of running processes that contain `what`.
fn processes_about(what: &Path) -> Vec<String> {
    let what = what.display().to_string();
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    let lines = all.filter_map(|entry| {
        let line = fs::read(entry.path().join("cmdline")).ok()?;
        Some(String::from_utf8_lossy(&line).replace('\0', " "))
    });
    lines
        .filter(|line| line.contains(&what) && !line.contains("--inside"))
        .collect()
}
