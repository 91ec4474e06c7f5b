//! The durable state of the party, and its locks.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use synod_core::journal::Journaled;
use synod_core::{Decode, DecodeError, Encode};

use crate::protocol::Decision;
use crate::xa::Xid;

/// Keys with their new values, or `None` to delete.
pub(super) type Writes = Vec<(Bytes, Option<Bytes>)>;

#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) values: BTreeMap<Bytes, Bytes>,
    pub(super) prepared: BTreeMap<Xid, Writes>,
    /// The records of a log, with their versions.
    pub(super) registers: BTreeMap<String, (u64, Bytes)>,
    /// The branch that has read or written each key. Only the locks of prepared writes outlast a restart.
    pub(super) locks: BTreeMap<Bytes, Xid>,
}

impl State {
    /// Returns the version and the value of a register. An absent one is empty, and has version 0.
    pub(super) fn register(&self, name: &str) -> (u64, Bytes) {
        self.registers.get(name).cloned().unwrap_or_default()
    }
}

#[derive(Clone)]
pub(super) enum Record {
    Written(Writes),
    Prepared(Xid, Writes),
    Finished(Xid, Decision),
    Register(String, u64, Bytes),
}

impl Journaled for Record {
    const KIND: &str = "synod-commit key-value 1";
    type State = State;

    fn apply(self, state: &mut State) {
        match self {
            Self::Written(writes) => {
                for (key, value) in writes {
                    match value {
                        Some(value) => state.values.insert(key, value),
                        None => state.values.remove(&key),
                    };
                }
            }
            Self::Prepared(xid, writes) => {
                state
                    .locks
                    .extend(writes.iter().map(|(key, _)| (key.clone(), xid.clone())));
                state.prepared.insert(xid, writes);
            }
            Self::Finished(xid, decision) => {
                let writes = state.prepared.remove(&xid).unwrap_or_default();
                writes
                    .iter()
                    .for_each(|(key, _)| _ = state.locks.remove(key));
                if decision == Decision::Commit {
                    Self::Written(writes).apply(state);
                }
            }
            Self::Register(name, version, value) => {
                _ = state.registers.insert(name, (version, value))
            }
        }
    }

    fn records(state: &State) -> impl Iterator<Item = Self> {
        let values = state
            .values
            .iter()
            .map(|(key, value)| Self::Written(alloc::vec![(key.clone(), Some(value.clone()))]));
        let prepared = state
            .prepared
            .iter()
            .map(|(xid, writes)| Self::Prepared(xid.clone(), writes.clone()));
        let registers = state
            .registers
            .iter()
            .map(|(name, (version, value))| Self::Register(name.clone(), *version, value.clone()));
        values.chain(prepared).chain(registers)
    }
}

synod_core::codec! {
    enum Record: "record of a key-value party" {
        1 => Written(writes),
        2 => Prepared(xid as XidText, writes),
        3 => Finished(xid as XidText, decision),
        4 => Register(name, version, value),
    };
}

/// The encoding of a branch as its text.
struct XidText;

impl XidText {
    fn encode(xid: &Xid, out: &mut BytesMut) {
        xid.to_string().encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Xid, DecodeError> {
        let text = String::decode(input)?;
        text.parse().map_err(|_| DecodeError::Invalid {
            what: "record of a key-value party",
            why: "has an invalid branch",
        })
    }
}
