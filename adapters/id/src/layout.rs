//! The fields of a Snowflake id.

use core::fmt;

use crate::id::Id;
use crate::text::InvalidId;
use crate::time::UnixTime;

/// The start of 2025.
const EPOCH: u64 = 1_735_689_600_000;

/// The division of an id into time, worker number and sequence number, from the highest bits to the lowest.
///
/// | layout | bits | tick | workers | ids per second and worker | epoch | ends in |
/// |---|---|--:|--:|--:|---|---|
/// | [`JAVASCRIPT`](Self::JAVASCRIPT) | 38 + 7 + 8 = 53 | 10 ms | 128 | 25,600 | 2025 | 2112 |
/// | [`BIGINT`](Self::BIGINT) | 42 + 10 + 11 = 63 | 1 ms | 1,024 | 2,048,000 | 2025 | 2164 |
/// | [`TWITTER`](Self::TWITTER) | 41 + 10 + 12 = 63 | 1 ms | 1,024 | 4,096,000 | 2010 | 2080 |
///
/// [`layout!`](crate::layout!) makes your own.
///
/// # Sharding by id
///
/// A *tick* is the unit of the time in an id. The low bits of the sequence number do not restart
/// with each tick, so `id % 16` spreads the ids of a generator evenly at any rate. This works for
/// up to a sixteenth as many shards as a tick has ids: 16 with `JAVASCRIPT`, 128 with `BIGINT` and
/// 256 with `TWITTER`. In exchange, the first tick of a burst skips some sequence numbers. The
/// following ticks use all of them.
///
/// Each generator begins with the sequence number 0. If your processes take only a few ids each,
/// choose the shard by a hash of the id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Layout {
    fields: Fields,
    /// The bits below the time.
    time_shift: u32,
    last_sequence: u64,
}

/// The definition of a [`Layout`]. The bits add up to at most 63.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fields {
    /// The start of the first tick, in milliseconds since 1970.
    pub epoch_millis: u64,
    /// The unit of time: 1 to 1,000 ms.
    pub tick_millis: u64,
    /// The bits that count ticks: at least 1, and the last tick must end before the year 10000.
    pub time_bits: u32,
    /// The bits of the worker number: at most 16.
    pub worker_bits: u32,
    /// The bits that count the ids of one worker in one tick.
    pub sequence_bits: u32,
}

/// Makes a [`Layout`] from its [`Fields`], and checks it at compile time.
///
/// ```
/// use synod_id::{Layout, layout};
///
/// const MINE: Layout = layout! {
///     epoch_millis: 1_767_225_600_000, tick_millis: 10, time_bits: 39, worker_bits: 16, sequence_bits: 8,
/// };
/// assert_eq!(MINE.end().to_string(), "2200-03-19T03:28:58.880Z");
/// ```
///
/// With one more bit it does not compile:
///
/// ```compile_fail,E0080
/// const MINE: synod_id::Layout = synod_id::layout! {
///     epoch_millis: 1_767_225_600_000, tick_millis: 10, time_bits: 39, worker_bits: 16, sequence_bits: 9,
/// };
/// ```
#[macro_export]
macro_rules! layout {
    ($($fields:tt)*) => {
        const {
            match $crate::Layout::new($crate::Fields { $($fields)* }) {
                ::core::result::Result::Ok(layout) => layout,
                ::core::result::Result::Err(invalid) => ::core::panic!("{}", invalid.rule),
            }
        }
    };
}

impl Layout {
    /// 53 bits, which a number of JavaScript or JSON keeps exact.
    pub const JAVASCRIPT: Self = layout! {
        epoch_millis: EPOCH, tick_millis: 10, time_bits: 38, worker_bits: 7, sequence_bits: 8,
    };

    /// 63 bits, for a signed 64-bit column.
    pub const BIGINT: Self = layout! {
        epoch_millis: EPOCH, tick_millis: 1, time_bits: 42, worker_bits: 10, sequence_bits: 11,
    };

    /// The fields and the epoch of Twitter's ids.
    pub const TWITTER: Self = layout! {
        epoch_millis: 1_288_834_974_657, tick_millis: 1, time_bits: 41, worker_bits: 10, sequence_bits: 12,
    };

    /// Checks fields that are known only at run time.
    ///
    /// # Errors
    ///
    /// [`InvalidLayout`] if they break a rule of [`Fields`].
    pub const fn new(fields: Fields) -> Result<Self, InvalidLayout> {
        let time_shift = fields.worker_bits.saturating_add(fields.sequence_bits);
        let rule = if fields.time_bits.saturating_add(time_shift) > 63 {
            "a layout must have at most 63 bits, or signed columns would sort new ids first"
        } else if fields.time_bits == 0 {
            "a layout must have at least 1 bit of time"
        } else if fields.worker_bits > 16 {
            "a layout must have at most 16 bits of worker number"
        } else if !matches!(fields.tick_millis, 1..=1000) {
            "the tick of a layout must be between 1 and 1,000 ms"
        } else if fields.epoch_millis as u128 + ((fields.tick_millis as u128) << fields.time_bits)
            > UnixTime::MAX.as_millis() as u128
        {
            "a layout must end before the year 10000, and its epoch is in milliseconds"
        } else {
            return Ok(Self {
                fields,
                time_shift,
                last_sequence: (1 << fields.sequence_bits) - 1,
            });
        };
        Err(InvalidLayout { fields, rule })
    }

