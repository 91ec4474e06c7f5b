//! The identities of storages, starts and clusters. For authors of replicated logs.
//!
//! A node that has lost its disk, or was given an older copy of it, has forgotten its promises and
//! must not vote. The node cannot detect this, but its peers can. Two nodes therefore
//! introduce themselves whenever a link between them comes up, with three facts that no setting
//! determines:
//!
//! - The id of the *storage*, drawn when an empty storage is first used.
//! - Its *starts*. An older copy lacks the later ones, and if two copies are in use, each lacks the
//!   starts of the other.
//! - The key of the *cluster*, on which its voters agree.
//!
//! [`Identified`] is the exchange, which all replicated logs share. [`StorageGuard`] implements it for machines
//! without a log.

mod cluster;
mod exchange;
mod founding;
mod guard;
mod introduction;
mod judge;
mod source;
mod starts;
mod stored;

use alloc::vec::Vec;
use core::time::Duration;

use crate::machine::{ClusterKey, Instant, LogIndex, NodeId, StorageId, mix};
use crate::replicated_log::Stamp;
use crate::replication::{PeerStorages, StorageCheck};
pub use cluster::ClusterRecord;
pub(crate) use exchange::announce;
#[cfg(feature = "replica")]
pub(crate) use exchange::shun;
pub use exchange::{Identified, IdentityRules};
use founding::Founding;
pub use guard::{GuardAction, StartMarkers, StorageGuard};
pub use introduction::{IdentityEvent, Introduction, KnownStorage};
use judge::{Met, Parts, judge};
pub(crate) use source::restored_storage;
pub use source::{IdentitySource, draw_storage};
use source::{draw, name_storage};
pub use starts::{StorageStart, StorageStarts};
pub use stored::StoredIdentity;

/// How long after it has stored an entry a node records another start. Peers remember each
/// acknowledgement only while they run, and a start also after a restart.
pub(crate) const RENEWAL: Duration = Duration::from_secs(1);

/// The renewals after which a former copy no longer stops for a second process.
const PROBATION: usize = 10;

/// The rule that applies to the storage of a node.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StorageRule {
    /// The node votes and must keep its storage.
    Keep,
    /// The node is a learner and may come back with another storage.
    Replace,
    /// The node is not a member, and its storage is not recorded.
    Ignore,
}

/// The content of a peer's introduction on the current link.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Introduced {
    node: NodeId,
    storage: StorageId,
    start: StorageStart,
    cluster: Option<ClusterRecord>,
    /// The term of the leader that it follows.
    follows: Option<Stamp>,
    /// Whether the peer has named a start of this node.
    knows_start: bool,
    /// Whether the peer knows another storage for this node.
    doubts: bool,
    /// Whether the peer belongs to another cluster or has an older copy of its storage. Its
    /// messages do not count.
    refused: bool,
    /// Whether the peer has committed other entries than this node. Its messages do not count.
    differs: bool,
}

impl Introduced {
    fn final_key(&self) -> Option<ClusterKey> {
        let record = self.cluster.filter(|record| record.is_final);
        record.map(|record| record.key)
    }
}

/// The identity of a node, and the identities of its peers.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Identity {
    node: NodeId,
    /// Random bits of this start.
    entropy: u64,
    source: IdentitySource,
    storage: StorageId,
    storages: PeerStorages,
    stored: StoredIdentity,
    // Not durable:
    /// When the latest start was recorded.
    renewed: Instant,
    founding: Founding,
    introduced: Vec<Introduced>,
    /// Members that know another storage for this node.
    doubted_by: Vec<NodeId>,
    /// The peers that had named a start of this node when it last became an older copy.
    witnesses: Vec<NodeId>,
    /// The peer that has last shown this node to be an older copy.
    pub(crate) accuser: Option<NodeId>,
    /// The term of the leader that was last told that this node follows it.
    told: Option<Stamp>,
    /// A peer that has just been accepted with another storage, or with an older copy.
    pub(crate) replaced: Option<NodeId>,
}

