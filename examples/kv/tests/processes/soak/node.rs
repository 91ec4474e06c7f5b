//! The program of a node: a server with registers in memory or in tables, or keeper.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod::tables::{self, OnTables, Table, Tables, Transaction, View};
use synod::{Api, BuiltIn, Context, Replicated, Server, ServerBuilder};
use synod_keeper::Keeper;

use super::run::{Bug, Result, Run, Subject};
use crate::{signals, trial};

/// The environment variable with the [`Setup`].
const VARIABLE: &str = "SYNOD_SOAK_NODE";

static SETUP: LazyLock<Setup> =
    LazyLock::new(|| serde_json::from_str(&std::env::var(VARIABLE).unwrap()).unwrap());

/// The key of the register that the ordered commands write.
pub(super) const ORDERED: &str = "ordered";

/// The duration of each timer.
const TIMER: Duration = Duration::from_millis(700);

/// The settings of a node beside its command line, which is that of `synod-kv serve`.
#[derive(Serialize, Deserialize)]
struct Setup {
    subject: Subject,
    bug: Option<Bug>,
    has_leases: bool,
    zookeeper: BTreeMap<u64, String>,
}

pub(super) fn environment(run: &Run) -> Vec<(String, String)> {
    let setup = Setup {
        subject: run.soak.subject,
        bug: run.soak.bug,
        has_leases: run.soak.has_leases(),
        zookeeper: run
            .zookeeper
            .iter()
            .map(|(node, address)| (node.0, address.clone()))
            .collect(),
    };
    vec![
        (VARIABLE.into(), serde_json::to_string(&setup).unwrap()),
        // As docs/operating/memory.md advises. Otherwise each thread keeps what it has freed.
        ("MALLOC_ARENA_MAX".into(), "1".into()),
    ]
}

/// The content of a register. The number of writes shows each one that is lost or repeated.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(super) struct Register {
    pub(super) writes: u64,
    pub(super) value: u64,
}

/// A command. The response to `Write` is the number of writes, and that to others is 0.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Command {
    Write(String, u64),
    Remove(String),
    Ballast(u64, Bytes),
    /// A command of the holder of a lock, with its token. Only the feed shows it.
    Fenced(u64),
    /// Sets a timer for an even number, and a lease for an odd one.
    Arm(u64),
    /// The command of a timer, which fails before this time.
    Fire(u64, Option<SystemTime>),
}

impl Register {
    fn write(&mut self, key: &str, value: u64) -> u64 {
        let repeats = SETUP.bug == Some(Bug::AppliedTwice) && key == ORDERED && value == 10;
        self.writes += 1 + u64::from(repeats);
        if SETUP.bug != Some(Bug::LostWrite) || !value.is_multiple_of(3) {
            self.value = value;
        }
        self.writes
    }
}

/// Applies a command that changes no row.
fn apply_timer(
    command: &Command,
    cx: &mut Context<impl Api<Command = Command>>,
) -> Result<(), String> {
    match *command {
        Command::Arm(number) if number % 2 == 0 => {
            cx.set_timer(
                number.to_string(),
                TIMER,
                &Command::Fire(number, Some(cx.now() + TIMER)),
            );
        }
        // A lease does not follow the time of the cluster.
        Command::Arm(number) => {
            cx.set_lease(number.to_string(), TIMER, &Command::Fire(number, None))
        }
        Command::Fire(number, Some(due)) if cx.now() < due => {
            return Err(format!("timer {number} has fired early"));
        }
        _ => {}
    }
    Ok(())
}

/// The state in memory. Its clients also fit [`OnDisk`], which has the same messages.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct State {
    registers: BTreeMap<String, Register>,
    ballast: BTreeMap<u64, Bytes>,
}

impl Replicated for State {
    type Command = Command;
    type Response = Result<u64, String>;
    type Query = String;
    type Answer = Register;

    fn apply_with(&mut self, command: Command, cx: &mut Context<Self>) -> Result<u64, String> {
        match command {
            Command::Write(key, value) => {
                return Ok(self
                    .registers
                    .entry(key.clone())
                    .or_default()
                    .write(&key, value));
            }
            Command::Remove(key) => _ = self.registers.remove(&key),
            Command::Ballast(row, bytes) => _ = self.ballast.insert(row, bytes),
            other => apply_timer(&other, cx)?,
        }
        Ok(0)
    }

    fn query(&self, key: &String) -> Register {
        self.registers.get(key).copied().unwrap_or_default()
    }
}

const REGISTERS: Table<String, Register> = Table::new("registers");
const BALLAST: Table<u64, Bytes> = Table::new("ballast");

struct OnDisk;

impl OnTables for OnDisk {
    type Command = Command;
    type Response = u64;
    type Error = String;
    type Query = String;
    type Answer = Register;

    fn apply(
        tx: &mut Transaction,
        command: Command,
        cx: &mut Context<Tables<Self>>,
    ) -> Result<u64, String> {
        match command {
            Command::Write(key, value) => {
                let mut register = Self::query(tx, &key)?;
                let writes = register.write(&key, value);
                REGISTERS.insert(tx, &key, &register)?;
                return Ok(writes);
            }
            Command::Remove(key) => REGISTERS.remove(tx, &key),
            Command::Ballast(row, bytes) => BALLAST.insert(tx, &row, &bytes)?,
            other => apply_timer(&other, cx)?,
        }
        Ok(0)
    }

