//! Counts the bytes that a large state costs. bench/results/service.md has the figures.

use std::collections::BTreeMap;
use std::io::Read;
use std::num::NonZeroUsize;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};
use std::{env, fs, iter};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use synod::durable::{Durable, Export, Result};
use synod::tables::{Error, OnTables, Schema, Table, Tables, Transaction, View};
use synod::{Admin, AdminError, Api, Client, ClientBuilder, Context, Server};
use synod_testkit::net::free_address;
use tokio::time::{interval, sleep};

const USAGE: &str =
    "usage: large syncer|default STATE_MB OVERWRITES_MB [FOUNDERS], or large alone STATE_MB";
const CLUSTER: &str = "large";
const VALUE_BYTES: u64 = 16_000;
const PATIENCE: Duration = Duration::from_secs(1800);
const ROWS: Table<u64, Bytes> = Table::new("rows");

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let rows = |mb: &str| mb.parse::<u64>().map(|mb| mb * 1_000_000 / VALUE_BYTES);
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [
            mode @ ("syncer" | "default"),
            state,
            overwrites,
            ref rest @ ..,
        ] if rest.len() <= 1 => {
            let founders = rest.first().unwrap_or(&"3").parse::<NonZeroUsize>()?.get();
            count(mode, founders, rows(state)?, rows(overwrites)?).await
        }
        ["alone", state] => fill_alone(rows(state)?).await,
        ["serve", mode, name, peers, clients] => serve(mode, name, peers, clients).await,
        _ => Err(USAGE.into()),
    }
}

/// Fills a cluster, overwrites random rows, and adds a node under writes.
async fn count(mode: &str, founders: usize, rows: u64, overwrites: u64) -> Result<()> {
    let root = tempfile::tempdir()?;
    let peers: Vec<_> = (0..=founders)
        .map(|number| format!("n{number}={}", free_address()))
        .collect();
    let mut nodes = (0..founders)
        .map(|number| Node::start(root.path(), mode, number, &peers[..founders]))
        .collect::<Result<Vec<_>>>()?;
    let builder = || ClientBuilder::new(CLUSTER, nodes[0].clients.as_str());
    let client = builder().build()?.with_timeout(PATIENCE);
    let admin = builder().build_admin()?.with_timeout(PATIENCE);
    let random_keys = |count| (0..count).map(|_| fastrand::u64(..rows));

    println!("phase node snapshots log tables both memory transfers leaders");
    phase("fill", &admin, &nodes, write(&client, 0..rows)).await?;
    let overwrite = write(&client, random_keys(overwrites));
    phase("overwrite", &admin, &nodes, overwrite).await?;

    nodes.push(Node::start(root.path(), mode, founders, &peers)?);
    let join = async {
        let id = admin.add_named(&nodes[founders].name).await?;
        while admin.ready(id).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    };
    // 4 MB a second.
    let steady_writes = async {
        let mut ticks = interval(Duration::from_millis(100));
        loop {
            ticks.tick().await;
            write(&client, random_keys(25)).await?;
        }
    };
    let join_under_writes = async {
        tokio::select! {
            result = join => result,
            result = steady_writes => result,
        }
    };
    phase("join", &admin, &nodes, join_under_writes).await?;

    // A difference is an error. A node that is busy takes part in a later comparison.
    for _ in 0..30 {
        match admin.verify().await {
            Ok(found) if found.majority.len() == nodes.len() => return Ok(()),
            Ok(_) | Err(AdminError::NotCompared(_)) => sleep(Duration::from_secs(2)).await,
            Err(error) => return Err(error.into()),
        }
    }
    Err("a node has taken part in no comparison".into())
}

