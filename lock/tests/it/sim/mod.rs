//! The real client and the real lock table in the simulator of `synod-sim`.
//!
//! There are two kinds of simulated server:
//!
//! - A *linearizable* server takes its tokens from a counter, and never loses data. In most runs,
//!   it grants a released lock directly to the next waiter.
//! - A *best-effort* server uses its counter or its clock as the next token, whichever is greater.
//!   Each release carries the holder's token, and the server raises its counter to at least that
//!   value. After losing its data, the server stays silent until the longest time-to-live has
//!   passed, so that the leases it has forgotten expire.
//!
//! The checker works out which leases each server has promised from its requests and responses. It
//! looks inside a `LockTable` only to check that waiters are woken and that the servers end up
//! empty. Each planted bug alters the inputs or outputs of the real code. Its assigned invariant
//! must detect it within 1,000 seeds, without help from other invariants.
//!
//! Some invariants depend on the holders' own clocks, such as "no holders conflict by their own
//! clocks". They are checked only in runs where clock rates differ by at most 1 % and no server's
//! clock jumps. They do not apply to a lease that the operator has broken. A lock's minimum hold
//! time (`hold_at_least`) is measured by the client's clock too, and is therefore not checked in
//! runs where client clocks jump.
//!
//! The simulated resource checks fences, and must refuse every stale write and accept every other
//! write. Which writes are stale depends on the run:
//!
//! - With a linearizable server, the actual order of the grants decides, under all faults.
//! - With best-effort servers, the order of the grants decides only if no operator breaks a lease,
//!   no server's clock jumps, and the clocks differ by less than half a time-to-live.
//! - In all other runs, the order of the tokens decides.
//!
//! With several servers, the simulated waiters poll instead of queueing, and get no wake-ups,
//! because a `LockTable` wakes only queued waiters. On Redis, a waiter does expect a wake-up, and
//! therefore polls less often. `majority.rs` tests those longer polling intervals.

mod claims;
mod ledger;
mod node;
mod resource;
pub(crate) mod rules;
pub(crate) mod scenario;
mod schedules;
mod server;
pub(crate) mod setup;

use scenario::Workload;
use setup::Locks;
use synod_sim::Simulation;
use synod_testkit::{cases, seeds};

/// The situations that a long campaign must reach, and their least numbers in a thousand seeds.
const MARKS: &[(&str, u64)] = &[
    ("failures: cancelled", 10_000),
    ("failures: held", 10_000),
    ("failures: servers", 8_000),
    ("grants while an expired holder is paused", 500),
    ("grants: exclusive", 15_000),
    ("grants: read lease", 12_000),
    ("grants: shared", 4_000),
    ("holders crashed", 1_500),
    ("losses: broken", 400),
    ("losses: expired", 500),
    ("losses: recalled", 5_000),
    ("messages doubled", 50_000),
    ("messages lost", 150_000),
    ("releases unconfirmed", 4_000),
    ("requests that arrive after their claim", 20_000),
    ("server clocks stepped back", 800),
    ("server clocks stepped forwards", 800),
    ("servers restarted with data", 3_000),
    ("servers restarted without data", 700),
    ("stale writes refused", 25_000),
    ("wake-ups of one of several waiters", 2_500),
    ("clock jumps", 500),
    ("conflicting holders under bad clocks", 10),
    ("failures: broken", 150),
    ("grants with ordered tokens from clocks", 7_000),
    ("grants: permit", 5_000),
    ("losses: revoked", 30),
    ("losses: held too long", 1_000),
    ("hand-overs", 1_500),
];

#[test]
fn no_seed_breaks_a_rule() {
    let simulation = Simulation::new(Locks { planted: None }, Workload);
    let summary = seeds::campaign(cases!(10, 500), "").run(&simulation);
    seeds::assert_passed(&summary, MARKS);
}
