//! The program of a node: a server with registers in memory or in tables, or keeper.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::tables::Tables;
use synod::{BuiltIn, Server, ServerBuilder};
use synod_keeper::Keeper;

use super::run::{Bug, Result, Run, Subject};
use super::state::{BUG, OnDisk, State};
use crate::{signals, trial};

/// The environment variable with the [`Setup`].
const VARIABLE: &str = "SYNOD_SOAK_NODE";

static SETUP: LazyLock<Setup> =
    LazyLock::new(|| serde_json::from_str(&std::env::var(VARIABLE).unwrap()).unwrap());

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
        // As docs/operating/deployment.md advises. Otherwise each thread keeps what it has freed.
        ("MALLOC_ARENA_MAX".into(), "1".into()),
    ]
}

/// The options that `Cluster::start` gives a node.
struct Options<'a>(&'a [String]);

impl Options<'_> {
    fn value(&self, name: &str) -> &str {
        let mut parts = self.0.iter().flat_map(|word| word.splitn(2, '='));
        parts.find(|part| *part == name);
        parts.next().unwrap_or_default()
    }

    /// Returns the number in the name of this node.
    fn number(&self) -> &str {
        self.value("--name").trim_start_matches("kv-")
    }

    /// Returns the peers, with names in the form that keeper uses.
    fn peers(&self) -> impl Iterator<Item = String> {
        let peers = self.value("--peers").split(',');
        peers.map(|peer| peer.replace("kv-", "server."))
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
    SETUP.bug.map(|bug| BUG.set(bug));
    let options = Options(words);
    let data = Path::new(options.value("--data"));
    fs::create_dir_all(data).unwrap();
    super::growth::report_heap(data);
    if SETUP.bug == Some(Bug::Leak) && options.number() == "1" {
        leak(data.into(), 0);
    }
    let served: Result = trial::runtime().block_on(async {
        let stop = signals::stop_requested()?;
        match SETUP.subject {
            Subject::Tables => {
                let tables = Tables::<OnDisk>::open(data.join("tables"))?;
                until(stop, builder(&options, data).start_durable(tables).await?).await
            }
            Subject::Memory => {
                until(stop, builder(&options, data).start(State::default()).await?).await
            }
            Subject::Database => unreachable!("it would not outlive its process"),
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

fn builder(options: &Options<'_>, data: &Path) -> ServerBuilder {
    let builder = Server::named("soak", format!("server.{}", options.number()))
        .peers(Vec::from_iter(options.peers()).join(","))
        .clients(options.value("--client-addr"))
        .data(data.join("log"));
    configured(builder, options.value("--protocol"), SETUP.has_leases)
}

/// Adds the settings that a server has in each soak.
pub(super) fn configured(
    builder: ServerBuilder,
    protocol: &str,
    has_leases: bool,
) -> ServerBuilder {
    let builder = builder
        .protocol(protocol.parse().unwrap())
        .wait_for_init(true)
        .replace_lost(true)
        .keep_feed(8 << 20)
        .service(BuiltIn::Locks)
        .service(BuiltIn::Limits)
        .service(BuiltIn::Store);
    let [lease, drift] = [250, 25].map(Duration::from_millis);
    match protocol {
        "raft" if has_leases => builder.raft(move |raft| raft.leader_lease(lease, drift)),
        "multi-paxos" if has_leases => builder.paxos(move |paxos| paxos.leader_lease(lease, drift)),
        _ => builder,
    }
}

/// Writes the file `myid`, and returns the configuration of keeper.
fn zoo_cfg(options: &Options<'_>, data: &Path) -> Result<String> {
    let id = options.number();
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
