//! The logs of synod beside other consensus crates. `bench/README.md` has the method.

pub mod driver;
pub mod run;
pub mod subject;
pub mod subjects;
pub mod work;

pub use synod_bench_io::payload;

/// The name of a crate with its setting, and a function that builds the cluster, runs the work and verifies it.
pub type Entrant = (&'static str, fn(&work::Work) -> run::Sample);
