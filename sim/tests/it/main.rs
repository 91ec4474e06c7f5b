//! Tests of the public interface with histories written by hand.

mod abd;
mod cluster;
mod evidence;
mod history;
mod limits;
mod map;
mod once;
mod order;
mod picture;
mod planted_logs;
mod register;
mod script;
mod session;
mod trace;
mod wal;
