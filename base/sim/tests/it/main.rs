//! Tests of the public interface with histories written by hand.

mod abd;
mod cluster;
mod identity;
mod successors;
mod trace;
mod wal;
