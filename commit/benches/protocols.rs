//! Transactions a second, with all nodes of a transaction in one thread, and without I/O or encoding.
//!
//! `cargo bench -p synod-commit --bench protocols`
#![allow(
    clippy::unwrap_used,
    dead_code,
    missing_docs,
    reason = "the modules are those of the tests, and criterion's macro makes a public function"
)]

#[path = "../tests/it/protocol/cases.rs"]
mod cases;
#[path = "../tests/it/protocol/cluster.rs"]
mod cluster;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};

fn commit(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("commit");
    group.throughput(Throughput::Elements(1));
    for case in cases::cases() {
        let mut transaction = case.transactions();
        let name = BenchmarkId::new(case.protocol, case.participants);
        group.bench_function(name, |bencher| bencher.iter(&mut transaction));
    }
    group.finish();
}

criterion_group!(benches, commit);
criterion_main!(benches);
