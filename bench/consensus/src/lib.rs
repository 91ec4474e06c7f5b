//! The logs of synod beside other consensus crates. `docs/results/consensus.md` has the method.

pub mod driver;
pub mod run;
pub mod subject;
pub mod subjects;
pub mod work;

pub use synod_bench_io::payload;

/// One crate with one setting.
#[derive(Clone, Copy, Debug)]
pub struct Entrant<Run> {
    /// The name on the command line and in reports.
    pub name: &'static str,
    /// Settings of one crate share a family; ratios are taken against the best of each family.
    pub family: &'static str,
    /// What the setting is.
    pub about: &'static str,
    /// Builds the cluster, runs the work on it and verifies it.
    pub run: Run,
}

impl<Run> Entrant<Run> {
    /// Returns its description for the harness.
    pub fn subject(&self) -> synod_bench::Subject {
        synod_bench::Subject::from(self.name).family(self.family)
    }
}
