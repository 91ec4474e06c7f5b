//! The exchange of identities for machines without a leader or a log.
//!
//! They have no cluster key, and an older copy cannot catch up. The exchange differs from that of a log in two ways, so
//! that no storage is refused which has all its votes:
//!
//! - A node records a start when it writes, and not when it restarts.
//! - An older copy does not introduce itself again. Its peers keep the start that they know, and accept the latest state
//!   of the storage if that returns.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use super::{
    Founding, Identified, Identity, IdentityEvent, IdentityRules, IdentitySource, Introduction,
    RENEWAL, StorageRule, StoredIdentity, announce,
};
use crate::codec::{Decode, DecodeError, Encode};
use crate::machine::{Instant, NodeId, StorageId, Wake, mix};
use crate::replicated_log::Stamp;

/// The markers by which nodes recognise an older copy of a storage. A storage keeps the latest value, as it is.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct StartMarkers(StoredIdentity);

/// The identity of a node without a log. After each input, its machine carries out the [actions](Self::next_action).
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct StorageGuard {
    identity: Identity,
    linked: Vec<NodeId>,
    /// Whether the node has written since its latest start.
    has_written: bool,
    /// The earliest time of the next start.
    renewal: Instant,
    actions: VecDeque<GuardAction>,
}

/// A request of a [`StorageGuard`] to its machine.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum GuardAction {
    /// Write the storage of this peer.
    WriteKnown(NodeId, StorageId),
    /// Write these markers.
    WriteMarkers(StartMarkers),
    /// Send this introduction to the peer, once everything written so far is durable.
    Introduce(NodeId, Box<Introduction>),
    /// Report that these founders have not recorded this storage.
    AwaitsFounders(Vec<NodeId>),
    /// Report a peer with another storage, or with an older copy if both ids are the same.
    Amnesia {
        /// The peer.
        peer: NodeId,
        /// The storage that it had.
        known: StorageId,
        /// The storage that it has now.
        seen: StorageId,
    },
    /// Stop voting: this peer knows this other storage for the node.
    Lost(NodeId, StorageId),
    /// Stop voting: the storage is an older copy. This follows the write of that fact, and each later restart.
    OlderCopy,
}

impl StorageGuard {
    /// Creates the guard from durable data. A storage that is empty or of 0.1.6 has no `markers`.
    #[must_use]
    pub fn new(
        node: NodeId,
        source: IdentitySource,
        seed: u64,
        storage: StorageId,
        mut known: Vec<(NodeId, StorageId)>,
        markers: Option<StartMarkers>,
    ) -> Self {
        known.sort_unstable();
        let first = StoredIdentity::default();
        let mut guard = Self {
            identity: Identity::resume(node, source, seed, storage, known, first),
            linked: Vec::new(),
            has_written: false,
            renewal: Instant::START,
            actions: VecDeque::new(),
        };
        match markers {
            Some(StartMarkers(stored)) => guard.identity.stored = stored,
            None => guard.write_identity(),
        }
        if guard.identity.is_older_copy() {
            guard.actions.push_back(GuardAction::OlderCopy);
        }
        guard
    }

    /// Makes the node [abstain](Identified::abstains) until the other `founders` have recorded its storage, if that
    /// `is_empty` or still waits. A list without this node ends the wait.
    pub fn await_founders(&mut self, founders: &[NodeId], is_empty: bool) {
        let waited = self.identity.stored.awaits_founders;
        self.identity.founding = Founding::default();
        self.identity = self.identity.clone().founded_by(founders, is_empty);
        if waited != self.identity.stored.awaits_founders {
            self.write_identity();
        }
    }

    /// Handles a new incarnation or the loss of the link to a peer.
    pub fn link(&mut self, peer: NodeId, is_up: bool) {
        self.linked.retain(|node| *node != peer);
        if is_up && !self.identity.is_silent() {
            self.linked.push(peer);
        }
        self.identity_relinked(peer, is_up);
    }

    /// Checks the storage that a message names, and handles the `introduction` in it.
    ///
    /// # Errors
    ///
    /// The message does not count. The error has the known storage if the peer has another one.
    pub fn receive(
        &mut self,
        from: NodeId,
        storage: StorageId,
        introduction: Option<&Introduction>,
    ) -> Result<(), Option<StorageId>> {
        if self.identity.known().iter().all(|(node, _)| *node != from) {
            self.actions
                .push_back(GuardAction::WriteKnown(from, storage));
        }
        let verdict = self.is_recognised(from, storage);
        let (Some(said), Ok(()) | Err(None)) = (introduction, verdict) else {
            return verdict;
        };
        if said.storage != storage || said.cluster.is_some() {
            return Err(None);
        }
        if !self.identity.is_older_copy() && !self.identity.is_silent() {
            self.on_introduction(from, said);
            if self.identity.is_older_copy() {
                self.actions.push_back(GuardAction::OlderCopy);
            }
        }
        Ok(())
    }

