//! Records with a conditional write, as a replicated state and as a service.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_core::{Decode as _, Encode as _, LogIndex};

use super::past::{Precautions, Restore, must_rise};
use super::service::{Moment, Service, admit_lease};
use crate::encoding::{decode, encode_answer, encode_state, failure};
use crate::replicated::{Replicated, Typed};

/// The limit of a store. `apply` depends on it, so replicas with different limits would differ.
pub(crate) const MAX_BYTES: u64 = 256 << 20;

/// The bytes that count for a record beside its name and value.
const OVERHEAD: u64 = 64;

/// The longest lease for which all other leases in the store wait after a restore. It covers each
/// reservation of ids.
const ORDINARY: Duration = Duration::from_mins(31);

/// The name of the record with the time of the last restore, in ms since the Unix epoch.
pub(crate) const RESTORED: &str = "synod/restored";

/// The replicated state of a store. A [`Client`](crate::Client) of it is a [`Store`](synod_store::Store).
#[derive(Default, Serialize, Deserialize)]
pub struct Records {
    records: BTreeMap<String, Versioned>,
    /// The sum of the sizes of all records.
    bytes: u64,
}

/// The version and the value of a record.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Versioned(pub(crate) u64, pub(crate) Bytes);

/// A command of a store.
#[derive(Debug, Serialize, Deserialize)]
pub enum Command {
    WriteRecord {
        name: String,
        expected: u64,
        value: Bytes,
    },
}

/// A write that grants a lease. Only the service knows it, from format 2 on. Its response is that of
/// the write, or the time that the lease must still wait.
#[derive(Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) length: Duration,
    pub(crate) write: Command,
}

/// The result of a write.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Response {
    Written,
    Conflict,
    Full,
}

/// A query of a store.
#[derive(Debug, Serialize, Deserialize)]
pub enum Query {
    ReadRecord { name: String },
    ListRecords { after: String, limit: usize },
}

/// The result of a query.
#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    Record(Versioned),
    Names(Vec<String>),
}

impl Replicated for Records {
    type Command = Command;
    type Response = Response;
    type Query = Query;
    type Answer = Answer;

    fn apply(&mut self, command: Command) -> Response {
        let Command::WriteRecord {
            name,
            expected,
            value,
        } = command;
        let size = |value: &Bytes| OVERHEAD + (name.len() + value.len()) as u64;
        let (version, freed) = match self.records.get(&name) {
            Some(Versioned(version, earlier)) => (*version, size(earlier)),
            None => (0, 0),
        };
        if version != expected {
            return Response::Conflict;
        }
        let bytes = self.bytes - freed + size(&value);
        if bytes > MAX_BYTES.max(self.bytes) {
            return Response::Full;
        }
        self.bytes = bytes;
        self.records.insert(name, Versioned(version + 1, value));
        Response::Written
    }

    fn query(&self, query: &Query) -> Answer {
        match query {
            Query::ReadRecord { name } => {
                Answer::Record(self.records.get(name).cloned().unwrap_or_default())
            }
            Query::ListRecords { after, limit } => {
                let later = (Bound::Excluded(after), Bound::Unbounded);
                let names = self
                    .records
                    .range::<String, _>(later)
                    .map(|(name, _)| name.clone());
                Answer::Names(names.take(*limit).collect())
            }
        }
    }
}

pub(super) fn empty() -> impl Service {
    Typed(Records::default())
}

impl Records {
    /// Applies a write to the service.
    fn write(&mut self, at: &Moment<'_>, mut command: Command) -> Response {
        let Command::WriteRecord {
            name,
            expected,
            value,
        } = &mut command;
        if name == RESTORED {
            return Response::Conflict;
        }
        // Lost entries may have created this record before.
        let Some(restore) = at.restore.filter(|_| *expected == 0) else {
            return self.apply(command);
        };
        skip_counter(name, value, restore);
        match &at.precautions {
            Some(precautions) => create(self, name, value.clone(), precautions.first_version),
            None => self.apply(command),
        }
    }

