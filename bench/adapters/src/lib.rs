//! The timing that the comparisons of limiters, ids and caches share.

use std::hint::black_box;

use cpu_time::ThreadTime;
use synod_bench::{Metric, Recorder};

/// The processor time of one call, on the calling thread.
pub const CPU: Metric = Metric::lower("CPU ns");

/// The calls between two readings of the time. A Snowflake has 4,096 ids in a millisecond.
const BATCH: usize = 4000;
const BATCHES: usize = 50;

/// A table with a crate of ours and one peer.
#[derive(Debug)]
pub struct Pair<'a> {
    /// The receiver of the figures.
    pub table: Recorder<'a>,
    /// Our name, and that of the peer.
    pub names: [&'a str; 2],
    /// The passes of each case.
    pub passes: usize,
}

impl Pair<'_> {
    /// Measures both sides in turns, by [`time_calls`].
    pub fn compare<A, B>(
        &self,
        case: &str,
        between: impl Fn(),
        mut ours: impl FnMut() -> A,
        mut theirs: impl FnMut() -> B,
    ) {
        for turn in self.table.turns(case, self.names, self.passes) {
            let nanos = match turn.index {
                0 => time_calls(&between, &mut ours),
                _ => time_calls(&between, &mut theirs),
            };
            turn.record([(CPU, nanos)]);
        }
    }
}

/// Returns the nanoseconds of one call. `between` runs before each batch, and does not count.
#[inline(never)]
pub fn time_calls<T>(between: impl Fn(), call: &mut impl FnMut() -> T) -> f64 {
    let batch = |_| {
        between();
        time(BATCH, || (0..BATCH).for_each(|_| _ = black_box(call())))
    };
    (0..BATCHES).map(batch).sum::<f64>() / BATCHES as f64
}

/// Returns the nanoseconds for each of the calls that `work` makes.
#[inline]
pub fn time(calls: usize, work: impl FnOnce()) -> f64 {
    let start = ThreadTime::now();
    work();
    start.elapsed().as_nanos() as f64 / calls as f64
}
