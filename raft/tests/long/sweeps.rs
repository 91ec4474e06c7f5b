//! The modules of `tests/it` whose tests run more seeds or cases here.
#![allow(dead_code, reason = "other modules of `it` use the rest")]

#[path = "../it/chaos.rs"]
mod chaos;
#[path = "../it/cluster.rs"]
mod cluster;
#[path = "../it/drain.rs"]
mod drain;
#[path = "../it/held_joint.rs"]
mod held_joint;
#[path = "../it/random_exchanges.rs"]
mod random_exchanges;
