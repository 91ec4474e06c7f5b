//! Tests of the machines, without handles.
#![allow(
    clippy::std_instead_of_alloc,
    clippy::std_instead_of_core,
    clippy::unwrap_used,
    reason = "tests have std, and helpers of tests fail like tests"
)]

mod schedules;
