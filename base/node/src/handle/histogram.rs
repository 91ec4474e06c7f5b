//! A histogram of durations with a fixed size.

use core::fmt;
use core::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::{Decode, DecodeError, Encode};

/// The number of buckets between two powers of two.
const STEPS: u32 = 8;

const BUCKETS: usize = bucket_of(u32::MAX) + 1;

/// A distribution of durations. A bucket is 1 µs wide, or at most an eighth of its durations. The
/// last bucket ends at 71 minutes and also counts all longer durations.
#[derive(Clone, PartialEq, Eq)]
pub struct Histogram {
    counts: Box<[u64; BUCKETS]>,
    /// Wraps around, so that differences stay correct.
    sum_micros: u64,
}

impl Histogram {
    /// Adds a duration.
    pub fn record(&mut self, duration: Duration) {
        let micros = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX);
        let count = &mut self.counts[bucket_of(micros)];
        *count = count.saturating_add(1);
        self.sum_micros = self.sum_micros.wrapping_add(micros.into());
    }

    /// Returns the number of durations.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().copied().fold(0, u64::saturating_add)
    }

    /// Returns the sum of the durations.
    #[must_use]
    pub const fn sum(&self) -> Duration {
        Duration::from_micros(self.sum_micros)
    }

    /// Returns the mean, or `None` if the histogram is empty.
    #[must_use]
    pub fn mean(&self) -> Option<Duration> {
        let micros = self.sum_micros.checked_div(self.count())?;
        Some(Duration::from_micros(micros))
    }

    /// Returns the end of the bucket with this quantile (0.5 for the median, 1.0 for the maximum),
    /// or `None` if the histogram is empty.
    #[must_use]
    pub fn quantile(&self, quantile: f64) -> Option<Duration> {
        let count = self.count();
        let mut left = count.min((quantile * count as f64).ceil() as u64);
        self.buckets().find_map(|(end, count)| {
            left = left.saturating_sub(count);
            (left == 0).then_some(end)
        })
    }

    /// Returns the exclusive end and the count of each bucket that is not empty, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        self.used().map(|(bucket, count)| (end_of(bucket), count))
    }

    /// Returns the durations that were added after `earlier`. If a count has decreased, the node
    /// has restarted, and all durations are returned.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let mut added = self.clone();
        for (count, before) in added.counts.iter_mut().zip(earlier.counts.iter()) {
            match count.checked_sub(*before) {
                Some(difference) => *count = difference,
                None => return self.clone(),
            }
        }
        added.sum_micros = self.sum_micros.wrapping_sub(earlier.sum_micros);
        added
    }

    fn used(&self) -> impl Iterator<Item = (u8, u64)> {
        let all = (0..).zip(self.counts.iter().copied());
        all.filter(|(_, count)| *count > 0)
    }
}

const fn bucket_of(micros: u32) -> usize {
    let shift = (micros | STEPS).ilog2() - STEPS.ilog2();
    (shift * STEPS + (micros >> shift)) as usize
}

fn end_of(bucket: u8) -> Duration {
    let bucket = u32::from(bucket);
    let shift = (bucket / STEPS).saturating_sub(1);
    Duration::from_micros(u64::from(bucket - shift * STEPS + 1) << shift)
}

impl Default for Histogram {
    fn default() -> Self {
        Self {
            counts: Box::new([0; BUCKETS]),
            sum_micros: 0,
        }
    }
}

impl fmt::Debug for Histogram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.buckets()).finish()
    }
}

/// The sum in microseconds, then the number and the count of each bucket that is not empty.
impl Encode for Histogram {
    fn encode(&self, out: &mut BytesMut) {
        self.sum_micros.encode(out);
        Vec::from_iter(self.used()).encode(out);
    }
}

impl Decode for Histogram {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let mut histogram = Self {
            sum_micros: Decode::decode(input)?,
            ..Self::default()
        };
        let mut allowed = 0..BUCKETS;
        for (bucket, count) in Vec::<(u8, u64)>::decode(input)? {
            let bucket = usize::from(bucket);
            if !allowed.contains(&bucket) || count == 0 {
                let (what, why) = (
                    "histogram",
                    "has a bucket that is unknown, empty or out of order",
                );
                return Err(DecodeError::Invalid { what, why });
            }
            histogram.counts[bucket] = count;
            allowed.start = bucket + 1;
        }
        Ok(histogram)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(micros: impl IntoIterator<Item = u64>) -> Histogram {
        let mut histogram = Histogram::default();
        for micros in micros {
            histogram.record(Duration::from_micros(micros));
        }
        histogram
    }

    #[test]
    fn a_quantile_is_at_most_an_eighth_too_high() {
        for micros in (0..300).chain((9..32).flat_map(|bits| [1 << bits, (2 << bits) - 1])) {
            let median = of([0, micros, u64::MAX]).quantile(0.5).unwrap();
            let median = median.as_micros() as u64;
            assert!(micros < median && median <= micros + micros / 8 + 1);
        }
        assert_eq!(of([]).quantile(0.5), None);
    }

    #[test]
    fn a_difference_has_the_later_durations_also_after_a_restart() {
        assert_eq!(of([5, 90, 90]).since(&of([5, 90])), of([90]));
        assert_eq!(of([5, 7]).since(&of([5, 90])), of([5, 7]));
        assert_eq!(of([5, 7]).mean(), Some(Duration::from_micros(6)));
    }

    #[test]
    fn the_bytes_are_pinned_and_checked() {
        let mut out = BytesMut::new();
        of([100, 100]).encode(&mut out);
        assert_eq!(
            out[..],
            *b"\xc8\0\0\0\0\0\0\0\x01\0\0\0\x24\x02\0\0\0\0\0\0\0"
        );
        assert_eq!(
            Histogram::decode_all(out.clone().freeze()),
            Ok(of([100, 100]))
        );
        out[12] = 240;
        assert!(Histogram::decode_all(out.freeze()).is_err());
    }
}
