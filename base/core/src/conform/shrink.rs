//! The search for the shortest sequence of steps that breaks a rule.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;

use super::factories::ReopenStorage;
use super::script::Step;
use super::storage_rig::Rig;
use super::{Violation, violation};

/// The number of steps that the search may repeat. Most of them cost a sync.
const BUDGET: usize = 10_000;

/// The number of lines that describe a sequence.
const LINES: usize = 30;

/// Removes steps of the failed check for as long as the rest fails with the same symptom. Adds the
/// seed and those steps to the evidence.
pub(super) async fn shrink<F: ReopenStorage>(
    rig: &mut Rig<F>,
    found: Violation,
    seed: u64,
) -> Violation {
    let mut steps = mem::take(&mut rig.steps);
    let mut evidence = found.what.clone();
    let mut spent = 0;
    let mut width = steps.len();

    while width > 0 {
        let before = steps.len();
        // Go backwards, because later records depend on earlier ones.
        for start in (0..before).step_by(width).rev() {
            if spent > BUDGET || start + width > steps.len() {
                continue;
            }
            let fewer = [&steps[..start], &steps[start + width..]].concat();
            spent += fewer.len();
            let replay = rig.check(found.rule, |script| script.steps.clone_from(&fewer));
            if let Err(again) = replay.await
                && again.what.split(": ").next() == found.what.split(": ").next()
            {
                evidence = again.what;
                steps = fewer;
            }
        }
        if steps.len() == before {
            width /= 2;
        }
    }

    let heading = format!("seed {seed}; the shortest sequence found, from an empty storage");
    let mut what = format!("{:.1000}", found.what);
    if evidence != found.what {
        what += &format!("\nafter the sequence below, {evidence:.1000}");
    }
    violation(
        found.rule,
        format!("{what}\n{heading}:{}", describe(&steps)),
    )
}

fn describe(steps: &[Step]) -> String {
    let mut records = Vec::<String>::new();
    let mut lines = steps.iter().filter_map(|step| {
        let mut batch = || mem::take(&mut records).join(", ");
        Some(match step {
            Step::Record(record) => {
                records.push(format!("{:.200}", format!("{record:?}")));
                return None;
            }
            Step::Write(None) => format!("write {}", batch()),
            Step::Write(Some(load)) => format!("write {} during the load {load:?}", batch()),
            Step::Crash => format!("crash in {}", batch()),
            Step::Reopen => "restart".into(),
            Step::PowerLoss => "lose power and restart".into(),
            Step::Load(load) => format!("load {load:?}"),
            Step::LoadAll => "load everything".into(),
        })
    });

    let shown = lines.by_ref().take(LINES);
    let text = shown.fold(String::new(), |text, line| text + "\n  " + &line);
    match lines.count() {
        0 => text,
        more => format!("{text}\n  and {more} more steps"),
    }
}
