//! Appends that bypass the cache of the operating system.
//!
//! Each batch is synced at once and is rarely read back, so the cache only adds the cost of finding
//! the dirty page and writing it out. A direct write consists of whole blocks, and so repeats the
//! earlier records in its first block. The cache would write these again, too.

use synod_core::io::StorageError;

use super::directory::DIRECT_BLOCK;
use super::log_files::{LogDirectory, LogFile};

/// The writer of the end of a segment.
#[derive(Debug)]
pub(super) struct DirectWriter {
    file: LogFile,
    /// The bytes of the last block, up to the end of the records.
    partial: Vec<u8>,
}

impl DirectWriter {
    /// Opens the file `name`, which has `contents`. Returns `None` if the directory has no direct
    /// writes.
    pub(super) fn open(dir: &LogDirectory, name: &str, contents: &[u8]) -> Option<Self> {
        Some(Self {
            file: dir.open_direct(name)?,
            partial: partial_block(contents).into(),
        })
    }

    /// Writes `records` at `offset`, where the earlier ones end, and then zeros until `len` bytes
    /// are written and the block is complete. Returns `false` if the file system refuses the write.
    pub(super) fn append(
        &mut self,
        records: &[u8],
        offset: u64,
        len: usize,
    ) -> Result<bool, StorageError> {
        let repeated = self.partial.len();
        let len = (repeated + len).next_multiple_of(DIRECT_BLOCK);
        let mut buffer = Vec::<u8>::with_capacity(len + DIRECT_BLOCK);
        let address = buffer.as_ptr().addr();
        let start = address.next_multiple_of(DIRECT_BLOCK) - address;
        buffer.resize(start, 0);
        buffer.extend_from_slice(&self.partial);
        buffer.extend_from_slice(records);
        partial_block(&buffer[start..]).clone_into(&mut self.partial);
        buffer.resize(start + len, 0);
        let offset = offset - repeated as u64;
        self.file.write_unless_refused(&buffer[start..], offset)
    }
}

/// Returns the bytes after the last whole block.
fn partial_block(bytes: &[u8]) -> &[u8] {
    &bytes[bytes.len() - bytes.len() % DIRECT_BLOCK..]
}
