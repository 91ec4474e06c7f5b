//! A storage under test, together with the expected content.

use alloc::format;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::mem;
use std::sync::Mutex;

use super::factories::ReopenStorage;
use super::{Report, Violation, rule, violation};
use crate::io::{Storage, StorageError};
use crate::machine::{Batch, LogIndex};
use crate::replicated_log::{
    Entries, Entry, LogLoad, LogLoaded, LogRecord, MemoryLog, Restored, SnapshotId, Stamp,
};
use crate::sync::lock;

pub(super) type Checked<T = ()> = Result<T, Violation>;

/// The limit of the loads that read all data, in bytes.
const CHUNK: usize = 4096;

/// The storage under test and its expected content. Violations name the current rule.
pub(super) struct Rig<F: ReopenStorage> {
    /// Dropped before the factory, which may remove its files.
    storage: Option<F::Storage>,
    pub(super) factory: F,
    pub(super) image: MemoryLog,
    pub(super) rule: &'static str,
    /// The rules whose checks have begun.
    pub(super) report: Report,
    /// The steps since the storage was empty.
    steps: Mutex<Vec<Step>>,
}

/// A step of a check. Records are steps of their own, so that a write can shrink.
#[derive(Clone)]
pub(super) enum Step {
    /// A record of the next `Write` or `Crash`.
    Record(LogRecord),
    Write,
    Crash,
    Reopen,
    PowerLoss,
    Load(LogLoad),
}

impl<F: ReopenStorage> Rig<F> {
    pub(super) fn new(factory: F) -> Self {
        Self {
            factory,
            image: MemoryLog::new(),
            storage: None,
            rule: rule::EMPTY,
            report: Report::default(),
            steps: Mutex::default(),
        }
    }

    pub(super) fn take_steps(&self) -> Vec<Step> {
        mem::take(&mut lock(&self.steps))
    }

    fn trace(&self, step: Step) {
        lock(&self.steps).push(step);
    }

    pub(super) fn broken(&self, what: impl Into<alloc::string::String>) -> Violation {
        violation(self.rule, what)
    }

    fn worked<T>(&self, what: &str, result: Result<T, StorageError>) -> Checked<T> {
        result.map_err(|error| self.broken(format!("{what} failed: {error}")))
    }

    /// Creates an empty storage for the checks of `rule`.
    pub(super) async fn fresh(&mut self, rule: &'static str) -> Checked {
        self.rule = rule;
        self.report.checked.push(rule);
        self.take_steps();
        self.storage = None;
        self.image = MemoryLog::new();
        let opened = self.factory.fresh().await;
        self.storage = Some(self.worked("making an empty storage", opened)?);
        let restored = self.restore().await?;
        self.check_restored(&restored, &self.image)
    }

    /// Opens the storage again and checks its whole content.
    pub(super) async fn reopen(&mut self) -> Checked {
        self.trace(Step::Reopen);
        let restored = self.open().await?;
        self.image.restart();
        self.check_restored(&restored, &self.image)?;
        self.check_contents(&self.image).await
    }

    async fn open(&mut self) -> Checked<Restored> {
        self.storage = None;
        let opened = self.factory.reopen().await;
        self.storage = Some(self.worked("opening again", opened)?);
        self.restore().await
    }

    /// Opens the storage again after a power loss and checks its whole content. Returns `false` if
    /// the factory cannot lose power.
    pub(super) async fn lose_power(&mut self) -> Checked<bool> {
        self.trace(Step::PowerLoss);
        self.storage = None;
        let opened = self.factory.reopen_after_power_loss().await;
        let Some(storage) = self.worked("opening again after a power loss", opened)? else {
            return Ok(false);
        };
        self.storage = Some(storage);
        let restored = self.restore().await?;
        self.image.restart();
        self.check_restored(&restored, &self.image)?;
        self.check_contents(&self.image).await?;
        Ok(true)
    }

