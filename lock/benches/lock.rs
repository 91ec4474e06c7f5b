//! Acquisitions with their releases, through guards, client and server, on a store in memory.

#[path = "../../dev/testkit/bench_suite/mod.rs"]
mod suite;

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use suite::{Suite, scaled};
use synod_lock::{MemoryLocks, Mode, TokioClock};

const TTL: Duration = Duration::from_secs(600);

fn main() {
    let mut suite = Suite::new("lock");
    for (name, mode, tasks, most_holders, other_locks) in [
        ("exclusive", Mode::Exclusive, 1, 1, 0),
        ("exclusive", Mode::Exclusive, 1, 1, scaled(1000)),
        ("exclusive", Mode::Exclusive, 16, 1, 0),
        ("shared", Mode::Shared, 16, 16, 0),
        ("4 permits", Mode::Permit(4), 16, 4, 0),
    ] {
        let name = format!("{name}/{tasks} at once/{other_locks} other locks");
        suite.case(name, tasks, || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_time().build().expect("a runtime");
            let store = MemoryLocks::new(TokioClock::new());
            let (locks, renewals) = synod_lock::open(store, TokioClock::new());
            runtime.spawn(renewals.run());

            for other in 0..other_locks {
                let acquire = locks.acquire(&other.to_string(), TTL).into_future();
                let held = runtime.block_on(acquire).expect("the lock is free");
                runtime.spawn(async move { held.lost().await });
            }

            let holders = Cell::new(0);
            move || {
                runtime.block_on(join_all((0..tasks).map(|_| async {
                    let held = locks.acquire("job", TTL).mode(mode).await.expect("a grant");
                    holders.set(holders.get() + 1);
                    tokio::task::yield_now().await;
                    assert!(holders.get() <= most_holders, "too many holders");
                    holders.set(holders.get() - 1);
                    held.release().await.expect("the store answers");
                })))
            }
        });
    }
}
