//! The application's access to counters.

use alloc::format;
use alloc::sync::Arc;

use synod_store::{Linearizable, Store};
use synod_time::Clock;

use super::counter::Counter;
use super::losses;
use super::record::{END, counter_key, format_counter, parse_counter};
use super::supply::{MAX_SIZE, Supply};
use crate::error::{InvalidSetting, ReserveError};
use crate::id::Id;
use crate::refills::Refills;
use crate::store::{Access, Change, check_name};

/// The counters in a store. Each process reserves a range of numbers, a *segment*, and counts through it without a wall clock.
///
/// ```
/// use synod_id::{MemoryStore, Segments};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let segments = Segments::from(MemoryStore::default());
/// segments.start_at("tickets", 1).await?; // once, in a migration
///
/// let (tickets, refills) = segments.take("tickets").await?;
/// tokio::spawn(refills.run());
/// assert_eq!(u64::from(tickets.next()?), 1);
/// assert_eq!(u64::from(tickets.next()?), 2);
/// # Ok(()) }
/// ```
///
/// A process that ends leaves a gap, and the ids of different processes interleave by segments. Numbers that must have no gaps,
/// such as those of invoices, need a counter in the transaction that uses them.
#[derive(Clone, Debug)]
pub struct Segments {
    access: Access,
    min_size: u64,
    end: u64,
}

#[cfg(feature = "tokio")]
impl<S: Store<Strength = Linearizable>> From<S> for Segments {
    /// Creates the counters of a store, with a `TokioClock`.
    fn from(store: S) -> Self {
        Self::new(store, synod_time::TokioClock::new())
    }
}

impl Segments {
    /// Creates the counters of a store. `clock` times the refills and requests.
    /// With the feature `tokio`, `Segments::from(store)` needs no clock.
    pub fn new(store: impl Store<Strength = Linearizable>, clock: impl Clock + 'static) -> Self {
        Self {
            access: Access::new(store, clock),
            min_size: 1000,
            end: END,
        }
    }

    /// Sets the size of the first segment: 1 to 100,000,000, by default 1,000. Later segments grow or shrink so that each lasts
    /// one to four minutes, and are never smaller. The next segment is reserved when half of one is used.
    #[must_use]
    pub const fn min_size(mut self, ids: u64) -> Self {
        self.min_size = ids;
        self
    }

    /// Sets the greatest id, such as `i32::MAX` for a 32-bit column. Default: `i64::MAX`.
    ///
    /// After its store may have lost writes, a counter skips ahead to about 1.8 × 10¹⁵. If that
    /// exceeds this limit, it reserves no further ids until [`start_at`](Self::start_at) has raised
    /// it. All users of a counter need the same limit.
    #[must_use]
    pub fn max_id(mut self, id: u64) -> Self {
        self.end = id.saturating_add(1).min(END);
        self
    }

    /// Creates a counter, or raises it so that later segments begin at `first` or beyond. It never lowers a counter.
    ///
    /// Do not call it at every start: it would silently begin again if the store had lost the counter.
    ///
    /// # Errors
    ///
    /// [`ReserveError`] if the store has failed, the name is not [valid](crate::Seats::take), or `first` is not below 2^63.
    /// The call may be repeated.
    pub async fn start_at(&self, name: &str, first: u64) -> Result<(), ReserveError> {
        check_name(name)?;
        Id::<()>::try_from(first).map_err(|error| InvalidSetting(format!("{error}")))?;
        // An unchanged value is written too, since the write that the read has seen may not be durable.
        let raise = |_, stored: Option<u64>| {
            let next = first.max(stored.unwrap_or(first));
            Ok(Change::Write(format_counter(next), stored < Some(first)))
        };
        self.access.await_start().await?;
        let floor = losses::floor(&self.access).await?;
        let key = counter_key(name);
        let has_raised = self.access.update(&key, parse_counter, raise).await?;
        // A counter without room to skip relies on the caller's number.
        if has_raised && floor >= self.end {
            losses::record_skip(&self.access, name, floor).await?;
        }
        Ok(())
    }

    /// Reserves a first segment, and returns a generator and the task that keeps it supplied. Ids are unique among all generators
    /// with this store and name. Dropping the future may leave a gap.
    ///
    /// # Errors
    ///
    /// [`ReserveError`]: the counter does not exist or has ended, the store has failed, or a setting is invalid. The call may be
    /// repeated.
    pub async fn take(&self, name: &str) -> Result<(Counter, Refills), ReserveError> {
        check_name(name)?;
        let min_size = self.min_size;
        if !(1..=MAX_SIZE).contains(&min_size) {
            let rule = format!("min_size ({min_size}) must be between 1 and {MAX_SIZE}");
            return Err(InvalidSetting(rule).into());
        }
        self.access.await_start().await?;
        let supply = Supply {
            access: self.access.clone(),
            name: name.into(),
            min_size,
            end: self.end,
            floor: 0,
            buffer: Arc::default(),
            last: None,
        };
        Counter::start(name, supply).await
    }
}
