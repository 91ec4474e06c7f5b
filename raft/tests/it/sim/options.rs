//! Draws the features that are off by default.

use core::time::Duration;

use synod_core::NodeId;
use synod_core::machine::{Rng, mix};
use synod_raft::ConfigBuilder;
use synod_sim::{DurationRange, Fault, Plan, Start};

/// The optional features of a run.
pub(crate) struct Options {
    pub(crate) has_leases: bool,
    has_priorities: bool,
    has_witnesses: bool,
    delegates_snapshots: bool,
    bytes_per_second: Option<u64>,
    applies_early: bool,
}

impl Options {
    pub(crate) fn draw(plan: &Plan) -> Self {
        let mut rng = Rng::new(mix(plan.seed, 0x006f_7074));
        Self {
            // No bound on the drift covers a clock that jumps.
            has_leases: rng.chance(750_000) && !plan.faults.kinds.contains(&Fault::Jump),
            has_priorities: rng.chance(500_000),
            has_witnesses: rng.chance(400_000),
            delegates_snapshots: rng.chance(600_000),
            bytes_per_second: rng.chance(500_000).then(|| 4_000 << rng.below(5)),
            applies_early: rng.chance(500_000) && !plan.machine.durable,
        }
    }

    /// Every second node may be a witness, so each majority of the founders has a state machine.
    pub(crate) fn is_witness(&self, plan: &Plan, id: NodeId) -> bool {
        let mut candidates = plan.nodes.iter().skip(1).step_by(2);
        self.has_witnesses && candidates.any(|node| *node == id)
    }

    /// Sets the options of one start. A node may restart with another priority.
    pub(crate) fn give(
        &self,
        mut builder: ConfigBuilder,
        start: &Start<'_>,
        election_min: Duration,
    ) -> ConfigBuilder {
        let mut rng = Rng::new(start.seed);
        if self.has_leases {
            let duration = election_min / (1 + u32::from(start.world.is_multiple_of(4)));
            builder = builder.leader_lease(duration, max_drift(start.plan, duration));
        }
        if self.is_witness(start.plan, start.id) {
            builder = builder.witness(true);
        } else if self.has_priorities {
            builder = builder.priority(rng.below(3) as u32);
        }
        if let Some(limit) = self.bytes_per_second {
            builder = builder.snapshot_bandwidth(limit);
        }
        builder
            .serve_snapshots(self.delegates_snapshots && rng.chance(800_000))
            .apply_before_write(self.applies_early)
    }
}

/// Returns how far the slowest clock lags when `duration` has passed on the fastest. The only margin is for rounding.
fn max_drift(plan: &Plan, duration: Duration) -> Duration {
    let ppm = plan.drift_ppm as u32;
    duration * (2 * ppm) / (1_000_000 + ppm) + Duration::from_micros(1)
}

/// Directs a plan at leases. Clocks drift by up to 40 %, elections and restarts take less time than a lease, and
/// impatient clients keep reading at a leader that is cut off.
pub(crate) fn strain_leases(plan: &mut Plan) {
    let ms = DurationRange::millis;
    plan.nodes = (1..=3).map(NodeId).collect();
    (plan.voters, plan.lost_disks) = (3, 0);
    plan.faults.kinds = vec![Fault::Pair];
    plan.faults
        .kinds
        .extend(plan.voters_change.then_some(Fault::Learner));
    match mix(plan.seed, 1) % 3 {
        0 => {
            plan.focus_on(Fault::Crash);
            plan.faults.every = ms(10, 150);
        }
        1 => {
            plan.focus_on(Fault::IsolateLeader);
            plan.faults.every = ms(300, 1_500);
            plan.drift_ppm = 400_000;
        }
        _ => {
            plan.focus_on(Fault::Transfer);
            // One slow message delays all news of the successor's election.
            plan.network.ordered = true;
            plan.network.lost_per_million = 0;
            plan.network.slow_per_million = 50_000;
            plan.network.slow = ms(10, 60);
        }
    }
    plan.faults.outage = ms(100, 500);
    plan.faults.downtime = ms(0, 10);
    plan.network.delay = DurationRange::micros(50, 2_000);
    plan.disk.write = DurationRange::micros(10, 100);
    plan.work.clients = 4;
    plan.work.reads_per_million = 950_000;
    plan.think = ms(1, 10);
    plan.patience = ms(5, 20);
}
