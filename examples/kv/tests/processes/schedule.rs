//! The pace of the faults of a trial.
//!
//! On a busy machine, overlapping faults can leave no time for an election, however long they go on.
//! After its regular duration, a trial with too few writes therefore alternates: faults for
//! [`BURST`], then no new fault until the next share of the writes is acknowledged. So faults follow
//! each share of the writes.

use std::time::Duration;

use synod_kv::Shared;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::faults::Faults;
use crate::plan::Step;
use crate::trial::{LONGER, Spec, TICK, WRITES};

/// The most time for which the faults of a trial wait for writes.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(90);

/// The part of the plan between two waits.
const BURST: Duration = Duration::from_secs(2);

/// The number of shares. Their bursts fit into the extension of the shortest trial.
const SHARES: u64 = 8;

/// Executes `plan` for `regular`, or longer until the trial is valid. Then ends all faults.
pub(crate) async fn follow(
    plan: &[Step],
    spec: &Spec,
    regular: Duration,
    faults: &mut Faults,
    cluster: &mut Cluster,
    shared: &Shared,
) -> Result<(), String> {
    let began = Instant::now();
    let acknowledged = || shared.recorder.tally().acknowledged;
    let mut coming = plan.iter().peekable();
    let (mut delay, mut end) = (Duration::ZERO, regular);
    loop {
        // The position in the plan.
        let at = began.elapsed() - delay;
        faults.end(at + delay, cluster, shared)?;
        let bursts = at.saturating_sub(regular).as_secs() / BURST.as_secs();
        while acknowledged() < WRITES * bursts.min(SHARES) / SHARES && delay < DELAY_MAX {
            sleep(TICK).await;
            (delay, end) = (began.elapsed() - at, at + BURST);
            faults.end(at + delay, cluster, shared)?;
        }
        // The count of the faults comes last: it reads all logs, on the thread of the clients.
        let is_valid = at >= end && acknowledged() >= WRITES && {
            faults.conclude(cluster);
            faults.missing(spec.least).is_none()
        };
        if is_valid || at >= regular * LONGER {
            return faults.heal(cluster, shared);
        }
        if let Some(step) = coming.next_if(|step| step.from <= at) {
            let mut step = *step;
            step.from += delay;
            step.until += delay;
            faults.begin(&step, cluster, shared)?;
        }
        sleep(TICK).await;
    }
}
