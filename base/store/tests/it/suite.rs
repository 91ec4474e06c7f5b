//! The suite accepts our stores, and finds planted bugs.

use std::sync::Arc;

use synod_store::conform::check;
use synod_store::{Bytes, FileStore, Linearizable, MemoryStore, Record, Store, StoreError};

#[tokio::test]
async fn the_stores_conform() {
    check(&MemoryStore::default()).await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    check(&FileStore::open(&directory).unwrap()).await.unwrap();
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    ChecksBeforeItWrites,
    TakesAnEqualValueForItsOwn,
    TakesEmptyForAbsent,
    IgnoresCase,
    ListsFromTheName,
}

struct Buggy(MemoryStore, Bug);

impl Buggy {
    fn name(&self, name: &str) -> String {
        match self.1 {
            Bug::IgnoresCase => name.to_lowercase(),
            _ => name.into(),
        }
    }
}

#[async_trait::async_trait]
impl Store for Buggy {
    type Strength = Linearizable;

    async fn read(&self, name: &str) -> Result<Record, StoreError> {
        let record = self.0.read(&self.name(name)).await?;
        let is_absent = self.1 == Bug::TakesEmptyForAbsent && record.value.is_empty();
        Ok(if is_absent { Record::default() } else { record })
    }

    async fn write(&self, name: &str, mut expected: u64, value: Bytes) -> Result<bool, StoreError> {
        let record = self.read(name).await?;
        if self.1 == Bug::ChecksBeforeItWrites && record.version == expected {
            tokio::task::yield_now().await;
            expected = self.read(name).await?.version;
        }
        let is_own = self.1 == Bug::TakesAnEqualValueForItsOwn && record.value == value;
        let is_next = record.version.checked_sub(1) == Some(expected);
        Ok(is_own && is_next || self.0.write(&self.name(name), expected, value).await?)
    }

    async fn names(&self, after: &str, limit: usize) -> Result<Vec<Arc<str>>, StoreError> {
        let skipped = usize::from(self.1 == Bug::ListsFromTheName);
        self.0.names(&after[..after.len() - skipped], limit).await
    }
}

#[tokio::test]
async fn the_suite_finds_planted_bugs() {
    for (bug, rule) in [
        (Bug::ChecksBeforeItWrites, "one of concurrent writes"),
        (
            Bug::TakesAnEqualValueForItsOwn,
            "a write for an earlier version",
        ),
        (Bug::TakesEmptyForAbsent, "an empty value"),
        (Bug::IgnoresCase, "names are compared"),
        (Bug::ListsFromTheName, "a list has"),
    ] {
        let violation = check(&Buggy(MemoryStore::default(), bug))
            .await
            .unwrap_err();
        assert!(violation.rule.starts_with(rule), "{bug:?}: {violation}");
    }
}
