//! The settings of criterion for all benches. Each includes this file by its path, so that it adds
//! nothing to the build of the tests.
#![allow(dead_code, reason = "each bench uses a part of it")]

use std::cell::{LazyCell, RefCell};
use std::time::Duration;

use criterion::{Bencher, Criterion, SamplingMode, Throughput};

/// Cases whose names begin with the same words. The first word is the crate.
pub(crate) struct Suite {
    prefix: &'static str,
    criterion: Criterion,
}

impl Suite {
    /// Measures each case for a second. With criterion's defaults, all would take half an hour.
    pub(crate) fn new(prefix: &'static str) -> Self {
        Self::with_time(prefix, Duration::from_secs(1))
    }

    /// Measures each case for this time, unless the command line names another.
    pub(crate) fn with_time(prefix: &'static str, time: Duration) -> Self {
        let criterion = Criterion::default()
            .warm_up_time(Duration::from_millis(150))
            .measurement_time(time)
            .sample_size(10)
            .nresamples(10_000)
            .configure_from_args();
        Self { prefix, criterion }
    }

    /// Measures the function that `prepare` returns, of which a call does so many `operations`.
    /// Calls `prepare` once, and only if the command line selects the case.
    pub(crate) fn case<W: FnMut() -> R, R>(
        &mut self,
        name: impl Into<String>,
        operations: u64,
        prepare: impl FnOnce() -> W,
    ) {
        let work = LazyCell::new(|| RefCell::new(prepare()));
        self.custom(name, operations, |bencher| {
            bencher.iter(&mut *work.borrow_mut())
        });
    }

    /// Measures a case that needs another of criterion's loops.
    pub(crate) fn custom(
        &mut self,
        name: impl Into<String>,
        operations: u64,
        measure: impl FnMut(&mut Bencher<'_>),
    ) {
        self.criterion
            .benchmark_group(self.prefix)
            .sampling_mode(SamplingMode::Flat)
            .throughput(Throughput::Elements(operations))
            .bench_function(name, measure);
    }
}

/// Returns `size`, or a hundredth under `cargo test`, which runs each case without optimisation.
pub(crate) const fn scaled(size: u64) -> u64 {
    if cfg!(debug_assertions) {
        size / 100
    } else {
        size
    }
}

/// Returns the next of a fixed series of numbers below `limit`, which no branch predictor learns.
pub(crate) const fn draw(state: &mut u64, limit: u64) -> u64 {
    *state = state
        .wrapping_mul(6_364_136_223_846_793_005)
        .wrapping_add(1);
    ((*state >> 32) * limit) >> 32
}
