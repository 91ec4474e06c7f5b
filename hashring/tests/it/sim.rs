//! Migrations in the simulator of `synod-sim`: a few stores, clients that read and write all the
//! time, and a coordinator that crashes. The campaigns are in `tests/long/campaigns.rs`.

mod client;
mod cluster;
mod coordinator;
mod metadata;
mod serving;
#[allow(dead_code, reason = "only the long tests plant mistakes")]
mod store;
mod tasks;

use synod_sim::Simulation;
use synod_testkit::seeds::assert_each_passes;

#[test]
fn a_few_seeds_lose_nothing() {
    let coordinator = coordinator::Coordinator { bug: None };
    let cluster = cluster::Cluster { mistake: None };
    assert_each_passes(&Simulation::new(coordinator, cluster), &[1, 2]);
}

#[test]
fn all_nodes_have_the_same_map() {
    assert_each_passes(&Simulation::new(metadata::OnRaft, metadata::Maps), &[2, 7]);
}
