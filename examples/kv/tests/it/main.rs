//! Tests of the program from the outside: the real binary, real processes, loopback.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod command_line;
mod demo;
mod members;
mod monitoring;
mod rights;
mod service;
mod support;
#[cfg(target_os = "linux")]
mod terminal;

#[cfg(not(target_os = "linux"))]
synod_testkit::unavailable!("needs Linux": top_restores_the_terminal_after_a_key_and_after_a_signal);