/// Fills one node with random keys in ten parts, and then removes nine tenths of the rows.
async fn fill_alone(rows: u64) -> Result<()> {
    let root = tempfile::tempdir()?;
    let peers = [format!("n0={}", free_address())];
    let nodes = [Node::start(root.path(), "alone", 0, &peers)?];
    let builder = || ClientBuilder::new(CLUSTER, nodes[0].clients.as_str());
    let client = builder().build()?.with_timeout(PATIENCE);
    let admin = builder().build_admin()?.with_timeout(PATIENCE);
    let key = |row: u64| row.wrapping_mul(0x9e37_79b9_7f4a_7c15);

    println!("phase node snapshots log tables both memory transfers leaders");
    for part in 0..10 {
        let keys = (part * rows / 10..(part + 1) * rows / 10).map(key);
        let writes = keys.map(|key| (key, random_value()));
        phase("fill", &admin, &nodes, timed(&client, writes)).await?;
    }
    let removals = (rows / 10..rows).map(|row| (key(row), Bytes::new()));
    phase("remove", &admin, &nodes, timed(&client, removals)).await?;

    let (tables, began) = (nodes[0].directory.join("tables"), Instant::now());
    while size(&tables) > rows / 10 * VALUE_BYTES * 2 && began.elapsed() < PATIENCE {
        sleep(Duration::from_millis(200)).await;
    }
    let (mb, seconds) = (size(&tables) / 1_000_000, began.elapsed().as_secs());
    println!("{mb} MB of tables remain after {seconds} s");
    Ok(())
}

/// Submits commands with 64 in flight, and prints their total time and that of the slowest ones.
async fn timed(
    client: &Client<Tables<Store>>,
    commands: impl Iterator<Item = (u64, Bytes)>,
) -> Result<()> {
    let submit = async |command| {
        let began = Instant::now();
        client.submit(command).await??;
        Result::Ok(began.elapsed())
    };
    let began = Instant::now();
    let times = stream::iter(commands).map(submit).buffer_unordered(64);
    let mut times: Vec<_> = times.try_collect().await?;
    times.sort_unstable();
    let [p99, slowest] = [99, 100].map(|it| times[(times.len() - 1) * it / 100]);
    let total = began.elapsed();
    println!("{total:.0?} in all; 99 % within {p99:.0?}, and the slowest {slowest:.1?}");
    Ok(())
}

fn random_value() -> Bytes {
    let mut value = vec![0; VALUE_BYTES as usize];
    fastrand::fill(&mut value);
    value.into()
}

/// Sets each key to a random value.
async fn write(client: &Client<Tables<Store>>, keys: impl Iterator<Item = u64>) -> Result<()> {
    let mut results = client.submit_all(keys.map(|key| (key, random_value())));
    while let Some(result) = results.next().await {
        result??;
    }
    Ok(())
}

/// Runs `work`, and prints a line for each node, with sizes in MB. The peaks of the directories are
/// those of this phase. All other figures count from the start of the node.
async fn phase(
    name: &str,
    admin: &Admin,
    nodes: &[Node],
    work: impl Future<Output = Result<()>>,
) -> Result<()> {
    let mut peaks = vec![[0; 3]; nodes.len()];
    let sample = async {
        loop {
            for (node, peak) in iter::zip(nodes, &mut peaks) {
                let log = size(&node.directory.join("log"));
                let tables = size(&node.directory.join("tables"));
                for (peak, bytes) in iter::zip(peak, [log, tables, log + tables]) {
                    *peak = bytes.max(*peak);
                }
            }
            sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        result = work => result?,
        () = sample => {}
    }

    for (node, peak) in iter::zip(nodes, peaks) {
        let details = admin.details(admin.find(&node.name).await?).await?;
        let counters = BTreeMap::from_iter(details.counters);
        let snapshots = counters["snapshot_written_bytes"] / 1_000_000;
        let [log, tables, both] = peak.map(|bytes| bytes / 1_000_000);
        let memory = node.peak_memory_mb().unwrap_or(f64::NAN);
        println!(
            "{name} {} {snapshots} {log} {tables} {both} {memory:.0} {} {}",
            node.name, counters["transfers"], counters["leader_changes"]
        );
    }
    Ok(())
}

/// Returns the bytes that the files below `path` occupy. Files may vanish meanwhile.
fn size(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.blocks() * 512),
    }
}

