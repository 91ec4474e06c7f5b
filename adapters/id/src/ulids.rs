//! A generator from the crate `ulid`.

use std::sync::Mutex;
use std::time::SystemTime;

use ulid::Ulid;

use crate::error::Error;
use crate::source::IdSource;
use crate::sync::lock;
use crate::time::UnixTime;

/// A generator of ULIDs. They increase, also within a millisecond and after a backward step of the clock.
#[derive(Debug, Default)]
pub struct Ulids(Mutex<ulid::Generator>);

impl Ulids {
    /// Creates a generator.
    #[must_use]
    pub const fn new() -> Self {
        Self(Mutex::new(ulid::Generator::new()))
    }

    /// Returns a new id.
    pub fn next(&self) -> Ulid {
        self.generate(synod_time::lockstep::system_time())
    }

    /// Returns a new id for the given time.
    pub fn next_at(&self, now: UnixTime) -> Ulid {
        self.generate(now.into())
    }

    fn generate(&self, now: SystemTime) -> Ulid {
        lock(&self.0)
            .generate_from_datetime(now)
            .unwrap_or_else(ulid::Overflow::commit_overflow_random)
    }
}

impl IdSource for Ulids {
    type Id = Ulid;

    fn next(&self) -> Result<Ulid, Error> {
        Ok(Self::next(self))
    }
}
