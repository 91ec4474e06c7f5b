//! The application's access to worker numbers.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::marker::PhantomData;
use core::ops::{Bound, RangeBounds, RangeInclusive};
use core::time::Duration;
use std::sync::Mutex;

use synod_store::{Linearizable, Scoped, Shared};
use synod_time::Clock;

use super::record::{WorkerRecord, format_layout, layout_key, parse_layout};
use super::seat::{Seat, Settings};
use super::snowflake::Snowflake;
use crate::error::{InvalidSetting, ReserveError};
use crate::generator::{Generator, Reservation, check_worker};
use crate::layout::{Layout, Worker};
use crate::refills::Refills;
use crate::store::{Access, Change, check_name};
use crate::time::UnixTime;

/// The length of a reservation must exceed two bursts, and be less than the gap that `record.rs` leaves free.
const RESERVATION: RangeInclusive<Duration> = Duration::from_secs(3)..=Duration::from_mins(30);

const MAX_LABEL_BYTES: usize = 200;

/// The worker numbers in a store. A *seat* is a worker number with a reservation.
///
/// For each worker number, the store keeps at most eight intervals of time that have been used.
/// Intervals that are less than an hour apart are merged, and so are the two nearest ones if there
/// would be nine. No generator gets the times between merged intervals.
///
/// A store that only one machine sees cannot know the worker numbers of other machines. Its seats
/// have the scope [`Local`](synod_store::Local), and cannot be taken until [`worker`](Self::worker)
/// or [`workers`](Self::workers) has said which numbers belong to this machine:
///
/// ```compile_fail,E0277
/// # use synod_id::{FileStore, Layout, Seats, TokioClock};
/// async fn take(store: FileStore) {
///     _ = Seats::new(store, TokioClock::new()).take("orders", Layout::BIGINT).await;
/// }
/// ```
#[derive(Clone)]
pub struct Seats<Scope = Shared>(Settings, PhantomData<Scope>);

/// The scope of seats whose worker numbers no other machine can have. The trait cannot be named
/// outside of this crate, and exists for its message.
#[diagnostic::on_unimplemented(
    message = "only one machine sees this store, so another machine could take the same worker number",
    label = "call `worker` or `workers` first, with numbers that only this machine has",
    note = "or pass a store that all machines share, which assigns the numbers"
)]
pub trait HasWorkers {}

impl HasWorkers for Shared {}

/// The latest holder of a worker number.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SeatStatus {
    /// The holder's reservation. The number is free when it has ended.
    pub reservation: Reservation,
    /// The holder's [label](Seats::label).
    pub label: String,
    /// The fencing token, which grows with each holder of this number.
    pub token: u64,
}

#[cfg(feature = "tokio")]
impl<S: Scoped<Strength = Linearizable>> From<S> for Seats<S::Scope> {
    /// Creates the seats of a store, with a `TokioClock`.
    fn from(store: S) -> Self {
        Self::new(store, synod_time::TokioClock::new())
    }
}

impl<Scope> Seats<Scope> {
    /// Creates the seats of a store. `clock` times the refills and requests; the ids have the time of the operating system.
    /// With the feature `tokio`, `Seats::from(store)` needs no clock.
    pub fn new(
        store: impl Scoped<Scope = Scope, Strength = Linearizable>,
        clock: impl Clock + 'static,
    ) -> Self {
        let settings = Settings {
            access: Access::new(store, clock),
            wall_clock: None,
            reservation: Duration::from_secs(30),
            worker: None,
            workers: (Bound::Unbounded, Bound::Unbounded),
            label: default_label(),
        };
        Self(settings, PhantomData)
    }

    /// Sets how far ahead of the clock a generator reserves: 3 s to 30 min, by default 30 s. It refills after a third of this
    /// time, so it outlasts a store that is away for about two thirds. A crashed process keeps its number for up to this time.
    #[must_use]
    pub const fn reservation(mut self, length: Duration) -> Self {
        self.0.reservation = length;
        self
    }

    /// Uses this worker number instead of a free one. If it is still reserved, as after a crash, the ids continue from the end of
    /// that reservation without waiting.
    ///
    /// If the process crashes repeatedly, less than 2 s apart, each crash moves the times in its
    /// ids ahead by up to 2 s.
    #[must_use]
    pub fn worker(mut self, worker: Worker) -> Seats {
        self.0.worker = Some(worker);
        Seats(self.0, PhantomData)
    }

    /// Takes a free one of these worker numbers, as the processes of a machine do that share a
    /// directory. It replaces an earlier [`worker`](Self::worker), and a later one replaces it.
    #[must_use]
    pub fn workers(mut self, numbers: impl RangeBounds<u16>) -> Seats {
        self.0.worker = None;
        self.0.workers = (numbers.start_bound().cloned(), numbers.end_bound().cloned());
        Seats(self.0, PhantomData)
    }

