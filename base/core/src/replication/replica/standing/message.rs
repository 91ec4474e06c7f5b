//! The message by which nodes judge each other's storages.

use alloc::vec::Vec;

use super::free_slot::FreeSlot;
use super::sample::Sample;
use crate::codec::formats::trailing;
use crate::machine::{LogIndex, NodeId, StorageId};
use crate::replicated_log::LogPosition;

/// What a node tells a peer about the storages of both.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Standing {
    /// The sender's storage and start, with what it has stored if it leads.
    pub(super) sender: Holding,
    /// The most that the receiver has acknowledged to the sender.
    pub(super) receiver: Option<Holding>,
    /// An entry that the sender has committed.
    pub(super) sample: Option<Sample>,
    /// On a new link or without a leader, the [last entry](Sample::last_of) of the sender.
    pub(super) last: Option<Sample>,
    /// An entry of the receiver that differs from one that the sender has committed. Only a leader
    /// says so, or a node that has a request of the receiver.
    pub(super) differs: Option<LogIndex>,
    /// The request of an older copy for an invitation.
    pub(super) request: Option<u64>,
    /// The request that the leader answers, and the end of its log.
    pub(super) invitation: Option<(u64, LogIndex)>,
    /// The members that have been older copies, each with a number that rises at each return.
    pub(super) copies: Vec<(NodeId, u64)>,
    /// With a sample, the entries that the sender has committed first in recent terms.
    pub(super) firsts: Vec<Sample>,
    /// With a sample on Paxos, the free slots of recent ballots that the sender has chosen.
    pub(super) free_slots: Option<Vec<FreeSlot>>,
}

/// A term that a node has promised, and an index up to which it has stored the log in that term.
/// This position only rises on a storage, even if the log is truncated.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Holding {
    pub(super) storage: StorageId,
    /// The start in which the node had this position.
    pub(super) life: u64,
    pub(super) position: LogPosition,
}

crate::codec! {
    struct Standing {
        sender, receiver, sample, last, differs, request, invitation, copies, firsts,
        free_slots as trailing,
    };
    struct Holding { storage, life, position };
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::codec::{Decode, Encode};

    #[test]
    fn a_standing_keeps_its_bytes() {
        let words = |words: &[u64]| Vec::from_iter(words.iter().flat_map(|it| it.to_le_bytes()));
        let parts = [
            words(&[1, 2, 3, 0, 4]),
            words(&[5, 6, 7, 0, 8]),
            words(&[9, 0, 10]),
            b"\xff\0\0\0\0\0".into(),
            words(&[11]),
            words(&[12, 13]),
        ];
        let bytes = Bytes::from([parts.join(&1), [0; 8].into()].concat());

        let said = Standing::decode_all(bytes.clone()).unwrap();
        assert_eq!(said.sender.position.index, LogIndex(4));
        assert_eq!(said.receiver.unwrap().life, 6);
        assert_eq!(said.sample.unwrap().position.index, LogIndex(10));
        assert_eq!(said.request, Some(11));
        assert_eq!(said.invitation, Some((12, LogIndex(13))));
        assert_eq!(said.to_bytes(), bytes);

        let later = Bytes::from([&bytes[..], b"\x01\0\0\0", &words(&[14, 15, 0, 16])].concat());
        let said = Standing::decode_all(later.clone()).unwrap();
        assert_eq!(said.free_slots.as_ref().unwrap().len(), 1);
        assert_eq!(said.to_bytes(), later);
    }
}
