//! The move from real servers and back, by the commands in `servers/keeper/docs/zookeeper.md`.

use std::collections::BTreeMap;
use std::fs::{self, File};

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use synod_testkit::net::exchange;
use synod_testkit::process::{Outcome, Process, Signal};
use synod_testkit::wait::until_true;
use synod_zookeeper::wire::{CreateFlags, Request};
use tempfile::TempDir;

use crate::client::{Client, create, set_data};
use crate::dialogue::Dialogue;
use crate::support::{ask, data, free_port, metric, until};
use crate::{JVM_OPTIONS, curator, shells};

const PAGE: &str = include_str!("../../docs/zookeeper.md");

const OLD: [usize; 3] = [1, 2, 3];
const ALL: [usize; 4] = [1, 2, 3, 4];

/// The settings of all servers. Snapshots are frequent, so that they are taken during writes.
const SETTINGS: &str = "tickTime=2000\ninitLimit=30\nsyncLimit=15\nmaxSessionTimeout=120000\n\
    snapCount=100\npreAllocSize=64\nadmin.enableServer=false\n4lw.commands.whitelist=*\n\
    reconfigEnabled=true\nstandaloneEnabled=false\n\
    DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n";

pub(crate) fn a_client_keeps_its_lock_while_its_ensemble_moves_in_grows_and_goes_back() {
    let mut site = Site::new();
    let start_zookeeper = step("Going back", 4);
    site.start_all(&OLD, &start_zookeeper);
    let mut writer = Client::connect(site.address(1)).unwrap();
    let node = |path: &str| create(path, "old", CreateFlags::PERSISTENT);
    call(&mut writer, &node("/app"));
    call(&mut writer, &node("/app/setting"));
    (0..300).for_each(|it| call(&mut writer, &node(&format!("/n{it}"))));
    call(&mut writer, &Request::Close);
    let mut holder = site.holder();
    holder.expect(&["holds the lock", "sees /app/setting=old"]);
    let lock = report(&mut holder);
    assert!(lock.ends_with("held"), "{lock}");

    site.run(1, &step("Moving in", 1));
    for id in OLD {
        site.run(id, &step("Moving in", 2));
        site.wait(id);
    }
    for (id, ending) in [(2, "gz"), (3, "snappy")] {
        let mut files = site.file(id, "data/version-2").read_dir().unwrap();
        assert!(files.any(|it| it.unwrap().path().extension() == Some(ending.as_ref())));
    }
    let imports = OLD.map(|id| site.run(id, &step("Moving in", 3)));
    for import in &imports {
        println!("{import}");
        let (_, sample) = PAGE.split_once("```text\n").unwrap();
        let (sample, _) = sample.split_once("```").unwrap();
        assert!(form(import).contains(&form(sample)), "{import}");
        assert_eq!(digest(import), digest(&imports[0]));
    }
    site.start_all(&OLD, &step("Moving in", 4));
    assert!(site.run(1, &step("Moving in", 5)).contains("Mode: "));
    for id in OLD {
        let hash = ask(site.address(id), "hash");
        assert!(hash.contains(digest(&imports[0])), "{hash}");
    }
    site.change_and_check(2, "moved", &mut holder, &lock);

    site.start(4, &step("Adding a server", 1));
    let reply = site.run(4, &step("Adding a server", 2));
    assert!(reply.contains("Committed new configuration"), "{reply}");
    site.wait_until_serving(4);
    let voters = |id| metric(site.address(id), "quorum_size");
    assert_eq!(ALL.into_iter().find_map(voters).unwrap(), "4");
    site.change_and_check(4, "grown", &mut holder, &lock);

    // Server 1 misses a write, so ZooKeeper must prefer the other exports.
    site.terminate(1);
    let mut last = until(|| Client::connect(site.address(4)).ok());
    call(&mut last, &node("/last"));
    [2, 3, 4].into_iter().for_each(|id| site.terminate(id));
    let exports = ALL.map(|id| site.run(id, &step("Going back", 2)));
    assert_ne!(digest(&exports[0]), digest(&exports[3]));
    for (id, export) in ALL.into_iter().zip(&exports) {
        let lines = Vec::from_iter(export.lines().filter(|it| it.starts_with("server.")));
        assert_eq!(lines.len(), 4, "{export}");
        site.configure(id, &lines.join("\n"));
    }
    site.start_all(&ALL, &start_zookeeper);
    assert!(site.run(4, &step("Going back", 5)).contains("Mode: "));
    let mut reader = Client::connect(site.address(1)).unwrap();
    assert_eq!(data(&mut reader, "/last"), b"old");
    assert!(reader.last_zxid > last.last_zxid);
    assert_eq!(last.resume(site.address(1)).unwrap().session.session.0, 0);
    // ZooKeeper has logged its digest of the exported tree with the session of the reader.
    fs::remove_dir_all(site.file(1, "data/synod")).unwrap();
    let again = site.run(1, &step("Moving in", 1));
    assert_eq!(digest(&again), digest(&exports[3]), "{again}");
    site.change_and_check(1, "back", &mut holder, &lock);
    assert!(!holder.transcript.contains(&"is LOST".into()));
}

/// Sends a request that must succeed. An ensemble of ZooKeeper 3.8.0 can overlook a commit until
/// the next request arrives (ZOOKEEPER-4537), so a lone client must ping.
#[track_caller]
fn call(client: &mut Client, request: &Request) {
    client.call_and_ping(request).unwrap().unwrap();
}

/// Returns the commands of a numbered step under a heading of the page.
fn step(heading: &str, number: usize) -> String {
    let (_, section) = PAGE.split_once(&format!("# {heading}\n")).unwrap();
    let (_, rest) = section.split_once(&format!("\n{number}. ")).unwrap();
    let text = rest.split(&format!("\n{}. ", number + 1)).next().unwrap();
    let (_, block) = text.split_once("```sh\n").unwrap();
    let lines = block.lines().map(str::trim).take_while(|it| *it != "```");
    Vec::from_iter(lines).join("\n")
}

