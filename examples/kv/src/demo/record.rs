//! The recorder of all operations of the clients, with their results and times.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_core::client::ClientError;
use synod_sim::history::{ClientId, History, Instant as Moment, OpId};
use synod_sim::linear::{KvAction, KvOp, KvRet};

/// A recorder for all clients.
#[derive(Debug)]
pub struct Recorder {
    start: Instant,
    inner: Mutex<Inner>,
}

/// The recorded data.
#[derive(Default, Debug)]
pub(crate) struct Inner {
    pub(crate) history: History<KvOp, KvRet>,
    /// The times of acknowledged writes, in order.
    pub(crate) acknowledged: Vec<Duration>,
    /// Writes of unknown outcome.
    pub(crate) unknown: u64,
    /// The latencies of all answered operations.
    pub(crate) latencies: Vec<Duration>,
    /// The position in `latencies` at which the present interval of the progress display begins.
    shown: usize,
    /// The reason of the first final refusal.
    pub(crate) refused: Option<String>,
}

/// The numbers of operations by result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tally {
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Reads and writes that were answered.
    pub answered: u64,
    /// Writes of unknown outcome.
    pub unknown: u64,
    /// The reason of the first final refusal.
    pub refused: Option<String>,
}

/// Returns whether the operation may change the store.
pub(crate) const fn is_write(op: &KvOp) -> bool {
    !matches!(op.action, KvAction::Get)
}

impl Recorder {
    pub(crate) fn new() -> Self {
        Self {
            start: Instant::now(),
            inner: Mutex::default(),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the time since the start.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Returns all operations so far.
    #[must_use]
    pub fn history(&self) -> History<KvOp, KvRet> {
        self.lock().history.clone()
    }

    /// Returns the numbers of operations so far.
    #[must_use]
    pub fn tally(&self) -> Tally {
        let inner = self.lock();
        Tally {
            acknowledged: inner.acknowledged.len() as u64,
            answered: inner.latencies.len() as u64,
            unknown: inner.unknown,
            refused: inner.refused.clone(),
        }
    }

    /// Records the start of an operation, before its request is sent.
    pub(crate) fn invoke(&self, client: u64, op: KvOp) -> (OpId, Duration) {
        let mut inner = self.lock();
        let now = self.elapsed();
        (inner.history.invoke(ClientId(client), op, moment(now)), now)
    }

    /// Records the result of an operation, after the answer has arrived.
    pub(crate) fn resolve(
        &self,
        (id, invoked): (OpId, Duration),
        answer: Result<KvRet, ClientError>,
    ) {
        let mut inner = self.lock();
        let inner = &mut *inner;
        let now = self.elapsed();
        let write = is_write(inner.history.get(id).op());
        match answer {
            Ok(ret) => {
                inner.history.complete(id, ret, moment(now));
                inner.latencies.push(now - invoked);
                if write {
                    inner.acknowledged.push(now);
                }
            }
            Err(error) if error.may_have_effect() => {
                inner.history.unknown(id);
                inner.unknown += u64::from(write);
            }
            Err(error) => {
                inner.history.fail(id);
                if let ClientError::Refused(why) = error {
                    inner.refused.get_or_insert_with(|| why.to_string());
                }
            }
        }
    }

    /// Returns the latencies since the last call in ascending order.
    pub(crate) fn interval(&self) -> Vec<Duration> {
        let mut inner = self.lock();
        let mut latencies = inner.latencies[inner.shown..].to_vec();
        inner.shown = inner.latencies.len();
        latencies.sort_unstable();
        latencies
    }

    /// Returns the time of the last acknowledged write.
    pub(crate) fn last_acknowledged(&self) -> Option<Duration> {
        self.lock().acknowledged.last().copied()
    }

    /// Returns the longest time without an acknowledged write between `from` and `to`; `None` if
    /// there was no acknowledged write after `from`.
    #[must_use]
    pub fn longest_pause(&self, from: Duration, to: Duration) -> Option<Duration> {
        let inner = self.lock();
        let first = inner.acknowledged.partition_point(|at| *at <= from);
        let later = &inner.acknowledged[first..];
        let mut before = from;
        let mut longest = None;
        for at in later.iter().take_while(|at| **at <= to) {
            longest = longest.max(Some(*at - before));
            before = *at;
        }
        longest
    }
}

fn moment(time: Duration) -> Moment {
    Moment::from_nanos(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX))
}

/// Returns the percentile `share` (0 to 1) of the ascending `latencies`.
pub(crate) fn percentile(latencies: &[Duration], share: f64) -> Duration {
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "the rank is between 0 and the length"
    )]
    let rank = (latencies.len() as f64 * share).ceil() as usize;
    let found = latencies
        .get(rank.saturating_sub(1))
        .or_else(|| latencies.last());
    found.copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_nearest_rank() {
        let ms: Vec<Duration> = (1..=100).map(Duration::from_millis).collect();
        assert_eq!(percentile(&ms, 0.5), Duration::from_millis(50));
        assert_eq!(percentile(&ms, 0.99), Duration::from_millis(99));
        assert_eq!(percentile(&ms, 1.0), Duration::from_millis(100));
        assert_eq!(percentile(&[], 0.5), Duration::ZERO);
    }

    #[test]
    fn the_pause_is_the_longest_after_the_kill() {
        let recorder = Recorder::new();
        let ms = Duration::from_millis;
        recorder.lock().acknowledged = [10, 100, 130, 900, 910].map(ms).into();
        let pause = |from, to| recorder.longest_pause(ms(from), ms(to));
        assert_eq!(pause(120, 2000), Some(ms(770)));
        assert_eq!(pause(0, 105), Some(ms(90)));
        assert_eq!(pause(910, 2000), None);
    }
}
