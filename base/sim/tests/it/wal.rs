//! The write-ahead log of `synod-node` in a simulated cluster. Its files lose and reorder data that
//! was not synced, crash at any operation, fail, and are damaged.

extern crate alloc;

use alloc::sync::Arc;

use synod_core::NodeId;
use synod_core::io::StorageError;
use synod_core::machine::{Batch, Rng};
use synod_core::replicated_log::{LogLimits, LogLoad, LogLoaded, LogRecord, MemoryLog, Restored};
use synod_node::wal::sim_files::{Fault, SimFiles};
use synod_node::wal::{Engine, WalConfig};
use synod_raft::Raft;
use synod_sim::{
    Budget, Campaign, Device, Kv, LogUnderTest, Plan, Simulation, Start, SystemUnderTest,
};

#[derive(Debug)]
struct Wal {
    files: SimFiles,
    engine: Option<Engine>,
    /// Whether a bit was flipped since the last start.
    rotten: bool,
}

impl Wal {
    fn config() -> WalConfig {
        let config = WalConfig::builder().segment_bytes(4_096).tail_bytes(500);
        config.build().expect("these settings are valid")
    }

    fn engine(&mut self) -> Result<&mut Engine, StorageError> {
        let closed = || StorageError::Failed("it is not open".into());
        self.engine.as_mut().ok_or_else(closed)
    }
}

impl Device for Wal {
    fn open(&mut self) -> Result<Restored, StorageError> {
        let (engine, report) = Engine::open(Arc::new(self.files.clone()), Self::config())?;
        if core::mem::take(&mut self.rotten)
            && let Some(repair) = report.repaired
        {
            // No later batch proves that the last one was durable. The log therefore treats damage
            // to it as a torn write, removes it and reports that. An operator who knows of the
            // damage acts on the report.
            return Err(StorageError::Failed(repair.to_string()));
        }
        self.engine.insert(engine).restored()
    }

    fn write(&mut self, records: Batch<LogRecord>) -> Result<(), StorageError> {
        let engine = self.engine()?;
        engine.write(records)?;
        engine.collect()
    }

    fn load(&mut self, load: LogLoad) -> Result<Option<LogLoaded>, StorageError> {
        self.engine()?.reader().load(&load)
    }

    fn crash(&mut self, under_way: Batch<LogRecord>, rng: &mut Rng) {
        let operation = self.files.operations() + rng.below(5);
        self.files.fault_at(operation, Fault::Crash);
        let _ = self.write(under_way);
        self.engine = None;
        self.files = self.files.power_loss(rng);
    }

    fn fail_next_write(&mut self, rng: &mut Rng) -> bool {
        let fault = if rng.chance(500_000) {
            Fault::Fail
        } else {
            Fault::Full
        };
        let operation = self.files.operations() + rng.below(2);
        self.files.fault_at(operation, fault);
        true
    }

    fn damage(&mut self, rng: &mut Rng) -> bool {
        let mut files = self.files.files();
        files.retain(|(_, len)| *len > 0);
        let Some((name, len)) = rng.pick(&files).cloned() else {
            return false;
        };
        let bit = u8::try_from(rng.below(8)).unwrap_or(0);
        self.files.flip(&name, rng.below(len), bit);
        self.rotten = true;
        true
    }
}

struct OnWal;

impl SystemUnderTest for OnWal {
    type Machine = Raft;
    type Disk = MemoryLog;

    fn start(&self, start: Start<'_>) -> Raft {
        let limits = LogLimits {
            retained_entries: 20,
            log_bytes: 2_000,
            ..LogLimits::default()
        };
        crate::cluster::raft(start, limits)
    }

    fn budget(&self, voters: usize) -> Budget {
        Budget {
            lost_disks: (voters - 1) / 2,
            ..Budget::default()
        }
    }

    /// Each start adds a record and reads all earlier ones, so a seed with thousands of restarts takes minutes.
    fn adjust_plan(&self, plan: &mut Plan) {
        let downtime = &mut plan.faults.downtime;
        downtime.high = downtime.high.max(400_000_000);
    }

    fn device(&self, _: NodeId, seed: u64) -> Option<Box<dyn Device>> {
        Some(Box::new(Wal {
            files: SimFiles::new(seed),
            engine: None,
            rotten: false,
        }))
    }
}

impl LogUnderTest for OnWal {}

#[test]
fn the_write_ahead_log_keeps_what_it_promises() {
    let campaign = Campaign::from_env("write-ahead", synod_testkit::cases!(1, 30));
    let summary = campaign.run(&Simulation::new(OnWal, Kv));
    println!("{summary}");
    assert!(summary.failure.is_none(), "see above");
    // A single repeated seed need not reach all rare events.
    if summary.seeds >= 30 {
        assert!(summary.marks.get("restarts") > 100);
    }
}
