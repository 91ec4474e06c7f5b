//! Two-phase commit and Paxos Commit. `bench/results/commit.md` has the figures of longer runs.

#[path = "../it/protocol/application.rs"]
mod application;
mod explorer;
#[path = "../it/protocol/scenario.rs"]
mod scenario;
mod searches;
mod seeds;
#[path = "../it/protocol/system.rs"]
mod system;
