//! Measures the checker on histories of clients that are always busy, mostly on one key.

extern crate alloc;

#[path = "../../../../dev/testkit/bench_suite/mod.rs"]
mod suite;
mod support;

use core::hint::black_box;
use core::time::Duration;

use suite::{Suite, scaled};
use support::{Load, history};
use synod_sim::linear::{Checker, Register, RegisterOp};

/// Half of the operations are reads. Each write has a different value, and every operation has a
/// correct answer.
const BUSY: Load = Load {
    clients: 10,
    ops_per_client: scaled(4_000),
    keys: 1,
    read_percent: 50,
    cas_percent: 0,
    values: None,
    unknown_per_thousand: 0,
    stale: false,
};

const FIVE_VALUES: Load = Load {
    values: Some(5),
    cas_percent: 33,
    ..BUSY
};

const FAULTY: Load = Load {
    unknown_per_thousand: 10,
    ..BUSY
};

fn main() {
    let bad = |load| Load {
        stale: true,
        ..load
    };
    let of = |clients, ops_per_client| Load {
        clients,
        ops_per_client: scaled(ops_per_client),
        ..BUSY
    };
    let of_16_keys = |load| Load { keys: 16, ..load };
    let cases = [
        ("10 clients x 4000", BUSY),
        ("10 clients x 4000, stale read", bad(BUSY)),
        ("10 clients x 20000", of(10, 20_000)),
        ("20 clients x 1000", of(20, 1_000)),
        ("20 clients x 1000, stale read", bad(of(20, 1_000))),
        ("100 clients x 400", of(100, 400)),
        ("10 clients x 4000, 5 values, cas", FIVE_VALUES),
        ("10 clients x 4000, 1% unknown", FAULTY),
        ("10 clients x 4000, 1% unknown, 16 keys", of_16_keys(FAULTY)),
        (
            "10 clients x 4000, 1% unknown, 16 keys, stale read",
            bad(of_16_keys(FAULTY)),
        ),
    ];

    let mut suite = Suite::with_time("sim/linear", Duration::from_secs(2));
    let checker = &Checker::new(Register::new(0));
    let operations = |load: Load| load.clients * load.ops_per_client;
    for (name, load) in cases {
        suite.case(name, operations(load), || {
            let (history, _) = history(load);
            move || {
                let verdict = checker.check(black_box(&history));
                assert_eq!(verdict.is_linearizable(), !load.stale);
            }
        });
    }

    // The bounds that the log adds, and the check with them.
    let name = "10 clients x 4000, 1% unknown, log";
    suite.case(name, operations(FAULTY), || {
        let (history, log) = history(FAULTY);
        let is_write = |op: &RegisterOp<u64, u64>| matches!(op, RegisterOp::Write { .. });
        move || {
            let mut history = history.clone();
            history
                .bound_by_log(&log, is_write)
                .expect("the log is right");
            assert!(checker.check(&history).is_linearizable());
        }
    });
}
