//! The exchange of identities between nodes. All replicated logs share it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{
    Identity, IdentityEvent, Introduction, KnownStorage, Met, Parts, StorageRule, StorageStart,
    restored_storage,
};
use crate::machine::{Instant, NodeId, StorageId, Wake};
use crate::replicated_log::Stamp;
use crate::replication::{STORAGE_ADVICE, STORAGE_RULE, StorageCheck};

/// The rules by which a node judges its own storage and those of its peers. They follow from the configuration of the
/// cluster.
#[doc(hidden)]
pub trait IdentityRules {
    /// Returns the rule for the storage of `node`, which may be this node.
    fn storage_rule(&self, node: NodeId) -> StorageRule;

    /// Returns whether this node votes.
    fn votes(&self) -> bool;

    /// Returns whether the current configuration names the storage of this node as that of a voter.
    fn is_storage_confirmed(&self) -> bool {
        false
    }

    /// Returns whether this node must stop if these nodes know another storage for it.
    fn is_lost_to(&self, nodes: &[NodeId]) -> bool;

    /// Returns whether these nodes can elect a leader: every quorum that stores a value includes
    /// one of them.
    fn can_elect(&self, nodes: &[NodeId]) -> bool;

    /// Returns whether every later leader hears from one of these nodes before it leads.
    fn can_hold(&self, nodes: &[NodeId]) -> bool;

    /// Returns the leader, if it is known, and its term. No other leader has this term, and earlier
    /// ones have lower terms.
    fn leadership(&self) -> Option<(NodeId, Stamp)>;

    /// Returns whether the current voters founded the cluster and therefore draw its key. Later
    /// voters adopt the key, since they could not tell among themselves whether there is one.
    fn founds_cluster(&self) -> bool {
        true
    }
}

/// A node of a replicated log that introduces itself to its peers. A log implements the methods
/// without a body, and calls those with one.
#[doc(hidden)]
pub trait Identified: IdentityRules {
    /// Returns the identity of this node.
    fn identity(&self) -> &Identity;

    /// Returns the identity of this node.
    fn identity_mut(&mut self) -> &mut Identity;

    /// Returns the peers with a link.
    fn linked(&self) -> Vec<NodeId>;

    /// Writes the durable state of this node, including [`Identity::known`] and
    /// [`Identity::stored`].
    fn write_identity(&mut self);

    /// Sends [`Identity::introduction`] once everything written so far is durable, even if other
    /// messages are held back.
    fn introduce(&mut self, peer: NodeId);

    /// Reports an event to the application.
    fn report(&mut self, event: IdentityEvent);

