//! The source of a table's time.

use core::time::Duration;

use synod_core::{Clock, Encode as _, Instant};

use super::backend::{LockLog, parse};
use super::codec::{Command, Position, Query};
use super::machine::MAX_TICK;
use crate::error::ServerError;

/// The proposer of [ticks](super#time). Without one, no lease expires. Several are safe, and only cost entries.
#[derive(Debug)]
pub struct Ticker<L, C> {
    log: L,
    clock: C,
    /// A time of the table, and the time on `clock` from which the next tick counts.
    base: Option<(Instant, Instant)>,
}

impl<L: LockLog, C: Clock> Ticker<L, C> {
    /// Creates a ticker. `clock` must be monotonic, and at most 1 % faster than those of the clients.
    pub const fn new(log: L, clock: C) -> Self {
        Self {
            log,
            clock,
            base: None,
        }
    }

    /// Advances the time of the table, if it has leases. Call this after each [`TICK`](super::TICK) while the node leads.
    ///
    /// # Errors
    ///
    /// The error of the log. The next call continues.
    pub async fn tick(&mut self) -> Result<(), ServerError> {
        let position: Option<Position> = parse(self.log.query(Query::Position.to_bytes()).await?)?;
        // The clock is read after the answer, so all leases up to its index are older than this reading.
        let reading = self.clock.now();
        let Some(from) = position else {
            self.base = None;
            return Ok(());
        };
        self.base.take_if(|(time, _)| *time != from.now);
        let (_, since) = *self.base.get_or_insert((from.now, reading));
        // A first tick has no time to add, but lets the leases begin to age. It needs a time that no other tick has.
        let by = reading
            .since(since)
            .clamp(Duration::from_nanos(1), MAX_TICK);
        let tick = Command::Tick { from, by }.to_bytes();
        if parse(self.log.submit(tick).await?)? {
            self.base = Some((from.now + by, reading.max(since + by)));
        }
        Ok(())
    }
}
