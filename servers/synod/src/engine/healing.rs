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

impl Records {
    /// Returns whether this node has not been in a majority since the last upgrade.
    pub(crate) fn is_healing(&self) -> bool {
        self.healing().is_some()
    }

    /// Returns whether this node may replace its state by the one that serves, if they differ.
    pub(crate) fn may_copy(&self) -> bool {
        // A repair would stop a node whose first content may be the only copy.
        self.healing().is_some_and(|it| !it.has_copied) && !self.origins_are(Origin::is_unique)
    }

    pub(super) fn begin_healing(&mut self, upgrade: LogIndex) {
        let healing = Healing {
            upgrade,
            has_copied: false,
        };
        self.set(KEY.into(), Some(healing.to_bytes()));
    }

    /// Takes note that these records have come with a copy.
    pub(super) fn note_copy(&mut self) {
        if let Some(mut healing) = self.healing() {
            healing.has_copied = true;
            self.set(KEY.into(), Some(healing.to_bytes()));
        }
    }

    /// Removes the record if a comparison after the upgrade has found `own` in the majority.
    pub(super) fn end_healing(&mut self, own: NodeId, found: &Verification) {
        let is_later = self.healing().is_some_and(|it| it.upgrade < found.index);
        if is_later && found.majority.contains(&own) {
            self.set(KEY.into(), None);
        }
    }

    fn healing(&self) -> Option<Healing> {
        self.get(KEY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_keeps_its_bytes_and_outlasts_an_earlier_comparison() {
        let (own, mut records) = (NodeId(1), Records::default());
        let agreement = |index| Verification::new(LogIndex(index), &[own], vec![(own, Ok(7))]);
        records.begin_healing(LogIndex(5));
        records.end_healing(own, &agreement(4));
        assert!(records.may_copy());
        records.note_copy();
        assert!(!records.may_copy());
        assert_eq!(records.all[KEY], &b"\x05\0\0\0\0\0\0\0\x01"[..]);
        records.end_healing(own, &agreement(6));
        assert!(!records.is_healing());
    }
}
