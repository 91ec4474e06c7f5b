//! The cost of watches whose answers do not change: for writes, and for another watch.

use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use futures::future::try_join;
use futures::stream::FuturesUnordered;
use synod::ClientBuilder;
use synod_bench::load::{P50, P99, percentile_ms};
use synod_bench::{Bench, Metric, Result, Subject, Turn, ensure};
use synod_bench_servers::System;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::client::Client;
use crate::options::Options;
use crate::rates::{self, WRITES};
use crate::side::{Side, Work, name};

/// A client repeats the request of a watch after this time. A shorter pass could miss that cost.
const LONG_POLL_MS: u64 = 2000;

/// The time between the starts of two watches.
const STEP: Duration = Duration::from_micros(200);

/// The clients that share the watches. Each chooses its node.
const CLIENTS: usize = 10;

/// Watches of keys that are never written.
#[derive(Clone, Copy)]
enum Idle {
    Equal(u32),
    Different(u32),
}

impl From<Idle> for Subject {
    fn from(idle: Idle) -> Self {
        let name = match idle {
            Idle::Equal(0) => "no watches".into(),
            Idle::Equal(count) => format!("{count} equal"),
            Idle::Different(count) => format!("{count} different"),
        };
        Self::from(name).ours(true)
    }
}

pub async fn run(bench: &Bench, options: &Options, sides: &[&Side]) -> Result {
    let duration = options.duration(LONG_POLL_MS);
    let passes = bench.passes(3, 1);
    let note = "synod-typed declares no topics.";

    let table = bench.table("watches", "Writes beside watches of other keys");
    let table = table.note(note);
    let idle = [Idle::Equal(0), Idle::Equal(200), Idle::Different(2000)];
    for &side in sides {
        let counts: &[_] = match side.cluster.system {
            System::Synod => &[1],
            System::Typed => &[1, 64],
            _ => &[],
        };
        for in_flight in options.in_flight(counts)? {
            let work = Work {
                read_percent: 0,
                in_flight,
                sessions: 1,
                duration,
            };
            let case = format!("{}, {in_flight} in flight", side.as_ref());
            for turn in table.turns(case, idle, passes) {
                let writes = rates::measure(side, work, WRITES, &turn);
                beside(side, idle[turn.index], writes).await?;
            }
        }
    }
    drop(table);

    let table = bench.table("watcher", "From an acknowledged write to its one watcher");
    let table = table.note(note);
    let idle = [Idle::Equal(0), Idle::Different(10_000)];
    for &side in sides {
        for turn in table.turns(side.as_ref(), idle, passes) {
            beside(side, idle[turn.index], delays(side, duration / 2, &turn)).await?;
        }
    }
    Ok(())
}

/// Measures the delays of a watch. Each write has a new watcher, so that all nodes take part.
async fn delays(side: &Side, duration: Duration, turn: &Turn<'_>) -> Result {
    let writer = side.connect().await?;
    side.write(&writer, 0).await?;
    let mut delays = Vec::new();
    let mut totals = Vec::new();
    let start = Instant::now();
    while start.elapsed() < duration {
        let watcher = Client::connect(&side.cluster, 0, &[]).await?;
        let mut changes = watcher.watch(name(0)).await?;
        let change = async { Result::Ok((changes.try_next().await?, Instant::now())) };
        let write = async {
            // The request of the watch must reach its node first.
            sleep(Duration::from_millis(3)).await;
            let sent = Instant::now();
            side.write(&writer, 0).await?;
            Ok(sent..Instant::now())
        };
        let ((value, seen), write) = try_join(change, write).await?;
        ensure!(
            value == Some(Some(side.latest(0))),
            "a watch has yielded {value:?}"
        );
        delays.push(seen.saturating_duration_since(write.end));
        totals.push(seen - write.start);
    }
    turn.record([
        (P50, percentile_ms(delays.clone(), 50)),
        (P99, percentile_ms(delays, 99)),
        (
            Metric::lower("p50 with the write, ms"),
            percentile_ms(totals, 50),
        ),
    ]);
    writer.close().await
}

/// Runs `work` while another thread holds the watches.
async fn beside(side: &Side, idle: Idle, work: impl Future<Output = Result>) -> Result {
    let (Idle::Equal(count) | Idle::Different(count)) = idle;
    let system = side.cluster.system;
    let builders = Vec::from_iter((0..CLIENTS).map(|_| side.cluster.client()));
    let (sender, mut started) = mpsc::unbounded_channel();
    let holder = tokio::task::spawn_blocking(move || hold(system, builders, idle, sender));
    for _ in 0..count {
        started.recv().await;
    }
    work.await?;
    drop(started);
    holder.await??;

    // The nodes remove the watches before the next pass begins.
    sleep(Duration::from_millis(100)).await;
    Ok(())
}

/// Reports the start of each watch, and holds all until the receiver is dropped.
#[tokio::main(flavor = "current_thread")]
async fn hold(
    system: System,
    builders: Vec<ClientBuilder>,
    idle: Idle,
    started: mpsc::UnboundedSender<()>,
) -> Result {
    let clients = builders.into_iter().map(|it| Client::of_synod(system, it));
    let clients: Vec<_> = Result::from_iter(clients)?;
    let (count, keys) = match idle {
        Idle::Equal(count) => (count, 1),
        Idle::Different(count) => (count, count),
    };
    let watch = async |number: u32| -> Result {
        sleep(STEP * number).await;
        let client = &clients[number as usize % CLIENTS];
        let mut changes = client.watch(format!("/idle{}", number % keys)).await?;
        started.send(())?;
        Err(format!("an idle watch has yielded {:?}", changes.try_next().await).into())
    };
    let all = FuturesUnordered::from_iter((0..count).map(watch)).try_collect::<()>();
    tokio::select! {
        result = tokio::task::unconstrained(all) => result,
        () = started.closed() => Ok(()),
    }
}
