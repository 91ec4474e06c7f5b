//! The parameters that a seed draws, and the start of its nodes.

use std::time::Duration;

use synod_core::machine::{Rng, mix};
use synod_core::replicated_log::{LogLimits, MemoryLog};
use synod_sim::{DurationRange, Fault, Plan, Start, SystemUnderTest};
use synod_zookeeper::{Config, ConfigBuilder};

use super::log::Log;
use super::rules::{Bug, Rule};

pub(crate) const MILLI: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1_000 * MILLI;
/// The longest pause, downtime or stall. These faults outlast the time of faults.
pub(crate) const LONGEST_FAULT: u64 = 3 * SECOND;
/// The time by which the effects of the last fault are over. Faults begin in the first 25 seconds.
pub(crate) const SETTLED: u64 = 31 * SECOND;
/// The time at which the clients close their sessions.
pub(crate) const CLOSING: u64 = 34 * SECOND;
/// The shortest time-out of a session. The log's time-outs follow from it as in `synod-keeper`.
pub(crate) const MIN_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The faults of a run. The milder they are, the more the servers promise.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Regime {
    /// All faults at once.
    Chaos,
    /// Every few seconds the leader crashes or hands over, or one node is cut off. The other nodes
    /// keep their connections, and no session of a live client expires.
    Failovers,
    /// Every few seconds all nodes crash, some for longer than a session's time-out. No session of
    /// a live client expires.
    Blackouts,
    /// One node is cut off for half of the time, and its lease lapses again and again. The promises
    /// of `Failovers` hold, and the node still expires the sessions of its dead clients.
    Flapping,
}

impl Regime {
    pub(crate) const fn of(plan: &Plan) -> Self {
        match plan.seed % 7 {
            0 => Self::Failovers,
            1 => Self::Blackouts,
            2 => Self::Flapping,
            _ => Self::Chaos,
        }
    }
}

/// The system under test.
pub(crate) struct Ensemble {
    /// A bug, and the only rule that is checked then.
    pub(crate) planted: Option<(Bug, Rule)>,
}

impl Ensemble {
    pub(crate) fn checks(&self, rule: Rule) -> bool {
        self.planted.is_none_or(|(_, only)| only == rule)
    }

    pub(crate) fn has(&self, bug: Bug) -> bool {
        self.planted.is_some_and(|(planted, _)| planted == bug)
    }

    /// Returns the settings that all servers of a run share.
    pub(crate) fn config(&self) -> ConfigBuilder {
        match self.planted {
            Some((Bug::Server(bug), _)) => Config::builder().danger_plant(bug),
            _ => Config::builder(),
        }
    }

    /// Draws the settings of one start of a server.
    pub(crate) fn draw_config(&self, rng: &mut Rng) -> Config {
        let builder = self
            .config()
            .session_timeouts(MIN_TIMEOUT, 20 * MIN_TIMEOUT)
            .handshake_timeout(MIN_TIMEOUT)
            .sweep_interval(Duration::from_secs(1))
            .batches_in_flight(one_of(rng, &[1, 2, 2, 8]))
            .max_pending_bytes(one_of(rng, &[200, 64 << 20]))
            .connection_buffer_bytes(one_of(rng, &[1_000, 4 << 20]));
        builder.build().unwrap()
    }
}

impl SystemUnderTest for Ensemble {
    type Machine = Log;
    type Disk = MemoryLog;

    fn start(&self, start: Start<'_>) -> Log {
        let mut limits = LogLimits::default();
        if Regime::of(start.plan) == Regime::Chaos {
            // A node that falls further behind gets a snapshot, and closes its connections.
            let rng = &mut Rng::new(mix(start.world, 100));
            limits.retained_entries = one_of(rng, &[0, 10, 100, 10_000]);
        }
        if start.plan.seed.is_multiple_of(3) {
            Log::raft(start, MIN_TIMEOUT / 6, limits)
        } else {
            Log::zab(start, MIN_TIMEOUT / 6, limits)
        }
    }

    fn sizes(&self) -> &[usize] {
        &[3, 3, 3, 4, 5]
    }

    /// ZAB needs it. The driver loses and reorders proposals on its own.
    fn needs_order(&self) -> bool {
        true
    }

    fn adjust_plan(&self, plan: &mut Plan) {
        let rng = &mut Rng::new(mix(plan.seed, 101));
        plan.work.clients = rng.within(3, 8);
        plan.think = DurationRange::millis(1, one_of(rng, &[100, 400, 400]));
        plan.machine.snapshot_every = one_of(rng, &[20, 100, 1_000_000]);
        match Regime::of(plan) {
            Regime::Chaos => relieve(plan, rng),
            Regime::Failovers => confine(plan, &[Fault::CrashLeader, Fault::Transfer]),
            Regime::Blackouts => confine(plan, &[Fault::CrashAll]),
            Regime::Flapping => {
                confine(plan, &[Fault::Transfer]);
                plan.faults.every = DurationRange::millis(1_300, 1_500);
                plan.faults.outage = DurationRange::millis(550, 700);
            }
        }
    }
}

/// Makes faults rare enough for sessions to work, and long enough for them to expire.
fn relieve(plan: &mut Plan, rng: &mut Rng) {
    let faults = &mut plan.faults;
    faults
        .kinds
        .extend([Fault::Isolate, Fault::Transfer, Fault::Pause]);
    faults.every = DurationRange::millis(20, one_of(rng, &[400, 1_500]));
    if rng.chance(600_000) {
        faults.every = DurationRange::millis(100, 4_000);
        faults.outage = DurationRange::millis(1_500, LONGEST_FAULT / MILLI);
    }
    faults.outage.high = faults.outage.high.min(LONGEST_FAULT);
    faults.downtime.high = faults.downtime.high.min(LONGEST_FAULT);
    faults.promise_crash_per_million /= 8;
    // Each loss breaks a link, and each failed write ends a node.
    plan.network.lost_per_million /= 50;
    plan.network.slow_per_million /= 10;
    plan.disk.fails_per_million /= 5;
}

/// Leaves only faults of these kinds, with time to recover between them.
fn confine(plan: &mut Plan, kinds: &[Fault]) {
    let faults = &mut plan.faults;
    faults.kinds = kinds.to_vec();
    faults.every = DurationRange::millis(4_000, 7_000);
    faults.downtime = DurationRange::millis(0, LONGEST_FAULT / MILLI);
    faults.outage = DurationRange::millis(1_000, 3_500);
    faults.promise_crash_per_million = 0;
    faults.recovery_crash_per_million = 0;
    plan.network.delay = DurationRange::micros(50, 3_000);
    plan.network.lost_per_million = 0;
    plan.network.slow_per_million = 0;
    plan.disk.write = DurationRange::micros(100, 2_000);
    plan.disk.load = plan.disk.write;
    plan.disk.stalls_per_million = 0;
    plan.disk.fails_per_million = 0;
    plan.machine.apply = DurationRange::micros(0, 300);
}

pub(crate) fn one_of<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    *rng.pick(items).unwrap()
}

pub(crate) const fn nanos(duration: Duration) -> u64 {
    duration.as_nanos() as u64
}
