//! The conformance suite for storages.

use super::factories::ReopenStorage;
use super::shrink::shrink;
use super::storage_rig::Rig;
use super::{Report, Violation, rule, storage_rules as rules};

/// Checks a storage against every rule. Random workloads are drawn from `seed`.
///
/// The suite creates about 30 storages and writes 20 MB in 2,000 writes. It waits only for the
/// storage, so any executor will do.
///
/// # Errors
///
/// [`Violation`] for the first rule that does not hold. The suite repeats the failed check with
/// fewer and fewer steps, on further storages, and names the shortest sequence that still fails.
pub async fn storage<F: ReopenStorage>(factory: F, seed: u64) -> Result<Report, Violation> {
    let mut rig = Rig::new(factory);
    if let Err(violation) = check(&mut rig, seed).await {
        return Err(shrink(&mut rig, violation, seed).await);
    }

    if !rig.report.checked.contains(&rule::SYNCED) {
        rig.factory.on_unchecked_durability()?;
    }
    Ok(rig.report)
}

async fn check<F: ReopenStorage>(rig: &mut Rig<F>, seed: u64) -> Result<(), Violation> {
    rules::empty(rig).await?;
    rules::durable(rig).await?;
    let loses_power = rules::synced(rig).await?;
    rules::order(rig).await?;
    rules::truncate(rig).await?;
    rules::replace(rig).await?;
    rules::slots(rig).await?;
    rules::compact(rig).await?;
    rules::load(rig).await?;
    rules::beside(rig).await?;
    rules::stage(rig).await?;
    rules::activate(rig).await?;
    rules::configs(rig).await?;
    rules::tail(rig).await?;
    rules::large(rig).await?;
    rules::many(rig).await?;
    rules::random(rig, seed).await?;

    // The first check of syncs was only a sample.
    rig.report.checked.retain(|rule| *rule != rule::SYNCED);
    if loses_power {
        rules::all_synced(rig, seed).await?;
    }
    if !rules::torn(rig, seed).await? {
        rig.report.skipped.extend(rig.report.checked.pop());
    }
    rig.report.checked.dedup();
    Ok(())
}
