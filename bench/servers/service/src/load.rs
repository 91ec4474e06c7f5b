//! Writes or reads with a fixed number of requests in flight, and their verification.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::task::JoinSet;

use crate::Result;
use crate::client::Client;

const VALUE_BYTES: usize = 100;

/// The length of a key and its value.
pub const PAIR_BYTES: usize = 12 + VALUE_BYTES;

/// The kind of the requests of a pass.
#[derive(Clone, Copy)]
pub enum Work {
    Writes,
    Reads,
}

/// A client, and the number of acknowledged writes of each key.
#[derive(Clone)]
pub struct Load {
    client: Client,
    versions: Arc<[AtomicU64]>,
}

impl Load {
    pub async fn new(client: Client, keys: usize) -> Result<Self> {
        let load = Self {
            client,
            versions: (0..keys).map(|_| AtomicU64::new(0)).collect(),
        };
        load.for_each_key(async |key| load.client.prepare(&name(key)).await)
            .await?;
        Ok(load)
    }

    /// Returns the latency of each request. A key has one writer, so its last value is known.
    pub async fn run_for(
        &self,
        work: Work,
        duration: Duration,
        in_flight: usize,
    ) -> Result<Vec<Duration>> {
        let end = Instant::now() + duration;
        let writers = JoinSet::from_iter((0..in_flight).map(|writer| {
            let load = self.clone();
            async move {
                let mut latencies = Vec::new();
                for key in (writer..load.versions.len()).step_by(in_flight).cycle() {
                    let start = Instant::now();
                    if start >= end {
                        break;
                    }
                    match work {
                        Work::Writes => load.write(key).await?,
                        Work::Reads => load.read(key).await?,
                    }
                    latencies.push(start.elapsed());
                }
                Ok(latencies)
            }
        }));
        let results =
            tokio::time::timeout(duration + Duration::from_secs(60), writers.join_all()).await?;
        Ok(results.into_iter().collect::<Result<Vec<_>>>()?.concat())
    }

    pub async fn write_each_key(&self) -> Result<()> {
        self.for_each_key(async |key| self.write(key).await).await
    }

    /// Checks that each written key has the value of its last acknowledged write.
    pub async fn verify(&self) -> Result<()> {
        self.for_each_key(async |key| self.read(key).await).await
    }

    async fn read(&self, key: usize) -> Result<()> {
        let (name, version) = (name(key), self.versions[key].load(Relaxed));
        let found = self.client.get(&name).await?;
        if version > 0 && found != Some(value(key, version)) {
            return Err(format!("{name} has lost write {version}: its value is {found:?}").into());
        }
        Ok(())
    }

    async fn write(&self, key: usize) -> Result<()> {
        let version = self.versions[key].load(Relaxed) + 1;
        self.client.put(name(key), value(key, version)).await?;
        self.versions[key].store(version, Relaxed);
        Ok(())
    }

    async fn for_each_key(&self, request: impl AsyncFn(usize) -> Result<()>) -> Result<()> {
        let requests = stream::iter(0..self.versions.len()).map(|key| request(key));
        // With tokio's budget, a task with many requests would poll most of them in vain.
        tokio::task::unconstrained(requests.buffer_unordered(1000).try_collect()).await
    }
}

/// Returns the name of a key. The names are scattered, because ascending ones favour ordered maps.
fn name(key: usize) -> String {
    format!("/key{:08x}", (key as u32).wrapping_mul(0x9e37_79b9))
}

fn value(key: usize, version: u64) -> Bytes {
    let mut value = vec![b'v'; VALUE_BYTES];
    value[..8].copy_from_slice(&version.to_be_bytes());
    value[8..16].copy_from_slice(&(key as u64).to_be_bytes());
    value.into()
}
