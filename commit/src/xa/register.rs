//! The record of each seat, as a register on one store or a majority of several.
//!
//! This is Paxos with a stable leader, in which each store is an acceptor by a conditional write. Taking a seat is phase 1, and
//! fences the earlier holder. Each write is phase 2. The value that phase 1 finds may be on a minority only, so the new holder
//! must write before it acts on that value.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use synod_core::{Decode, DecodeError, Encode};
use synod_lock::{Linearizable, LockStore};
use synod_time::{Clock, timeout};

use crate::protocol::{FORMAT, check_format};

/// How long a read waits for the other stores when a majority has answered.
const STRAGGLER_WAIT: Duration = Duration::from_millis(250);

pub(super) type Store = Box<dyn LockStore<Strength = Linearizable>>;

/// The stores of one log.
pub(super) struct Stores {
    pub(super) name: Arc<str>,
    pub(super) stores: Vec<Store>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) timeout: Duration,
}

impl Stores {
    pub(super) const fn majority(&self) -> usize {
        self.stores.len() / 2 + 1
    }

    /// Returns the version of a record, and its value unless it is absent.
    pub(super) async fn read<T: Decode>(
        &self,
        store: usize,
        key: &str,
    ) -> Result<(u64, Option<T>), String> {
        let record = self.request(store, self.stores[store].read(key)).await?;
        let value = (record.version > 0)
            .then(|| T::decode_all(record.value))
            .transpose();
        Ok((
            record.version,
            value.map_err(|error| {
                format!(
                    "store {}: the record {key} is unreadable: {error}",
                    store + 1
                )
            })?,
        ))
    }

    pub(super) async fn write(
        &self,
        store: usize,
        key: &str,
        expected: u64,
        value: Bytes,
    ) -> Result<bool, String> {
        self.request(store, self.stores[store].write(key, expected, value))
            .await
    }

    async fn request<T>(
        &self,
        store: usize,
        request: BoxFuture<'_, Result<T, synod_lock::ServerError>>,
    ) -> Result<T, String> {
        let result = match timeout(&*self.clock, self.timeout, request).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(late) => Err(late.to_string()),
        };
        result.map_err(|error| format!("store {}: {error}", store + 1))
    }

    pub(super) fn identity_key(&self) -> String {
        format!("xa/{}", self.name)
    }
}

/// The record that says to which log a store belongs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) log: u64,
    pub(super) stores: u64,
    pub(super) position: u64,
    /// Whether all stores have had their identity. A store without one has then lost its data.
    pub(super) is_founded: bool,
}

/// The record of a seat in one store.
#[derive(Clone, Default)]
pub(super) struct Stored {
    pub(super) promised: u64,
    /// The ballot of the value, and the number of the write within it.
    pub(super) accepted: (u64, u64),
    pub(super) value: Bytes,
}

/// The records of a seat in a majority of the stores or more.
pub(super) struct Reading(pub(super) Vec<Stored>);

impl Reading {
    pub(super) fn promised(&self) -> u64 {
        self.0
            .iter()
            .map(|stored| stored.promised)
            .fold(0, u64::max)
    }

    /// Returns whether a majority has the latest value.
    pub(super) fn is_chosen(&self, majority: usize) -> bool {
        self.0
            .iter()
            .filter(|stored| stored.accepted == self.latest().accepted)
            .count()
            >= majority
    }

    pub(super) fn latest(&self) -> &Stored {
        self.0
            .iter()
            .max_by_key(|stored| stored.accepted)
            .expect("a majority is not empty")
    }
}

pub(super) enum Failure {
    /// Another process has a higher ballot.
    Fenced,
    Unavailable(String),
}

/// A founded log.
pub(super) struct Log {
    pub(super) id: u64,
    pub(super) stores: Stores,
}

/// The right to write the record of a seat.
pub(super) struct Holder {
    pub(super) seat: u64,
    ballot: u64,
    writes: u64,
    /// The version in each store after the last write, if that is known to have succeeded. It saves a read.
    versions: Vec<Option<u64>>,
}

impl Log {
    /// Reads a seat from all stores that answer, and returns the errors of the others, too.
    pub(super) async fn read(&self, seat: u64) -> Result<(Reading, Vec<String>), String> {
        let (mut records, mut errors) = (Vec::new(), Vec::new());
        let mut reads = FuturesUnordered::from_iter(
            (0..self.stores.stores.len()).map(|store| self.read_one(store, seat)),
        );
        while !reads.is_empty() {
            let limit = if records.len() < self.stores.majority() {
                Duration::MAX
            } else {
                STRAGGLER_WAIT
            };
            let Ok(Some(result)) = timeout(&*self.stores.clock, limit, reads.next()).await else {
                errors.push(format!(
                    "{} of the stores answer more than {STRAGGLER_WAIT:?} after the others",
                    reads.len()
                ));
                break;
            };
            match result {
                Ok((_, stored)) => records.push(stored),
                Err(error) => errors.push(error),
            }
        }
        if records.len() < self.stores.majority() {
            return Err(errors.join("; "));
        }
        Ok((Reading(records), errors))
    }

