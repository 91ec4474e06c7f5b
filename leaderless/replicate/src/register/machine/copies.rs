//! The start markers, which keep out a node on an older copy of its storage.

use synod_core::NodeId;
use synod_core::machine::StorageId;
use synod_core::replication::{
    GuardAction, Identified, IdentitySource, Introduction, StorageGuard,
};

use super::{Abd, Event};
use crate::register::config::Config;
use crate::register::error::Error;
use crate::register::message::Body;
use crate::register::record::{Change, Identity, Record, Stored};

pub(super) fn guard(
    own: &Identity,
    stored: &mut Stored,
    config: &Config,
    seed: u64,
) -> StorageGuard {
    let source = match config.has_markers {
        true => IdentitySource::Seed,
        false => IdentitySource::Silent,
    };
    let (known, markers) = (own.peers.clone(), stored.markers.take());
    StorageGuard::new(own.node, source, seed, own.storage, known, markers)
}

impl Abd {
    /// Takes the markers of an admitted storage.
    pub(super) fn on_introduction(
        &mut self,
        from: NodeId,
        storage: StorageId,
        said: &Introduction,
    ) {
        let is_known = self.identity.peers.contains(&(from, storage));
        if !is_known || self.guard.receive(from, storage, Some(said)).is_err() {
            *self.dropped += 1;
        }
        self.obey_guard();
    }

    pub(super) fn is_older_copy(&self) -> bool {
        self.guard.identity().is_older_copy()
    }

    pub(super) fn obey_guard(&mut self) {
        while let Some(action) = self.guard.next_action() {
            match action {
                GuardAction::WriteMarkers(markers) => {
                    self.outbox.write(Record(Change::Markers(markers)));
                }
                GuardAction::Introduce(peer, said) => {
                    if let Some(envelope) = self.envelope(peer, Body::Introduction(said)) {
                        self.outbox.send_after(envelope);
                    }
                }
                GuardAction::OlderCopy => self.become_older_copy(),
                // The admission records storages, and refuses their successors.
                GuardAction::WriteKnown(..)
                | GuardAction::AwaitsFounders(_)
                | GuardAction::Amnesia { .. }
                | GuardAction::Lost(..) => {}
            }
        }
    }

    /// Stops the node. Its open operations end, since they may have counted its own replica.
    fn become_older_copy(&mut self) {
        while let Some((ticket, operation)) = self.operations.first_key_value() {
            let error = match operation.failure(&self.quorums) {
                Error::Unknown => Error::Unknown,
                _ => Error::OlderCopy,
            };
            self.end(*ticket, Err(error));
        }
        // The application may end the process at this event, and the next start must stop, too.
        self.outbox.event_after(Event::Stopped(Error::OlderCopy));
        self.refusal = Some(Error::OlderCopy);
    }
}
