//! The search for the shortest sequence of steps that breaks a rule.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;

use super::factories::ReopenStorage;
use super::race::catching;
use super::storage_rig::{Rig, Step};
use super::{Violation, violation};
use crate::machine::Batch;

/// The number of steps that the search may repeat. Most of them cost a sync.
const BUDGET: usize = 10_000;

/// The number of lines that describe a sequence.
const LINES: usize = 30;

/// Removes steps of the failed check for as long as the rest fails, too. Returns the last violation
/// with the seed and those steps.
pub(super) async fn shrink<F: ReopenStorage>(
    rig: &mut Rig<F>,
    mut found: Violation,
    seed: u64,
) -> Violation {
    let mut steps = rig.take_steps();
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
            // A panic of the storage must not hide the violation that was found.
            if let Some(Err(violation)) = catching(replay(rig, &fewer)).await {
                found = violation;
                steps = fewer;
            }
        }
        if steps.len() == before {
            width /= 2;
        }
    }

    let heading = format!("seed {seed}; the shortest sequence found, from an empty storage");
    let what = format!("{:.1000}\n{heading}:{}", found.what, describe(&steps));
    violation(found.rule, what)
}

/// Runs steps on an empty storage. A sequence that no machine may write proves nothing, and passes.
async fn replay<F: ReopenStorage>(rig: &mut Rig<F>, steps: &[Step]) -> Result<(), Violation> {
    if rig.fresh(rig.rule).await.is_err() {
        return Ok(());
    }

    let mut batch = Batch::new();
    for step in steps {
        match step {
            Step::Record(record) => batch.push(record.clone()),
            Step::Write | Step::Crash if !rig.may_write(&batch) => break,
            Step::Write => rig.write(mem::take(&mut batch)).await?,
            Step::Crash => _ = rig.crash(mem::take(&mut batch)).await?,
            Step::Reopen => rig.reopen().await?,
            Step::PowerLoss if rig.lose_power().await? => {}
            Step::PowerLoss => break,
            Step::Load(load) => rig.check(load).await?,
        }
    }
    Ok(())
}

fn describe(steps: &[Step]) -> String {
    let mut records = Vec::new();
    let mut lines = steps.iter().filter_map(|step| match step {
        Step::Record(record) => {
            records.push(format!("{:.200}", format!("{record:?}")));
            None
        }
        Step::Write => Some(format!("write {}", mem::take(&mut records).join(", "))),
        Step::Crash => Some(format!("crash in {}", mem::take(&mut records).join(", "))),
        Step::Reopen => Some("restart".into()),
        Step::PowerLoss => Some("lose power and restart".into()),
        Step::Load(load) => Some(format!("load {load:?}")),
    });

    let shown = lines.by_ref().take(LINES);
    let text = shown.fold(String::new(), |text, line| text + "\n  " + &line);
    match lines.count() {
        0 => text,
        more => format!("{text}\n  and {more} more steps"),
    }
}
