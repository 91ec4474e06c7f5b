//! The comparison of an entry on two nodes.

use crate::machine::LogIndex;
use crate::replicated_log::LogPosition;
use crate::replication::{LocalLog, Recovery};

/// The most bytes of an entry that its checksum covers.
const COVERED: usize = 4096;

/// An entry, as far as another node needs it to compare its own.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Sample {
    pub(super) position: LogPosition,
    /// The checksum of the content, unless that is only on the disk.
    checksum: Option<u32>,
}

impl Sample {
    /// Returns the sample of an entry, unless it is compacted.
    pub(super) fn of<L: LocalLog>(log: &L, index: LogIndex) -> Option<Self> {
        let entry = log.chunk_at(index).and_then(|run| run.get(index));
        let checksum =
            entry.map(|it| crc32fast::hash(&it.payload[..it.payload.len().min(COVERED)]));
        let stamp = log.stamp_at(index)?;
        let position = LogPosition { stamp, index };
        Some(Self { position, checksum })
    }

    /// Returns the sample of the last durable entry, or on Paxos that of the last vote. There the
    /// durable prefix leaves out the votes of earlier ballots.
    pub(super) fn last_of<L: LocalLog>(log: &L) -> Option<Self> {
        match L::RECOVERY {
            Recovery::KeepsTerms => Self::of(log, log.durable()),
            Recovery::Reproposes => Self::of(log, log.last()),
        }
    }

    /// Returns the entry of `log` at this index, if it is known to be another one.
    pub(super) fn rival<L: LocalLog>(self, log: &L) -> Option<Self> {
        let own = Self::of(log, self.position.index)?;
        let has_other_content = own.checksum.zip(self.checksum).is_some_and(|(a, b)| a != b);
        let has_other_term = L::RECOVERY == Recovery::KeepsTerms && own.position != self.position;
        (has_other_content || has_other_term).then_some(own)
    }

    /// Returns whether `log` has other content at this position, so that its term had two leaders.
    /// The protocol would take the logs for equal (Raft §5.3). Fast Paxos allows such votes.
    pub(super) fn has_twin<L: LocalLog>(self, log: &L) -> bool {
        L::RECOVERY == Recovery::KeepsTerms
            && self
                .rival(log)
                .is_some_and(|own| own.position == self.position)
    }
}

crate::codec! {
    struct Sample { position, checksum };
}
