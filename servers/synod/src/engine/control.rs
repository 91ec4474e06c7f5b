//! The entries that servers write for themselves.
//!
//! They are commands of a session that cannot exist. So they carry the time like any command.

use bytes::Bytes;
use synod_core::client::ClientCall;
use synod_core::session::ClientId;
use synod_core::{Decode as _, Encode, LogIndex, NodeId};

use super::origin::Origin;
use crate::builtin::{BuiltIn, Restore};
use crate::release::Build;
use crate::secret::Secret;
use crate::verification::Verification;

/// The session of all controls. A server refuses clients that claim it.
pub(crate) const SESSION: ClientId = ClientId(LogIndex::START);

/// A command for the engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Control {
    /// Raises the version of the cluster.
    Upgrade {
        /// The version that all members have.
        common: u32,
        /// The version of a cluster that has not begun, and so need not wait for absent members.
        first: u32,
    },
    /// Applies the earliest timer, if it is due. One entry for each timer gives each command an index of its own.
    Timer,
    /// Freezes the state for its digest.
    Compare,
    /// Announces the result of a comparison by release 0.1.1, whose digests a replay cannot use.
    Verdict(Verification),
    /// Replaces the state of one node by the state that another has at this entry.
    Repair(Transfer),
    /// Announces the result of a comparison among nodes with this `VERSION`. A change of the
    /// digest's definition needs a new tag.
    Checkpoint(Verification, u32),
    /// Names the content with which a durable state begins.
    Origin(Origin),
    /// Freezes the state for its digest on all nodes but this one, which serves the clients.
    CompareWithout(NodeId),
    /// Tells the built-in services that this cluster was restored or recovered, in format 1.
    Restored(Restore),
    /// Lets the next comparison read all data, also of a state that has a quick digest.
    ReadAll,
    /// Raises the served time of the leases to this number of ms.
    Tick(u64),
    /// Names the builds of all members, for the checks of tables: see `builds.rs`.
    Builds(Vec<Build>),
    /// Tells the donor that the receiver has got no part yet. It changes no state.
    Reminder(Transfer),
    /// Keys the random numbers of all later entries, unless the cluster has a secret.
    Secret(Secret),
    /// Names the node whose state serves after a comparison without a majority. The `Checkpoint`
    /// follows.
    TieBreak(Verification, NodeId),
    /// Raises the limit of the keys in tables.
    LongKeys,
}

/// The transfer of a state from a donor to a receiver.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Transfer {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    /// Tells this attempt from earlier ones.
    pub(crate) nonce: u64,
}

impl Control {
    /// Returns whether other nodes may wait for a state that this entry freezes, or for a refusal.
    pub(super) const fn freezes(&self) -> bool {
        matches!(
            self,
            Self::Compare | Self::CompareWithout(_) | Self::Repair(_) | Self::Reminder(_)
        )
    }

    pub(crate) fn call(&self) -> ClientCall {
        ClientCall::Command {
            client: SESSION,
            seq: 0,
            below: 0,
            command: self.to_bytes(),
        }
    }
}

impl BuiltIn {
    /// Returns a text for a command of the session 0, which only servers write. For `synod-ctl`.
    #[doc(hidden)]
    #[must_use]
    pub fn explain_control(command: &Bytes) -> Option<String> {
        Some(match Control::decode_all(command.clone()).ok()? {
            Control::Upgrade { common, .. } => format!("all members have version {common}"),
            Control::Timer => "timer".into(),
            Control::Compare => "comparison".into(),
            Control::CompareWithout(spared) => format!("comparison without node {}", spared.0),
            Control::ReadAll => "the next comparison reads all data".into(),
            Control::Verdict(found) | Control::Checkpoint(found, _) => {
                format!("result of the comparison at entry {}", found.index.0)
            }
            Control::Repair(it) => format!("repair of node {} from node {}", it.to.0, it.from.0),
            Control::Reminder(it) => format!("node {} still waits for its repair", it.to.0),
            Control::Origin(it) => format!("the database began with {} bytes", it.size_bytes),
            Control::Restored(_) => "the cluster was restored or recovered".into(),
            Control::Tick(served) => format!("the cluster has served for {served} ms"),
            Control::Builds(builds) => format!("the members run the builds {builds:?}"),
            Control::Secret(_) => "the secret of the random numbers".into(),
            Control::TieBreak(_, it) => format!("the state of node {} serves", it.0),
            Control::LongKeys => "tables take long keys".into(),
        })
    }
}

synod_core::codec! {
    struct Transfer { from, to, nonce };

    enum Control: "control" {
        0 => Upgrade { common, first },
        1 => Timer,
        2 => Compare,
        3 => Verdict(found),
        4 => Repair(transfer),
        5 => Checkpoint(found, version),
        6 => Origin(origin),
        7 => CompareWithout(spared),
        8 => Restored(restore),
        9 => ReadAll,
        10 => Tick(served),
        11 => Builds(builds),
        12 => Reminder(transfer),
        13 => Secret(secret),
        14 => TieBreak(found, node),
        15 => LongKeys,
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_of_a_comparison_keep_their_bytes() {
        let transfer = Transfer {
            from: NodeId(1),
            to: NodeId(2),
            nonce: 3,
        };
        let numbers = [1_u64, 2, 3].map(u64::to_le_bytes).concat();
        for (control, tag, body) in [
            (Control::Compare, 2, &[][..]),
            (Control::Verdict(Verification::default()), 3, &[0; 21]),
            (Control::Repair(transfer.clone()), 4, &numbers),
            (Control::Reminder(transfer), 12, &numbers),
            (Control::Checkpoint(Verification::default(), 0), 5, &[0; 25]),
            (Control::CompareWithout(NodeId(1)), 7, &numbers[..8]),
            (
                Control::Builds(vec![Build(0xb)]),
                11,
                b"\x01\0\0\0\x08\0\0\0#build b",
            ),
            (
                Control::TieBreak(Verification::default(), NodeId(0)),
                14,
                &[0; 29],
            ),
            (Control::LongKeys, 15, &[]),
            (Control::Tick(1), 10, &numbers[..8]),
            (
                Control::Restored(Restore { key: 1, unix_ms: 2 }),
                8,
                &numbers[..16],
            ),
        ] {
            assert_eq!(control.to_bytes(), [&[tag], body].concat());
            assert_eq!(Control::decode_all(control.to_bytes()), Ok(control));
        }
    }
}
