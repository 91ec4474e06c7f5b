//! A store of your own: two methods, and the conformance suite.
#![allow(clippy::print_stdout, reason = "an example")]

use std::collections::HashMap;

use async_trait::async_trait;
use synod_store::{Bytes, Linearizable, Record, Store, StoreError, conform};
use tokio::sync::Mutex;

/// A stand-in for an object store with a conditional put. It tells no time.
#[derive(Default)]
struct Bucket(Mutex<HashMap<String, Record>>);

#[async_trait]
impl Store for Bucket {
    type Strength = Linearizable;

    async fn read(&self, name: &str) -> Result<Record, StoreError> {
        Ok(self.0.lock().await.get(name).cloned().unwrap_or_default())
    }

    async fn write(&self, name: &str, expected: u64, value: Bytes) -> Result<bool, StoreError> {
        let mut records = self.0.lock().await;
        let record = records.entry(name.into()).or_default();
        let is_unchanged = record.version == expected;
        if is_unchanged {
            record.version += 1;
            record.value = value;
        }
        Ok(is_unchanged)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    conform::check(&Bucket::default()).await?;
    println!("the store conforms");
    Ok(())
}
