//! The conformance suite for storages.

use super::factories::ReopenStorage;
use super::storage_rig::Rig;
use super::{Report, Violation, rule, storage_rules as rules};

/// Checks a storage against every rule. Random workloads are drawn from `seed`.
///
/// The suite creates about 30 storages and writes 20 MB in 2,000 writes. It waits only for the
/// storage, so any executor will do.
///
/// # Errors
///
/// [`Violation`] for the first rule that does not hold.
pub async fn storage<F: ReopenStorage>(factory: F, seed: u64) -> Result<Report, Violation> {
    let mut rig = Rig::new(factory);
    rules::empty(&mut rig).await?;
    rules::durable(&mut rig).await?;
    let loses_power = rules::synced(&mut rig).await?;
    rules::order(&mut rig).await?;
    rules::truncate(&mut rig).await?;
    rules::replace(&mut rig).await?;
    rules::slots(&mut rig).await?;
    rules::compact(&mut rig).await?;
    rules::load(&mut rig).await?;
    rules::beside(&mut rig).await?;
    rules::stage(&mut rig).await?;
    rules::activate(&mut rig).await?;
    rules::configs(&mut rig).await?;
    rules::tail(&mut rig).await?;
    rules::large(&mut rig).await?;
    rules::many(&mut rig).await?;
    rules::random(&mut rig, seed).await?;
    if loses_power {
        rules::all_synced(&mut rig, seed).await?;
    }
    let torn = rules::torn(&mut rig, seed).await?;
    let mut report = Report {
        checked: STORAGE_RULES.to_vec(),
        skipped: alloc::vec::Vec::new(),
    };
    if loses_power {
        report.checked.push(rule::SYNCED);
    }
    if torn {
        report.checked.push(rule::TORN);
    } else {
        report.skipped.push(rule::TORN);
    }
    Ok(report)
}

const STORAGE_RULES: [&str; 16] = [
    rule::EMPTY,
    rule::DURABLE,
    rule::ORDER,
    rule::TRUNCATE,
    rule::REPLACE,
    rule::SLOTS,
    rule::COMPACT,
    rule::LOAD,
    rule::BESIDE,
    rule::STAGE,
    rule::ACTIVATE,
    rule::CONFIGS,
    rule::TAIL,
    rule::LARGE,
    rule::MANY,
    rule::RANDOM,
];
