//! The admission of storages, which keeps out nodes that have lost their data or have other quorums.
//!
//! A storage takes part only after every other member has durably recorded it as the storage of its
//! node. So if a storage has ever answered, all other members know it, and any of them refuses a
//! successor. A quorum of admissions would not be enough: a member that has never met the first
//! storage would form a quorum with the second, and miss the writes that the first has acknowledged.

use core::mem;

use synod_core::machine::{StorageId, entropy};
use synod_core::replication::{PeerStorages, StorageCheck};
use synod_core::{Encode, NodeId};

use super::{Abd, Event, Note, Standing};
use crate::register::config::Config;
use crate::register::error::{Error, StartError};
use crate::register::message::Body;
use crate::register::planted::planted;
use crate::register::record::{Change, Identity, Record};

/// Returns the identity of a new start.
pub(super) fn next_start(config: &Config, last: Option<Identity>) -> Result<Identity, StartError> {
    let quorums = &config.quorums;
    let quorums = (quorums.reads().encode(), quorums.writes().encode()).to_bytes();
    match last {
        Some(last) if last.node != config.id => Err(StartError::OtherNode(last.node)),
        Some(last) if last.quorums != quorums => Err(StartError::OtherQuorums),
        Some(last) if planted!(config, RepeatedStart) => Ok(last),
        Some(last) => Ok(Identity {
            start: last.start.saturating_add(1),
            ..last
        }),
        None => Ok(Identity {
            node: config.id,
            storage: StorageId(config.seed.or_else(entropy).ok_or(StartError::NoEntropy)?),
            quorums,
            start: 1,
            peers: PeerStorages::default(),
            is_admitted: false,
        }),
    }
}

impl Abd {
    pub(super) fn begin(&mut self) {
        let own = self.only(self.config.id);
        if self.identity.is_admitted || own == self.members() {
            self.become_starting();
        } else {
            self.standing = Standing::Joining(own);
            self.write_identity();
        }
    }

    /// Asks `peer` for its admission, if this node still needs that.
    pub(super) fn join(&mut self, peer: NodeId) {
        if let Standing::Joining(admitted) = self.standing
            && !self.only(peer).is_subset(admitted)
        {
            self.send_after(peer, Body::Join(self.identity.quorums.clone()));
        }
    }

    pub(super) fn on_join(&mut self, from: NodeId, storage: StorageId, quorums: &[u8]) {
        // The quorums come first, so that a node with wrong settings can return with a new storage.
        let verdict = if self.identity.quorums != quorums {
            Body::OtherQuorums
        } else if self.meet(from, storage) {
            Body::Admit(storage)
        } else {
            Body::LostStorage
        };
        self.send_after(from, verdict);
    }

    pub(super) fn on_admit(&mut self, from: NodeId, storage: StorageId, admitted: StorageId) {
        if let Standing::Joining(earlier) = self.standing
            && admitted == self.identity.storage
        {
            self.meet(from, storage);
            let members = earlier | self.only(from);
            self.standing = Standing::Joining(members);
            if members == self.members() || planted!(self.config, AdmittedByOne) {
                self.become_starting();
            }
        }
    }

    /// Stops a node that is not admitted. No message stops a node that has data.
    pub(super) fn on_refusal(&mut self, cause: Error) {
        if let Standing::Joining(_) = self.standing {
            self.standing = Standing::Refused(cause.clone());
            // The operations have sent nothing, so no crash can give them an effect.
            for ticket in mem::take(&mut self.operations).into_keys() {
                let refused = Event::Done(ticket, Err(cause.clone()));
                self.outbox.event_now(refused);
            }
            self.outbox.event_now(Event::Stopped(cause));
        }
    }

    /// Returns whether this node is admitted, and `storage` is the storage of the member `peer`.
    pub(super) fn trusts(&mut self, peer: NodeId, storage: StorageId) -> bool {
        self.identity.is_admitted && !self.only(peer).is_empty() && self.meet(peer, storage)
    }

    pub(super) fn become_serving(&mut self) {
        self.standing = Standing::Serving;
        self.request_all(self.members());
    }

    fn become_starting(&mut self) {
        self.standing = Standing::Starting;
        self.identity.is_admitted = true;
        self.write_identity();
        self.outbox.note_after(Note::Started);
        for position in self.members() {
            self.send_after(self.config.quorums.members()[position], Body::Joined);
        }
    }

    /// Records the first storage of a member. Returns whether `storage` is that one.
    fn meet(&mut self, peer: NodeId, storage: StorageId) -> bool {
        let is_member = !self.only(peer).is_empty();
        let check = self.identity.peers.meet(peer, storage, is_member);
        if check == StorageCheck::First {
            self.write_identity();
        }
        !matches!(check, StorageCheck::Stranger { .. })
    }

    fn write_identity(&mut self) {
        let identity = Change::Identity(self.identity.clone());
        self.outbox.write(Record(identity));
    }

    fn send_after(&mut self, to: NodeId, body: Body) {
        if let Some(envelope) = self.envelope(to, body) {
            self.outbox.send_after(envelope);
        }
    }
}
