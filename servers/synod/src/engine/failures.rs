//! The upgrades of an application, and the panics and failed upgrades that tables roll back.
//!
//! A node goes on after such a failure only if all others have it, too. That needs the secret, which
//! shows that all members can go on, and one of the [listed builds](super::builds).
//!
//! | failure | a listed build | another build |
//! |---|---|---|
//! | the first panic of a variant of the commands | fails the command, and records the variant | stops |
//! | a later one | fails the command | fails the command |
//! | that of an upgrade | keeps the version, and records the one that has failed | stops |
//!
//! While an upgrade is recorded, all nodes ignore further ones, because a corrected build would
//! succeed beside the listed ones. The next list of builds removes the record.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use synod_core::{Encode as _, LogIndex};

use super::Engine;
use super::builds::FAILURES;
use super::healing;
use super::panics::naming;
use super::shared::{News, Shared};
use crate::api::Step;
use crate::durable;
use crate::encoding::{PANICKED, variant};

/// The record: what has failed since the last list of builds.
#[derive(Default)]
struct Failures {
    /// The version whose upgrade has failed.
    upgrade: Option<u32>,
    /// The variants that have panicked. Commands that are not an enum have the empty name.
    variants: Vec<String>,
}

synod_core::codec! {
    struct Failures { upgrade, variants };
}

/// Raises the version of the cluster as far as the upgrades up to `to` succeed.
pub(super) fn upgrade(
    engine: &mut Engine,
    index: LogIndex,
    to: u32,
    had_begun: bool,
) -> durable::Result<()> {
    let mut versions = engine.shared.version() + 1..=to;
    // An upgrade may be proposed twice, and a version never goes back.
    if versions.is_empty() || failed_upgrade(&engine.shared).is_some() {
        return Ok(());
    }
    let what = |version| move || format!("entry {}, the upgrade to version {version}", index.0);
    naming(what(to), || engine.check_version(to))?;
    let mut step = engine.step(index);
    // A new cluster may have no code for the version at which it would stay.
    step.may_fail = had_begun && has_rollbacks(&step) && !step.is_unlisted;
    while step.failure.is_none()
        && let Some(version) = versions.next()
    {
        step.version = version;
        naming(what(version), || engine.app.upgrade(&mut step))?;
    }
    let mut version = step.version;
    if let Some(why) = step.failure.take() {
        record(&engine.shared, |it| it.upgrade = Some(version));
        step.mistake = Some(format!(
            "has failed the upgrade to version {version} at entry {}: {why}",
            index.0
        ));
        version -= 1;
    }
    engine.shared.end_step(&step);
    if version > engine.shared.version() {
        engine.written.add_all();
        engine.shared.version.store(version, Relaxed);
        engine.shared.change(|state| {
            state.records.set_version(version);
            if had_begun {
                healing::begin(&mut state.records, index);
            }
            // In a new cluster, no command has had other rules.
            (state.records).mark_old(if had_begun { index } else { LogIndex::START });
            state.news.push(News::Upgraded { index, version });
        });
    }
    Ok(())
}

/// Returns the version that the listed builds cannot reach.
pub(crate) fn failed_upgrade(shared: &Shared) -> Option<u32> {
    recorded(shared).upgrade
}

/// Fails while they cannot reach one.
pub(crate) fn check_upgrade(shared: &Shared) -> Result<(), String> {
    failed_upgrade(shared).map_or(Ok(()), |version| {
        Err(format!(
            "the upgrade to version {version} has failed; the logs of the servers have the \
             cause, so give all members a corrected release, or the earlier one"
        ))
    })
}

/// Returns whether a panic fails only this command.
pub(super) fn may_fail(shared: &Shared, step: &Step, command: &Bytes) -> bool {
    has_rollbacks(step) && (!step.is_unlisted || has_panicked(shared, command))
}

/// Takes note of the panic that has failed a command, if there is one, and returns the response for
/// its client. The cause may be on this node alone, so that response leaves the outcome open.
pub(super) fn note_panic(shared: &Shared, step: &mut Step, command: &Bytes) -> Option<Bytes> {
    let why = step.failure.take()?;
    if !has_panicked(shared, command) {
        record(shared, |it| {
            it.variants.push(variant_of(shared, command).into())
        });
        step.mistake.get_or_insert_with(|| {
            format!(
                "has failed the command of entry {}: it has panicked: {why}",
                step.index.0
            )
        });
    }
    Some(Bytes::from_static(PANICKED))
}

fn has_panicked(shared: &Shared, command: &Bytes) -> bool {
    (recorded(shared).variants.iter()).any(|it| it == variant_of(shared, command))
}

fn variant_of<'a>(shared: &Shared, command: &'a Bytes) -> &'a str {
    let name = variant(command).filter(|it| shared.variants.commands.contains(it));
    name.unwrap_or_default()
}

fn recorded(shared: &Shared) -> Failures {
    shared.lock().records.get(FAILURES).unwrap_or_default()
}

fn record(shared: &Shared, change: impl FnOnce(&mut Failures)) {
    let mut failures = recorded(shared);
    change(&mut failures);
    (shared.lock().records).set(FAILURES.into(), Some(failures.to_bytes()));
}

fn has_rollbacks(step: &Step) -> bool {
    step.builds_since > LogIndex::START && step.secret.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_keeps_its_bytes() {
        let shared = Shared::default();
        record(&shared, |it| it.upgrade = Some(2));
        record(&shared, |it| it.variants.push("A".into()));
        let bytes = b"\x01\x02\0\0\0\x01\0\0\0\x01\0\0\0A";
        assert_eq!(shared.lock().records.all[&b"Y"[..]], &bytes[..]);
    }
}
