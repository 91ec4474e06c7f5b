//! The steps of a check of a storage. They are data, so that a failed check can shrink.

use alloc::vec::Vec;

use crate::machine::LogIndex;
use crate::replicated_log::{LogLoad, LogRecord, MemoryLog, SnapshotId, SnapshotSource};

/// A step of a check. Each restart also compares the whole content.
#[derive(Clone)]
pub(super) enum Step {
    /// A record of the next write or crash.
    Record(LogRecord),
    /// A write, and the load that runs during it.
    Write(Option<LogLoad>),
    Crash,
    Reopen,
    PowerLoss,
    Load(LogLoad),
    LoadAll,
}

/// The limit of the loads that read all data, in bytes.
pub(super) const CHUNK: usize = 4096;

/// A sequence of steps under construction, and the content that it leaves.
#[derive(Default)]
pub(super) struct Script {
    pub(super) steps: Vec<Step>,
    pub(super) image: MemoryLog,
}

impl Script {
    pub(super) fn push(&mut self, step: Step) {
        match step.clone() {
            Step::Record(record) => self.image.apply(record).expect("a script is valid"),
            Step::Reopen | Step::PowerLoss => self.image.restart(),
            _ => {}
        }
        self.steps.push(step);
    }

    pub(super) fn write(&mut self, records: impl IntoIterator<Item = LogRecord>) {
        for record in records {
            self.push(Step::Record(record));
        }
        self.push(Step::Write(None));
    }

    /// Writes, and checks the whole content before and after a restart.
    pub(super) fn round_trip(&mut self, records: impl IntoIterator<Item = LogRecord>) {
        self.write(records);
        self.push(Step::LoadAll);
        self.push(Step::Reopen);
    }
}

pub(super) const fn entries(after: u64, through: u64, max_bytes: usize) -> LogLoad {
    LogLoad::Entries {
        after: LogIndex(after),
        through: LogIndex(through),
        max_bytes,
    }
}

pub(super) const fn chunk_at(id: SnapshotId, offset: u64) -> LogLoad {
    LogLoad::Snapshot {
        id,
        offset,
        max_bytes: CHUNK,
    }
}

/// The chunks of a taken snapshot must be durable only once a later record activates it.
pub(super) fn needs_sync(record: &LogRecord) -> bool {
    !matches!(record, LogRecord::Stage { lane, .. } if *lane == SnapshotSource::Taken)
}