    /// Returns whether `peer` has introduced itself with an older copy of its storage.
    #[must_use]
    pub fn refuses(&self, peer: NodeId) -> bool {
        let introduced = self.identity.introduced(peer);
        introduced.is_some_and(|one| one.refused)
    }

    /// Notes a write that the node must not forget. A start follows at once, or a second after the previous one.
    pub fn note_write(&mut self, now: Instant) {
        self.has_written = !self.identity.is_silent();
        self.renew(now);
    }

    /// Does the work that is due.
    pub fn tick(&mut self, now: Instant) {
        self.ask_founders(now);
        self.renew(now);
    }

    /// Returns the time of the next [`tick`](Self::tick).
    #[must_use]
    pub fn deadline(&self) -> Option<Wake> {
        let renewal = self.has_written.then_some(Wake {
            at: self.renewal,
            why: "a start marker",
        });
        let wake = Wake::earlier(renewal, self.identity.deadline());
        wake.filter(|_| !self.identity.is_older_copy())
    }

    /// Returns the next action, in order.
    pub fn next_action(&mut self) -> Option<GuardAction> {
        self.actions.pop_front()
    }

    fn renew(&mut self, now: Instant) {
        if self.has_written && self.renewal <= now {
            self.has_written = false;
            self.renewal = now + RENEWAL;
            let token = mix(self.identity.entropy, now.as_nanos());
            self.identity.stored.starts.begin(token);
            announce(self);
        }
    }
}

/// Every node keeps its storage, because proposers must remember their ballots, too. The other rules are those of the
/// cluster key and of a stop by a quorum, which these machines do not have.
impl IdentityRules for StorageGuard {
    fn storage_rule(&self, _: NodeId) -> StorageRule {
        StorageRule::Keep
    }

    fn votes(&self) -> bool {
        false
    }

    fn is_lost_to(&self, _: &[NodeId]) -> bool {
        false
    }

    fn can_elect(&self, _: &[NodeId]) -> bool {
        false
    }

    fn can_hold(&self, _: &[NodeId]) -> bool {
        false
    }

    fn leadership(&self) -> Option<(NodeId, Stamp)> {
        None
    }
}

impl Identified for StorageGuard {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn identity_mut(&mut self) -> &mut Identity {
        &mut self.identity
    }

    fn linked(&self) -> Vec<NodeId> {
        self.linked.clone()
    }

    fn write_identity(&mut self) {
        if let Some(GuardAction::WriteMarkers(_)) = self.actions.back() {
            self.actions.pop_back();
        }
        if !self.identity.is_silent() {
            let markers = StartMarkers(self.identity.stored.clone());
            self.actions.push_back(GuardAction::WriteMarkers(markers));
        }
    }

    fn introduce(&mut self, peer: NodeId) {
        let said = self.identity.introduction(peer, None);
        if let Some(said) = said.filter(|_| !self.identity.is_older_copy()) {
            let action = GuardAction::Introduce(peer, Box::new(said));
            self.actions.push_back(action);
        }
    }

    fn report(&mut self, event: IdentityEvent) {
        let amnesia = |peer, known, seen| GuardAction::Amnesia { peer, known, seen };
        self.actions.extend(match event {
            IdentityEvent::AwaitsFounders(absent) => Some(GuardAction::AwaitsFounders(absent)),
            IdentityEvent::OtherStorage { peer, known, seen } => Some(amnesia(peer, known, seen)),
            IdentityEvent::OlderCopy { peer, .. } => {
                let known = self.identity.storage_of(peer);
                known.map(|known| amnesia(peer, known, known))
            }
            IdentityEvent::Doubted { by, known, ours } if known != ours => {
                Some(GuardAction::Lost(by, known))
            }
            _ => None,
        });
    }

    /// Only a quorum that doubts the node, or a second process of an older copy, leads here. Neither is reported.
    fn stop(&mut self, _: &'static str, _: String) {}
}

/// The length comes first, because a stored identity extends to the end of its input.
impl Encode for StartMarkers {
    fn encode(&self, out: &mut BytesMut) {
        self.0.to_bytes().encode(out);
    }
}

impl Decode for StartMarkers {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        StoredIdentity::decode_all(Bytes::decode(input)?).map(Self)
    }
}