    /// Stops this node.
    fn stop(&mut self, rule: &'static str, evidence: String);

    /// Returns whether this node must neither vote nor campaign: it would found a cluster, and a
    /// member knows another storage of it. Empty nodes that are a quorum would otherwise found a
    /// second cluster beside the member that has the data. To the protocol, the node is down.
    ///
    /// The doubt outlasts the link, or a restart of that member would let the others found. It ends
    /// when a node with the id of that member introduces itself without it.
    ///
    /// An older copy of a storage abstains, too, until it has caught up, and an empty founder until
    /// all others have recorded its storage.
    #[inline]
    fn abstains(&self) -> bool {
        let identity = self.identity();
        identity.is_older_copy()
            || identity.stored.awaits_founders
            || identity.cluster().is_none()
                && !identity.doubted_by.is_empty()
                && !identity.is_silent()
                && self.votes()
                && self.founds_cluster()
    }

    /// Returns whether this node has founded its cluster alone, and has never had a peer. A restored
    /// node has not: the operator has chosen it over the nodes that know its former storage.
    fn is_sole_founder(&self) -> bool {
        let identity = self.identity();
        let own = [identity.node];
        let restored = identity
            .cluster()
            .map(|key| restored_storage(key, identity.node));
        // A cluster that has shrunk to one voter knows no peer either.
        identity.known().is_empty()
            && self.founds_cluster()
            && restored != Some(identity.storage())
            && !identity.stored.awaits_founders
            && self.votes()
            && self.can_elect(&own)
            && self.can_hold(&own)
    }

    /// Asks the founders again that have not recorded this storage, if that is
    /// [due](Identity::deadline). A node calls this at each tick.
    fn ask_founders(&mut self, now: Instant) {
        let founding = &mut self.identity_mut().founding;
        if founding.due().is_some_and(|due| due <= now) {
            let (is_long, missing) = (founding.repeat(now), founding.missing.clone());
            missing.iter().for_each(|peer| self.introduce(*peer));
            if is_long {
                self.report(IdentityEvent::AwaitsFounders(missing));
            }
        }
    }

    /// Handles a new incarnation or the loss of the link to a peer.
    fn identity_relinked(&mut self, peer: NodeId, up: bool) {
        self.identity_mut().relink(peer);
        if up {
            self.introduce(peer);
        }
    }

    /// Removes nodes that are no longer members, which may come back with another storage. A log
    /// calls this after a change of the membership.
    fn forget_removed(&mut self) {
        let me = self.identity().node;
        let is_gone =
            |node: &NodeId| *node != me && self.storage_rule(*node) == StorageRule::Ignore;
        let known = self.identity().known().iter().map(|(node, _)| *node);
        let sighted = self.identity().stored.sightings.iter().map(|one| one.node);
        let gone: Vec<NodeId> = known.chain(sighted).filter(is_gone).collect();
        if gone.is_empty() {
            return;
        }
        self.identity_mut().forget(|node| !gone.contains(&node));
        // This must be durable; otherwise a restart would restore the old storage id and refuse the
        // new one.
        self.write_identity();
        for peer in self.linked() {
            if gone.contains(&peer) {
                self.introduce(peer);
            }
        }
    }

    /// Checks the storage that a message of a peer names. Returns an error if the message does not
    /// count. If the error has a storage id, the peer may be told that this is the known one.
    fn is_recognised(&mut self, from: NodeId, storage: StorageId) -> Result<(), Option<StorageId>> {
        let parts = Parts::of(self, from);
        match self.identity_mut().recognise(from, storage, parts) {
            Some(StorageCheck::Known) => Ok(()),
            Some(StorageCheck::First) => {
                // The record must outlast a restart of this node. Otherwise the peer could lose its
                // disk meanwhile, and this node would record the empty one as its first.
                self.write_identity();
                Ok(())
            }
            Some(StorageCheck::Stranger { known, news }) => {
                if news {
                    let (peer, seen) = (from, storage);
                    self.report(IdentityEvent::OtherStorage { peer, known, seen });
                }
                Err(Some(known))
            }
            None => Err(None),
        }
    }

    /// Handles the introduction of a peer.
    fn on_introduction(&mut self, from: NodeId, said: &Introduction) {
        // No founder could have kept this node from founding a second cluster, and the members that
        // it has gained since are unknown to it. So here one objection counts, also of a stranger
        // (`a_sole_founder_without_its_disk_stops_when_a_former_peer_calls`).
        if let Some(KnownStorage { storage, .. }) = said.known
            && storage != self.identity().storage()
            && self.is_sole_founder()
        {
            return stop_for_lost_disk(self, from, storage);
        }

        let parts = Parts::of(self, from);
        match self.identity_mut().meet(from, said, parts) {
            // This peer cannot raise doubts about this node either. The knowledge of an older copy is
            // outdated, and two clusters with mixed-up address lists would stop each other's nodes.
            Met::Refused(event) => return self.report(event),
            Met::Accepted { changed, replaced } => {
                if changed {
                    self.write_identity();
                }
                if replaced {
                    // The last introduction named the previous storage of this peer.
                    self.introduce(from);
                }
            }
        }
        let (peer, ours) = (self.identity().introduced(from), self.identity().cluster());
        if peer.is_some_and(|peer| peer.founds_another_cluster(ours)) {
            return;
        }
        let nothing = KnownStorage {
            storage: self.identity().storage(),
            start: StorageStart::default(),
        };
        self.on_known_storage(from, said.known.unwrap_or(nothing));
        // A record that is not yet durable names no start.
        let record = said.known.filter(|it| it.start.number > 0);
        if record.is_some_and(|it| it.storage == nothing.storage) {
            count_founder(self, from);
        }
        if can_answer(self.identity(), from, said) {
            self.introduce(from);
        }
        self.agree_on_cluster();
    }

    /// Handles the message in which a peer names another storage for this node.
    /// Returns whether this node stops.
    fn on_stranger(&mut self, from: NodeId, known: StorageId) -> bool {
        let start = StorageStart::default();
        let storage = known;
        self.on_known_storage(from, KnownStorage { storage, start })
    }

    /// Handles the storage that a peer knows for this node. Returns whether this node stops.
    fn on_known_storage(&mut self, from: NodeId, known: KnownStorage) -> bool {
        let me = self.identity().node;
        let ours = self.identity().storage();
        if known.storage == ours && !self.identity().stored.starts.contain(known.start) {
            // This node has covered the start that the peer has named earlier, so the peer has met another process since.
            let runs_twice = self.identity().witnesses.contains(&from);
            if runs_twice {
                let evidence = format!(
                    "{from} follows another process that uses a copy of this data directory. Only one of them may run: \
                     leave this one stopped, or let it join under a new id, with an empty directory"
                );
                self.stop(STORAGE_RULE, evidence);
            } else {
                self.on_older_copy(from, known.start);
            }
            return runs_twice;
        }

        let differs = known.storage != ours && !self.is_storage_confirmed();
        // Only members count. A removed node may remember a storage that its cluster has forgotten.
        let counts = self.storage_rule(from) != StorageRule::Ignore
            && self.storage_rule(me) != StorageRule::Replace;
        if !differs || !counts {
            self.identity_mut().doubted_by.retain(|peer| *peer != from);
            return false;
        }
        if !self.identity().doubted_by.contains(&from) {
            self.identity_mut().doubted_by.push(from);
            let known = known.storage;
            self.report(IdentityEvent::Doubted {
                by: from,
                known,
                ours,
            });
        }
        // One peer may be wrong: it may belong to an old cluster whose address was reused, or it
        // may not know yet that this node was removed and added again.
        let stops = self.is_lost_to(&self.identity().doubted_by);
        if stops {
            stop_for_lost_disk(self, from, known.storage);
        }
        stops
    }

    /// Makes this node abstain, because `witness` has met a start or an acknowledgement that the storage lacks.
    fn on_older_copy(&mut self, witness: NodeId, start: StorageStart) {
        let ours = self.identity().storage();
        let (by, known) = (witness, ours);
        self.report(IdentityEvent::Doubted { by, known, ours });
        self.identity_mut().mark_as_older(start.number);
        self.identity_mut().accuser = Some(witness);
        announce(self);
    }

    /// Advances the agreement on the key of the cluster. The leader and its followers call this
    /// when a leadership begins.
    fn agree_on_cluster(&mut self) {
        if self.identity().is_silent() || self.abstains() {
            return;
        }
        let Some((leader, leadership)) = self.leadership() else {
            return;
        };
        let votes = self.votes();
        let news = if self.identity().cluster().is_some() {
            false
        } else if leader == self.identity().node {
            self.lead_agreement(leadership, votes)
        } else {
            self.identity_mut().take_over(leader, leadership, votes)
        };
        if news {
            let members = self.linked().into_iter();
            let members = members.filter(|peer| self.storage_rule(*peer) != StorageRule::Ignore);
            let members: Vec<NodeId> = members.collect();
            self.identity_mut().enter_cluster(&members);
            announce(self);
            if let Some(key) = self.identity().cluster() {
                self.report(IdentityEvent::ClusterFounded(key));
            }
        } else if leader != self.identity().node
            && self.identity().told != Some(leadership)
            && !self.identity().knows_key(leader)
        {
            // The leader proposes nothing before a quorum follows it, and it may have missed that a
            // key is final.
            self.introduce(leader);
        }
        self.identity_mut().told = Some(leadership);
    }

    /// Advances the agreement on the leader. Returns whether the record has changed.
    fn lead_agreement(&mut self, leadership: Stamp, votes: bool) -> bool {
        let followers = self.identity().followers(leadership, votes);
        if self.identity_mut().inherit(&followers) {
            return true;
        }
        if !self.founds_cluster() {
            return false;
        }
        let proposed = self
            .identity()
            .stored()
            .cluster
            .map(|record| record.proposed);
        let mut news = false;
        if proposed != Some(leadership) {
            if !self.can_elect(&followers) {
                return false;
            }
            self.identity_mut().propose(leadership, &followers);
            news = true;
        }
        let holders = self.identity().holders(leadership, votes);
        if self.identity().cluster().is_none() && self.can_hold(&holders) {
            self.identity_mut().finish();
            news = true;
        }
        news
    }

    /// Records another start if this node has run for long enough. A log calls this after it has
    /// written entries.
    #[inline]
    fn renew_start(&mut self, now: Instant) {
        if self.identity_mut().renew(now) {
            announce(self);
        }
    }
}

/// Stops a node, because `witness` knows it with another storage.
fn stop_for_lost_disk(node: &mut (impl Identified + ?Sized), witness: NodeId, known: StorageId) {
    let (me, ours) = (node.identity().node, node.identity().storage());
    let evidence = format!(
        "{witness} knows {me} with storage {known}, and this one is {ours}: the disk was lost or \
         replaced. What {me} had promised is lost: {STORAGE_ADVICE}"
    );
    node.stop(STORAGE_RULE, evidence);
}

/// Writes the identity of a node, and then tells it to all peers.
pub(crate) fn announce(node: &mut (impl Identified + ?Sized)) {
    node.write_identity();
    for peer in node.linked() {
        node.introduce(peer);
    }
}

/// Ends the wait of `node` for a founder that has recorded its storage.
fn count_founder(node: &mut (impl Identified + ?Sized), founder: NodeId) {
    let identity = node.identity_mut();
    identity.founding.missing.retain(|id| *id != founder);
    if identity.stored.awaits_founders && identity.founding.missing.is_empty() {
        identity.stored.awaits_founders = false;
        // Otherwise a restart would wait for all founders again.
        node.write_identity();
    }
}

/// Returns whether `peer` asks for its record, and there is one. The answer then ends the question, so two founders do not
/// answer each other without end.
fn can_answer(own: &Identity, peer: NodeId, said: &Introduction) -> bool {
    said.asks_for_record
        && own.storage_of(peer) == Some(said.storage)
        && own.stored.start_of(peer).number > 0
}

/// Ignores the messages of a peer whose entries differ, until its link ends.
pub(crate) fn shun(identity: &mut Identity, peer: NodeId) {
    if let Some(one) = identity.introduced.iter_mut().find(|one| one.node == peer) {
        one.differs = true;
    }
}

impl Identity {
    /// Makes an empty founder wait for the others, right after [`draw`](Self::draw) or [`resume`](Self::resume). `founders`
    /// is empty if the settings allow a partial founding, which also ends the wait of an earlier start.
    #[must_use]
    pub fn founded_by(mut self, founders: &[NodeId], is_empty: bool) -> Self {
        let is_new = is_empty || self.stored.awaits_founders;
        if is_new && founders.contains(&self.node) && !self.is_silent() {
            let others = founders.iter().filter(|id| **id != self.node);
            self.founding.missing = others.copied().collect();
        }
        self.stored.awaits_founders = !self.founding.missing.is_empty();
        self
    }