    /// Applies a write that grants a lease, or returns how long the lease must still wait.
    fn grant(&mut self, at: &mut Moment<'_>, grant: Grant) -> Result<Response, Duration> {
        let precautions = at.precautions.as_mut().expect("only format 2 has grants");
        let longest = &mut precautions.longest_in_store;
        let rest = admit_lease(grant.length, at.since_restore, longest, ORDINARY);
        if !rest.is_zero() {
            return Err(rest);
        }
        // The caller derives its token from the version that it has read, and an earlier cluster
        // may have given the tokens from 1 on. After the conflict, it reads a greater version.
        let Command::WriteRecord { name, expected, .. } = &grant.write;
        if name == RESTORED {
            return Ok(Response::Conflict);
        }
        // Entries that a copy of the data directory lacks may have given the next tokens.
        if let Some(Versioned(version, _)) = self.records.get_mut(name)
            && must_rise(*version, at.least_token)
        {
            *version = at.least_token;
            return Ok(Response::Conflict);
        }
        if *expected == 0 {
            let skipped = precautions.first_version.max(at.least_token);
            return Ok(match create(self, name, Bytes::new(), skipped) {
                Response::Written | Response::Conflict => Response::Conflict,
                Response::Full => Response::Full,
            });
        }
        Ok(self.write(at, grant.write))
    }
}

/// Writes a record that must be absent, with the first version after `skipped`.
fn create(store: &mut Records, name: &str, value: Bytes, skipped: u64) -> Response {
    let response = store.apply(Command::WriteRecord {
        name: name.into(),
        expected: 0,
        value,
    });
    if response == Response::Written {
        store.records.get_mut(name).expect("it is written").0 += skipped;
    }
    response
}

impl Service for Typed<Records> {
    fn execute(&mut self, mut at: Moment<'_>, command: &Bytes) -> Bytes {
        let response = match decode(command) {
            Ok(write) => encode_answer(&self.0.write(&at, write)),
            Err(error) => match decode(command) {
                Ok(grant) if at.precautions.is_some() => {
                    encode_answer(&self.0.grant(&mut at, grant))
                }
                Ok(_) | Err(_) => Err(error),
            },
        };
        response.unwrap_or_else(failure)
    }

    fn checkpoint(&self) -> crate::durable::Result<Bytes> {
        Ok(encode_state(&self.0)?)
    }

    fn items(&self) -> usize {
        self.0.records.len()
    }

    fn on_restore(&mut self, _: LogIndex, restore: Restore, _: Option<&mut Precautions>) {
        let Records { records, bytes } = &mut self.0;
        records.entry(RESTORED.into()).or_default().1 = restore.unix_ms.to_bytes();
        *bytes = 0;
        for (name, Versioned(version, value)) in records {
            // A version that a client has read before the restore must not fit again.
            *version = restore.skip(*version);
            skip_counter(name, value, restore);
            *bytes += OVERHEAD + (name.len() + value.len()) as u64;
        }
    }
}

/// Lets the record skip ahead if it is a counter of ids.
fn skip_counter(name: &str, value: &mut Bytes, restore: Restore) {
    if let Some(raised) = synod_id::raise_counter(name, value, |next| restore.skip(next)) {
        *value = raised.into();
    }
}

/// Returns the time in the record [`RESTORED`].
pub(crate) fn restored_at(value: Bytes) -> Option<u64> {
    u64::decode_all(value).ok()
}

/// Omits the records, which may be many.
impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Records")
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::encode;

    fn write(name: &str, expected: u64, value: Bytes) -> Command {
        let name = name.into();
        Command::WriteRecord {
            name,
            expected,
            value,
        }
    }

    #[test]
    fn a_full_store_refuses_only_growth() {
        let mut records = Records::default();
        let value = Bytes::from(vec![0; (1 << 20) - 64 - 2]);
        for number in 0..256 {
            let command = write(&format!("{number:02x}"), 0, value.clone());
            assert_eq!(records.apply(command), Response::Written);
        }
        assert_eq!(records.apply(write("a", 0, Bytes::new())), Response::Full);
        assert_eq!(records.apply(write("00", 1, value)), Response::Written);
        assert_eq!(
            records.apply(write("00", 2, Bytes::new())),
            Response::Written
        );
        assert_eq!(
            records.apply(write("a", 0, Bytes::new())),
            Response::Written
        );
    }

    #[test]
    fn entries_and_snapshots_have_their_golden_bytes() {
        let command = write("k", 0, "ab".into());
        let golden = b"\x01\x81\xabWriteRecord\x83\xa4name\xa1k\xa8expected\0\xa5value\xc4\x02ab";
        assert_eq!(encode(&command).unwrap(), &golden[..]);
        let grant = Grant {
            length: Duration::from_secs(3),
            write: write("k", 0, "ab".into()),
        };
        let start = b"\x01\x82\xa6length\x82\xa4secs\x03\xa5nanos\0\xa5write";
        assert_eq!(encode(&grant).unwrap(), [start, &golden[1..]].concat());
        let mut records = Records::default();
        records.apply(command);
        let golden = b"\x01\x82\xa7records\x81\xa1k\x92\x01\xc4\x02ab\xa5bytes\x43";
        assert_eq!(encode(&records).unwrap(), &golden[..]);
    }
}
