//! The phases of a graceful shutdown.

use synod_core::Instant;

use super::requests::Requests;
use crate::apply::Applier;
use crate::driver::Flow;

/// The phase of a shutdown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shutdown {
    No,
    /// The node waits for requests under way, at most until this time.
    Draining(Instant),
    /// The state machine finishes its jobs, at most until this time.
    Finishing(Instant),
    Finished,
}

impl Shutdown {
    /// Continues a shutdown: at first all requests are answered, then the state machine finishes.
    pub(super) fn poll(
        &mut self,
        now: Instant,
        requests: &Requests,
        applier: Option<&mut Applier>,
    ) -> Flow {
        if let Self::Draining(until) = *self
            && (now >= until || requests.is_empty())
            && let Some(applier) = applier
        {
            applier.close();
            *self = Self::Finishing(until);
            return Flow::Busy;
        }
        match *self {
            Self::Finishing(until) if now >= until => Flow::Done,
            Self::Finished => Flow::Done,
            Self::No | Self::Draining(_) | Self::Finishing(_) => Flow::Idle,
        }
    }

    /// Returns the time at which the shutdown stops waiting.
    pub(super) const fn deadline(self) -> Option<Instant> {
        match self {
            Self::Draining(until) | Self::Finishing(until) => Some(until),
            Self::No | Self::Finished => None,
        }
    }
}