    /// Describes this process in the [status](Self::status): at most 200 bytes without control characters.
    /// Default: the host name and the process id.
    #[must_use]
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.0.label = label.into();
        self
    }

    /// Replaces the source of the time in the ids, for example in a test. Each id calls it, and no
    /// thread caches its result.
    #[must_use]
    pub fn wall_clock(mut self, now: impl Fn() -> UnixTime + Send + Sync + 'static) -> Self {
        self.0.wall_clock = Some(Arc::new(now));
        self
    }

    /// Takes a worker number, and returns a generator and the task that keeps it supplied. Ids are unique among all generators
    /// with this store and name. A name has 1 to 200 of `a` to `z`, `0` to `9` and `-_.:/`, and keeps its first layout.
    ///
    /// If the future is dropped, a worker number may stay taken for the length of a reservation.
    ///
    /// The call tries at most 1,024 worker numbers, and reads the store once for each. It waits up
    /// to 90 s for a cluster of `synod` that has no leader yet.
    ///
    /// # Errors
    ///
    /// [`ReserveError`]: all worker numbers are taken, the name has another layout, the store has failed, the clock is outside of
    /// the layout, or a setting is invalid. The call may be repeated.
    pub async fn take(
        &self,
        name: &str,
        layout: Layout,
    ) -> Result<(Snowflake, Refills), ReserveError>
    where
        Scope: HasWorkers,
    {
        check_name(name)?;
        self.check(&layout)?;
        // A mistyped epoch must not become the layout of the name.
        layout.tick_at(self.0.now())?;
        let agree = |_, stored: Option<Layout>| match stored {
            None => Ok(Change::Write(format_layout(&layout), ())),
            Some(stored) if stored == layout => Ok(Change::Keep(())),
            Some(stored) => Err(ReserveError::OtherLayout {
                name: name.into(),
                stored: stored.fields(),
                requested: layout.fields(),
            }),
        };
        self.0.access.await_start().await?;
        let key = layout_key(name);
        self.0.access.update(&key, parse_layout, agree).await?;
        let seat = Seat {
            settings: self.0.clone(),
            name: name.into(),
            layout,
            generator: Arc::new(Mutex::new(Generator::new(layout))),
            held: None,
        };
        Snowflake::start(name, seat).await
    }

    /// Returns the latest holder of each worker number that was ever taken. It reads every number of the layout in turn.
    ///
    /// # Errors
    ///
    /// [`ReserveError`] if the name is invalid, the store has failed, or a record is unreadable.
    pub async fn status(&self, name: &str) -> Result<Vec<SeatStatus>, ReserveError> {
        check_name(name)?;
        let access = &self.0.access;
        let (_, layout) = access.read(&layout_key(name), parse_layout).await?;
        let mut seats = Vec::new();
        for number in 0..layout.map_or(0, |layout| layout.workers()) {
            let worker = Worker(number as u16);
            let key = WorkerRecord::key(name, worker);
            let (_, record) = access.read(&key, WorkerRecord::parse).await?;
            seats.extend(record.map(|record| SeatStatus {
                reservation: Reservation {
                    worker,
                    from: record.lease.from,
                    until: record.lease.until,
                },
                label: record.holder.label,
                token: record.holder.token,
            }));
        }
        Ok(seats)
    }

    fn check(&self, layout: &Layout) -> Result<(), InvalidSetting> {
        let (reservation, label) = (self.0.reservation, &self.0.label);
        let rule = if !RESERVATION.contains(&reservation) {
            format!("the reservation ({reservation:?}) must be between 3 s and 30 min")
        } else if label.len() > MAX_LABEL_BYTES {
            let length = label.len();
            format!("the label has {length} bytes, and must have at most {MAX_LABEL_BYTES}")
        } else if label.contains(char::is_control) {
            format!("the label {label:?} must not contain a control character")
        } else if let Some(worker) = self.0.worker {
            return check_worker(layout, worker);
        } else if self.0.numbers(layout).is_empty() {
            let (workers, range) = (layout.workers(), self.0.workers);
            format!("the range of worker numbers {range:?} must contain one below {workers}")
        } else {
            return match self.0.workers.1 {
                Bound::Included(last) => check_worker(layout, Worker(last)),
                Bound::Excluded(end) => check_worker(layout, Worker(end - 1)),
                Bound::Unbounded => Ok(()),
            };
        };
        Err(InvalidSetting(rule))
    }
}

/// Names the host, because the process of every container has the id 1.
fn default_label() -> String {
    let host = std::env::var("HOSTNAME").or_else(|_| std::env::var("COMPUTERNAME"));
    let host = host.or_else(|_| std::fs::read_to_string("/etc/hostname"));
    let mut host = host.unwrap_or_else(|_| "process".into());
    host.retain(|c| c.is_ascii_graphic());
    format!("{host:.100}:{}", std::process::id())
}

impl<Scope> fmt::Debug for Seats<Scope> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Seats")
            .field("reservation", &self.0.reservation)
            .field("worker", &self.0.worker)
            .field("workers", &self.0.workers)
            .field("label", &self.0.label)
            .finish_non_exhaustive()
    }
}
