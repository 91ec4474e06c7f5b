//! The distinction between a torn write and a damaged disk, for the first bad record of a log.
//!
//! A write that a crash interrupts leaves any mixture of old and new sectors. So there may be whole
//! records after a bad one although the write never became durable. The difference is a proof that
//! the bad record had been durable. Either the watermark has it, or a later whole record was
//! written after the bad one was durable. Each record has the number of the last durable record at
//! that time, and a batch is written only after the previous one is synced.
//!
//! With a proof, the disk is damaged and an acknowledged record is lost, so the start fails.
//! Without one, the record was never acknowledged, and it is cut.

use bytes::Buf;
use synod_core::frame::{VERSION, read_frame};
use synod_core::io::StorageError;
use synod_core::{Decode, DecodeError, GroupId};

use super::format::{Number, RECORD_HEADER, RecordHead, advise};
use super::log_files::LogFile;
use super::scan::Scan;

/// The bytes that are searched at once.
const PIECE: usize = 1 << 20;

/// A record of the last segment that is not whole.
#[derive(Clone, Copy, Debug)]
pub(super) struct BadRecord {
    /// The number that the record should have.
    pub(super) number: Number,
    pub(super) group: GroupId,
    pub(super) salt: u32,
    /// The last record for which there is proof that it was durable.
    pub(super) proven: Number,
}

/// The end of the last segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    /// There is nothing after the last record.
    Clean,
    /// The bytes after it belong to a write that was never acknowledged.
    Torn {
        /// The end of the write, in bytes from the start of the file.
        end: u64,
    },
}

impl Ending {
    /// Returns the end of a segment whose remaining bytes were never acknowledged.
    pub(super) fn of(scan: &Scan) -> Result<Self, StorageError> {
        let end = scan.written_end()?;
        Ok(end.map_or(Self::Clean, |end| Self::Torn { end }))
    }
}

impl BadRecord {
    /// Decides whether the record is torn, and returns an error if it is damaged. `bad` is its
    /// defect.
    pub(super) fn classify(
        &self,
        scan: &Scan,
        bad: Option<&DecodeError>,
    ) -> Result<Ending, StorageError> {
        let number = self.number;
        if self.proven >= number {
            let what = match bad {
                Some(error) => format!("record {number} was durable and is damaged ({error})"),
                None => format!(
                    "the log ends before record {number}, but record {} was durable",
                    self.proven
                ),
            };
            return Err(scan.file().corrupt(scan.place(), advise(what)));
        }
        let ending = Ending::of(scan)?;
        if let Ending::Torn { end } = ending
            && let Some(proof) = self.find_proof(scan, end)?
        {
            let what = format!(
                "record {number} is damaged, but record {} behind it was written when {} was already durable",
                proof.number,
                proof.durable()
            );
            return Err(scan.file().corrupt(scan.place(), advise(what)));
        }
        Ok(ending)
    }

    /// Searches for a whole record that was written after the bad one had become durable.
    fn find_proof(&self, scan: &Scan, end: u64) -> Result<Option<RecordHead>, StorageError> {
        let file = scan.file();
        let mut at = scan.place();
        while at < end {
            let piece = file.read(at, PIECE + RECORD_HEADER)?;
            // A record is longer than its header, so none can start in the last bytes.
            let heads = piece.len().saturating_sub(RECORD_HEADER);
            for offset in 0..heads.min(PIECE) {
                if self.looks_like(&piece[offset..offset + RECORD_HEADER])
                    && let Some(head) = self.whole(file, at + offset as u64, scan.size())?
                    && head.durable() >= self.number
                {
                    return Ok(Some(head));
                }
            }
            at += PIECE as u64;
        }
        Ok(None)
    }

    /// Returns whether a record of this segment may start with these bytes. Because of the salt,
    /// other bytes rarely match by chance, and a payload cannot be made to match.
    fn looks_like(&self, header: &[u8]) -> bool {
        header[29..33] == self.salt.to_le_bytes()
            && header[8] == VERSION
            && header[9..17] == self.group.0.to_le_bytes()
    }

    /// Returns the head of the record at `at`, if the record is whole.
    fn whole(
        &self,
        file: &LogFile,
        at: u64,
        size: u64,
    ) -> Result<Option<RecordHead>, StorageError> {
        let left = usize::try_from(size - at).unwrap_or(usize::MAX);
        let mut length = file.read(at, 4)?;
        if length.len() < 4 {
            return Ok(None);
        }
        let total = (length.get_u32_le() as usize).saturating_add(8);
        if total > left {
            return Ok(None);
        }
        let mut input = file.read(at, total)?.freeze();
        let Ok((_, mut body)) = read_frame(&mut input, total) else {
            return Ok(None);
        };
        Ok(RecordHead::decode(&mut body).ok())
    }
}
