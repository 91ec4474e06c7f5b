//! Tests of the program from the outside: the real binary, real processes, loopback.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod demo;
mod rights;
mod service;
#[allow(dead_code, reason = "the slow tests use the rest")]
mod support;
