//! The replicated state of all services.
//!
//! A service starts with its first command in the log, whatever the settings of a node are. Until
//! then it adds no byte to a snapshot or a digest, so an earlier release can still run the cluster.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_core::{Decode, Encode as _, LogIndex};

use super::request::BuiltIn;
use super::service::{Moment, Restore, Service};
use crate::durable;
use crate::encoding::failure;

/// The first byte of a checkpoint.
const FORMAT: u8 = 1;

/// The past, and the bytes of each started service with its tag.
type Checkpoint = (Past, Vec<(u8, Bytes)>);

/// What the services know of the log.
#[derive(Clone, Copy, Default)]
struct Past {
    restore: Option<Restore>,
    /// The distance from an index of the log to the index that the services get, modulo 2⁶⁴. Two
    /// clusters that are restored from one backup have their indexes in either order.
    offset: u64,
    /// The last index that a service has got.
    last: u64,
}

synod_core::codec! {
    struct Past { restore, offset, last };
}

/// The services that have started. Equal calls give equal states.
#[derive(Default)]
pub(crate) struct Services {
    started: BTreeMap<BuiltIn, Box<dyn Service>>,
    past: Past,
    /// The watches of lock clients on this node.
    #[cfg(feature = "lock")]
    pub(crate) watches: synod_lock::backend::Wakeups,
}

impl Services {
    /// Applies a command at `unix_ms` in the time of the cluster. Fails if this program lacks the service.
    pub(crate) fn apply(
        &mut self,
        index: LogIndex,
        unix_ms: u64,
        service: BuiltIn,
        command: &Bytes,
    ) -> durable::Result<Bytes> {
        if !self.started.contains_key(&service) {
            self.started.insert(service, self.start(service)?);
        }
        self.past.last = index.0.wrapping_add(self.past.offset);
        let at = Moment {
            index: LogIndex(self.past.last),
            unix_ms,
            restore: self.past.restore,
        };
        let state = self.started.get_mut(&service).expect("it has started");
        Ok(state.execute(at, command))
    }

    pub(crate) fn query(&self, service: BuiltIn, query: &Bytes) -> Bytes {
        match self.started.get(&service) {
            Some(state) => state.query(query),
            None => (self.start(service)).map_or_else(failure, |empty| empty.query(query)),
        }
    }

    /// Returns whether the grant with this token holds a lock.
    pub(crate) fn holds(&self, lock: &str, token: u64) -> bool {
        let locks = self.started.get(&BuiltIn::Locks);
        locks.is_some_and(|it| it.holds(lock, token))
    }

    /// Takes note of the beginning of a restored cluster, and returns whether that is news. Each
    /// node may propose it, and the first counts.
    pub(crate) fn on_restore(&mut self, index: LogIndex, restore: Restore) -> bool {
        if self.restored_key() == Some(restore.key) {
            return false;
        }
        let last = restore.skip(self.past.last);
        self.past = Past {
            restore: Some(restore),
            offset: last.wrapping_sub(index.0),
            last,
        };
        for state in self.started.values_mut() {
            state.on_restore(LogIndex(last), restore);
        }
        true
    }

    /// Returns the key of the last restored cluster of which the services have taken note.
    pub(crate) fn restored_key(&self) -> Option<u64> {
        self.past.restore.map(|it| it.key)
    }

    /// Returns the number of leases or records of a service that has started.
    pub(crate) fn items(&self, service: BuiltIn) -> Option<usize> {
        self.started.get(&service).map(|it| it.items())
    }

    /// Returns the whole state, or no bytes if the log has had no entry for the services.
    pub(crate) fn checkpoint(&self) -> durable::Result<Bytes> {
        if self.started.is_empty() && self.past.restore.is_none() {
            return Ok(Bytes::new());
        }
        let mut checkpoint: Checkpoint = (self.past, Vec::new());
        for (service, state) in &self.started {
            checkpoint.1.push((*service as u8, state.checkpoint()?));
        }
        Ok((FORMAT, checkpoint).to_bytes())
    }

    /// Replaces the state by the checkpoint at the front of `input`, and leaves the rest there.
    pub(crate) fn load(&mut self, input: &mut Bytes) -> durable::Result<()> {
        self.started.clear();
        self.past = Past::default();
        if input.is_empty() {
            return Ok(());
        }
        let later = "a later release of synod has stored the services; start that release";
        if u8::decode(input)? != FORMAT {
            return Err(later.into());
        }
        let (past, snapshots) = Checkpoint::decode(input)?;
        for (tag, snapshot) in snapshots {
            let service = BuiltIn::from_tag(tag).ok_or(later)?;
            let mut state = self.start(service)?;
            state.restore(snapshot.into())?;
            self.started.insert(service, state);
        }
        self.past = past;
        Ok(())
    }

    /// Returns the state of a service before its first command.
    fn start(&self, service: BuiltIn) -> durable::Result<Box<dyn Service>> {
        service.check_built()?;
        let state: Option<Box<dyn Service>> = match service {
            #[cfg(feature = "lock")]
            BuiltIn::Locks => {
                let watches = self.watches.clone();
                let wake = move |owner| _ = watches.wake(owner);
                let mut table = synod_lock::replicated::LockMachine::new(wake);
                table.upgrade();
                Some(Box::new(table))
            }
            #[cfg(feature = "limit")]
            BuiltIn::Limits => Some(Box::new(super::limits::empty())),
            #[cfg(feature = "store")]
            BuiltIn::Store => Some(Box::new(super::records::empty())),
            #[allow(unreachable_patterns, reason = "it depends on the features")]
            _ => None,
        };
        let mut state = state.expect("the service is built");
        if let Some(restore) = self.past.restore {
            state.on_restore(LogIndex::START, restore);
        }
        Ok(state)
    }
}

#[cfg(test)]
#[cfg(all(feature = "limit", feature = "lock"))]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_has_these_bytes_and_none_before_the_first_command() {
        let mut services = Services::default();
        services.query(BuiltIn::Store, &Bytes::new());
        assert_eq!(services.checkpoint().unwrap(), "");

        // No server checks these commands, so the services must bear any bytes.
        for service in BuiltIn::ALL {
            (services.apply(LogIndex(5), 9, service, &"?".into())).unwrap();
        }
        services.on_restore(LogIndex(6), Restore { key: 7, unix_ms: 8 });
        let checkpoint = services.checkpoint().unwrap();
        let golden = "01 01 0700000000000000 0800000000000000 3a1f000000000000 401f000000000000
            03000000
            01 22000000 0201 0000000000000000 401f000000000000 0000000000000000 0000000000000000
            02 2f000000 0182a565706f636800a57461626c6583ab6d61785f7265636f726473ce000f4240a36e6f7700
                        a77265636f72647390
            03 2f000000 0182a77265636f72647381ae73796e6f642f726573746f72656492cd1f40c4080800000000000000
                        a5627974657356";
        assert_eq!(
            format!("{checkpoint:x}"),
            String::from_iter(golden.split_whitespace())
        );

        let mut read = Services::default();
        read.load(&mut checkpoint.clone()).unwrap();
        assert_eq!(read.checkpoint().unwrap(), checkpoint);
        for length in 1..checkpoint.len() {
            assert!(read.load(&mut checkpoint.slice(..length)).is_err());
        }
    }
}
