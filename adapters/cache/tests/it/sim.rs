//! Simulations from seeds: the real futures on one thread, in virtual time.

pub(crate) mod cluster;
mod loads;
mod nodes;

use std::collections::BTreeMap;

/// The first broken invariant of a run, and how often it has reached each case.
#[derive(Clone, PartialEq, Debug, Default)]
struct Report {
    violation: Option<String>,
    cases: BTreeMap<&'static str, u64>,
}

impl Report {
    fn check(&mut self, holds: bool, message: impl FnOnce() -> String) {
        if !holds {
            self.violation.get_or_insert_with(message);
        }
    }

    fn count(&mut self, case: &'static str, times: u64) {
        *self.cases.entry(case).or_default() += times;
    }

    fn result(self) -> Result<(), String> {
        self.violation.map_or(Ok(()), Err)
    }
}

/// Asserts that no seed breaks an invariant, and that the seeds together reach all `cases`.
fn campaign(seeds: u64, cases: &[&str], run: impl Fn(u64) -> Report) {
    let mut total = Report::default();
    for seed in synod_testkit::seeds::fresh(seeds) {
        let report = run(seed);
        assert_eq!(report.violation, None, "seed {seed}");
        report
            .cases
            .into_iter()
            .for_each(|(case, times)| total.count(case, times));
    }
    println!("{:?}", total.cases);
    for case in cases {
        assert!(
            total.cases.get(case) > Some(&0),
            "no seed has reached {case:?}"
        );
    }
}
