//! The simulator must find the bugs that are planted in registers, and shrink their failures.

use core::time::Duration;

use synod_sim::{Campaign, ShrinkBudget};

use crate::abd::{Bug, simulation};

#[test]
fn each_bug_planted_in_registers_is_found() {
    for bug in [
        Bug::MajorityMinusOne,
        Bug::AckBeforeSync,
        Bug::NoWriteBack,
        Bug::MarkUsedTwice,
    ] {
        let campaign = Campaign::new("registers", 300).shrink(None);
        let summary = campaign.run(&simulation(Some(bug)));
        let (place, failure, _) = summary.failure.expect("it is found");
        println!("{bug:?}: seed {}, {}", place + 1, failure.breach.rule);
        assert_eq!(failure.breach.rule, "histories are linearizable");
    }
}

#[test]
fn a_seed_of_registers_repeats_itself_and_a_failure_becomes_small() {
    let report = simulation(None).twice(1).expect("the runs are the same");
    assert!(report.operations > 100);

    let simulation = simulation(Some(Bug::MajorityMinusOne));
    let found = Campaign::new("registers", 300).shrink(None);
    let (_, failure, _) = found.run(&simulation).failure.expect("it is found");
    let seed = failure.plan.seed;
    let effort = ShrinkBudget {
        runs: 300,
        time: Duration::from_secs(60),
    };
    let shrunk = simulation.shrink(seed, effort).expect("the seed fails");
    let (faults, asked) = shrunk.left();
    println!("{faults}, {asked} of {:?}", shrunk.before);
    assert!((faults + asked) * 4 <= shrunk.before.0 + shrunk.before.1);
    let again = simulation.replay(seed, &shrunk.schedule, 60);
    let again = again.expect_err("what is left still breaks it");
    assert_eq!(again.breach.rule, failure.breach.rule);
    assert!(again.trace.to_string().contains("BROKEN"));
}
