//! The storage ids of peers, which reveal a peer that comes back with another storage. For authors
//! of replicated logs.

use alloc::vec::Vec;

use crate::machine::{NodeId, StorageId};

/// The storage ids of peers. A node that comes back under its old id with another storage has lost
/// its promises and must not take part.
///
/// ```
/// use synod_core::NodeId;
/// use synod_core::machine::StorageId;
/// use synod_core::replication::{PeerStorages, StorageCheck};
///
/// let mut storages = PeerStorages::default();
/// assert_eq!(storages.meet(NodeId(2), StorageId(7), true), StorageCheck::First);
/// assert_eq!(storages.meet(NodeId(2), StorageId(7), true), StorageCheck::Known);
/// let stranger = StorageCheck::Stranger { known: StorageId(7), news: true };
/// assert_eq!(storages.meet(NodeId(2), StorageId(8), true), stranger);
/// ```
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct PeerStorages {
    /// The known storages, ascending by node.
    known: Vec<(NodeId, StorageId)>,
    /// Other storages that were seen, by peer.
    others: Vec<(NodeId, StorageId)>,
}

/// The result of a comparison with the known storage of a peer.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StorageCheck {
    /// The peer has the known storage, or is not a member.
    Known,
    /// The storage of this peer was unknown. It is recorded, and the caller must make that durable.
    First,
    /// The peer has another storage than before. Its messages do not count.
    Stranger {
        /// The known storage.
        known: StorageId,
        /// Whether the other storage is seen for the first time.
        news: bool,
    },
}

impl PeerStorages {
    /// Creates the set from durable data, ascending by node.
    #[must_use]
    pub const fn new(known: Vec<(NodeId, StorageId)>) -> Self {
        Self {
            known,
            others: Vec::new(),
        }
    }

    /// Returns all known storages, ascending by node. The caller makes them durable.
    #[must_use]
    pub fn known(&self) -> &[(NodeId, StorageId)] {
        &self.known
    }

    /// Compares the storage of a peer with the known one. Records the storage of a member if none
    /// is known.
    pub fn meet(&mut self, peer: NodeId, seen: StorageId, is_member: bool) -> StorageCheck {
        match self.known.binary_search_by_key(&peer, |(node, _)| *node) {
            Ok(position) if self.known[position].1 == seen => StorageCheck::Known,
            Ok(position) => {
                let news = !self.others.contains(&(peer, seen));
                if news {
                    self.others.retain(|(node, _)| *node != peer);
                    self.others.push((peer, seen));
                }
                let known = self.known[position].1;
                StorageCheck::Stranger { known, news }
            }
            Err(position) if is_member => {
                self.known.insert(position, (peer, seen));
                StorageCheck::First
            }
            Err(_) => StorageCheck::Known,
        }
    }

    /// Removes nodes that are no longer members, since they may come back with another storage.
    /// Returns whether there were any. The caller must make that durable; otherwise it would refuse
    /// the new storage after a restart.
    pub fn forget(&mut self, is_member: impl Fn(NodeId) -> bool) -> bool {
        let before = self.known.len();
        self.known.retain(|(node, _)| is_member(*node));
        self.known.len() < before
    }
}
