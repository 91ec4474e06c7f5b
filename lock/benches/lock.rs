//! Acquisitions with their releases, through guards, client and server, on a store in memory. Then
//! the same in the state machine of a replica, on small and on crowded locks.

#[path = "../../dev/testkit/bench_suite/mod.rs"]
mod suite;

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use suite::{Suite, scaled};
use synod_core::{Encode as _, LogIndex, StateMachine as _};
use synod_lock::protocol::{ClientId, Operation, Owner, Release, Request, Terms, Waiting};
use synod_lock::replicated::LockMachine;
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
    for mode in [Mode::Exclusive, Mode::Shared, Mode::Permit(500)] {
        for crowd in [1, 16, 1000, 10_000] {
            suite.case(format!("replica/{mode:?}/{crowd} leases"), 1, || {
                cycle(mode, scaled(crowd).max(1))
            });
        }
    }
}

/// Returns a cycle of three entries: a client arrives, the oldest one releases, and the time advances.
fn cycle(mode: Mode, crowd: u64) -> impl FnMut() {
    let command = |client: u64, operation| {
        let owner = Owner {
            client: ClientId(client.into()),
            ..Owner::default()
        };
        let request = Request {
            name: "job".into(),
            owner,
            operation,
        };
        ((1_u8, 1_u8), request).to_bytes()
    };
    let acquire = Operation::Acquire(Terms {
        mode,
        ttl: TTL,
        label: "worker".into(),
        waiting: Waiting::InQueue,
    });
    let mut machine = LockMachine::for_new_log(|_| {});
    for client in 0..crowd {
        machine.apply(LogIndex(client + 1), &command(client, acquire.clone()));
    }
    let mut oldest = 0;
    move || {
        let index = crowd + 3 * oldest;
        machine.apply(
            LogIndex(index + 1),
            &command(crowd + oldest, acquire.clone()),
        );
        machine.apply(
            LogIndex(index + 2),
            &command(oldest, Operation::Release(Release::default())),
        );
        // A tick of one nanosecond, which has seen the release.
        let tick = ((1_u8, 2_u8), ((oldest, index + 2), 1_u64)).to_bytes();
        assert_eq!(machine.apply(LogIndex(index + 3), &tick)[..], [1, 1, 1]);
        assert_eq!(machine.leases() as u64, crowd);
        oldest += 1;
    }
}
