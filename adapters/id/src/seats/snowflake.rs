//! The Snowflake generator that threads share.

use alloc::sync::Arc;
use core::fmt;
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::sync::Mutex;

use super::seat::{Seat, Settings};
use super::ticker;
use crate::error::{Error, ReserveError};
use crate::generator::{Generator, Reservation};
use crate::id::Id;
use crate::layout::Layout;
use crate::refills::{Link, Refills};
use crate::source::IdSource;
use crate::sync::lock;
use crate::time::UnixTime;

/// A [`Generator`] with a clock and a seat, from [`Seats::take`](crate::Seats::take).
///
/// Clones share one sequence: an id is greater than every id that any clone had returned before the call.
///
/// # Wrong clocks and pauses
///
/// None of these events makes an id repeat.
///
/// - **The clock steps back.** The generator continues from its last id at the full rate. The times
///   in its ids stay ahead of the clock until the clock catches up, or the generator takes a new
///   seat.
/// - **The clock steps forward, or the process pauses.** If the clock is then beyond the
///   reservation, `next` fails until one refill is stored. The generator changes its worker number
///   if another process has taken that number meanwhile.
/// - **The process restarts with a clock that has stepped back.** With a fixed worker number and a
///   step of up to an hour, the ids continue after the last reservation. Otherwise they may be less
///   than earlier ids. `Seats::take` reports the incident `clock_behind` if the stored time of a
///   worker number is ahead of the clock by at least twice the length of a reservation.
/// - **The clock is years ahead.** The ids contain that wrong time. The generator blocks only the
///   times that it has reserved, so a process with a correct clock can still use the worker number.
#[derive(Clone)]
pub struct Snowflake(Arc<Shared>);

struct Shared {
    /// The next id, unless it is beyond `limit`. Threads count within a tick without a lock, and
    /// only the generator begins a tick.
    next: AtomicU64,
    /// The greatest id of the current tick. It is stored after `next`.
    limit: AtomicU64,
    layout: Layout,
    settings: Settings,
    generator: Arc<Mutex<Generator>>,
    link: Arc<Link>,
}

impl Snowflake {
    pub(super) async fn start(name: &str, seat: Seat) -> Result<(Self, Refills), ReserveError> {
        let (layout, settings) = (seat.layout, seat.settings.clone());
        let generator = Arc::clone(&seat.generator);
        let (link, refills) = Refills::start(name, seat, &settings.access.clock).await?;
        let shared = Shared {
            next: AtomicU64::new(layout.last_of(0) + 1),
            limit: AtomicU64::new(layout.last_of(0)),
            layout,
            settings,
            generator,
            link,
        };
        Ok((Self(Arc::new(shared)), refills))
    }

    /// Returns a new id without I/O. From 256 ids a millisecond, a thread reads the system's clock
    /// for all generators, and the time in an id may be old by a millisecond and any wait of that
    /// thread for a core. The thread ends after a second.
    ///
    /// # Errors
    ///
    /// [`Error`] if ids are taken faster than the layout allows, the clock is outside of the layout, or the reservation has
    /// run out. That happens after a long outage of the store, and for one refill after a long pause or forward step.
    #[inline]
    pub fn next(&self) -> Result<Id, Error> {
        let wall_clock = self.0.settings.wall_clock.as_ref();
        match self.within_tick(wall_clock.map_or_else(ticker::now, |now| now())) {
            Some(id) => Ok(id),
            None => self.begin_tick(),
        }
    }

    /// Returns a new id, and waits up to `limit` if there is none now. Use it for batches. Dropping the future loses nothing.
    ///
    /// # Errors
    ///
    /// The last error of [`next`](Self::next): at once if the clock is outside of the layout or the refills were dropped.
    pub async fn next_within(&self, limit: Duration) -> Result<Id, Error> {
        self.0.link.retry(limit, || self.next()).await
    }

    /// Returns the layout, which [decodes](Layout::decode) the ids.
    #[must_use]
    pub fn layout(&self) -> Layout {
        self.0.layout
    }

    /// Returns the current reservation. The worker number changes if another process has taken it after a pause.
    #[must_use]
    pub fn reservation(&self) -> Reservation {
        lock(&self.0.generator).reservation()
    }

    /// Returns why the last refill has failed. Report it in a health check: it appears before the ids run out.
    #[must_use]
    pub fn refill_error(&self) -> Option<ReserveError> {
        self.0.link.failure()
    }

    #[inline]
    fn within_tick(&self, now: UnixTime) -> Option<Id> {
        // The limit is read first. Otherwise a number beyond the end of one tick, which may have
        // another worker number, could pass the limit of the next tick.
        let limit = self.0.limit.load(Ordering::Acquire);
        let is_current = self.0.layout.is_current(limit, now);
        let id = is_current.then(|| self.0.next.fetch_add(1, Ordering::Relaxed))?;
        (id <= limit).then(|| Id::new(id))
    }

    #[cold]
    fn begin_tick(&self) -> Result<Id, Error> {
        let shared = &*self.0;
        let mut generator = lock(&shared.generator);
        // Readings from before the lock would arrive out of order, and each apparent step would allow a longer burst.
        let now = shared.settings.now();
        if let Some(id) = self.within_tick(now) {
            return Ok(id);
        }
        // The generator learns how far the threads have counted in its tick.
        let next = shared.next.load(Ordering::Relaxed);
        let last = shared.layout.last_of(generator.last).min(next - 1);
        let per_milli = (last - generator.last) / shared.layout.fields().tick_millis;
        generator.last = last;
        // Other threads may still count in the earlier tick. Their ids are less than this one.
        let first = generator.begin_tick(now);
        if let Ok(first) = first {
            shared.next.store(first + 1, Ordering::Relaxed);
            (shared.limit).store(shared.layout.last_of(first), Ordering::Release);
        }
        let is_due = shared.settings.is_due(&generator, now);
        drop(generator);
        if per_milli >= ticker::BUSY && shared.settings.wall_clock.is_none() {
            ticker::start();
        }
        if is_due {
            shared.link.wake();
        }
        match first {
            Err(Error::Unreserved) => Err(shared.link.unreserved()),
            first => first.map(Id::new),
        }
    }
}

impl IdSource for Snowflake {
    type Id = Id;

    #[inline]
    fn next(&self) -> Result<Id, Error> {
        self.next()
    }
}

impl fmt::Debug for Snowflake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reservation = self.reservation();
        f.debug_tuple("Snowflake").field(&reservation).finish()
    }
}