impl Identity {
    /// Creates the identity of an empty storage.
    #[must_use]
    pub fn draw(node: NodeId, source: IdentitySource, seed: u64) -> Self {
        let entropy = draw(node, source, seed);
        let storage = name_storage(entropy, node);
        let stored = StoredIdentity::default();
        Self::begin(node, source, entropy, storage, Vec::new(), stored)
    }

    /// Creates the identity from durable data and records another start. `known` has the storages
    /// of the peers.
    #[must_use]
    pub fn resume(
        node: NodeId,
        source: IdentitySource,
        seed: u64,
        storage: StorageId,
        known: Vec<(NodeId, StorageId)>,
        stored: StoredIdentity,
    ) -> Self {
        Self::begin(
            node,
            source,
            draw(node, source, seed),
            storage,
            known,
            stored,
        )
    }

    fn begin(
        node: NodeId,
        source: IdentitySource,
        entropy: u64,
        storage: StorageId,
        known: Vec<(NodeId, StorageId)>,
        mut stored: StoredIdentity,
    ) -> Self {
        if source != IdentitySource::Silent {
            stored.starts.begin(mix(entropy, 0x7374_6172_7400));
        }
        Self {
            node,
            entropy,
            source,
            storage,
            storages: PeerStorages::new(known),
            stored,
            renewed: Instant::START,
            founding: Founding::default(),
            introduced: Vec::new(),
            doubted_by: Vec::new(),
            witnesses: Vec::new(),
            accuser: None,
            told: None,
            replaced: None,
        }
    }

    /// Returns a number that no other start of any node has. It identifies the requests of this
    /// start.
    #[must_use]
    pub const fn life(&self) -> u64 {
        mix(self.entropy, 0x6c69_6665)
    }

    /// Returns the id of this node's storage.
    #[must_use]
    pub const fn storage(&self) -> StorageId {
        self.storage
    }

    /// Returns the storages of the peers, ascending by node. The caller makes them durable.
    #[must_use]
    pub fn known(&self) -> &[(NodeId, StorageId)] {
        self.storages.known()
    }

    /// Returns the other data to make durable.
    #[must_use]
    pub const fn stored(&self) -> &StoredIdentity {
        &self.stored
    }

    /// Returns the key of the cluster, once it is final.
    #[inline]
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterKey> {
        let record = self.stored.cluster.filter(|record| record.is_final);
        record.map(|record| record.key)
    }

    /// Returns whether a peer knows another storage for this node, which may have forgotten its
    /// promises.
    #[must_use]
    pub fn is_doubted(&self) -> bool {
        !self.doubted_by.is_empty() || self.introduced.iter().any(|one| one.doubts)
    }

    /// Returns whether this node may lack something that it has acknowledged, and has not caught up.
    #[must_use]
    pub const fn is_older_copy(&self) -> bool {
        self.stored.is_older_copy
    }

    /// Marks the storage as an older copy. The node begins a start after the number `known`, so that
    /// its peers accept it again: from now on the mark keeps it from voting.
    pub(crate) fn mark_as_older(&mut self, known: u64) {
        self.stored.mark_as_older(known, self.entropy);
        let witnesses = self.introduced.iter().filter(|one| one.knows_start);
        self.witnesses = witnesses.map(|one| one.node).collect();

        // What a copy knows of its peers is outdated: one may have left the cluster since, and
        // returned with other starts. Only the starts on its links count.
        self.stored.peers.retain(|(node, _)| *node == self.node);
        let ours = self.cluster();
        for one in &mut self.introduced {
            if self.storages.known().contains(&(one.node, one.storage)) {
                one.refused &= one.final_key() != ours;
                self.stored.note_start(one.node, one.start);
            }
        }
    }

    /// Removes the mark, because the node has caught up.
    pub(crate) fn become_whole(&mut self) {
        self.stored.is_older_copy = false;
    }

    /// Adds a commit index to the data to make durable.
    pub(crate) fn note_commit(&mut self, LogIndex(number): LogIndex) {
        let commit = StorageStart { number, token: 0 };
        self.stored.note_start(self.node, commit);
    }

