//! Tests of the public interface with histories written by hand.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod abd;
mod cluster;
mod evidence;
mod history;
mod identity;
mod levels;
mod limits;
mod map;
mod once;
mod order;
mod picture;
mod register;
mod script;
mod session;
mod successors;
mod trace;
mod wal;
