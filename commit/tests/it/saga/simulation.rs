//! Real runners over one store in virtual time. Runners crash and pause, and requests are lost, doubled and late.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, select};
use synod_commit::TokioClock;
use synod_commit::saga::Role::{Compensable, Pivot, Retriable, Tcc};
use synod_commit::saga::planted::Bug;
use synod_commit::saga::store::{Change, SagaStore as _, State};
use synod_commit::saga::*;
use synod_core::Decode as _;
use synod_core::machine::Rng;
use synod_testkit::seeds;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::participants::{FLAWS, Flaw, Participants, assert_found};
use super::support::{Answer, Hook, Hooked, SECOND, define_with, label};

const SHAPES: [&[&[Role]]; 4] = [
    &[&[Compensable], &[Compensable, Tcc], &[Pivot], &[Retriable]],
    &[&[Tcc, Tcc], &[Compensable]],
    &[&[Compensable], &[Tcc], &[Retriable, Retriable]],
    &[&[Pivot], &[Retriable]],
];
const MAX_DELAY_MILLIS: u64 = 8_000;

struct World {
    rng: Rng,
    /// The chance of each fault, in millionths.
    fault_rate: u32,
    /// The number of the output at which a runner crashes.
    crash_at: Option<usize>,
    outputs: usize,
    /// The call that is always declined.
    declined: &'static str,
    flaw: Option<Flaw>,
    sagas: BTreeMap<String, Participants>,
    coverage: BTreeSet<&'static str>,
    /// The latest run of each call, which lasts as long as the future of the call.
    runs: BTreeMap<(String, Phase), Weak<Process>>,
    overlap: Option<String>,
}

/// The connection of one runner to the world.
#[derive(Clone)]
struct Process {
    world: Arc<Mutex<World>>,
    crash: Arc<Notify>,
    is_paused: Arc<AtomicBool>,
    /// The end of a partition from the store.
    cut_until: Arc<Mutex<Instant>>,
    /// Whether its store renews leases.
    can_renew: bool,
}

impl Process {
    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    fn has(&self, fault: &'static str) -> bool {
        let world = &mut *self.world();
        let happens = world.rng.chance(world.fault_rate);
        world.coverage.extend(happens.then_some(fault));
        happens
    }

    fn delay(&self) -> Duration {
        Duration::from_millis(self.world().rng.below(MAX_DELAY_MILLIS))
    }

    /// Marks the point before or after an output.
    async fn may_crash(&self) {
        let is_planned = {
            let mut world = self.world();
            world.outputs += 1;
            world.crash_at == Some(world.outputs)
        };
        if is_planned || self.has("crash") && self.has("crash") {
            self.crash.notify_one();
            pending().await
        }
    }

    fn deliver(&self, call: &Call) -> Answer {
        let index = usize::from(call.step().as_bytes()[0] - b'a');
        let world = &mut *self.world();
        let declines = world.rng.chance(2 * world.fault_rate) || world.declined == label(call);
        let participants = world.sagas.get_mut(call.id()).unwrap();
        participants.deliver(index, call.phase(), declines)
    }

    /// Checks that a call begins only while its earlier run has ended or is paused, and that an
    /// earlier run does not continue afterwards.
    async fn call_alone(self, call: Call) -> Answer {
        let (key, run) = ((call.key(), call.phase()), Arc::new(self.clone()));
        let earlier = self.world().runs.insert(key.clone(), Arc::downgrade(&run));
        if let Some(earlier) = earlier.and_then(|earlier| earlier.upgrade()) {
            self.world().coverage.insert("takeover during a pause");
            if !earlier.is_paused.load(Ordering::Relaxed) {
                self.world().overlap = Some(format!("overlap: {key:?} begins again"));
            }
        }
        let mut work = pin!(self.clone().call(call));
        poll_fn(|context| {
            if !self.world().runs[&key].ptr_eq(&Arc::downgrade(&run)) {
                self.world().overlap = Some(format!("overlap: {key:?} continues"));
            }
            work.as_mut().poll(context)
        })
        .await
    }

    async fn call(self, call: Call) -> Answer {
        self.may_crash().await;
        if self.has("late call") {
            let (network, copy) = (self.clone(), call.clone());
            tokio::spawn(async move {
                sleep(network.delay()).await;
                drop(network.deliver(&copy));
            });
            if self.world().rng.chance(500_000) {
                return pending().await;
            }
        }
        if self.has("lost call") {
            return pending().await;
        }
        let answer = self.deliver(&call);
        self.may_crash().await;
        if self.has("lost answer") {
            return Err("reset".into());
        }
        answer
    }

