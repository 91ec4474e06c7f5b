//! Tests of the public interface with histories written by hand.

mod abd;
mod cluster;
mod trace;
mod wal;
