//! The application: a replicated map from keys to values.

mod map;

use bytes::{Buf as _, Bytes, BytesMut};
use synod_core::{
    Chunks, Decode, Encode, LogIndex, SessionLimits, Sessions, StateMachine, StateMachineError,
};

use map::Map;

/// A change of the map.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    Put(Bytes),
    Append(Bytes),
    Delete,
    /// Sets the value if the present one is the expected one; `None` expects no value.
    Cas(Option<Bytes>, Bytes),
}

/// The response to a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Answer {
    Done,
    Length(u64),
    Was(bool),
    Malformed,
}

/// A summary of the map, equal on all replicas that have applied the same commands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Summary {
    /// The number of commands that were applied since the map was created.
    pub(crate) commands: u64,
    pub(crate) keys: u64,
    /// FNV-1a of all keys and values.
    pub(crate) digest: u64,
}

/// A query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Query {
    Get(Bytes),
    Summary,
}

/// The map.
#[derive(Default)]
pub(crate) struct Store {
    map: Map,
    commands: u64,
}

impl StateMachine for Store {
    fn apply(&mut self, _: LogIndex, command: &Bytes) -> Bytes {
        self.commands += 1;
        let Ok((key, change)) = <(Bytes, Change)>::decode_all(command.clone()) else {
            return Answer::Malformed.to_bytes();
        };
        synod::watch::notify(&key);
        self.change(&key, change).to_bytes()
    }

    fn query(&self, query: &Bytes) -> Bytes {
        match Query::decode_all(query.clone()) {
            Ok(Query::Get(key)) => {
                synod::watch::depend_on(&key);
                self.map.get(&key).map(Bytes::copy_from_slice).to_bytes()
            }
            Ok(Query::Summary) => self.summary().to_bytes(),
            Err(_) => Bytes::new(),
        }
    }

    /// Returns the number of commands, then all keys and values in the order of the keys.
    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        let header = std::iter::once(self.commands.to_bytes());
        Ok(Chunks::new(header.chain(self.map.freeze()).map(Ok)))
    }

    /// Frees the old map first and reads one chunk at a time, so the data is in memory only once.
    fn restore(&mut self, snapshot: Chunks) -> Result<(), StateMachineError> {
        self.map = Map::default();
        let (mut commands, mut rest) = (None, BytesMut::new());
        for chunk in snapshot {
            rest.extend_from_slice(&chunk?);
            commands = commands.or_else(|| rest.try_get_u64_le().ok());
            if commands.is_some() {
                let used = self.map.extend_encoded(&rest)?;
                rest.advance(used);
            }
        }
        self.commands = commands.filter(|_| rest.is_empty()).ok_or_else(|| {
            StateMachineError::new(format!(
                "the snapshot ends with an incomplete item of {} bytes",
                rest.len()
            ))
        })?;
        Ok(())
    }

    fn comparable_bytes(&self) -> Result<Option<Chunks>, StateMachineError> {
        self.snapshot().map(Some)
    }
}

impl Store {
    /// Returns the state machine of a new node.
    pub(crate) fn with_sessions() -> Sessions<Self> {
        Sessions::new(Self::default(), SessionLimits::default())
    }

    fn change(&mut self, key: &[u8], change: Change) -> Answer {
        match change {
            Change::Put(value) => self.map.insert(key, &value),
            Change::Delete => return Answer::Was(self.map.remove(key)),
            Change::Cas(expected, value) => {
                let fits = self.map.get(key) == expected.as_deref();
                if fits {
                    self.map.insert(key, &value);
                }
                return Answer::Was(fits);
            }
            Change::Append(tail) => {
                let value = [self.map.get(key).unwrap_or_default(), &tail].concat();
                self.map.insert(key, &value);
                return Answer::Length(value.len() as u64);
            }
        }
        Answer::Done
    }

    fn summary(&self) -> Summary {
        let bytes = self.map.iter().flat_map(|(key, value)| [key, value]);
        let bytes = bytes.flat_map(|part| part.iter().chain(&[0]));
        let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        Summary {
            commands: self.commands,
            keys: self.map.iter().count() as u64,
            digest: bytes.fold(0xcbf2_9ce4_8422_2325, fnv),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restored(snapshot: &[u8], chunk_len: usize) -> Result<Bytes, StateMachineError> {
        let chunks = Vec::from_iter(snapshot.chunks(chunk_len).map(Bytes::copy_from_slice));
        let mut store = Store::default();
        store.change(b"old", Change::Put("state".into()));
        store.restore(Chunks::new(chunks.into_iter().map(Ok)))?;
        store.snapshot()?.collect_bytes()
    }

    #[test]
    fn a_snapshot_is_restored_from_any_chunks_unless_it_is_damaged() {
        let header = &b"\x07\0\0\0\0\0\0\0"[..];
        let (a, b) = (b"\x01\0\0\0a\0\0\0\0", b"\x01\0\0\0b\x02\0\0\0xy");
        let whole = [header, a, b].concat();
        for len in 1..=whole.len() {
            assert_eq!(restored(&whole, len), Ok(whole.clone().into()));
            assert_eq!(
                restored(&whole[..len], 3).is_ok(),
                [8, 17, 28].contains(&len)
            );
            assert!(restored(&[header, b, a].concat(), len).is_err());
        }
    }
}