    /// Crashes during a write, finds the prefix of `batch` that the storage has, and continues with
    /// it. Returns `false` if the factory cannot crash.
    pub(super) async fn crash(&mut self, batch: Batch<LogRecord>) -> Checked<bool> {
        lock(&self.steps).extend(batch.iter().cloned().map(Step::Record));
        self.trace(Step::Crash);
        let storage = self.storage.take().expect("opened by fresh or reopen");
        let crashed = self.factory.crash(storage, batch.clone()).await;
        if !self.worked("the crash", crashed)? {
            return Ok(false);
        }

        let restored = self.open().await?;
        let mut prefix = self.image.clone();
        let mut records = batch.iter();
        loop {
            let mut found = prefix.clone();
            found.restart();
            if self.check_restored(&restored, &found).is_ok()
                && self.check_contents(&found).await.is_ok()
            {
                self.image = found;
                return Ok(true);
            }
            let Some(record) = records.next() else {
                let what = format!("after a crash in {batch:?} a start finds {restored:?}");
                return Err(self.broken(what));
            };
            prefix
                .apply(record.clone())
                .expect("the suite writes valid records");
        }
    }

    async fn restore(&mut self) -> Checked<Restored> {
        let restored = self.storage().restore().await;
        self.returned("restore", restored)
    }

    /// Handles the result of a call that may have changed the durable data.
    fn returned<T>(&mut self, what: &str, result: Result<T, StorageError>) -> Checked<T> {
        if self.rule == rule::SYNCED {
            let noted = self.factory.note_durable_data();
            self.worked("noting the durable data", noted)?;
        }
        self.worked(what, result)
    }

    pub(super) fn storage(&self) -> &F::Storage {
        self.storage.as_ref().expect("opened by fresh or reopen")
    }

    /// Returns whether the contract allows this write now.
    pub(super) fn may_write(&self, batch: &Batch<LogRecord>) -> bool {
        let mut image = self.image.clone();
        let mut records = batch.iter().cloned();
        !batch.is_empty() && records.all(|record| image.apply(record).is_ok())
    }

    pub(super) async fn write(&mut self, records: impl IntoIterator<Item = LogRecord>) -> Checked {
        let batch: Batch<LogRecord> = records.into_iter().collect();
        self.note(&batch);
        let written = self.storage().write(batch).await;
        self.returned("write", written)
    }

    /// Writes, and checks the whole content before and after a restart.
    pub(super) async fn round_trip(
        &mut self,
        records: impl IntoIterator<Item = LogRecord>,
    ) -> Checked {
        self.write(records).await?;
        self.check_contents(&self.image).await?;
        self.reopen().await
    }

    /// Applies a write to the expected content.
    pub(super) fn note(&mut self, batch: &Batch<LogRecord>) {
        for record in batch.iter() {
            self.trace(Step::Record(record.clone()));
            self.image
                .apply(record.clone())
                .expect("the suite writes valid records");
        }
        self.trace(Step::Write);
    }

    /// Compares the data of a start with `image`.
    fn check_restored(&self, found: &Restored, image: &MemoryLog) -> Checked {
        let expected = image.restored(usize::MAX);
        self.same("state", &found.state, &expected.state)?;
        self.same("snapshot", &found.snapshot, &expected.snapshot)?;
        self.same("staged", &found.staged, &expected.staged)?;
        self.same("compacted", &found.compacted, &expected.compacted)?;
        self.same("runs", &found.runs, &expected.runs)?;
        self.same("configs", &found.configs, &expected.configs)?;
        if flat(&expected.tail).ends_with(&flat(&found.tail)) {
            return Ok(());
        }
        let tail = &found.tail;
        Err(self.broken(format!("the tail {tail:?} differs from the end of the log")))
    }

    fn same<T: PartialEq + Debug>(&self, field: &str, found: T, due: T) -> Checked {
        if found == due {
            return Ok(());
        }
        Err(self.broken(format!("`Restored::{field}` is {found:?}, not {due:?}")))
    }

    async fn load(&self, load: &LogLoad) -> Checked<Option<LogLoaded>> {
        self.trace(Step::Load(load.clone()));
        let answer = self.storage().load(load.clone()).await;
        self.worked("load", answer)
    }

    /// Repeats the check that a load was part of, if the load is still valid.
    pub(super) async fn check(&self, load: &LogLoad) -> Checked {
        let image = &self.image;
        let size = image.snapshot().map_or(0, |meta| meta.size);
        match *load {
            LogLoad::Entries {
                after,
                through,
                max_bytes,
            } => _ = self.check_load(image, after, through, max_bytes).await?,
            LogLoad::Snapshot { offset, .. } if offset > size => {}
            LogLoad::Snapshot { id, offset, .. } => _ = self.check_chunk(image, id, offset).await?,
        }
        Ok(())
    }