/// The process of a node, which ends when this is dropped.
struct Node {
    name: String,
    clients: String,
    directory: PathBuf,
    process: Child,
}

impl Node {
    fn start(root: &Path, mode: &str, number: usize, peers: &[String]) -> Result<Self> {
        let name = format!("n{number}");
        let clients = free_address();
        let directory = root.join(&name);
        fs::create_dir(&directory)?;
        let process = Command::new(env::current_exe()?)
            .args(["serve", mode, &name, &peers.join(","), &clients])
            .current_dir(&directory)
            .spawn()?;
        Ok(Self {
            name,
            clients,
            directory,
            process,
        })
    }

    /// Returns the most resident memory so far, on Linux.
    fn peak_memory_mb(&self) -> Option<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id())).ok()?;
        let kib = status.split_once("VmHWM:")?.1.split_whitespace().next()?;
        Some(kib.parse::<f64>().ok()? * 1024.0 / 1e6)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

/// Runs a node in the current directory.
async fn serve(mode: &str, name: &str, peers: &str, clients: &str) -> Result<()> {
    let tables = Tables::<Store>::open("tables")?;
    let prefix = name.to_owned();
    let builder = Server::named(CLUSTER, name)
        .peers(peers)
        .clients(clients)
        .data("log")
        .on_log(move |line| eprintln!("{prefix}: {line}"));
    if mode == "alone" {
        // The snapshots of a node without peers would take twice the disk of its tables.
        let builder = builder.node(|node| node.snapshot_on_request());
        builder.start_durable(tables).await?.stopped().await?;
    } else if mode == "syncer" {
        builder.start_durable(tables).await?.stopped().await?;
    } else {
        let state = WithoutSyncer(tables);
        builder.start_durable(state).await?.stopped().await?;
    }
    Ok(())
}

/// A key-value store, in which an empty value removes its key.
struct Store;

impl OnTables for Store {
    type Command = (u64, Bytes);
    type Response = ();
    type Error = String;
    type Query = u64;
    type Answer = Option<Bytes>;

    const TABLES: Schema = &[&ROWS];

    fn apply(
        tx: &mut Transaction,
        (key, value): Self::Command,
        _: &mut Context<Tables<Self>>,
    ) -> std::result::Result<(), String> {
        if value.is_empty() {
            ROWS.remove(tx, &key);
            return Ok(());
        }
        Ok(ROWS.insert(tx, &key, &value)?)
    }

    fn query(view: &View, key: &u64) -> std::result::Result<Self::Answer, Error> {
        ROWS.get(view, key)
    }
}

/// The same store with only the required methods of `Durable`, so that it keeps whole snapshots.
struct WithoutSyncer(Tables<Store>);

impl Api for WithoutSyncer {
    type Command = (u64, Bytes);
    type Response = std::result::Result<(), String>;
    type Query = u64;
    type Answer = Option<Bytes>;
}

impl Durable for WithoutSyncer {
    fn records(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.0.records()
    }

    fn begin(&mut self) -> Result<()> {
        self.0.begin()
    }

    fn apply(&mut self, command: Self::Command, cx: &mut Context<Self>) -> Result<Self::Response> {
        let mut inner = Context::new(cx.index(), cx.now());
        self.0.apply(command, &mut inner)
    }

    fn commit(&mut self, records: &[(Vec<u8>, Option<Bytes>)]) -> Result<()> {
        self.0.commit(records)
    }

    fn query(&self, key: &u64) -> Result<Self::Answer> {
        self.0.query(key)
    }

    fn snapshot(&self) -> Result<Export> {
        self.0.snapshot()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<()> {
        self.0.restore(snapshot)
    }

    fn digest(&self) -> Result<Export> {
        self.0.digest()
    }
}
