//! Tools for the tests of an application. `docs/testing.md` in the repository introduces them.

mod cluster;

pub use cluster::MemoryCluster;