    /// Phase 1, with the ballot after the one that the caller has seen. A store promises each ballot once, so of several
    /// processes that have seen the same, at most one succeeds. Returns the latest value.
    pub(super) async fn take(&self, seat: u64, seen: u64) -> Result<(Holder, Bytes), Failure> {
        let (ballot, count) = (seen.saturating_add(1), self.stores.stores.len());
        let promise = async |store| {
            let (_, stored) = self
                .update(store, seat, |stored| {
                    (stored.promised < ballot).then_some(Stored {
                        promised: ballot,
                        ..stored
                    })
                })
                .await?;
            Ok(stored)
        };
        let promises = Reading(self.majority_of((0..count).map(promise).collect()).await?);
        Ok((
            Holder {
                seat,
                ballot,
                writes: 0,
                versions: alloc::vec![None; count],
            },
            promises.latest().value.clone(),
        ))
    }

    /// Phase 2. After a failure, the value may still be found by the next holder.
    pub(super) async fn write(&self, holder: &mut Holder, value: Bytes) -> Result<(), Failure> {
        holder.writes += 1;
        let (seat, new) = (
            holder.seat,
            Stored {
                promised: holder.ballot,
                accepted: (holder.ballot, holder.writes),
                value,
            },
        );
        let (key, bytes, new) = (&self.key(seat), &new.to_bytes(), &new);
        let accepts = holder
            .versions
            .iter_mut()
            .enumerate()
            .map(|(store, version)| async move {
                // An unchanged version shows that no other process has a promise of this store.
                if let Some(known) = version.take()
                    && self
                        .stores
                        .write(store, key, known, bytes.clone())
                        .await
                        .map_err(Failure::Unavailable)?
                {
                    *version = Some(known + 1);
                } else {
                    *version = Some(
                        self.update(store, seat, |stored| {
                            (stored.promised <= new.promised).then(|| new.clone())
                        })
                        .await?
                        .0,
                    );
                }
                Ok(())
            });
        self.majority_of(accepts.collect()).await.map(drop)
    }

    /// Replaces the record in one store, unless `change` refuses. Returns the new version and record.
    async fn update(
        &self,
        store: usize,
        seat: u64,
        change: impl Fn(Stored) -> Option<Stored>,
    ) -> Result<(u64, Stored), Failure> {
        // A conflict is a late write of this process, or the holder's last one before it is fenced.
        for _ in 0..8 {
            let (version, stored) = self
                .read_one(store, seat)
                .await
                .map_err(Failure::Unavailable)?;
            let new = change(stored).ok_or(Failure::Fenced)?;
            if self
                .stores
                .write(store, &self.key(seat), version, new.to_bytes())
                .await
                .map_err(Failure::Unavailable)?
            {
                return Ok((version + 1, new));
            }
        }
        Err(Failure::Unavailable(format!(
            "store {}: the record of seat {seat} keeps changing",
            store + 1
        )))
    }

    async fn read_one(&self, store: usize, seat: u64) -> Result<(u64, Stored), String> {
        let (version, stored) = self.stores.read(store, &self.key(seat)).await?;
        if stored.is_none() {
            // A store that has lost its data has forgotten promises and commits, and must not count as one without any.
            let (_, identity) = self
                .stores
                .read::<Identity>(store, &self.stores.identity_key())
                .await?;
            if identity.is_none_or(|identity| identity.log != self.id) {
                return Err(format!(
                    "store {}: it has lost the log {:016x}, or is another store now",
                    store + 1,
                    self.id
                ));
            }
        }
        Ok((version, stored.unwrap_or_default()))
    }

    /// Returns when a majority has succeeded or cannot any more. The other requests are dropped.
    async fn majority_of<T>(
        &self,
        mut requests: FuturesUnordered<impl Future<Output = Result<T, Failure>>>,
    ) -> Result<Vec<T>, Failure> {
        let (mut results, mut errors, mut is_fenced) = (Vec::new(), Vec::new(), false);
        while results.len() + requests.len() >= self.stores.majority() {
            match requests.next().await {
                Some(Ok(result)) => results.push(result),
                Some(Err(Failure::Unavailable(error))) => errors.push(error),
                Some(Err(Failure::Fenced)) | None => is_fenced = true,
            }
            if results.len() == self.stores.majority() {
                return Ok(results);
            }
        }
        Err(if is_fenced {
            Failure::Fenced
        } else {
            Failure::Unavailable(errors.join("; "))
        })
    }

    fn key(&self, seat: u64) -> String {
        format!("xa/{}/{:016x}/{seat}", self.stores.name, self.id)
    }
}

impl Encode for Identity {
    fn encode(&self, out: &mut BytesMut) {
        (
            FORMAT,
            (self.log, (self.stores, (self.position, self.is_founded))),
        )
            .encode(out);
    }
}

impl Decode for Identity {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        check_format(input, "identity of a log")?;
        let (log, (stores, (position, is_founded))) = Decode::decode(input)?;
        Ok(Self {
            log,
            stores,
            position,
            is_founded,
        })
    }
}

impl Encode for Stored {
    fn encode(&self, out: &mut BytesMut) {
        (FORMAT, (self.promised, self.accepted)).encode(out);
        self.value.encode(out);
    }
}

impl Decode for Stored {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        check_format(input, "record of a seat")?;
        let ((promised, accepted), value) = Decode::decode(input)?;
        Ok(Self {
            promised,
            accepted,
            value,
        })
    }
}
