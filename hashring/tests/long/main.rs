//! Campaigns, large inputs, and all cases of the properties of which `tests/it` runs a few.
//! `cargo long-tests -p synod-hashring` runs them.
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]
#![allow(clippy::unwrap_used, reason = "helpers of tests fail like tests")]

#[path = "../it/bad_inputs.rs"]
mod bad_inputs;
#[path = "../it/balance/mod.rs"]
mod balance;
#[path = "../it/bounded.rs"]
mod bounded;
mod cache;
mod campaigns;
#[path = "../it/ketama.rs"]
mod ketama;
mod large_inputs;
#[path = "../it/partition_rebalance.rs"]
mod partition_rebalance;
#[path = "../it/plan.rs"]
mod plan;
#[path = "../it/properties.rs"]
mod properties;
mod queueing;
#[path = "../it/rules.rs"]
mod rules;
#[path = "../it/sim"]
mod sim {
    mod client;
    pub(crate) mod cluster;
    pub(crate) mod coordinator;
    pub(crate) mod metadata;
    mod serving;
    pub(crate) mod store;
    mod tasks;
}
mod statistics;
#[allow(dead_code, reason = "the quick tests use the rest")]
#[path = "../it/support.rs"]
mod support;
