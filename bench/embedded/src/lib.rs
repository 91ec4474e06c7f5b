//! What the nodes of all subjects share: each is a process that puts a load on its own store.
//!
//! The program `embedded` writes a [`Request`] as a line of JSON to the input of a node, and reads
//! a [`Reply`] from its output. A node ends with its input.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_bench::load::{self, Pass, Until};
use synod_bench::{Result, ensure};

/// The time in which a cluster must have a leader.
pub const START: Duration = Duration::from_secs(60);

/// With their values, these keys are about 1 MB.
const KEYS: usize = 10_000;
const VALUE_BYTES: usize = 100;

/// The command line of a node.
#[derive(Debug, clap::Parser)]
pub struct Place {
    /// The kind of store.
    pub kind: String,
    /// The position of this node, from 0.
    pub position: usize,
    /// Two addresses for each node.
    pub addresses: Vec<String>,
}

/// What a read guarantees.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Level {
    /// A quorum confirms the leader.
    Linearizable,
    /// The leader relies on its lease.
    Lease,
    /// The node reads its own state.
    Local,
}

/// What a node is asked to do.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Says only whether it leads.
    Role,
    /// Writes each key once.
    Fill,
    /// Writes with this many requests in flight, and then verifies every key.
    Write(usize, Duration),
    /// Reads with this many requests in flight, and verifies every value.
    Read(Level, usize, Duration),
}

/// The answer to a [`Request`].
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Reply {
    /// Whether the node led afterwards.
    pub leads: bool,
    /// The requests a second.
    pub rate: f64,
    /// The 99th percentile of their latency.
    pub p99_ms: f64,
}

/// A replicated map, as the program that embeds it calls it.
#[expect(async_fn_in_trait, reason = "the load runs on one task")]
pub trait Store {
    /// Returns whether this node leads all three voters.
    async fn leads(&self) -> bool;
    /// Stores a value durably on a majority.
    async fn put(&self, key: String, value: Vec<u8>) -> Result;
    /// Returns the value of a key.
    async fn get(&self, key: String, level: Level) -> Result<Option<impl AsRef<[u8]>>>;
}

/// Answers the requests on the input.
pub async fn serve(store: impl Store) -> Result {
    let load = Load {
        store,
        versions: vec![Cell::new(0); KEYS],
    };
    // The store runs on the workers of the runtime, so this thread may block.
    for line in io::stdin().lines() {
        let pass = load.run(serde_json::from_str(&line?)?).await?;
        let reply = Reply {
            leads: load.store.leads().await,
            rate: pass.as_ref().map_or(0.0, Pass::rate),
            p99_ms: pass.map_or(0.0, |pass| pass.latency_ms(99)),
        };
        println!("{}", serde_json::to_string(&reply)?);
    }
    Ok(())
}

struct Load<S> {
    store: S,
    /// The number of writes of each key.
    versions: Vec<Cell<u64>>,
}

impl<S: Store> Load<S> {
    async fn run(&self, request: Request) -> Result<Option<Pass>> {
        let each_key = Until::Rounds(KEYS / 100);
        Ok(Some(match request {
            Request::Role => return Ok(None),
            Request::Fill => self.write(100, each_key).await?,
            Request::Write(workers, time) => {
                let pass = self.write(workers, Until::Elapsed(time)).await?;
                self.read(Level::Local, 100, each_key).await?;
                pass
            }
            Request::Read(level, workers, time) => {
                self.read(level, workers, Until::Elapsed(time)).await?
            }
        }))
    }

    async fn write(&self, workers: usize, until: Until) -> Result<Pass> {
        load::run(workers, until, async |worker, round| {
            let key = key_of(worker, workers, round);
            self.versions[key].update(|version| version + 1);
            self.store.put(name(key), self.value(key).into()).await
        })
        .await
    }

    async fn read(&self, level: Level, workers: usize, until: Until) -> Result<Pass> {
        load::run(workers, until, async |worker, round| {
            let key = key_of(worker, workers, round);
            let found = self.store.get(name(key), level).await?;
            let is_right = found.is_some_and(|found| found.as_ref() == self.value(key));
            ensure!(is_right, "{} does not have its last value", name(key));
            Ok(())
        })
        .await
    }

    fn value(&self, key: usize) -> [u8; VALUE_BYTES] {
        let mut value = [b'.'; VALUE_BYTES];
        value[..8].copy_from_slice(&(key as u64).to_le_bytes());
        value[8..16].copy_from_slice(&self.versions[key].get().to_le_bytes());
        value
    }
}

/// Each worker has keys of its own, so the last value of a key is known.
fn key_of(worker: usize, workers: usize, round: usize) -> usize {
    worker + workers * (round % (KEYS / workers))
}

fn name(key: usize) -> String {
    format!("key-{key:05}")
}
