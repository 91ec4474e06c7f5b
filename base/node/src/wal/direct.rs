//! Appends that bypass the cache of the operating system.
//!
//! Each batch is synced at once and is rarely read back, so the cache only adds the cost of finding
//! the dirty page and writing it out.

use synod_core::io::StorageError;

use super::format::BLOCK;
use super::log_files::{LogDirectory, LogFile};

/// The most bytes of blocks whose buffer is kept, so that an idle log has little memory. The
/// alignment takes one more block.
const KEPT: usize = 2 * BLOCK as usize;

/// The writer of the end of a segment.
#[derive(Debug)]
pub(super) struct DirectWriter {
    file: LogFile,
    /// The buffer of short writes, whose blocks are mostly padding. Each write leaves it blank.
    zeros: Vec<u8>,
}

impl DirectWriter {
    /// Opens the file `name`. Returns `None` if the directory has no direct writes.
    pub(super) fn open(dir: &LogDirectory, name: &str) -> Option<Self> {
        Some(Self {
            file: dir.open_direct(name)?,
            zeros: vec![0; KEPT + BLOCK as usize],
        })
    }

    /// Writes `records` at `offset`, and then zeros until `len` bytes are written. Both numbers are
    /// multiples of a block. Returns `false` if the file system refuses the write.
    pub(super) fn append(
        &mut self,
        records: &[u8],
        offset: u64,
        len: usize,
    ) -> Result<bool, StorageError> {
        if len > KEPT {
            let mut buffer = Vec::with_capacity(len + BLOCK as usize);
            let start = aligned(&buffer);
            buffer.resize(start, 0);
            buffer.extend_from_slice(records);
            buffer.resize(start + len, 0);
            return self.file.write_unless_refused(&buffer[start..], offset);
        }
        let start = aligned(&self.zeros);
        let blocks = &mut self.zeros[start..start + len];
        blocks[..records.len()].copy_from_slice(records);
        let written = self.file.write_unless_refused(blocks, offset);
        blocks[..records.len()].fill(0);
        written
    }
}

/// Returns the first position in `buffer` whose address is a multiple of a block.
fn aligned(buffer: &[u8]) -> usize {
    let address = buffer.as_ptr().addr();
    address.next_multiple_of(BLOCK as usize) - address
}