    /// Runs one runner after the other, and pauses them.
    async fn supervise(self, store: MemoryStore, shape: &[&[Role]]) {
        let network = self.clone();
        let call = move |call| network.clone().call_alone(call);
        let saga = define_with(shape, 3 * SECOND, call).policy(|policy| {
            (policy.attempts_before_abort, policy.attempts_before_parking) = (2, 3);
            policy.time_limit = Some(12 * SECOND);
        });
        let saga = saga.build().unwrap();
        let mut config = Config::default();
        (config.poll_interval, config.store_timeout) = (SECOND, SECOND / 2);
        config.concurrency = 2;
        loop {
            let store = Hooked(store.clone(), Box::new(self.clone()));
            let (_, runner) = open_with(store, TokioClock::new(), [&saga], config.clone()).unwrap();
            let observer = self.clone();
            let runner = runner.on_event(move |event| {
                observer.world().coverage.insert(match event {
                    Event::Parked { .. } => "parked",
                    Event::Fenced(_) => "fenced",
                    _ => "store error",
                });
            });
            let mut life = select(Box::pin(self.crash.notified()), Box::pin(runner.run()));
            while let Either::Right(_) = select(&mut life, pin!(sleep(SECOND * 3 / 4))).await {
                if self.has("pause") {
                    self.is_paused.store(true, Ordering::Relaxed);
                    sleep(self.delay()).await;
                    self.is_paused.store(false, Ordering::Relaxed);
                }
            }
        }
    }

    async fn apply(
        &self,
        store: &MemoryStore,
        id: &str,
        mut version: u64,
        mut change: Change,
    ) -> Result<Option<u64>, Error> {
        let (row, flaw) = (store.read(id).await?.unwrap(), self.world().flaw);
        if flaw == Some(Flaw::NoFencing) {
            version = row.version;
        }
        if flaw == Some(Flaw::CallBeforeDurable) && change.due_in >= SECOND {
            change.value = row.value;
        }
        let version = store.update(id, version, &change).await?;
        if version.is_some() {
            let outcome = Instance::decode_all(change.value).unwrap().outcome();
            let mut world = self.world();
            world.coverage.extend(outcome.as_ref().map(|end| match end {
                Outcome::Completed => "completed",
                Outcome::Compensated(_) => "compensated",
            }));
            let participants = world.sagas.get_mut(id).unwrap();
            participants.stored(outcome, change.state == State::Ended);
        }
        Ok(version)
    }
}

#[async_trait::async_trait]
impl Hook for Process {
    async fn before(&self, method: &'static str) -> Result<(), Error> {
        if method == "renew" {
            self.world().coverage.insert("renewal");
        }
        if Instant::now() < *self.cut_until.lock().unwrap() || self.has("lost request") {
            return Err(Error::Unavailable("refused".into()));
        }
        Ok(())
    }

    async fn after(&self) {
        if self.has("slow store") {
            sleep(self.delay() / 8).await;
            if self.has("partition") {
                *self.cut_until.lock().unwrap() = Instant::now() + self.delay() / 2;
            }
        }
    }

    fn can_renew(&self) -> bool {
        self.can_renew
    }

    async fn update(
        &self,
        store: &MemoryStore,
        id: &str,
        version: u64,
        change: &Change,
    ) -> Result<Option<u64>, Error> {
        self.may_crash().await;
        if self.has("late write") {
            let (network, store) = (self.clone(), store.clone());
            let (id, change) = (id.to_owned(), change.clone());
            tokio::spawn(async move {
                sleep(network.delay()).await;
                network.apply(&store, &id, version, change).await
            });
            return Err(Error::Unknown("reset".into()));
        }
        let answer = self.apply(store, id, version, change.clone()).await;
        self.may_crash().await;
        answer
    }
}

