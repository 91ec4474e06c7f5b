//! A few seeds of the simulation. The campaigns are in `tests/long/protocol/seeds.rs`.

use synod_sim::Simulation;
use synod_testkit::seeds::assert_each_passes;

use super::scenario::Workload;
use super::system::System;

#[test]
fn a_few_seeds_break_no_rule() {
    for (acceptors, is_fatal) in [(0, false), (3, false), (3, true)] {
        let system = System {
            acceptors: Some(acceptors),
            is_fatal,
            bug: None,
        };
        assert_each_passes(&Simulation::new(system, Workload), &[1]);
    }
}
