//! Damage in the logs of stopped nodes.

use std::fs;
use std::sync::Arc;

use synod::bytes::Bytes;
use synod::node::wal::{Inspection, OsDirectory, WalConfig};
use synod_core::frame::read_frame;

use super::super::run::{Result, Subject};
use super::Hosts;
use crate::trial;

impl Hosts<'_> {
    /// Flips one bit in the log of each node, and garbles a record of `node`.
    pub(super) async fn damage_logs(&mut self, node: u64) -> Result {
        if !self.has_files {
            return Ok(());
        }
        for host in 1..=3 {
            self.stop(host).await?;
        }
        self.await_threads().await;
        for host in 1..=3 {
            self.damage_record(host, 1 << self.run.below(8), usize::MAX)?;
        }
        self.damage_record(node, 0xff, 20)?;
        if !self.can_mend(node)? {
            // The record is older than the snapshot, or within the transfer of one.
            self.lose_disk(node).await;
        } else if !matches!(self.run.soak.subject, Subject::Memory) {
            // The database is ahead of the rest of the log.
            self.lose_database(node).await;
        }
        Ok(())
    }

    /// Tries it on a copy, so that the server still finds the damage.
    fn can_mend(&self, node: u64) -> Result<bool> {
        let copy = trial::directory("mend");
        for file in fs::read_dir(self.path(node, "log"))?.flatten() {
            fs::copy(file.path(), copy.path().join(file.file_name()))?;
        }
        let directory = Arc::new(OsDirectory::new(copy.path())?);
        let log = Inspection::open_on(directory, WalConfig::default());
        Ok(log.and_then(Inspection::mend).is_ok())
    }

    /// Flips `bits` in a byte of one of the `last` records of the newest segment.
    fn damage_record(&self, node: u64, bits: u8, last: usize) -> Result {
        let files = fs::read_dir(self.path(node, "log"))?.flatten();
        let segments = files.filter(|it| it.file_name().to_string_lossy().starts_with("log-0"));
        let segment = segments.map(|it| it.path()).max().ok_or("no segment")?;
        let mut bytes = fs::read(&segment)?;
        let whole = Bytes::from(bytes.clone());

        let (mut at, mut records) = (8, Vec::new());
        while at < whole.len() {
            let mut rest = whole.slice(at..);
            if read_frame(&mut rest, whole.len()).is_ok() {
                records.push(at..whole.len() - rest.len());
                at = whole.len() - rest.len();
            } else {
                at = (at + 1).next_multiple_of(4096);
            }
        }
        let pick = |count: usize| usize::try_from(self.run.below(count as u64));
        if !records.is_empty() {
            let record = &records[records.len() - 1 - pick(records.len().min(last))?];
            bytes[record.start + pick(record.len())?] ^= bits;
        }
        Ok(fs::write(segment, bytes)?)
    }
}