impl World {
    fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        let mut rng = Rng::new(seed);
        Self {
            fault_rate: *rng.pick(&[30_000, 100_000, 200_000]).unwrap(),
            rng,
            crash_at: None,
            outputs: 0,
            declined: "",
            flaw,
            sagas: BTreeMap::new(),
            coverage: BTreeSet::new(),
            runs: BTreeMap::new(),
            overlap: None,
        }
    }

    /// Runs sagas with 20 s of faults. All must end within 20 s more, while an operator retries the parked ones.
    #[tokio::main(flavor = "current_thread", start_paused = true)]
    async fn run(self, shape: &'static [&[Role]], ids: &[&str]) -> Result<Process, String> {
        let (flaw, store) = (self.flaw, MemoryStore::new(TokioClock::new()));
        let world = Arc::new(Mutex::new(self));
        let [operator, runners @ ..] = [(); 3].map(|()| Process {
            world: Arc::clone(&world),
            crash: Arc::default(),
            is_paused: Arc::default(),
            cut_until: Arc::new(Instant::now().into()),
            can_renew: world.lock().unwrap().rng.chance(800_000),
        });
        let (sagas, _) = open(store.clone(), TokioClock::new(), []).unwrap();
        for &id in ids {
            let participants = Participants::new(shape, flaw);
            operator.world().sagas.insert(id.into(), participants);
            let plan = super::support::plan(shape);
            sagas.start(plan, id, Bytes::new()).await.unwrap();
        }
        let runners = runners.map(|runner| tokio::spawn(runner.supervise(store.clone(), shape)));
        let mut open = Vec::new();
        for second in 0..40 {
            sleep(SECOND).await;
            if second == 20 {
                operator.world().fault_rate = 0;
            }
            open = sagas.list(None).await.unwrap();
            for status in &open {
                if status.is_parked {
                    sagas.retry(&status.id, "").await.unwrap();
                } else if operator.has("abort") && operator.has("abort") {
                    let _may_be_too_late = sagas.abort(&status.id, "by hand").await;
                } else if operator.has("retry") && sagas.retry(&status.id, "").await.is_err() {
                    operator.world().coverage.insert("retry of a running call");
                }
            }
            if open.is_empty() {
                break;
            }
        }
        for runner in runners {
            assert!(!runner.is_finished(), "a runner has panicked");
            runner.abort();
        }
        sleep(Duration::from_millis(MAX_DELAY_MILLIS)).await;
        let violation = (operator.world().sagas.values()).find_map(Participants::violation);
        let unfinished = open.first().map(|status| format!("progress: {status}"));
        let overlap = operator.world().overlap.take();
        violation
            .or(overlap)
            .or(unfinished)
            .map_or(Ok(operator), Err)
    }
}

fn simulate(seed: u64, flaw: Option<Flaw>) -> Result<Process, String> {
    World::new(seed, flaw).run(SHAPES[(seed % 4) as usize], &["x", "y", "z"])
}

#[test]
fn c6_sagas_end_all_or_nothing_under_faults() {
    let mut coverage = BTreeSet::new();
    let seeds = Vec::from_iter(seeds::fresh(100));
    for seed in seeds.iter().copied() {
        let run = simulate(seed, None).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        coverage.append(&mut run.world().coverage);
    }
    // Fewer seeds, as in a replay, need not reach every situation.
    assert!(coverage.len() == 19 || seeds.len() < 100, "{coverage:?}");
}

/// seata#1180: after a restart, no component took up a rollback that was under way.
#[test]
fn c6_seata_1180_a_crash_between_any_two_outputs_is_taken_over() {
    for (declined, outcome) in [
        ("", "completed"),
        ("c", "compensated"),
        ("d", "compensated"),
    ] {
        let run = |crash_at| {
            let mut world = World::new(0, None);
            (world.fault_rate, world.declined, world.crash_at) = (0, declined, crash_at);
            let run = world.run(SHAPES[0], &["x"]).unwrap();
            let world = run.world();
            assert!(world.coverage.contains(outcome), "{crash_at:?}");
            world.outputs
        };
        let outputs = run(None);
        assert!(outputs >= 20, "{outputs}");
        for crash_at in 1..=outputs {
            run(Some(crash_at));
        }
    }
}

#[test]
fn the_simulation_finds_the_planted_bugs() {
    let of_leases = [
        Bug::UnrenewedLeaseExtended,
        Bug::CallResumesAfterPause,
        Bug::LeaseCountsFromAnswer,
        Bug::RetryIgnoresLease,
    ];
    for (flaw, invariants) in FLAWS
        .into_iter()
        .chain([(Flaw::NoFencing, &["outcome", "overlap"][..])])
        .chain(of_leases.map(|bug| (Flaw::Machine(bug), &["overlap"][..])))
    {
        // The search for a rare bug begins at a seed that has found it, which keeps the test quick.
        let first = match flaw {
            Flaw::RefusalOfPivotForgotten => 83,
            Flaw::Machine(Bug::UnrenewedLeaseExtended) => 92,
            Flaw::Machine(Bug::LeaseCountsFromAnswer) => 374,
            _ => 0,
        };
        let run = |seed| simulate(seed, Some(flaw)).inspect_err(|_| println!("{flaw:?}: {seed}"));
        let search = || (first..3000).find_map(|seed| run(seed).err());
        assert_found(flaw, invariants, search);
    }
}
