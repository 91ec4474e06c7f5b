//! Tests of the log with the conformance suite for storages, on simulated files.

use std::sync::Arc;

use futures::executor::block_on;
use synod_core::Storage;
use synod_core::conform::{self, ReopenStorage};
use synod_core::io::StorageError;
use synod_core::machine::{Batch, Rng};
use synod_core::replicated_log::LogRecord;
use synod_node::wal::sim_files::{Fault, SimFiles};
use synod_node::wal::{PlantedBug, Wal, WalConfig};

use crate::wal_support::sim_files;

/// Logs in a simulated directory, which can lose power.
struct Simulated {
    files: SimFiles,
    rng: Rng,
    plant: Option<PlantedBug>,
}

impl Simulated {
    fn new(seed: u64, plant: Option<PlantedBug>) -> Self {
        Self {
            files: sim_files(seed),
            rng: Rng::new(seed),
            plant,
        }
    }

    fn open(&self) -> Result<Wal, StorageError> {
        let mut config = WalConfig::builder().segment_bytes(16 << 10);
        if let Some(plant) = self.plant {
            config = config.plant(plant);
        }
        Wal::open_on(Arc::new(self.files.clone()), config.build().unwrap()).map(|(wal, _)| wal)
    }
}

#[async_trait::async_trait]
impl ReopenStorage for Simulated {
    type Storage = Wal;

    async fn fresh(&mut self) -> Result<Wal, StorageError> {
        self.files = sim_files(self.rng.next_u64());
        self.open()
    }

    /// Without a planted bug, the log must survive a power loss each time. With one, only the
    /// process ends, so that the suite must detect the bug by its own means.
    async fn reopen(&mut self) -> Result<Wal, StorageError> {
        if self.plant.is_none() {
            self.files = self.files.power_loss(&mut self.rng);
        }
        self.open()
    }

    async fn reopen_after_power_loss(&mut self) -> Result<Option<Wal>, StorageError> {
        self.files = self.files.power_loss(&mut self.rng);
        self.open().map(Some)
    }

    async fn crash(
        &mut self,
        storage: Wal,
        records: Batch<LogRecord>,
    ) -> Result<bool, StorageError> {
        let operation = self.files.operations() + self.rng.below(4);
        self.files.fault_at(operation, Fault::Crash);
        // The write may have completed before the crash.
        drop(storage.write(records).await);
        Ok(true)
    }
}

#[test]
fn a_log_that_loses_power_conforms() {
    for seed in 0..2 {
        let report = block_on(conform::storage(Simulated::new(seed, None), seed)).unwrap();
        assert_eq!(report.skipped, [""; 0]);
        assert!(report.checked.contains(&conform::rule::SYNCED));
    }
}

#[test]
fn the_suite_notices_a_log_that_does_not_sync() {
    for plant in [PlantedBug::SkipSync, PlantedBug::AckBeforeSync] {
        let planted = Simulated::new(1, Some(plant));
        match block_on(conform::storage(planted, 1)) {
            Ok(_) => panic!("{plant:?} went unnoticed"),
            Err(violation) => assert_eq!(violation.rule, conform::rule::SYNCED, "{violation}"),
        }
    }
}
