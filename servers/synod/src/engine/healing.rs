//! The one copy of the serving state that each upgrade allows a node.
//!
//! A release with a higher `VERSION` may have ended the cause of a difference, or caused one that
//! is harmless: a row keeps the hash of the form in which its node wrote it. The copy waits for the
//! upgrade, because a release keeps the old effects until then. There is only one, because the
//! cause may last. A node that is repaired again and again would serve a second state each time.

use synod_core::{Encode as _, LogIndex, NodeId};

use super::origin::Origin;
use super::records::Records;
use crate::verification::Verification;

const KEY: &[u8] = b"u";

/// The record of a node that has not been in a majority since the last upgrade.
struct Healing {
    upgrade: LogIndex,
    has_copied: bool,
}

synod_core::codec! {
    struct Healing { upgrade, has_copied };
}

/// Returns whether this node has not been in a majority since the last upgrade.
pub(crate) fn is_under_way(records: &Records) -> bool {
    stored(records).is_some()
}

/// Returns whether this node may replace its state by the one that serves, if they differ.
pub(crate) fn may_copy(records: &Records) -> bool {
    // A repair would stop a node whose first content may be the only copy.
    stored(records).is_some_and(|it| !it.has_copied) && !records.origins_are(Origin::is_unique)
}

pub(super) fn begin(records: &mut Records, upgrade: LogIndex) {
    let healing = Healing {
        upgrade,
        has_copied: false,
    };
    records.set(KEY.into(), Some(healing.to_bytes()));
}

/// Takes note that these records have come with a copy.
pub(super) fn note_copy(records: &mut Records) {
    if let Some(mut healing) = stored(records) {
        healing.has_copied = true;
        records.set(KEY.into(), Some(healing.to_bytes()));
    }
}

/// Removes the record if a comparison after the upgrade has found `own` in the majority.
pub(super) fn end(records: &mut Records, own: NodeId, found: &Verification) {
    let is_later = stored(records).is_some_and(|it| it.upgrade < found.index);
    if is_later && found.majority.contains(&own) {
        records.set(KEY.into(), None);
    }
}

fn stored(records: &Records) -> Option<Healing> {
    records.get(KEY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_keeps_its_bytes_and_outlasts_an_earlier_comparison() {
        let (own, mut records) = (NodeId(1), Records::default());
        let agreement = |index| Verification::new(LogIndex(index), &[own], vec![(own, Ok(7))]);
        begin(&mut records, LogIndex(5));
        end(&mut records, own, &agreement(4));
        assert!(may_copy(&records));
        note_copy(&mut records);
        assert!(!may_copy(&records));
        assert_eq!(records.all[KEY], &b"\x05\0\0\0\0\0\0\0\x01"[..]);
        end(&mut records, own, &agreement(6));
        assert!(!is_under_way(&records));
    }
}
