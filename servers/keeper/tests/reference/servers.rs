//! The two servers, each standalone on a free port of loopback and from the same `zoo.cfg`.

use std::fs::{self, File};

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, thread};

use synod_keeper::Keeper;
use synod_testkit::net::{exchange, free_port};
use synod_testkit::process::Process;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

/// The login that passes every ACL.
pub(crate) const SUPER_USER: &str = "super:secret";

const DEBIAN_CLASS_PATH: &str = "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar";

const START_TIMEOUT: Duration = Duration::from_secs(90);

/// The behaviour that a run may expect of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Version {
    V3_8,
    V3_9,
}

fn zoo_cfg(directory: &Path, port: u16, settings: &str) -> String {
    format!(
        "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nmaxClientCnxns=0\n\
         admin.enableServer=false\nforceSync=no\nextendedTypesEnabled=true\n\
         DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n{settings}\n",
        directory.join("data").display(),
    )
}

/// The class path of a ZooKeeper.
pub(crate) struct Installation(String);

impl Installation {
    pub(crate) fn find() -> Result<Self, &'static str> {
        let java = Command::new("java").arg("-version").output();
        java.map_err(|_| "java is not installed")?;
        if let Ok(class_path) = env::var("ZK_CP") {
            return Ok(Self(class_path));
        }
        let mut jars = DEBIAN_CLASS_PATH.split(':');
        if !jars.all(|jar| Path::new(jar).exists()) {
            return Err("ZK_CP is not set, and Debian's zookeeper is not installed");
        }
        Ok(Self(DEBIAN_CLASS_PATH.into()))
    }

    /// Starts a server, and waits until it serves.
    pub(crate) fn start(&self, settings: &str) -> Real {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("zoo.cfg");
        let log = directory.path().join("log");
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
        fs::write(&config, zoo_cfg(directory.path(), address.port(), settings)).unwrap();

        let mut process = self.spawn(&config, settings, File::create(&log).unwrap());
        let Some(version) = wait_until_serving(&mut process, address) else {
            panic!("ZooKeeper exits:\n{}", fs::read_to_string(log).unwrap());
        };
        Real {
            address,
            version,
            _process: process,
            _directory: directory,
        }
    }

    fn spawn(&self, config: &Path, settings: &str, log: File) -> Process {
        // ZooKeeper takes the keys that begin with `znode.` only as options of the JVM.
        let options = settings.lines().filter(|line| line.starts_with("znode."));
        let child = Command::new("java")
            .args(["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"])
            .arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=error")
            .args(options.map(|option| format!("-D{option}")))
            .args(["-cp", &self.0])
            .arg("org.apache.zookeeper.server.ZooKeeperServerMain")
            .arg(config)
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        Process(child.unwrap())
    }
}

/// Returns the version of the server, or `None` if it has exited. Opening a session to find out
/// would use a zxid.
fn wait_until_serving(process: &mut Process, address: SocketAddr) -> Option<Version> {
    let start = Instant::now();
    while process.0.try_wait().unwrap().is_none() {
        // A server that is starting may accept a connection and never answer.
        let answer = exchange(address, "srvr", Duration::from_secs(2)).unwrap_or_default();
        match answer.strip_prefix("Zookeeper version: ") {
            Some(version) if version.starts_with("3.8.") => return Some(Version::V3_8),
            Some(version) if version.starts_with("3.9.") => return Some(Version::V3_9),
            Some(version) => panic!("the comparison knows ZooKeeper 3.8 and 3.9, not {version}"),
            None => assert!(start.elapsed() < START_TIMEOUT, "ZooKeeper does not start"),
        }
        thread::sleep(Duration::from_millis(50));
    }
    None
}

/// A running ZooKeeper.
pub(crate) struct Real {
    pub(crate) address: SocketAddr,
    pub(crate) version: Version,
    _process: Process,
    _directory: TempDir,
}

/// A running synod-keeper.
pub(crate) struct Ours {
    keeper: Keeper,
    runtime: Runtime,
    _directory: TempDir,
}

impl Ours {
    pub(crate) fn start(settings: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let config = zoo_cfg(directory.path(), 0, settings).parse().unwrap();
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let keeper = runtime.block_on(Keeper::start(config)).unwrap();
        runtime.block_on(keeper.ready()).unwrap();
        Self {
            keeper,
            runtime,
            _directory: directory,
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.keeper.local_addr()
    }
}

impl Drop for Ours {
    fn drop(&mut self) {
        // A failure of the server has already shown in the transcript.
        drop(self.runtime.block_on(self.keeper.shutdown()));
    }
}
