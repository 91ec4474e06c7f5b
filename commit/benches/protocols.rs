//! Transactions a second, with all nodes of a transaction in one thread, and without I/O or encoding.
#![allow(clippy::unwrap_used, dead_code, reason = "the modules of the tests")]

#[path = "../tests/it/protocol/cases.rs"]
mod cases;
#[path = "../tests/it/protocol/cluster.rs"]
mod cluster;
#[path = "../../dev/testkit/bench_suite/mod.rs"]
mod suite;

fn main() {
    let mut suite = suite::Suite::new("commit");
    for case in cases::cases() {
        let name = format!("{}/{}", case.protocol, case.participants);
        suite.case(name, 1, || case.transactions());
    }
}
