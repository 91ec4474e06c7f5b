//! The durable state of a node.

use alloc::collections::BTreeMap;

use bytes::Bytes;
use synod_core::NodeId;
use synod_core::machine::StorageId;
use synod_core::replication::PeerStorages;

use super::message::{Version, weight};

/// The content of a node's storage. The default is that of an empty storage.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Stored {
    pub(super) identity: Option<Identity>,
    pub(super) registers: BTreeMap<Bytes, Version>,
    /// The weight of all registers.
    bytes: usize,
}

impl Stored {
    pub(super) fn insert(&mut self, key: Bytes, version: Version) {
        self.bytes = self.bytes_with(&key, version.value.len());
        self.registers.insert(key, version);
    }

    /// Returns whether a value of this length fits under `limit`, or is no longer than the value
    /// that it replaces.
    pub(super) fn has_room(&self, key: &[u8], len: usize, limit: usize) -> bool {
        self.bytes_with(key, len) <= limit.max(self.bytes)
    }

    fn bytes_with(&self, key: &[u8], len: usize) -> usize {
        let old = self.registers.get(key);
        let freed = old.map_or(0, |old| weight(key, old.value.len()));
        (self.bytes - freed).saturating_add(weight(key, len))
    }
}

/// A change of [`Stored`], which a `Journal` keeps.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Record(pub(super) Change);

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Change {
    Identity(Identity),
    Register(Bytes, Version),
}

/// The owner of a storage, and its place in the cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Identity {
    pub(super) node: NodeId,
    pub(super) storage: StorageId,
    /// The encoded quorums of the first start.
    pub(super) quorums: Bytes,
    /// The number of the latest start.
    pub(super) start: u64,
    pub(super) peers: PeerStorages,
    /// Whether all other members have admitted this storage.
    pub(super) is_admitted: bool,
}

/// Copies a key and its value. Both are slices of a message or a snapshot, which a register would
/// otherwise keep in memory as a whole.
pub(super) fn detach(key: &[u8], mut version: Version) -> (Bytes, Version) {
    version.value = Bytes::copy_from_slice(&version.value);
    (Bytes::copy_from_slice(key), version)
}
