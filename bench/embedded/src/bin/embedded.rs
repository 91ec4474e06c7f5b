//! Three processes of synod beside three of hiqlite, with the client in the leader's process.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::{Child, ChildStdout, Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use std::{fs, thread};

use signal_hook::consts::{SIGINT, SIGTERM};
use synod_bench::load::P99;
use synod_bench::{Bench, Metric, NoOptions, Recorder, Result, Usage, directory, ensure};
use synod_bench_embedded::{Level, Reply, Request, START};
use tempfile::TempDir;

const WRITES: Metric = Metric::higher("writes/s");
const READS: Metric = Metric::higher("reads/s");
const HEAP: Metric = Metric::lower("heap, MiB");

static IS_INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

fn main() -> ExitCode {
    synod_bench::main("embedded", |bench, NoOptions {}| run(bench))
}

fn run(bench: &Bench) -> Result {
    // These also end the nodes. This process then fails, and removes their data.
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&IS_INTERRUPTED))?;
    }
    let time = Duration::from_millis(bench.pick(1000, 300));
    let passes = bench.passes(5, 2);
    let writes = |id, title, clusters: &mut [Cluster]| {
        let table = bench.table(id, title);
        for workers in [1, 64, 1000] {
            let case = format!("{workers} in flight");
            let request = Request::Write(workers, time);
            compare(&table, &case, request, clusters, passes)?;
        }
        Result::Ok(())
    };
    let reads = |table: &Recorder<'_>, name, level, clusters: &mut [Cluster]| {
        [1, 64].into_iter().try_for_each(|workers| {
            let case = format!("{name}, {workers} in flight");
            let request = Request::Read(level, workers, time);
            compare(table, &case, request, clusters, passes)
        })
    };

    let mut in_memory = [
        Cluster::start("synod", "memory")?,
        Cluster::start("hiqlite", "memory")?,
    ];
    writes("writes", "Synced writes to a map in memory", &mut in_memory)?;
    let table = bench.table("heap", "The largest node after those writes");
    for cluster in &in_memory {
        let heap = cluster.usage().heap_mib;
        table.record("1 MB of data", cluster.name, [(HEAP, heap)]);
    }
    drop(table);

    let table = bench.table("reads", "Reads of a map in memory");
    reads(&table, "local", Level::Local, &mut in_memory)?;
    let [synod, hiqlite] = in_memory;
    drop(hiqlite);
    reads(&table, "linearizable", Level::Linearizable, &mut [synod])?;
    let with_lease = Cluster::start("synod", "lease")?;
    reads(&table, "lease", Level::Lease, &mut [with_lease])?;
    drop(table);

    let mut on_disk = [
        Cluster::start("synod", "tables")?,
        Cluster::start("hiqlite", "sqlite")?,
    ];
    writes("table-writes", "Synced writes to a table", &mut on_disk)?;
    let table = bench.table("table-reads", "Reads of a table");
    reads(&table, "local", Level::Local, &mut on_disk)?;
    reads(&table, "linearizable", Level::Linearizable, &mut on_disk)
}

/// Sends one request to the leaders of the clusters in turn.
fn compare(
    table: &Recorder<'_>,
    case: &str,
    request: Request,
    clusters: &mut [Cluster],
    passes: usize,
) -> Result {
    let names = Vec::from_iter(clusters.iter().map(|it| it.name));
    let metric = match request {
        Request::Write(..) => WRITES,
        _ => READS,
    };
    for turn in table.turns(case, names, passes) {
        let reply = clusters[turn.index].ask_leader(request)?;
        turn.record([(metric.clone(), reply.rate), (P99, reply.p99_ms)]);
    }
    Ok(())
}

/// Three nodes. Dropping the cluster kills them and removes their data.
struct Cluster {
    name: &'static str,
    nodes: Vec<Node>,
    leader: usize,
    _data: TempDir,
}

impl Cluster {
    /// Starts the nodes, waits for a leader, and writes each key.
    fn start(name: &'static str, kind: &str) -> Result<Self> {
        let data = TempDir::with_prefix_in("synod-bench-", directory())?;
        // The ports stay bound until all are chosen, so that they differ.
        let ports =
            Result::<Vec<_>>::from_iter((0..6).map(|_| Ok(TcpListener::bind("127.0.0.1:0")?)))?;
        let addresses = ports.into_iter().map(|it| Ok(it.local_addr()?.to_string()));
        let addresses = Result::<Vec<_>>::from_iter(addresses)?;
        let start = |position: usize| {
            let home = data.path().join(position.to_string());
            fs::create_dir(&home)?;
            let mut command = Command::new(directory().join(format!("embedded-{name}")));
            command.args([kind, &position.to_string()]).args(&addresses);
            Node::start(command.current_dir(home))
        };
        let mut cluster = Self {
            name,
            nodes: (0..3).map(start).collect::<Result<_>>()?,
            leader: 0,
            _data: data,
        };

        let end = Instant::now() + START;
        while !cluster.nodes[cluster.leader].ask(Request::Role)?.leads {
            ensure!(Instant::now() < end, "{name} has elected no leader");
            cluster.leader = (cluster.leader + 1) % 3;
            thread::sleep(Duration::from_millis(50));
        }
        cluster.ask_leader(Request::Fill)?;
        Ok(cluster)
    }

    fn ask_leader(&mut self, request: Request) -> Result<Reply> {
        let reply = self.nodes[self.leader].ask(request)?;
        ensure!(reply.leads, "the leader of {} has changed", self.name);
        Ok(reply)
    }

    fn usage(&self) -> Usage {
        let usage = |position: usize| Usage::of(self.nodes[position].process.id());
        usage(0).and(usage(1)).and(usage(2))
    }
}

struct Node {
    process: Child,
    replies: BufReader<ChildStdout>,
}

impl Node {
    fn start(command: &mut Command) -> Result<Self> {
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let replies = BufReader::new(process.stdout.take().ok_or("a node has no output")?);
        Ok(Self { process, replies })
    }

    fn ask(&mut self, request: Request) -> Result<Reply> {
        let input = self.process.stdin.as_mut().ok_or("a node has no input")?;
        writeln!(input, "{}", serde_json::to_string(&request)?)?;
        let mut line = String::new();
        let has_answered = self.replies.read_line(&mut line)? > 0;
        ensure!(!IS_INTERRUPTED.load(Relaxed), "interrupted");
        ensure!(has_answered, "a node has ended at {request:?}");
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process.kill().and_then(|()| self.process.wait()).ok();
    }
}
