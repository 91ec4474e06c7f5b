//! All integration tests of synod-quorum: one crate, one module per feature.

// tests run on std, and helpers of tests fail like tests
#![allow(clippy::unwrap_used, reason = "an example")]

mod codec;
mod evaluate;
mod highest;
mod intersect;
mod load;
mod minimal;
mod quoracle;
mod reference;
mod serde;
mod tally;
mod text;
