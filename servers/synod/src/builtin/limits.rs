//! The usage of limiters, as a replicated state and as a service.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_core::Instant;
use synod_limit::distributed::{Request, StoreError, Table, Verdict};

use super::service::{Moment, Service};
use crate::api::{Context, Step};
use crate::encoding::{decode, encode_answer, encode_state, failure};
use crate::replicated::{Replicated, Typed};

/// A greater estimate is ignored, so that one broken clock cannot use up the range of the time.
const MAX_STEP: Duration = Duration::from_hours(10 * 366 * 24);

/// The replicated state of a [`LimitService`](crate::limit::LimitService). Its query returns the number of records.
#[derive(Default, Debug, Serialize, Deserialize)]
pub struct LimitState {
    epoch: u64,
    table: Table,
}

/// A time of the table. Times of different epochs cannot be compared.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct TableTime {
    pub(crate) epoch: u64,
    pub(crate) now: Instant,
}

impl Replicated for LimitState {
    /// The sender's estimate of the time, and a request unless the command only advances the time.
    type Command = (Option<TableTime>, Option<Request>);
    type Response = (TableTime, Option<Result<Verdict, StoreError>>);
    type Query = ();
    type Answer = usize;

    /// From version 1 on, a bucket whose count changes keeps its units.
    const VERSION: u32 = 1;

    fn apply_with(
        &mut self,
        (estimate, request): Self::Command,
        cx: &mut Context<Self>,
    ) -> Self::Response {
        let now = match estimate {
            Some(TableTime { epoch, now })
                if epoch == self.epoch && now <= self.table.now() + MAX_STEP =>
            {
                now
            }
            Some(_) | None => {
                // The time of an empty table stands still, so earlier clients are ahead of this one by the whole pause. Without a
                // new epoch, their next command would refill every key (`an_idle_client_does_not_refill_the_keys_of_a_new_one`).
                if self.table.records() == 0 {
                    self.epoch = self.epoch.wrapping_add(1);
                }
                self.table.now()
            }
        };
        self.table.advance(now);
        let verdict = request.map(|request| match cx.version() {
            0 => self.table.apply(now, &request),
            _ => self.table.decide(now, &request),
        });
        (
            TableTime {
                epoch: self.epoch,
                now: self.table.now(),
            },
            verdict,
        )
    }

    fn query(&self, (): &()) -> usize {
        self.table.records()
    }
}

pub(super) fn empty() -> impl Service {
    Typed(LimitState::default())
}

impl Service for Typed<LimitState> {
    fn execute(&mut self, _: Moment<'_>, command: &Bytes) -> Bytes {
        let mut step = Step {
            version: 1,
            ..Step::default()
        };
        let response = decode(command).map(|it| step.lend(|cx| self.0.apply_with(it, cx)));
        (response.and_then(|it| encode_answer(&it))).unwrap_or_else(failure)
    }

    fn checkpoint(&self) -> crate::durable::Result<Bytes> {
        Ok(encode_state(&self.0)?)
    }

    fn items(&self) -> usize {
        self.0.table.records()
    }
}