    /// Returns whether `peer` has introduced itself, and this node has accepted it.
    pub(crate) fn has_accepted(&self, peer: NodeId) -> bool {
        self.introduced(peer).is_some_and(|one| !one.refused)
    }

    /// Removes all doubts about this node, which has received the whole history of a leader.
    pub fn clear_doubts(&mut self) {
        self.doubted_by.clear();
        let ours = self.cluster();
        for one in &mut self.introduced {
            one.doubts = one.founds_another_cluster(ours);
        }
    }

    /// Returns the introduction of this node to `peer`. `follows` is the term of the leader that
    /// the node follows. Returns `None` if the node does not introduce itself.
    #[must_use]
    pub fn introduction(&self, peer: NodeId, follows: Option<Stamp>) -> Option<Introduction> {
        if self.source == IdentitySource::Silent {
            return None;
        }
        let known = self.storages.known();
        let known = known.binary_search_by_key(&peer, |(node, _)| *node).ok();
        let asks_for_record = self.founding.missing.contains(&peer);
        Some(Introduction {
            storage: self.storage,
            starts: self.stored.starts.clone(),
            cluster: self.stored.cluster,
            follows: if asks_for_record { None } else { follows },
            asks_for_record,
            known: known.map(|position| KnownStorage {
                storage: self.storages.known()[position].1,
                start: self.stored.start_of(peer),
            }),
        })
    }

    /// Returns the peer that the last message has shown to have another storage or an older copy.
    /// The leader must discard the acknowledgements of that peer.
    pub const fn take_replaced(&mut self) -> Option<NodeId> {
        self.replaced.take()
    }

    /// Discards the introduction of `peer`, whose link has a new incarnation or is down.
    pub fn relink(&mut self, peer: NodeId) {
        self.introduced.retain(|introduced| introduced.node != peer);
    }

    #[inline]
    fn introduced(&self, peer: NodeId) -> Option<&Introduced> {
        self.introduced.iter().find(|one| one.node == peer)
    }

    /// Returns whether the messages of a peer must be ignored.
    ///
    /// A voter without a cluster key may have lost its disk. If peers know another storage for it,
    /// the voter ignores them and all nodes of their cluster; otherwise it would vote for a node
    /// that lacks entries which it has acknowledged. This also keeps a new cluster apart from an
    /// old one that one of its addresses leads to.
    fn ignores(&self, one: &Introduced, votes: bool) -> bool {
        let key = one.final_key();
        let doubts = |other: &Introduced| {
            other.doubts && (other.node == one.node || key.is_some() && other.final_key() == key)
        };
        one.refused
            || one.differs
            || self.stored.contradicts(one.node, one.storage)
            || one.founds_another_cluster(self.cluster())
            || votes && self.cluster().is_none() && self.introduced.iter().any(doubts)
    }

    /// Compares the storage that a message names with the known one of `peer`. Returns `None` if
    /// the messages of the peer must be ignored.
    fn recognise(
        &mut self,
        peer: NodeId,
        storage: StorageId,
        parts: Parts,
    ) -> Option<StorageCheck> {
        let known = self.storages.known().iter().find(|(node, _)| *node == peer);
        let is_replaced = known.is_some_and(|(_, known)| *known != storage);
        if self.stored.contradicts(peer, storage) {
            return None;
        }
        if let Some(one) = self.introduced(peer) {
            if self.ignores(one, parts.votes) {
                return None;
            }
            // The peer may belong to the right cluster, or an address may be wrong. Its messages
            // count, and its storage stays a `Sighting` until this node has a key.
            if known.is_none() && one.final_key().is_some() && self.cluster().is_none() {
                return Some(StorageCheck::Known);
            }
        }
        if parts.peer_rule == StorageRule::Replace && is_replaced {
            self.forget(|node| node != peer);
            self.replaced = Some(peer);
        }
        let is_member = parts.peer_rule != StorageRule::Ignore;
        Some(self.storages.meet(peer, storage, is_member))
    }

