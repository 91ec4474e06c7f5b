//! The cost of typed commands: one service as `Replicated` and as a `StateMachine` over bytes.
//!
//! Each has three nodes with write-ahead logs and TCP, and a client over TCP, all in this process.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::time::Instant;

use bytes::{Buf as _, Bytes};
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use synod::core::{Chunks, LogIndex, StateMachine, StateMachineError};
use synod::{ClientBuilder, ReadLevel, Replicated, Server, ServerBuilder};
use synod_bench_servers::{own_cpu, percentile};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Many short passes alternate, so a change in the speed of the machine affects both services.
const PASSES: usize = 41;

/// The commands of a pass.
const COMMANDS: usize = 16_384;

#[derive(Default, Serialize, Deserialize)]
struct Stock(BTreeMap<String, i64>);

#[derive(Serialize, Deserialize)]
struct Add {
    item: String,
    count: i64,
}

impl Replicated for Stock {
    type Command = Add;
    type Response = i64;
    type Query = ();
    type Answer = i64;

    fn apply(&mut self, add: Add) -> i64 {
        let count = self.0.entry(add.item).or_default();
        *count += add.count;
        *count
    }

    fn query(&self, (): &()) -> i64 {
        self.0.values().sum()
    }
}

/// The same state, with commands that are a count of 8 bytes and the item.
#[derive(Default)]
struct RawStock(Stock);

impl StateMachine for RawStock {
    fn apply(&mut self, _: LogIndex, command: &Bytes) -> Bytes {
        let mut command = &command[..];
        let count = command.get_i64();
        let item = str::from_utf8(command)
            .expect("the client sends text")
            .into();
        Bytes::copy_from_slice(&self.0.apply(Add { item, count }).to_be_bytes())
    }

    fn query(&self, _: &Bytes) -> Bytes {
        Bytes::copy_from_slice(&self.0.query(&()).to_be_bytes())
    }

    fn snapshot(&self) -> std::result::Result<Chunks, StateMachineError> {
        Err(StateMachineError::new("snapshots are not measured"))
    }

    fn restore(&mut self, _: Chunks) -> std::result::Result<(), StateMachineError> {
        Err(StateMachineError::new("snapshots are not measured"))
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (nodes, client) = cluster("typed", directory.path())?;
    let _typed = try_join_all(nodes.map(|node| node.start(Stock::default()))).await?;
    let typed = client.build::<Stock>()?;
    let (nodes, client) = cluster("raw", directory.path())?;
    let _raw = try_join_all(nodes.map(|node| node.start_raw(RawStock::default()))).await?;
    let raw = client.build_raw()?;

    let add_typed = |client: synod::Client<Stock>, item| async move {
        Ok(client.submit(Add { item, count: 1 }).await?)
    };
    let add_raw = |client: synod::RawClient, item: String| async move {
        let command = [&1_i64.to_be_bytes(), item.as_bytes()].concat();
        Ok(client.submit(command.into()).await?.get_i64())
    };
    println!(
        "| clients | time | bytes, µs | typed, µs | typed ÷ bytes | quartiles |\n|--:|---|--:|--:|--:|--:|"
    );
    let mut submitted = 0;
    for clients in [64, 1024] {
        let mut passes = Vec::new();
        for _ in 0..PASSES {
            passes.push((
                pass(clients, &raw, add_raw).await?,
                pass(clients, &typed, add_typed).await?,
            ));
            submitted += COMMANDS as i64;
        }
        for (at, time) in ["CPU", "elapsed"].into_iter().enumerate() {
            let raw = percentile(passes.iter().map(|(raw, _)| raw[at]), 50);
            let typed = percentile(passes.iter().map(|(_, typed)| typed[at]), 50);
            let ratios = passes.iter().map(|(raw, typed)| typed[at] / raw[at]);
            let [low, ratio, high] =
                [25, 50, 75].map(|percent| percentile(ratios.clone(), percent));
            println!(
                "| {clients} | {time} | {raw:.2} | {typed:.2} | {ratio:.3} | {low:.2} to {high:.2} |"
            );
        }
    }
    let mut raw_total = raw.query_at(Bytes::new(), ReadLevel::Linearizable).await?;
    assert_eq!(
        [raw_total.get_i64(), typed.query(&()).await?],
        [submitted; 2],
        "each command is applied once"
    );
    Ok(())
}

fn cluster(name: &'static str, directory: &Path) -> Result<([ServerBuilder; 3], ClientBuilder)> {
    let bound = [(); 6].map(|()| TcpListener::bind("127.0.0.1:0"));
    let addresses = bound
        .into_iter()
        .map(|port| Ok(port?.local_addr()?.to_string()))
        .collect::<Result<Vec<_>>>()?;
    let (peers, servers) = addresses.split_at(3);
    let list = |all: &[String]| format!("1={},2={},3={}", all[0], all[1], all[2]);
    let nodes = [1, 2, 3].map(|id| {
        Server::builder(name, id)
            .peers(list(peers))
            .clients(&servers[id as usize - 1])
            .data(directory.join(format!("{name}-{id}")))
            .node(|node| node.snapshot_on_request())
            .found(true)
    });
    Ok((nodes, ClientBuilder::new(name, list(servers))))
}

/// Returns the CPU time and the elapsed time for one command, in µs.
async fn pass<C, F>(clients: usize, client: &C, add: fn(C, String) -> F) -> Result<[f64; 2]>
where
    C: Clone + Send + 'static,
    F: Future<Output = Result<i64>> + Send + 'static,
{
    let cpu_before = own_cpu();
    let start = Instant::now();
    let tasks = tokio::task::JoinSet::from_iter((0..clients).map(|number| {
        let (client, item) = (client.clone(), format!("item-{number:07}"));
        async move {
            for _ in 0..COMMANDS / clients {
                add(client.clone(), item.clone()).await?;
            }
            Ok(())
        }
    }));
    tasks.join_all().await.into_iter().collect::<Result<()>>()?;
    let seconds = [own_cpu() - cpu_before, start.elapsed().as_secs_f64()];
    Ok(seconds.map(|seconds| seconds * 1e6 / COMMANDS as f64))
}
