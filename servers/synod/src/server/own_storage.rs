//! A storage of the application in place of the write-ahead log. All functions block.
//!
//! The data directory records which of the two a node has. A node that started on the other would
//! look empty, and could found a second cluster.

use std::error::Error;
use std::{fs, io};

use bytes::Bytes;
use futures::executor::block_on;
use synod_core::LogStorage;
use synod_core::replicated_log::{LogDisposition, LogRecord, SnapshotSource};
use synod_node::wal::{self, WalConfig};

use super::directory::MEMBERS;
use super::recovery::log_files;
use crate::files::{DataDirectory, OWN_STORAGE, RESTORED_LOG};

type Outcome = Result<(), Box<dyn Error>>;

/// Marks the directory as that of a node on such a storage, unless it has a write-ahead log.
pub(super) fn mark(data: &DataDirectory) -> io::Result<()> {
    if data.read(OWN_STORAGE).is_ok() {
        return Ok(());
    }
    if let Ok(path) = data.on_disk() {
        fs::create_dir_all(path)?;
        if !log_files(path)?.is_empty() {
            let why = "it has a write-ahead log; remove storage(), or replace the node";
            return Err(io::Error::other(why));
        }
    }
    data.replace(OWN_STORAGE, "")
}

/// Refuses a restore into a storage or a directory that a node has used.
pub(super) fn begin_restore(data: &DataDirectory, storage: &dyn LogStorage) -> Outcome {
    let found = block_on(storage.restore())?;
    if found.state.is_some() || found.snapshot.is_some() || data.read(MEMBERS).is_ok() {
        return Err("it or its storage has data; a restore needs both empty".into());
    }
    // An interrupted restore has left it. If it stays, the next step says so.
    fs::remove_dir_all(data.join(RESTORED_LOG)).ok();
    Ok(mark(data)?)
}

/// Moves the content of [`RESTORED_LOG`] into the storage.
pub(super) fn finish_restore(data: &DataDirectory, storage: &dyn LogStorage) -> Outcome {
    let source = wal::inspect(data.join(RESTORED_LOG), WalConfig::default())?;
    let found = source.contents().clone();
    let (state, meta) = found.state.zip(found.snapshot).ok_or("no restored log")?;
    let write = |record| block_on(storage.write([record].into_iter().collect()));

    let mut offset = 0;
    // An empty snapshot is staged as one empty chunk.
    let empty = (meta.size == 0).then(|| Ok(Bytes::new()));
    for chunk in source.snapshot().chain(empty) {
        let chunk = chunk?;
        let end = offset + chunk.len() as u64;
        write(LogRecord::Stage {
            lane: SnapshotSource::Taken,
            id: meta.id,
            offset,
            chunk,
        })?;
        offset = end;
    }
    let log = LogDisposition::Replace;
    write(LogRecord::Activate { meta, log })?;
    write(LogRecord::State(state))?;

    drop(source);
    Ok(fs::remove_dir_all(data.join(RESTORED_LOG))?)
}
