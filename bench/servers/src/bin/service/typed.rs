//! The cost of typed commands: one service as `Replicated` and as a `StateMachine` over bytes.
//!
//! Each has three nodes with write-ahead logs and TCP, and a client over TCP, all in this process.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes};
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use synod::core::{Chunks, LogIndex, StateMachine, StateMachineError};
use synod::{ClientBuilder, ReadLevel, Replicated, ServerBuilder};
use synod_bench::load::{self, Until};
use synod_bench::{Bench, Metric, Result};
use synod_bench_servers::in_process;

use crate::options::Options;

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

pub async fn run(bench: &Bench, options: &Options) -> Result {
    let data = tempfile::TempDir::with_prefix_in("synod-bench-", &options.data)?;
    let plain = |server: ServerBuilder| server.node(|node| node.snapshot_on_request());
    let (nodes, addresses) = in_process("typed", &data)?;
    let _typed = try_join_all(nodes.map(|it| plain(it).start(Stock::default()))).await?;
    let typed = ClientBuilder::new("typed", addresses).build::<Stock>()?;
    let (nodes, addresses) = in_process("raw", &data)?;
    let _raw = try_join_all(nodes.map(|it| plain(it).start_raw(RawStock::default()))).await?;
    let raw = ClientBuilder::new("raw", addresses).build_raw()?;
    let totals = async || {
        let mut total = raw.query_at(Bytes::new(), ReadLevel::Linearizable).await?;
        Result::Ok([typed.query(&()).await?, total.get_i64()])
    };

    let table = bench.table("typed", "Commands as serde types, and as bytes");
    let table = table.note("Both run on synod::Server. Times are for one command.");
    // This also waits for the elections.
    let mut expected = totals().await?;
    for clients in [64, 1024] {
        let items = Vec::from_iter((0..clients).map(|number| format!("item-{number:07}")));
        let subjects = ["synod typed", "bytes"];
        for turn in table.turns(format!("{clients} clients"), subjects, bench.passes(11, 3)) {
            let add = async |client: usize, _| {
                let item = items[client].clone();
                if turn.index == 0 {
                    typed.submit(Add { item, count: 1 }).await?;
                } else {
                    let command = [&1_i64.to_be_bytes(), item.as_bytes()].concat();
                    raw.submit(command.into()).await?.get_i64();
                }
                Ok(())
            };
            let pass = load::run(clients, Until::Rounds(COMMANDS / clients), add).await?;
            expected[turn.index] += COMMANDS as i64;
            turn.record([
                (Metric::lower("CPU, µs"), pass.micros_each(pass.own_cpu)),
                (Metric::lower("elapsed, µs"), 1e6 / pass.rate()),
            ]);
        }
    }
    assert_eq!(totals().await?, expected, "each command is applied once");
    Ok(())
}
