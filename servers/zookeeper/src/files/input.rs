//! A file that is decoded while it is read.

use alloc::string::String;
use alloc::vec::Vec;

use adler2::Adler32;
use bytes::Bytes;
use synod_core::{Chunks, DecodeError};

use super::{Fault, FileError, VERSION};
use crate::wire::jute::Jute;

/// The rest of a file. It holds one chunk in memory, or twice the longest item.
pub(super) struct Input {
    file: String,
    chunks: Chunks,
    buffer: Bytes,
    /// The offset of the buffer in the file.
    offset: u64,
    /// The offset of the last item, which errors name.
    item: u64,
    /// The checksum of all items so far.
    sum: Adler32,
}

impl Input {
    pub(super) fn new(file: &str, chunks: Chunks) -> Self {
        Self {
            file: file.into(),
            chunks,
            buffer: Bytes::new(),
            offset: 0,
            item: 0,
            sum: Adler32::new(),
        }
    }

    /// Removes the header, which is `magic`, the version and a number without a meaning.
    pub(super) fn take_header(&mut self, magic: &'static str) -> Result<(), Fault> {
        let (found, version, _) =
            self.take(|it| Ok((i32::take(it)?, i32::take(it)?, i64::take(it)?)))?;
        if found.to_be_bytes() != magic.as_bytes() || version != VERSION {
            return Err(Fault::Header(magic));
        }
        Ok(())
    }

    /// Removes an item. `decode` runs again with more bytes as long as they do not suffice.
    pub(super) fn take<T>(
        &mut self,
        decode: impl Fn(&mut Bytes) -> Result<T, DecodeError>,
    ) -> Result<T, Fault> {
        loop {
            let len = self.peek(0)?.len();
            let mut rest = self.buffer.clone();
            match decode(&mut rest) {
                Ok(item) => {
                    self.skip(len - rest.len());
                    return Ok(item);
                }
                Err(DecodeError::Short { .. }) if self.peek(2 * len + 1)?.len() > len => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Begins an item, and returns at least `len` bytes of it, or the whole rest of the file.
    pub(super) fn peek(&mut self, len: usize) -> Result<&Bytes, Fault> {
        self.item = self.offset;
        if self.buffer.len() < len {
            let mut joined = Vec::from(&self.buffer[..]);
            while joined.len() < len
                && let Some(chunk) = self.chunks.next()
            {
                joined.extend_from_slice(&chunk?);
            }
            self.buffer = joined.into();
        }
        Ok(&self.buffer)
    }

    /// Removes bytes that `peek` has returned.
    pub(super) fn skip(&mut self, len: usize) {
        self.sum.write_slice(&self.buffer.split_to(len));
        self.offset += len as u64;
    }

    /// Reads the rest of the file, and returns whether it has only zeros after `len` bytes.
    pub(super) fn is_padding_after(&mut self, len: usize) -> Result<bool, Fault> {
        let is_zero = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
        for chunk in &mut self.chunks {
            if !is_zero(&chunk?) {
                return Ok(false);
            }
        }
        Ok(self.buffer.get(len..).is_none_or(is_zero))
    }

    pub(super) fn checksum(&self) -> u32 {
        self.sum.checksum()
    }

    /// Returns the file and the offset of the last item.
    pub(super) fn position(&self) -> (String, u64) {
        (self.file.clone(), self.item)
    }

    pub(super) fn error(&self, cause: Fault) -> FileError {
        let (file, offset) = self.position();
        FileError {
            file,
            offset,
            cause,
        }
    }
}

pub(super) fn verify(stored: i64, computed: u32) -> Result<(), Fault> {
    if stored != i64::from(computed) {
        return Err(Fault::Checksum(stored, computed));
    }
    Ok(())
}

pub(super) const fn invalid(what: &'static str, why: &'static str) -> Fault {
    Fault::Format(DecodeError::Invalid { what, why })
}
