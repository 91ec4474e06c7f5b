//! Sagas with steps that do nothing, in one thread: the machine with its encoding, and a runner
//! over the store in memory.
#![allow(clippy::unwrap_used, reason = "a bench that cannot go on fails")]

#[path = "../../dev/testkit/bench_suite/mod.rs"]
mod suite;

use core::hint::black_box;
use core::time::Duration;

use bytes::Bytes;
use suite::{Suite, scaled};
use synod_commit::TokioClock;
use synod_commit::saga::{self, Instance, MemoryStore, Next, Outcome, Policy, Saga, Step};
use synod_core::Encode as _;

const SAGAS: u64 = scaled(1000);
const INPUT: Bytes = Bytes::from_static(&[7; 64]);

fn definition(steps: usize) -> Saga {
    let step = |n| {
        let name = format!("step-{n}");
        Step::new(&name, async |(), _| Ok(Bytes::new()), async |(), _| Ok(()))
    };
    let builder = Saga::builder("bench", ());
    let builder = (0..steps).fold(builder, |saga, n| saga.step(step(n)));
    builder.build().unwrap()
}

fn machine(saga: &Saga, ids: &[String]) {
    let policy = Policy::default();
    for id in ids {
        let mut instance = Instance::new(saga.as_ref(), id, INPUT).unwrap();
        black_box(instance.to_bytes());
        while let Next::Call(_, steps) = instance.advance(Duration::ZERO, &policy) {
            black_box(instance.to_bytes());
            instance.answer(steps[0], Ok(Bytes::new()));
        }
        black_box(instance.to_bytes());
        assert_eq!(instance.outcome(), Some(Outcome::Completed));
    }
}

async fn runner(saga: &Saga, ids: &[String]) {
    let store = MemoryStore::new(TokioClock::new());
    let (sagas, runner) = saga::open(store, TokioClock::new(), [saga]).unwrap();
    for id in ids {
        sagas.start(saga, id, INPUT).await.unwrap();
    }
    let all_have_ended = async {
        let mut ended = 0;
        while ended < ids.len() {
            tokio::task::yield_now().await;
            ended += sagas.purge(Duration::ZERO).await.unwrap();
        }
    };
    runner.run_until(all_have_ended).await;
}

fn main() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().build().unwrap();
    let ids = Vec::from_iter((0..SAGAS).map(|n| format!("order-{n}")));
    let mut suite = Suite::new("commit/saga");
    for steps in [2, 5, 20] {
        let saga = definition(steps);
        suite.case(format!("machine/{steps}"), SAGAS, || {
            || machine(&saga, &ids)
        });
        suite.case(format!("runner/{steps}"), SAGAS, || {
            || runtime.block_on(runner(&saga, &ids))
        });
    }
}