    /// Returns the definition.
    #[must_use]
    pub const fn fields(&self) -> Fields {
        self.fields
    }

    /// Returns the number of worker numbers.
    #[must_use]
    pub const fn workers(&self) -> u32 {
        1 << self.fields.worker_bits
    }

    /// Returns the time at which the time field would overflow. From then on, generators return an error.
    #[must_use]
    pub const fn end(&self) -> UnixTime {
        self.start_of(1 << self.fields.time_bits)
    }

    /// Returns the fields of an id.
    ///
    /// # Errors
    ///
    /// [`InvalidId::Range`] if the id has more bits than this layout.
    pub fn decode<K>(&self, id: Id<K>) -> Result<Parts, InvalidId> {
        let (id, bits) = (u64::from(id), self.fields.time_bits + self.time_shift);
        if id >> bits != 0 {
            let value = id.into();
            return Err(InvalidId::Range { value, bits });
        }
        Ok(Parts {
            time: self.start_of(self.tick_of(id)),
            worker: Worker(((id >> self.fields.sequence_bits) % u64::from(self.workers())) as u16),
            sequence: id & self.last_sequence,
        })
    }

    /// Returns the least id of the tick that contains `time`, as a bound for a query.
    ///
    /// # Errors
    ///
    /// [`ClockError`] if the time is before the epoch or not before the end.
    pub fn first_id_at(&self, time: UnixTime) -> Result<Id, ClockError> {
        Ok(Id::new(self.first_id(self.tick_at(time)?, Worker(0))))
    }

    /// Returns the tick that contains `time`.
    pub(crate) fn tick_at(&self, time: UnixTime) -> Result<u64, ClockError> {
        let (epoch, end) = (self.start_of(0), self.end());
        if time < epoch {
            Err(ClockError::BeforeEpoch { time, epoch })
        } else if time >= end {
            Err(ClockError::Overflow { time, end })
        } else {
            Ok((time.as_millis() - epoch.as_millis()) / self.fields.tick_millis)
        }
    }

    /// Returns the first tick that begins at `time` or later.
    pub(crate) const fn tick_from(&self, time: UnixTime) -> u64 {
        let elapsed = time.as_millis().saturating_sub(self.fields.epoch_millis);
        elapsed.div_ceil(self.fields.tick_millis)
    }

    pub(crate) const fn start_of(&self, tick: u64) -> UnixTime {
        UnixTime::from_millis(self.fields.epoch_millis + tick * self.fields.tick_millis)
    }

    #[inline]
    pub(crate) const fn tick_of(&self, id: u64) -> u64 {
        id >> self.time_shift
    }

    pub(crate) const fn first_id(&self, tick: u64, worker: Worker) -> u64 {
        tick << self.time_shift | (worker.0 as u64) << self.fields.sequence_bits
    }

    /// Returns the first sequence number of the tick after that of `last`. The low bits count on,
    /// or they would all be zero at low rates, and `id % 16` would select one shard. The four high
    /// bits restart, so less than a sixteenth of a tick is skipped, and nothing after a full tick.
    pub(crate) const fn carry(&self, last: u64) -> u64 {
        (last + 1) & (self.last_sequence >> 4)
    }

    /// Returns the greatest id that has the tick and the worker number of `id`.
    #[inline]
    pub(crate) const fn last_of(&self, id: u64) -> u64 {
        id | self.last_sequence
    }

    /// Returns whether `now` is between the epoch and the end of the tick of `id`.
    #[inline]
    pub(crate) const fn is_current(&self, id: u64, now: UnixTime) -> bool {
        let elapsed = now.as_millis().wrapping_sub(self.fields.epoch_millis);
        elapsed < (self.tick_of(id) + 1) * self.fields.tick_millis
    }
}

/// The number that distinguishes generators which run at the same time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Worker(pub u16);

impl fmt::Display for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The fields of one id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Parts {
    /// The start of the tick.
    pub time: UnixTime,
    /// The worker number.
    pub worker: Worker,
    /// The number that orders the ids of one tick. It need not begin at 0.
    pub sequence: u64,
}

/// Fields that are not a layout.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{rule}: {fields:?}")]
#[non_exhaustive]
pub struct InvalidLayout {
    /// The fields.
    pub fields: Fields,
    /// The rule that they break.
    pub rule: &'static str,
}

/// A time that a layout cannot express.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum ClockError {
    /// The clock is not set, or the epoch is in the future.
    #[error("the time {time} is before the epoch of the layout, {epoch}: check the clock")]
    BeforeEpoch { time: UnixTime, epoch: UnixTime },
    /// The time field is used up.
    #[error("the time {time} is not before the end of the layout, {end}: check the clock")]
    Overflow { time: UnixTime, end: UnixTime },
}