    /// Loads all data and compares it with `image`.
    pub(super) async fn check_contents(&self, image: &MemoryLog) -> Checked {
        for (first, last) in ranges(image) {
            let mut after = first.previous();
            while after < last {
                after = self.check_load(image, after, last, CHUNK).await?;
            }
        }

        if let Some(meta) = image.snapshot() {
            let mut offset = 0;
            while let len @ 1.. = self.check_chunk(image, meta.id, offset).await? {
                offset += len;
            }
        }
        Ok(())
    }

    /// Loads entries and compares them. Returns the last loaded entry.
    pub(super) async fn check_load(
        &self,
        image: &MemoryLog,
        after: LogIndex,
        through: LogIndex,
        max_bytes: usize,
    ) -> Checked<LogIndex> {
        let load = LogLoad::Entries {
            after,
            through,
            max_bytes,
        };
        let all = image.load(&LogLoad::Entries {
            after,
            through,
            max_bytes: usize::MAX,
        });
        match (self.load(&load).await?, all) {
            (None, None) => Ok(after),
            (
                Some(LogLoaded::Entries { before, runs }),
                Some(LogLoaded::Entries {
                    before: term,
                    runs: all,
                }),
            ) => {
                let (found, all) = (flat(&runs), flat(&all));
                let weight: usize = found.iter().map(|(_, _, entry)| entry.weight()).sum();
                let fits = weight <= max_bytes || found.len() == 1;
                if before != term {
                    return Err(
                        self.broken(format!("{load:?} has {before:?} before, not {term:?}"))
                    );
                }
                if found.is_empty() || !all.starts_with(&found) {
                    return Err(self.broken(format!("{load:?} answers with {runs:?}")));
                }
                if !fits {
                    return Err(self.broken(format!("{load:?} answers with {weight} bytes")));
                }
                Ok(after.plus(found.len() as u64))
            }
            (found, all) => Err(self.broken(format!("{load:?} finds {found:?}, not {all:?}"))),
        }
    }

    /// Loads a chunk of a snapshot and compares it. Returns its length, which is 0 at the end and
    /// for a snapshot that is not current.
    pub(super) async fn check_chunk(
        &self,
        image: &MemoryLog,
        id: SnapshotId,
        offset: u64,
    ) -> Checked<u64> {
        let load = LogLoad::Snapshot {
            id,
            offset,
            max_bytes: CHUNK,
        };
        let current = image.snapshot().filter(|meta| meta.id == id);
        match (self.load(&load).await?, current) {
            (None, None) => Ok(0),
            (Some(LogLoaded::Snapshot { meta, chunk, .. }), Some(due)) if meta == *due => {
                let contents = image.snapshot_contents().unwrap_or_default();
                let rest = &contents[offset as usize..];
                let len = chunk.len();
                if len > CHUNK || chunk.is_empty() != rest.is_empty() {
                    return Err(self.broken(format!("{load:?} finds {len} bytes of {meta:?}")));
                }
                if !rest.starts_with(&chunk) {
                    return Err(self.broken(format!("{load:?} answers with other bytes")));
                }
                Ok(len as u64)
            }
            (found, due) => Err(self.broken(format!("{load:?} finds {found:?}, not {due:?}"))),
        }
    }
}

/// Returns the ranges without a gap, whatever their terms.
fn ranges(image: &MemoryLog) -> Vec<(LogIndex, LogIndex)> {
    let mut ranges: Vec<(LogIndex, LogIndex)> = Vec::new();
    for run in image.restored(0).runs {
        match ranges.last_mut() {
            Some((_, last)) if last.next() == run.first => *last = run.last,
            _ => ranges.push((run.first, run.last)),
        }
    }
    ranges
}

fn flat(runs: &[Entries]) -> Vec<(LogIndex, Stamp, &Entry)> {
    runs.iter()
        .flat_map(|run| run.iter().map(|(index, entry)| (index, run.stamp(), entry)))
        .collect()
}
