//! The records and the sessions in a snapshot and in a database.
//!
//! A snapshot has the records, the sessions, and the data of the application. Without records it is the snapshot of
//! [`Sessions`](synod_core::Sessions), which every release reads.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_core::session::{ClientId, SessionTable};
use synod_core::{Chunks, ClusterId, Decode as _, Encode as _, LogIndex, SessionLimits};

use super::records::{Records, key};
use crate::durable::Result;

/// The first byte of a snapshot with records. That of the sessions is 1.
const WITH_RECORDS: u8 = 2;

/// The key of the record with the format, the cluster and the applied index.
const HEAD: &[u8] = b"h";

/// The format of the records in a database.
const FORMAT: u8 = 1;

/// Returns the start of a snapshot.
pub(super) fn freeze(records: &Records, sessions: &SessionTable) -> Chunks {
    let head = (WITH_RECORDS, records.all.len() as u64).to_bytes();
    let head = (!records.all.is_empty()).then_some(head);
    let items = records.all.clone().into_iter().map(|(key, value)| {
        let lengths = (key.len() as u64, value.len() as u64).to_bytes();
        Bytes::from([&lengths, &key[..], &value].concat())
    });
    let records = head.into_iter().chain(items).map(Ok);
    Chunks::new(records.chain(sessions.to_snapshot()))
}

/// Reads the start of a snapshot, and returns the rest. All records count as changed.
pub(crate) fn thaw(mut snapshot: Chunks) -> Result<(Records, SessionTable, Chunks)> {
    let mut records = Records::default();
    let first = snapshot.split_to(1)?;
    if first[0] == WITH_RECORDS {
        for _ in 0..u64::decode_all(snapshot.split_to(8)?)? {
            let (key_len, value_len) = <(u64, u64)>::decode_all(snapshot.split_to(16)?)?;
            let key = snapshot.split_to(key_len.try_into()?)?;
            let value = snapshot.split_to(value_len.try_into()?)?;
            records.all.insert(key.into(), value);
        }
    } else {
        snapshot = Chunks::new(Chunks::from(first).chain(snapshot));
    }
    records.changed = records.all.keys().cloned().collect();
    Ok((
        records,
        SessionTable::from_snapshot(&mut snapshot)?,
        snapshot,
    ))
}

/// Returns the changes for a database since the last call.
pub(super) fn changes(
    records: &Records,
    sessions: &mut SessionTable,
    cluster: ClusterId,
    applied: LogIndex,
) -> BTreeMap<Vec<u8>, Option<Bytes>> {
    let sessions = sessions.take_changes().into_iter();
    let sessions = sessions.map(|(ClientId(id), record)| (key(b's', id.0, b""), record));
    let changed = records.changed.iter();
    let changed = changed.map(|key| (key.clone(), records.all.get(key).cloned()));
    let head = (FORMAT, (cluster, applied)).to_bytes();
    let head = (HEAD.into(), Some(head));
    sessions.chain(changed).chain([head]).collect()
}

/// Reads the records of a database, and returns its applied index.
pub(super) fn load(
    stored: Vec<(Vec<u8>, Vec<u8>)>,
    cluster: ClusterId,
) -> Result<(Records, SessionTable, LogIndex)> {
    let mut records = Records::default();
    if stored.is_empty() {
        let sessions = SessionTable::new(SessionLimits::default());
        return Ok((records, sessions, LogIndex::START));
    }
    let mut sessions = Vec::new();
    for (key, value) in stored {
        match key.strip_prefix(b"s").map(<[u8; 8]>::try_from) {
            Some(id) => sessions.push((ClientId(LogIndex(u64::from_be_bytes(id?))), value.into())),
            None => drop(records.all.insert(key, value.into())),
        }
    }
    let mut head = records.all.remove(HEAD).ok_or("the first one is missing")?;
    let format = u8::decode(&mut head)?;
    if format != FORMAT {
        return Err(format!("their format is {format}, and this release reads {FORMAT}").into());
    }
    let (owner, applied) = <(ClusterId, LogIndex)>::decode_all(head)?;
    if owner != cluster {
        return Err("they belong to a cluster with another name".into());
    }
    Ok((records, SessionTable::from_records(sessions)?, applied))
}
