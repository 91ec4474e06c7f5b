//! The stores of this crate, and the suite that checks them.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod file;
mod suite;