/// Returns the words of a report without its numbers.
fn form(report: &str) -> String {
    let is_word = |it: &&str| !it.starts_with(|c: char| c.is_ascii_digit());
    Vec::from_iter(report.split_whitespace().filter(is_word)).join(" ")
}

/// Returns the digest in the report of a command.
fn digest(report: &str) -> &str {
    let (_, rest) = report.split_once(", digest ").expect(report);
    rest.lines().next().unwrap()
}

/// Returns the session of the holder, and the nodes of its lock.
fn report(holder: &mut Dialogue) -> String {
    holder.call("report", &["session "]);
    holder.transcript.last().unwrap().clone()
}

/// Four machines on loopback, each with a directory and a server of either kind.
struct Site {
    running: BTreeMap<usize, Process>,
    /// The ports of each `myid`: for peers, for elections and for clients.
    ports: BTreeMap<usize, [u16; 3]>,
    root: TempDir,
}

impl Site {
    fn new() -> Self {
        let site = Self {
            running: BTreeMap::new(),
            ports: ALL.map(|id| (id, [(); 3].map(|()| free_port()))).into(),
            root: TempDir::new().unwrap(),
        };
        for id in ALL {
            fs::create_dir_all(site.file(id, "data")).unwrap();
            fs::write(site.file(id, "data/myid"), id.to_string()).unwrap();
            let lines = (1..=id.max(3)).map(|it| site.line(it) + "\n");
            site.configure(id, &String::from_iter(lines));
        }
        site
    }

    fn configure(&self, id: usize, lines: &str) {
        let compression = ["snappy", "", "gz"][id % 3];
        let text = format!(
            "dataDir={}\ndataLogDir={}\nsnapshot.compression.method={compression}\n\
             {SETTINGS}{lines}\n",
            self.file(id, "data").display(),
            self.file(id, "logs").display(),
        );
        fs::write(self.file(id, "zoo.cfg"), text).unwrap();
    }

    fn file(&self, id: usize, name: &str) -> PathBuf {
        self.root.path().join(id.to_string()).join(name)
    }

    fn address(&self, id: usize) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.ports[&id][2]))
    }

    fn line(&self, id: usize) -> String {
        let [peer, election, _] = self.ports[&id];
        format!(
            "server.{id}=127.0.0.1:{peer}:{election};{}",
            self.address(id)
        )
    }

    /// Returns a shell on the machine `id`, with the programs and the variables of the page.
    fn shell(&self, id: usize, script: &str) -> Command {
        let programs = [env!("CARGO_BIN_EXE_synod-keeper"), shells::ZKCLI];
        let [ours, theirs] = programs.map(|it| Path::new(it).parent().unwrap().display());
        let mut command = Command::new("sh");
        command
            .args(["-ec", script])
            .env_clear()
            .env("PATH", format!("{ours}:{theirs}:/usr/bin:/bin"))
            .env("JVMFLAGS", JVM_OPTIONS.join(" "))
            .env("JMXDISABLE", "true")
            .env("CFG", self.file(id, "zoo.cfg"))
            .env("SERVER", self.address(1).to_string())
            .env("LINE", self.line(id))
            .env("PASSWORD", "secret")
            .stdin(Stdio::null());
        command
    }

    /// Returns the output of commands that must succeed.
    #[track_caller]
    fn run(&self, id: usize, script: &str) -> String {
        Outcome::of(&mut self.shell(id, script)).says(0, "")
    }

    /// Starts a server, and records its process as `zkServer.sh start` does.
    fn start(&mut self, id: usize, script: &str) {
        let log = File::create(self.file(id, "log")).unwrap();
        let mut command = self.shell(id, &format!("exec {script}"));
        command.stdout(log.try_clone().unwrap()).stderr(log);
        let process = Process::spawn(&mut command);
        let record = self.file(id, "data/zookeeper_server.pid");
        fs::write(record, process.0.id().to_string()).unwrap();
        self.running.insert(id, process);
    }

    fn start_all(&mut self, ids: &[usize], script: &str) {
        ids.iter().for_each(|id| self.start(*id, script));
        ids.iter().for_each(|id| self.wait_until_serving(*id));
    }

    /// A starting ZooKeeper may reset a connection, or never answer on it.
    #[track_caller]
    fn wait_until_serving(&self, id: usize) {
        let answer = || exchange(self.address(id), "isro", Duration::from_secs(2));
        until_true(|| answer().is_ok_and(|it| it == "rw"));
    }

    fn terminate(&mut self, id: usize) {
        self.running[&id].signal(Signal::TERM);
        self.wait(id);
    }

    fn wait(&mut self, id: usize) {
        self.running.remove(&id).unwrap().wait();
    }

    fn holder(&self) -> Dialogue {
        let servers = OLD.map(|id| self.address(id).to_string());
        curator::run("Holder.java", [servers.join(",")])
    }

    /// Writes through a server. The holder must see the write, and have the same session and lock.
    #[track_caller]
    fn change_and_check(&self, id: usize, value: &str, holder: &mut Dialogue, lock: &str) {
        let mut writer = Client::connect(self.address(id)).unwrap();
        call(&mut writer, &set_data("/app/setting", value));
        call(&mut writer, &Request::Close);
        holder.expect(&[&format!("sees /app/setting={value}")]);
        assert_eq!(report(holder), lock);
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for id in ALL {
                let log = fs::read_to_string(self.file(id, "log")).unwrap_or_default();
                println!("server {id}:\n{log}");
            }
        }
    }
}
