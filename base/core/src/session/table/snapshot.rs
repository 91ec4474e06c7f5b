//! The session table as part of a snapshot, and as records in a database.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use super::{Session, SessionTable};
use crate::codec::{Decode, DecodeError, Encode, decode_count, encode_len};
use crate::machine::{LogIndex, QueueMap};
use crate::session::{ClientId, SessionLimits};

/// The key of the record with the limits and the clock. No session has it.
const HEAD: ClientId = ClientId(LogIndex::START);

impl SessionTable {
    /// Returns the records that have changed since the last call, and all of them at the first
    /// call. `None` deletes a record. There is one record for each session, and one for the table.
    pub fn take_changes(&mut self) -> Vec<(ClientId, Option<Bytes>)> {
        let changed = self.changed.replace(BTreeSet::new());
        let changed = changed.unwrap_or_else(|| self.sessions.keys().copied().collect());
        let record = |client| (client, self.sessions.get(&client).map(Encode::to_bytes));
        let head = (HEAD, Some((self.limits, self.clock).to_bytes()));
        changed.into_iter().map(record).chain([head]).collect()
    }

    /// Rebuilds a table from the records of [`take_changes`](Self::take_changes), in any order.
    ///
    /// # Errors
    ///
    /// A record is damaged, or the records do not belong together.
    pub fn from_records(
        records: impl IntoIterator<Item = (ClientId, Bytes)>,
    ) -> Result<Self, DecodeError> {
        let mut records = BTreeMap::from_iter(records);
        let (limits, clock) = Decode::decode_all(records.remove(&HEAD).unwrap_or_default())?;
        let mut table = Self::new(limits);
        table.clock = clock;
        for (client, record) in records {
            table.insert(client, Session::decode_all(record)?);
        }
        // The encoding of the whole table checks the rules between sessions.
        table = Self::decode_all(table.to_bytes())?;
        table.changed = Some(BTreeSet::new());
        Ok(table)
    }
}

/// Sessions are encoded in the order of their last use.
impl Encode for SessionTable {
    fn encode(&self, out: &mut BytesMut) {
        self.limits.encode(out);
        self.clock.encode(out);
        let mut sessions = Vec::from_iter(&self.sessions);
        sessions.sort_unstable_by_key(|(_, session)| session.used);
        encode_len(sessions.len(), out);
        for (client, session) in sessions {
            client.encode(out);
            session.encode(out);
        }
    }
}

impl Decode for SessionTable {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let mut table = Self::new(SessionLimits::decode(input)?);
        table.clock = u64::decode(input)?;
        let invalid = |why| {
            Err(DecodeError::Invalid {
                what: "session table",
                why,
            })
        };
        let mut used_before = (LogIndex::START, 0);
        for _ in 0..decode_count(input, "session table")? {
            let client = ClientId::decode(input)?;
            let session = Session::decode(input)?;
            if session.used <= used_before.0 || session.used_at < used_before.1 {
                return invalid("is not in the order of use");
            }
            used_before = (session.used, session.used_at);
            if client.0 > session.used || session.used_at > table.clock {
                return invalid("has a session from the future");
            }
            if table.sessions.contains_key(&client) || table.by_nonce.contains_key(&session.nonce) {
                return invalid("has a session twice");
            }
            table.insert(client, session);
        }
        Ok(table)
    }
}

impl Encode for Session {
    fn encode(&self, out: &mut BytesMut) {
        self.nonce.encode(out);
        self.used.encode(out);
        self.used_at.encode(out);
        self.below.encode(out);
        encode_len(self.done.len(), out);
        for (seq, response) in self.done.iter() {
            seq.encode(out);
            response.encode(out);
        }
    }
}

impl Decode for Session {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let mut session = Self {
            nonce: Decode::decode(input)?,
            used: Decode::decode(input)?,
            used_at: Decode::decode(input)?,
            below: Decode::decode(input)?,
            done: QueueMap::default(),
        };
        for _ in 0..decode_count(input, "session")? {
            let (seq, response) = <(u64, Option<Bytes>)>::decode(input)?;
            let last = session.done.iter().next_back().map(|(last, _)| last);
            if seq < session.below || last.is_some_and(|last| last >= seq) {
                return Err(DecodeError::Invalid {
                    what: "session",
                    why: "is not in the order of its numbers",
                });
            }
            // Copy the response, because a slice would keep the whole snapshot in memory.
            let response = response.map(|response| Bytes::copy_from_slice(&response));
            session.done.insert(seq, response);
        }
        Ok(session)
    }
}
