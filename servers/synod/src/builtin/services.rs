//! The replicated state of all services.
//!
//! A service starts with its first command in the log, whatever the settings of a node are. Until
//! then it adds no byte to a snapshot or a digest.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{Decode, Encode as _, LogIndex};

use super::control::ServiceControl;
use super::past::{Past, Precautions, Restore, least_token, skip};
use super::request::BuiltIn;
use super::service::{Moment, Service};
use crate::durable;
use crate::encoding::failure;

/// The past, and the bytes of each started service with its tag. The format precedes it, and in
/// format 2 the [`Precautions`]. Format 3 has the least token after those.
type Checkpoint = (Past, Vec<(u8, Bytes)>);

/// The services that have started. Equal calls give equal states.
#[derive(Default)]
pub(crate) struct Services {
    started: BTreeMap<BuiltIn, Box<dyn Service>>,
    past: Past,
    /// `None` in format 1, which has the rules of 0.1.4.
    precautions: Option<Precautions>,
    /// The time in microseconds to which tokens have last risen. It is 0 before format 3.
    least_token: u64,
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
        let at = Moment {
            index: self.past.advance(index),
            since_restore: self.since_restore(unix_ms),
            restore: self.past.restore,
            least_token: self.least_token,
            precautions: self.precautions.as_mut(),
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

    /// Applies a control at `unix_ms` in the time of the cluster. Each node may propose one, and
    /// the first counts.
    pub(crate) fn control(&mut self, index: LogIndex, unix_ms: u64, control: ServiceControl) {
        match control {
            ServiceControl::Begin { unix_ms: start } => self.begin(index, unix_ms, start),
            ServiceControl::Restored(restore) => {
                self.precautions.get_or_insert_default();
                self.on_restore(index, restore);
            }
            ServiceControl::Elapsed { key, time } => {
                if self.restored_key() == Some(key)
                    && let Some(precautions) = &mut self.precautions
                {
                    precautions.since_restore = time.max(precautions.since_restore);
                }
            }
            ServiceControl::RaiseTokens { unix_ms: time } => {
                self.begin(index, unix_ms, time);
                if let Some(least) = least_token(time) {
                    self.least_token = self.least_token.max(least);
                    self.past.raise_indexes(index, least);
                }
            }
        }
    }

    /// Goes to format 2, in which the numbers of a new cluster begin at the time `start`.
    fn begin(&mut self, index: LogIndex, unix_ms: u64, start: u64) {
        if self.precautions.is_some() {
            return;
        }
        self.precautions = Some(Precautions {
            first_version: skip(start, 0),
            since_restore: self.since_restore(unix_ms).unwrap_or_default(),
            ..Precautions::default()
        });
        // A holder may have a fence of the cluster whose place this one has taken. The tokens of a
        // cluster that is only upgraded stay small, because its users may rely on that.
        if !self.started.contains_key(&BuiltIn::Locks) && self.past.restore.is_none() {
            self.past.skip_indexes(index, start);
        }
    }

    /// Takes note of the beginning of a restored cluster, unless the services know of it.
    pub(crate) fn on_restore(&mut self, index: LogIndex, restore: Restore) {
        if self.restored_key() == Some(restore.key) {
            return;
        }
        self.past.restore = Some(restore);
        let index = self.past.skip_indexes(index, restore.unix_ms);
        if let Some(precautions) = &mut self.precautions {
            precautions.first_version = restore.skip(precautions.first_version);
            precautions.since_restore = Duration::ZERO;
        }
        for state in self.started.values_mut() {
            state.on_restore(index, restore, self.precautions.as_mut());
        }
    }

    /// Returns the time since the restore, if there was one, at `unix_ms` in the time of the cluster.
    fn since_restore(&self, unix_ms: u64) -> Option<Duration> {
        let by_clocks = Duration::from_millis(unix_ms.saturating_sub(self.past.restore?.unix_ms));
        Some(self.precautions.map_or(by_clocks, |it| it.since_restore))
    }

    /// Returns the key of the restore and the time since then, if entries must count that time.
    pub(crate) fn counted(&self) -> Option<(u64, Duration)> {
        Some((self.restored_key()?, self.precautions?.since_restore))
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
        if self.started.is_empty() && self.past.restore.is_none() && self.precautions.is_none() {
            return Ok(Bytes::new());
        }
        let mut checkpoint: Checkpoint = (self.past, Vec::new());
        for (service, state) in &self.started {
            checkpoint.1.push((*service as u8, state.checkpoint()?));
        }
        Ok(match self.precautions {
            None => (1_u8, checkpoint).to_bytes(),
            Some(precautions) => match self.least_token {
                0 => (2_u8, (precautions, checkpoint)).to_bytes(),
                least => ((3_u8, precautions), (least, checkpoint)).to_bytes(),
            },
        })
    }

    /// Replaces the state by the checkpoint at the front of `input`, and leaves the rest there.
    pub(crate) fn load(&mut self, input: &mut Bytes) -> durable::Result<()> {
        self.started.clear();
        self.past = Past::default();
        self.precautions = None;
        self.least_token = 0;
        if input.is_empty() {
            return Ok(());
        }
        let later = "a later release of synod has stored the services; start that release";
        match u8::decode(input)? {
            1 => {}
            2 => self.precautions = Some(Precautions::decode(input)?),
            3 => {
                self.precautions = Some(Precautions::decode(input)?);
                self.least_token = u64::decode(input)?;
            }
            _ => return Err(later.into()),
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
                Some(Box::new(synod_lock::replicated::LockMachine::for_new_log(
                    wake,
                )))
            }
            #[cfg(feature = "limit")]
            BuiltIn::Limits => Some(Box::new(super::limits::empty())),
            #[cfg(feature = "store")]
            BuiltIn::Store => Some(Box::new(super::store::empty())),
            #[allow(unreachable_patterns, reason = "it depends on the features")]
            _ => None,
        };
        let mut state = state.expect("the service is built");
        if let Some(restore) = self.past.restore {
            state.on_restore(LogIndex::START, restore, None);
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

    #[test]
    fn a_checkpoint_of_format_2_has_these_bytes() {
        let mut services = Services::default();
        let restore = Restore { key: 7, unix_ms: 8 };
        services.control(LogIndex(6), 0, ServiceControl::Restored(restore));
        // The greatest time counts, and only for the present restore.
        for (key, nanos) in [(7, 3), (7, 2), (6, 9)] {
            let time = Duration::from_nanos(nanos);
            services.control(LogIndex(7), 0, ServiceControl::Elapsed { key, time });
        }
        let precautions = services.precautions.as_mut().unwrap();
        precautions.longest_lock = Duration::from_nanos(4);
        precautions.longest_in_store = Duration::from_nanos(5);

        let checkpoint = services.checkpoint().unwrap();
        let golden = "02 401f000000000000 0300000000000000 0400000000000000 0500000000000000
            01 0700000000000000 0800000000000000 3a1f000000000000 401f000000000000 00000000";
        assert_eq!(
            format!("{checkpoint:x}"),
            String::from_iter(golden.split_whitespace())
        );
        let mut read = Services::default();
        read.load(&mut checkpoint.clone()).unwrap();
        assert_eq!(read.checkpoint().unwrap(), checkpoint);
    }

    #[test]
    fn a_checkpoint_of_format_3_has_these_bytes() {
        let mut services = Services::default();
        services.control(LogIndex(6), 0, ServiceControl::Begin { unix_ms: 8 });
        services.control(LogIndex(7), 0, ServiceControl::RaiseTokens { unix_ms: 9 });
        let checkpoint = services.checkpoint().unwrap();
        let golden = "03 401f000000000000 0000000000000000 0000000000000000 0000000000000000
            2823000000000000 00 3a1f000000000000 401f000000000000 00000000";
        assert_eq!(
            format!("{checkpoint:x}"),
            String::from_iter(golden.split_whitespace())
        );
        let mut read = Services::default();
        read.load(&mut checkpoint.clone()).unwrap();
        assert_eq!(read.checkpoint().unwrap(), checkpoint);
    }

    #[test]
    fn tokens_rise_to_a_later_time_that_can_be_right() {
        const START_MS: u64 = 1_800_000_000_000;
        let mut services = Services::default();
        services.control(LogIndex(1), 0, ServiceControl::Begin { unix_ms: START_MS });
        let raised = (START_MS + 5) * 1000;
        for (index, unix_ms, token) in [
            (2, START_MS + 5, raised),
            (3, START_MS + 5, raised + 1),
            (4, START_MS, raised + 2),
            (5, 6 * START_MS, raised + 3),
            (6, u64::MAX, raised + 4),
        ] {
            services.control(LogIndex(index), 0, ServiceControl::RaiseTokens { unix_ms });
            assert_eq!(services.past.advance(LogIndex(index)).0, token);
            assert_eq!(services.least_token, raised);
        }
    }

    #[test]
    fn tokens_from_format_1_stay_small() {
        let mut services = Services::default();
        (services.apply(LogIndex(1), 0, BuiltIn::Locks, &"?".into())).unwrap();
        let unix_ms = 1_800_000_000_000;
        services.control(LogIndex(2), 0, ServiceControl::Begin { unix_ms });
        services.control(LogIndex(3), 0, ServiceControl::RaiseTokens { unix_ms });
        assert_eq!(services.past.advance(LogIndex(4)), LogIndex(4));
    }
}
