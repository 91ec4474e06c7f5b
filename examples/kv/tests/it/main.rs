//! Tests of the program from the outside: the real binary, real processes, loopback.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod command_line;
mod demo;
mod members;
mod monitoring;
mod rights;
mod service;
mod support;
