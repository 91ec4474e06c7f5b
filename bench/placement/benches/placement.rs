//! How long each case takes.
//!
//! `cargo bench --profile release --manifest-path bench/placement/Cargo.toml`

#![allow(missing_docs)] // criterion's macro makes a public function

use core::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use synod_bench_placement::cases::{changes, look_ups};

fn placement(c: &mut Criterion) {
    let look_ups = look_ups().expect("they are valid");
    for case in look_ups.into_iter().chain(changes().expect("so are these")) {
        let mut group = c.benchmark_group(case.group);
        group.bench_function(case.subject, |b| b.iter_custom(|times| case.run(times)));
        group.finish();
    }
}

fn short() -> Criterion {
    Criterion::default()
        .warm_up_time(Duration::from_secs(1))
        .measurement_time(Duration::from_secs(3))
}

criterion_group!(name = benches; config = short(); targets = placement);
criterion_main!(benches);
