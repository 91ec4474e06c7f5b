//! A store of your own: two methods, the conformance suite, and a job under a lock.
#![allow(
    clippy::print_stdout,
    clippy::std_instead_of_alloc,
    clippy::std_instead_of_core,
    reason = "an example"
)]

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use synod_lock::backend::Record;
use synod_lock::{Linearizable, LockStore, ServerError, TokioClock, conform};
use tokio::sync::Mutex;

/// A stand-in for an object store with a conditional put. It tells no time.
#[derive(Default)]
struct Bucket(Mutex<HashMap<String, Record>>);

#[async_trait]
impl LockStore for Bucket {
    type Strength = Linearizable;

    async fn read(&self, name: &str) -> Result<Record, ServerError> {
        Ok(self.0.lock().await.get(name).cloned().unwrap_or_default())
    }

    async fn write(&self, name: &str, expected: u64, value: Bytes) -> Result<bool, ServerError> {
        let mut records = self.0.lock().await;
        let record = records.entry(name.into()).or_default();
        let is_unchanged = record.version == expected;
        if is_unchanged {
            (record.version, record.value) = (expected + 1, value);
        }
        Ok(is_unchanged)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    conform::store(Bucket::default(), TokioClock::new()).await?;

    let (locks, renewals) = synod_lock::open(Bucket::default(), TokioClock::new());
    renewals.on_own_thread()?;
    let held = locks.acquire("report", Duration::from_secs(30)).await?;
    println!("{}", locks.status("report").await?[0]);
    held.run(async |fence| println!("writing with token {}", fence.token()))
        .await?;
    Ok(())
}
