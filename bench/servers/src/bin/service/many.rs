//! The ways to submit many typed commands, from another process and from that of the leader.

use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use synod_bench::load::{self, P99, Until};
use synod_bench::{Bench, Result, ensure};
use synod_bench_servers::System::Typed;

use crate::client::Client;
use crate::map::{CLUSTER, Command, Map};
use crate::options::Options;
use crate::rates::WRITES;
use crate::side::{Side, VALUE_BYTES};

#[derive(Clone, Copy)]
enum Way {
    Tasks(usize),
    InOrder,
    Items(usize),
}

const WAYS: [(&str, Way); 5] = [
    ("a loop over submit", Way::Tasks(1)),
    ("64 tasks", Way::Tasks(64)),
    ("1000 tasks", Way::Tasks(1000)),
    ("submit_all", Way::InOrder),
    ("commands of 1000 items", Way::Items(1000)),
];

pub async fn run(bench: &Bench, options: &Options) -> Result {
    let keys = options.keys.unwrap_or(Options::KEYS).max(1000);
    let start = || Side::start(Typed, None, options, keys, VALUE_BYTES);
    let sides = [start().await?, start().await?];
    let [remote, embedded] = sides.each_ref().map(|side| &side.cluster);
    let server = embedded.take_over(CLUSTER).start(Map::default()).await?;
    let id = server.node().node();
    embedded.client().build_admin()?.transfer(id.0).await?;
    let clients = [remote.client().build()?, server.client()];

    let table = bench.table("many", "The ways to submit many commands");
    let table = table.note("The client of synod-typed is remote, or in the leader's process.");
    let subjects = ["synod, remote", "synod, in process"];
    let duration = options.duration(bench.pick(800, 300));
    for (case, way) in WAYS {
        for turn in table.turns(case, subjects, bench.passes(3, 2)) {
            let side = &sides[turn.index];
            let client = &clients[turn.index];
            if turn.pass == 0 {
                // The first commands open the sessions.
                measure(side, client, way, duration / 8).await?;
            }
            let [rate, p99] = measure(side, client, way, duration).await?;
            side.each_key(Client::Typed(client.clone()), Side::read)
                .await?;
            let leads = server.node().leader() == Some(id);
            ensure!(leads, "the node in this process no longer leads");
            turn.record([(WRITES, rate), (P99, p99)]);
        }
    }
    Ok(server.shutdown().await?)
}

/// Returns the writes a second, and the 99th percentile of single writes.
async fn measure(
    side: &Side,
    client: &synod::Client<Map>,
    way: Way,
    duration: Duration,
) -> Result<[f64; 2]> {
    let start = Instant::now();
    let mut pairs = side.pairs();
    let mut writes = 0;
    match way {
        Way::Tasks(tasks) => {
            let client = Client::Typed(client.clone());
            let write =
                async |task, round| side.write(&client, side.key_of(task, tasks, round)).await;
            let pass = load::run(tasks, Until::Elapsed(duration), write).await?;
            return Ok([pass.rate(), pass.latency_ms(99)]);
        }
        Way::InOrder => {
            let pairs =
                std::iter::from_fn(|| (start.elapsed() < duration).then(|| pairs.next())?);
            let commands = pairs.map(|(key, value)| Command::Put { key, value });
            let mut results = client.submit_all(commands);
            while results.try_next().await?.is_some() {
                writes += 1;
            }
        }
        Way::Items(items) => {
            while start.elapsed() < duration {
                let command = Command::PutAll(pairs.by_ref().take(items).collect());
                client.submit(command).await?;
                writes += items;
            }
        }
    }
    Ok([writes as f64 / start.elapsed().as_secs_f64(), f64::NAN])
}
