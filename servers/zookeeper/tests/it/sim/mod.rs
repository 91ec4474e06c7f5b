//! Servers on the real ZAB and Raft, and clients on the real wire format, in the simulator of
//! `synod-sim`. The section "Simulation" of the README describes the model.

mod application;
mod client;
mod context;
mod counter;
mod history;
mod log;
mod oracle;
mod pipe;
mod replica;
pub(crate) mod rules;
mod scenario;
mod sessions;
mod setup;
mod watches;

use rules::{Bug, EVENTS, ORDER, Rule};
use scenario::Workload;
use setup::Ensemble;
use synod_sim::Simulation;
use synod_testkit::seeds::assert_each_passes;
use synod_zookeeper::planted::Bug::{EventAfterReply, ReadOvertakesWrite};

pub(crate) const SIMULATION: Simulation<Ensemble, Workload> =
    Simulation::new(Ensemble { planted: None }, Workload);

/// Returns whether `bug` breaks `rule` in the run of `seed`. No other rule is checked, so that no
/// rule depends on another. A panic or a stall does not count.
pub(crate) fn breaks(bug: Bug, rule: Rule, seed: u64) -> bool {
    let planted = Some((bug, rule));
    let result = Simulation::new(Ensemble { planted }, Workload).run(seed);
    result.is_err_and(|failure| failure.breach.rule == rule)
}

/// Short runs of [`setup::Regime::Chaos`] on ZAB, and of [`setup::Regime::Failovers`] on Raft.
const CHAOS: u64 = 19;
const FAILOVERS: u64 = 21;

#[test]
fn the_guarantees_hold_under_all_faults() {
    assert_each_passes(&SIMULATION, &[CHAOS]);
}

#[test]
fn a_change_of_leader_drops_no_connection_and_no_session() {
    assert_each_passes(&SIMULATION, &[FAILOVERS]);
}

#[test]
fn the_checks_notice_planted_bugs() {
    assert!(breaks(Bug::Server(EventAfterReply), EVENTS, FAILOVERS));
    assert!(breaks(Bug::Server(ReadOvertakesWrite), ORDER, FAILOVERS));
}
