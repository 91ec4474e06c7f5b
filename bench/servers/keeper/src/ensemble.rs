//! Three servers: processes with temporary directories, on free loopback ports.

use std::env;
use std::fmt::Display;
use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use synod_bench_servers::Usage;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::Result;
use crate::options::{Options, System};

pub const NODES: usize = 3;

/// ZooKeeper and a logger, where Debian installs them.
const CLASS_PATH: &str = "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar";

/// The lines of `zoo.cfg` that all nodes of both systems share.
const SETTINGS: &str = "\
tickTime=2000
initLimit=10
syncLimit=5
maxClientCnxns=0
admin.enableServer=false
metricsProvider.className=org.apache.zookeeper.metrics.impl.NullMetricsProvider
clientPortAddress=127.0.0.1
";

/// The options that favour ZooKeeper. The fixed heap and the parallel collector take the least CPU
/// time. Logs and digests cost time in each request, and the default limit would throttle 1,000
/// requests in flight.
const JVM_OPTIONS: &[&str] = &[
    "-Xms1g",
    "-Xmx1g",
    "-XX:+UseParallelGC",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
    "-Dzookeeper.digest.enabled=false",
    "-Dzookeeper.globalOutstandingLimit=10000",
];

/// The nodes of one system. Dropping the ensemble kills them and removes their data.
pub struct Ensemble {
    pub system: System,
    /// The client port of each node.
    pub addresses: Vec<SocketAddr>,
    keeper: PathBuf,
    processes: Vec<Child>,
    directory: TempDir,
}

impl Ensemble {
    pub fn start(system: System, options: &Options) -> Result<Self> {
        let mut ensemble = Self {
            system,
            addresses: Vec::new(),
            keeper: options.keeper.clone(),
            processes: Vec::new(),
            directory: TempDir::with_prefix_in("synod-bench-", &options.data)?,
        };
        ensemble.configure()?;
        for node in 0..NODES {
            let process = ensemble.spawn(node)?;
            ensemble.processes.push(process);
        }
        Ok(ensemble)
    }

    /// Waits until one node leads and the others follow, and returns the leader.
    pub async fn leader(&self) -> Result<usize> {
        let end = Instant::now() + Duration::from_secs(90);
        while Instant::now() < end {
            let mut modes = Vec::new();
            for &address in &self.addresses {
                let mode = timeout(Duration::from_secs(5), mode(address)).await;
                modes.push(mode.ok().flatten().unwrap_or_default());
            }
            let followers = modes.iter().filter(|mode| *mode == "follower").count();
            match modes.iter().position(|mode| mode == "leader") {
                Some(leader) if followers == NODES - 1 => return Ok(leader),
                _ => sleep(Duration::from_millis(100)).await,
            }
            self.usage()?;
        }
        Err("the nodes have elected no leader".into())
    }

    pub fn usage(&self) -> Result<Usage> {
        Usage::of(self.processes.iter().map(Child::id))
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self, node: usize) -> Result {
        Ok(self.processes[node].kill()?)
    }

    /// Starts a killed node from its directory.
    pub fn restart(&mut self, node: usize) -> Result {
        self.processes[node].wait()?;
        self.processes[node] = self.spawn(node)?;
        Ok(())
    }

    /// Adds the name of the system and the last output of its nodes to an error.
    pub fn explain(&self, error: impl Display) -> String {
        let output = |node| {
            let log = fs::read_to_string(self.file(node, "output")).unwrap_or_default();
            // The frames of a Java stack trace begin with a tab.
            let last = log.lines().rfind(|line| !line.starts_with('\t'));
            format!("\nnode {node}: {}", last.unwrap_or_default())
        };
        let outputs = String::from_iter((0..NODES).map(output));
        format!("{}: {error}{outputs}", self.system.name())
    }

    /// Chooses the ports, and writes `zoo.cfg` and `myid`.
    fn configure(&mut self) -> Result {
        // The ports stay bound until all are chosen, so that they differ.
        let mut bound = Vec::new();
        let mut free = || {
            bound
                .push_mut(TcpListener::bind("127.0.0.1:0")?)
                .local_addr()
        };
        let mut members = String::new();
        for node in 0..NODES {
            members += &format!("server.{node}={}:{}\n", free()?, free()?.port());
            self.addresses.push(free()?);
        }
        for (node, address) in self.addresses.iter().enumerate() {
            let data = self.file(node, "");
            fs::create_dir(&data)?;
            let own = format!(
                "clientPort={}\ndataDir={}\n",
                address.port(),
                data.display()
            );
            fs::write(data.join("zoo.cfg"), format!("{SETTINGS}{members}{own}"))?;
            fs::write(data.join("myid"), node.to_string())?;
        }
        Ok(())
    }

    fn spawn(&self, node: usize) -> Result<Child> {
        let mut command = match self.system {
            System::Keeper => Command::new(&self.keeper),
            System::ZooKeeper => zookeeper(),
        };
        let output = File::create(self.file(node, "output"))?;
        let process = command
            .arg(self.file(node, "zoo.cfg"))
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn();
        let program = command.get_program();
        Ok(process.map_err(|error| format!("cannot run {program:?}: {error}; see --help"))?)
    }

    fn file(&self, node: usize, name: &str) -> PathBuf {
        self.directory.path().join(node.to_string()).join(name)
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        for process in &mut self.processes {
            process.kill().and_then(|()| process.wait()).ok();
        }
    }
}

fn zookeeper() -> Command {
    let class_path = env::var_os("ZK_CP").unwrap_or_else(|| CLASS_PATH.into());
    let mut command = Command::new("java");
    command
        .args(JVM_OPTIONS)
        .args(env::var("ZK_JVM").unwrap_or_default().split_whitespace())
        .arg("-cp")
        .arg(class_path)
        .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
    command
}

/// Returns the role of a node that serves.
async fn mode(address: SocketAddr) -> Option<String> {
    let mut socket = TcpStream::connect(address).await.ok()?;
    socket.write_all(b"srvr").await.ok()?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.ok()?;
    let mode = answer.lines().find_map(|line| line.strip_prefix("Mode: "));
    mode.map(String::from)
}
