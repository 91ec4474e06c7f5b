//! Draws the values that the messages of all replicated logs contain.
//!
//! The fuzz targets include this file. The order of the draws gives their seeds a meaning.

pub use arbitrary::{Result, Unstructured};
use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::machine::StorageId;
use synod_core::replicated_log::{Entry, EntryKind, SnapshotId, SnapshotMeta, Stamp};
use synod_core::replication::{ForwardOutcome, ForwardRefusal, Round};

/// A function that draws a value from the bytes of a script.
pub type Draw<T> = fn(&mut Unstructured<'_>) -> Result<T>;

/// Draws a number that is mostly small, so that messages refer to the same things.
pub fn number(script: &mut Unstructured<'_>) -> Result<u64> {
    Ok(match script.arbitrary::<u8>()? {
        255 => u64::MAX,
        254 => u64::MAX - 1,
        253 => script.arbitrary()?,
        small => u64::from(small % 12),
    })
}

/// Draws an index.
pub fn index(script: &mut Unstructured<'_>) -> Result<LogIndex> {
    number(script).map(LogIndex)
}

/// Draws a round.
pub fn round(script: &mut Unstructured<'_>) -> Result<Round> {
    number(script).map(Round)
}

/// Draws up to six bytes.
pub fn payload(script: &mut Unstructured<'_>) -> Result<Bytes> {
    let len = script.int_in_range(0..=6)?;
    Ok(Bytes::copy_from_slice(script.bytes(len)?))
}

/// Draws a value or none.
pub fn maybe<T>(
    script: &mut Unstructured<'_>,
    some: impl FnOnce(&mut Unstructured<'_>) -> Result<T>,
) -> Result<Option<T>> {
    match script.arbitrary()? {
        true => some(script).map(Some),
        false => Ok(None),
    }
}

/// Draws up to three values.
pub fn few<T>(
    script: &mut Unstructured<'_>,
    one: impl Fn(&mut Unstructured<'_>) -> Result<T>,
) -> Result<Vec<T>> {
    let count = script.int_in_range(0..=3)?;
    (0..count).map(|_| one(script)).collect()
}

/// Draws an entry, which may have a configuration.
pub fn entry(script: &mut Unstructured<'_>, config: Draw<Bytes>) -> Result<Entry> {
    Ok(match script.int_in_range(0..=4)? {
        0 => Entry::blank(),
        1 => Entry {
            kind: EntryKind::Config,
            payload: config(script)?,
        },
        _ => Entry::command(payload(script)?),
    })
}

/// Returns the nearest index at which the decoder lets `entries` begin.
pub fn decodable(first: LogIndex, entries: &[Entry]) -> LogIndex {
    LogIndex(first.0.clamp(1, u64::MAX - entries.len() as u64))
}

/// Draws the description of a snapshot.
pub fn meta(
    script: &mut Unstructured<'_>,
    stamp: Draw<Stamp>,
    config: Draw<Bytes>,
) -> Result<SnapshotMeta> {
    Ok(SnapshotMeta {
        id: snapshot_id(script)?,
        stamp: stamp(script)?,
        config: config(script)?,
        size: u64::from(script.int_in_range(0..=8_u8)?),
    })
}

/// Draws the id of a snapshot.
pub fn snapshot_id(script: &mut Unstructured<'_>) -> Result<SnapshotId> {
    Ok(SnapshotId {
        origin: StorageId(script.int_in_range(1..=2)?),
        index: index(script)?,
    })
}

/// Draws a snapshot with the number of its bytes that have arrived.
pub fn staged(script: &mut Unstructured<'_>) -> Result<(SnapshotId, u64)> {
    Ok((snapshot_id(script)?, number(script)?))
}

/// Draws the answer to a forwarded proposal.
pub fn outcome(script: &mut Unstructured<'_>) -> Result<ForwardOutcome> {
    Ok(match script.int_in_range(0..=2)? {
        0 => ForwardOutcome::Accepted(index(script)?),
        1 => ForwardOutcome::Refused(refusal(script)?),
        _ => ForwardOutcome::Unknown,
    })
}

/// Draws the answer to a forwarded read.
pub fn read_index(script: &mut Unstructured<'_>) -> Result<Result<LogIndex, ForwardRefusal>> {
    Ok(match script.arbitrary()? {
        true => Ok(index(script)?),
        false => Err(refusal(script)?),
    })
}

fn refusal(script: &mut Unstructured<'_>) -> Result<ForwardRefusal> {
    Ok(match script.int_in_range(0..=3)? {
        0 => ForwardRefusal::NotLeader,
        1 => ForwardRefusal::Busy { limit: 1 },
        2 => ForwardRefusal::ChangeUnderWay(index(script)?),
        _ => ForwardRefusal::TooLarge { len: 2, limit: 1 },
    })
}