    /// Returns when the node must call [`Identified::ask_founders`], as long as it waits for any.
    #[inline]
    #[must_use]
    pub fn deadline(&self) -> Option<Wake> {
        let why = "founders that have not recorded this storage";
        self.founding.due().map(|at| Wake { at, why })
    }

    /// Returns the storage that this node knows for `node`, which may be this node.
    #[must_use]
    pub fn storage_of(&self, node: NodeId) -> Option<StorageId> {
        let mut known = self
            .known()
            .iter()
            .copied()
            .chain([(self.node, self.storage())]);
        known.find_map(|(id, storage)| (id == node).then_some(storage))
    }

    /// Records the storage with which a peer votes, as named by a configuration. Returns whether
    /// this is new; the caller must then make it durable.
    pub fn assign(&mut self, peer: NodeId, storage: StorageId) -> bool {
        let known = self.storages.known().iter().find(|(node, _)| *node == peer);
        let news = peer != self.node && known.is_none_or(|(_, known)| *known != storage);
        if news
            && known.is_none()
            && let Some(&sighting) = self.stored.sighting(peer, storage)
        {
            // An older copy has the same storage id, and stays refused.
            self.stored.sightings.retain(|one| one.node != peer);
            self.storages.meet(peer, storage, true);
            self.stored.note_start(peer, sighting.start);
        } else if news {
            self.forget(|node| node != peer);
            self.storages.meet(peer, storage, true);
            match self.introduced(peer).filter(|one| one.storage == storage) {
                Some(one) => self.stored.note_start(peer, one.start),
                None => self.relink(peer),
            }
        }
        news
    }

    /// Returns whether `peer` has introduced itself on its current link, or no node does.
    pub(crate) fn is_introduced(&self, peer: NodeId) -> bool {
        self.is_silent() || self.introduced(peer).is_some()
    }

    /// Returns whether the messages of `peer` count under every [`StorageRule`]: the case of a running cluster.
    #[inline(always)]
    pub(crate) fn is_established(&self, peer: NodeId, storage: StorageId) -> bool {
        let is_suspect = self
            .introduced(peer)
            .is_some_and(|one| one.refused || one.doubts || one.differs);
        self.cluster().is_some()
            && !is_suspect
            && !self.is_older_copy()
            && self.known().contains(&(peer, storage))
    }
}
