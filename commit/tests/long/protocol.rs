//! Two-phase commit and Paxos Commit. `bench/results/correctness.md` has the longer runs.

#[path = "../it/protocol/application.rs"]
mod application;
mod explorer;
#[path = "../it/protocol/scenario.rs"]
mod scenario;
mod searches;
mod seeds;
#[path = "../it/protocol/system.rs"]
mod system;