    /// Returns whether a peer belongs to the cluster of this node.
    pub(crate) fn is_of_same_cluster(&self, peer: NodeId) -> bool {
        let theirs = self.introduced(peer).and_then(Introduced::final_key);
        theirs.is_some() && theirs == self.cluster()
    }

    /// Records the storages of those `members` that belong to the cluster which this node has just
    /// joined, and ignores nodes of other clusters.
    fn enter_cluster(&mut self, members: &[NodeId]) {
        let Some(ours) = self.cluster() else {
            return;
        };
        for one in core::mem::take(&mut self.stored.sightings) {
            if one.key == ours
                && self.storages.meet(one.node, one.storage, true) == StorageCheck::First
            {
                self.stored.note_start(one.node, one.start);
            }
        }
        for mut one in core::mem::take(&mut self.introduced) {
            one.refused |= one.final_key().is_some_and(|theirs| theirs != ours);
            if !one.refused
                && !one.founds_another_cluster(Some(ours))
                && members.contains(&one.node)
            {
                match self.storages.meet(one.node, one.storage, true) {
                    // The next message of this peer is answered with the known storage.
                    StorageCheck::Stranger { .. } => {}
                    StorageCheck::First | StorageCheck::Known => {
                        self.stored.note_start(one.node, one.start)
                    }
                }
            }
            self.introduced.push(one);
        }
    }

    /// Handles the introduction of a peer.
    fn meet(&mut self, peer: NodeId, said: &Introduction, parts: Parts) -> Met {
        let before = self.introduced(peer);
        if before.is_some_and(|one| said.starts.latest().number < one.start.number) {
            // Both introductions were sent by one process on this link, and the network has swapped
            // them.
            return Met::Accepted {
                changed: false,
                replaced: false,
            };
        }
        let differs = before.is_some_and(|one| one.differs);
        let doubts = said
            .known
            .is_some_and(|known| known.storage != self.storage);
        if !doubts {
            // Also if the peer is refused: after a wrong address, the right node looks like a lost disk.
            self.doubted_by.retain(|node| *node != peer);
        }
        self.relink(peer);
        self.introduced.push(Introduced {
            node: peer,
            storage: said.storage,
            start: said.starts.latest(),
            cluster: said.cluster,
            follows: said.follows,
            knows_start: said.known.is_some_and(|known| known.start.number > 0),
            doubts,
            refused: false,
            differs,
        });
        let met = judge(self, peer, said, parts);
        if let Met::Refused(IdentityEvent::OtherCluster { .. } | IdentityEvent::OlderCopy { .. }) =
            met
            && let Some(one) = self.introduced.last_mut()
        {
            one.refused = true;
        }
        met
    }

    /// Removes nodes that are no longer members, since they may come back with another storage.
    /// Returns whether there were any. The caller must make that durable; otherwise it would refuse
    /// the new storage after a restart.
    pub fn forget(&mut self, is_member: impl Fn(NodeId) -> bool) -> bool {
        self.stored.peers.retain(|(node, _)| is_member(*node));
        self.stored.sightings.retain(|one| is_member(one.node));
        let ours = self.cluster();
        for one in &mut self.introduced {
            // A removed node that had an older copy of its storage may come back with any storage.
            one.refused &= is_member(one.node) || one.final_key() != ours;
        }
        self.storages.forget(is_member)
    }

    /// Records another start if the node has run for long enough. Returns whether it did.
    #[inline]
    fn renew(&mut self, now: Instant) -> bool {
        let due = self.source != IdentitySource::Silent && now.since(self.renewed) >= RENEWAL;
        if due {
            self.renewed = now;
            // The token includes the time, so that a machine whose memory was restored from a copy
            // draws another one.
            let token = mix(self.entropy, now.as_nanos());
            self.stored.starts.begin(token);
            if self.stored.starts.tokens.len() > PROBATION {
                self.witnesses.clear();
            }
        }
        due
    }
}