    fn query(view: &View, key: &String) -> Result<Register, tables::Error> {
        Ok(REGISTERS.get(view, key)?.unwrap_or_default())
    }
}

/// The options that `Cluster::start` gives a node.
struct Options<'a>(&'a [String]);

impl Options<'_> {
    fn value(&self, name: &str) -> &str {
        let mut parts = self.0.iter().flat_map(|word| word.splitn(2, '='));
        parts.find(|part| *part == name);
        parts.next().unwrap_or_default()
    }

    fn peers(&self) -> impl Iterator<Item = String> {
        self.value("--peers")
            .split(',')
            .map(|peer| format!("server.{peer}"))
    }
}

/// Runs a node until SIGTERM, an error, or the end of the soak.
pub(crate) fn serve(words: &[String]) -> Result<(), String> {
    tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(io::stderr)
        .init();
    std::thread::spawn(|| {
        _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(1);
    });
    let options = Options(words);
    let data = Path::new(options.value("--data"));
    fs::create_dir_all(data).unwrap();
    super::growth::report_heap(data);
    if SETUP.bug == Some(Bug::Leak) && options.value("--id") == "1" {
        leak(data.into(), 0);
    }
    let served: Result = trial::runtime().block_on(async {
        let stop = signals::stop_requested()?;
        match SETUP.subject {
            Subject::Tables => {
                let tables = Tables::<OnDisk>::open(data.join("tables"))?;
                until(stop, builder(&options, data)?.start_durable(tables).await?).await
            }
            Subject::Memory => {
                let builder = with_reads(builder(&options, data)?, options.value("--protocol"));
                until(stop, builder.start(State::default()).await?).await
            }
            Subject::Keeper => {
                let keeper = Keeper::start(zoo_cfg(&options, data)?.parse()?).await?;
                tokio::select! {
                    ended = keeper.stopped() => Ok(ended?),
                    _ = stop => Ok(keeper.shutdown().await?),
                }
            }
        }
    });
    served.map_err(|error| error.to_string())
}

async fn until<S>(stop: impl Future, server: Server<S>) -> Result {
    tokio::select! {
        ended = server.stopped() => Ok(ended?),
        _ = stop => Ok(server.shutdown().await?),
    }
}

fn builder(options: &Options<'_>, data: &Path) -> Result<ServerBuilder> {
    Ok(
        Server::named("soak", format!("server.{}", options.value("--id")))
            .peers(Vec::from_iter(options.peers()).join(","))
            .clients(options.value("--client-addr"))
            .data(data.join("log"))
            .protocol(options.value("--protocol").parse()?)
            .wait_for_init(true)
            .replace_lost(true)
            .keep_feed(8 << 20)
            .service(BuiltIn::Locks)
            .service(BuiltIn::Limits)
            .service(BuiltIn::Store),
    )
}

/// Sets how a leader confirms reads.
fn with_reads(builder: ServerBuilder, protocol: &str) -> ServerBuilder {
    let [lease, drift] = [250, 25].map(Duration::from_millis);
    match protocol {
        "raft" if SETUP.has_leases => builder.raft(move |raft| raft.leader_lease(lease, drift)),
        "multi-paxos" if SETUP.has_leases => {
            builder.paxos(move |paxos| paxos.leader_lease(lease, drift))
        }
        _ => builder,
    }
}

/// Writes the file `myid`, and returns the configuration of keeper.
fn zoo_cfg(options: &Options<'_>, data: &Path) -> Result<String> {
    let id = options.value("--id");
    fs::write(data.join("myid"), id)?;
    let (host, port) = SETUP.zookeeper[&id.parse()?].split_once(':').unwrap();
    let (_, ctl) = options.value("--client-addr").split_once(':').unwrap();
    let observer = format!("server.{}=", options.value("--observer"));
    // Keeper does not open the port for elections.
    let servers = options.peers().zip(1..).map(|(peer, unused)| {
        let role = if peer.starts_with(&observer) {
            "observer"
        } else {
            "participant"
        };
        format!("{peer}:{unused}:{role}")
    });
    Ok(format!(
        "dataDir={}\nclientPortAddress={host}\nclientPort={port}\nadmin.enableServer=false\n\
         tickTime=2000\nmaxSessionTimeout=120000\nskipACL=yes\nsynod.ctl.portAddress={host}\n\
         synod.ctl.port={ctl}\nsynod.waitForInit=true\nsynod.protocol={}\n{}\n",
        data.display(),
        options.value("--protocol"),
        Vec::from_iter(servers).join("\n"),
    ))
}

/// Starts a thread that keeps a file and a megabyte forever, and starts the next such thread.
fn leak(data: PathBuf, number: u32) {
    std::thread::spawn(move || {
        let file = File::create(data.join(format!("leak-{number}"))).unwrap();
        file.set_len(1 << 20).unwrap();
        let _memory = std::hint::black_box(vec![1_u8; 1 << 20]);
        std::thread::sleep(Duration::from_millis(50));
        leak(data, number + 1);
        std::thread::sleep(Duration::MAX);
    });
}
