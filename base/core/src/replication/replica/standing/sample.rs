//! The comparison of a committed entry on two nodes.

use crate::machine::LogIndex;
use crate::replicated_log::LogPosition;
use crate::replication::{LocalLog, Recovery};

/// The most bytes of an entry that its checksum covers.
const COVERED: usize = 4096;

/// A committed entry, as far as another node needs it to compare its own.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Sample {
    pub(super) position: LogPosition,
    /// The checksum of the content, in a protocol whose nodes may store one entry with different terms.
    checksum: Option<u32>,
}

impl Sample {
    /// Returns the sample of an entry, unless it is compacted or only on the disk.
    pub(super) fn of<L: LocalLog>(log: &L, index: LogIndex) -> Option<Self> {
        let checksum = match L::RECOVERY {
            Recovery::KeepsTerms => None,
            Recovery::Reproposes => {
                let payload = &log.chunk_at(index)?.get(index)?.payload;
                Some(crc32fast::hash(&payload[..payload.len().min(COVERED)]))
            }
        };
        let stamp = log.stamp_at(index)?;
        let position = LogPosition { stamp, index };
        Some(Self { position, checksum })
    }

    pub(super) fn differs_from(self, other: Self) -> bool {
        match self.checksum {
            Some(_) => self.checksum != other.checksum,
            // Logs with one term at an index are equal up to there (Raft §5.3).
            None => self.position != other.position,
        }
    }
}

crate::codec! {
    struct Sample { position, checksum };
}
