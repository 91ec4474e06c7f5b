//! The protocol between members.

use bytes::Bytes;
use synod_core::NodeId;
use synod_core::machine::{StorageId, Ticket};

pub(super) const MAX_KEY_BYTES: usize = 1 << 10;
pub(super) const MAX_VALUE_BYTES: usize = 1 << 20;
/// The size of a register or a request without its key and value. No message needs more.
pub(super) const OVERHEAD_BYTES: usize = 128;

/// A message between two [`Abd`](super::Abd)s.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// The sender's storage.
    pub(super) storage: StorageId,
    pub(super) body: Body,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Body {
    /// Asks for the admission of the sender's storage, with its encoded quorums.
    Join(Bytes),
    /// Admits this storage of the receiver. The sender will never admit another one.
    Admit(StorageId),
    /// Refuses a `Join`: the sender has admitted another storage.
    LostStorage,
    /// Refuses a `Join`: the sender has other quorums.
    OtherQuorums,
    /// Says that all members have admitted the sender, which has ignored requests so far.
    Joined,
    /// A request for the register with this key.
    Request(OperationId, Bytes, Request),
    Answer(OperationId, Answer),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Request {
    /// Asks for the tag and the value.
    Read,
    /// Asks for the tag, if the replica has room for a value of this length.
    Query(u32),
    /// Replaces an earlier version, and asks for the tag.
    Store(Version),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Answer {
    /// The version that is durable at the replica. Only the answer to a `Read` includes the value.
    Holds(Option<Version>),
    Full,
}

/// A value with its tag.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Version {
    pub(super) tag: Tag,
    pub(super) value: Bytes,
}

/// The position of a write in the order of all writes to its key.
///
/// The paper breaks ties by the writer alone, since a writer has one operation at a time and never
/// restarts. Here two writes of one node can find the same counter, so the tag names the operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Tag {
    pub(super) counter: u64,
    pub(super) writer: NodeId,
    pub(super) operation: OperationId,
}

/// The id of a read or write, unique over all starts of its node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct OperationId {
    pub(super) start: u64,
    pub(super) ticket: Ticket,
}

/// Returns the size with which a register or a request counts against a limit.
pub(super) const fn weight(key: &[u8], value_bytes: usize) -> usize {
    (key.len() + OVERHEAD_BYTES).saturating_add(value_bytes)
}
