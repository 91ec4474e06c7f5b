//! The identity of the storage: the founding, lost disks and older copies.

use alloc::boxed::Box;
use core::mem::discriminant;

use synod_core::NodeId;
use synod_core::machine::StorageId;
use synod_core::replication::{GuardAction, Identified as _};

use super::Decree;
use crate::single::{Body, Event, Message, Record};
use crate::unpacked::Unpacked;

impl Decree {
    /// Handles a message if `from` still has the storage that it had at the first contact.
    pub(super) fn receive(&mut self, from: NodeId, message: Message) {
        let storage = message.storage;
        let content = message.unpack(from);
        let verdict = self
            .node
            .guard
            .receive(from, storage, content.introduction());
        // Later messages to this peer wait for these writes. So a node that has sent anything to a
        // peer cannot accept another storage of that peer after a restart.
        self.obey_guard();
        match (verdict, content) {
            (Ok(()), Unpacked::Introduction(_)) => {}
            // An older copy may learn.
            (Ok(()), Unpacked::Protocol(body))
            | (Err(None), Unpacked::Protocol(body @ (Body::Ask | Body::Complete))) => {
                self.on_message(from, body);
            }
            // Two nodes that ignore each other would exchange `Stranger` messages forever.
            (Err(None), _) | (Err(_), Unpacked::Protocol(Body::Stranger { .. })) => {
                self.node.drop_message();
            }
            (Err(Some(known)), _) => {
                self.node.send(from, Body::Stranger { known });
                self.node.drop_message();
            }
        }
    }

    /// Keeps a request until the acceptor has met the other founders, which saves the proposer a time-out.
    pub(super) fn postpone(&mut self, from: NodeId, request: Body) {
        let kind = (from, discriminant(&request));
        self.postponed
            .retain(|(from, request)| (*from, discriminant(request)) != kind);
        self.postponed.push((from, request));
    }

    pub(super) fn obey_guard(&mut self) {
        while let Some(action) = self.node.guard.next_action() {
            let node = &mut self.node;
            match action {
                GuardAction::WriteKnown(peer, generation) => {
                    node.outbox.write(Record::Known {
                        node: peer,
                        generation,
                    });
                }
                GuardAction::WriteMarkers(markers) => {
                    node.outbox.write(Record::Markers(markers));
                }
                GuardAction::Introduce(peer, said) => {
                    node.send(peer, Body::introduction(node.id(), &said));
                }
                GuardAction::AwaitsFounders(absent) => node.tell(Event::AwaitsFounders(absent)),
                GuardAction::Amnesia { peer, known, seen } => {
                    node.tell(Event::Amnesia { peer, known, seen });
                }
                GuardAction::Lost(_, known) => self.become_fenced(known),
                GuardAction::OlderCopy => {
                    // Votes that still wait for the disk must not count.
                    for (peer, _) in &node.links {
                        node.outbox.purge(*peer);
                    }
                    self.become_fenced(self.node.generation);
                }
            }
        }
        self.store_quorums();
    }

    /// Stores the quorums as soon as this node takes part, which precedes its first promise. A
    /// founder that still waits has promised nothing, so a mistake in its list can be corrected.
    ///
    /// A node without a promise stores them, too. Otherwise an acceptor that has missed the ballot
    /// and two learners could restart as a quorum of five acceptors.
    fn store_quorums(&mut self) {
        let node = &mut self.node;
        if !self.has_stored_quorums && !node.guard.abstains() {
            self.has_stored_quorums = true;
            let quorums = Box::new(node.config.phases.clone());
            node.outbox.write(Record::Quorums(quorums));
        }
    }

    /// Handles a lost disk or an older copy. An acceptor that has lost votes must not vote, and a
    /// proposer that has lost ballots must not propose. From now on this node does neither (Paxos
    /// Made Simple §2.2: it must remember "even if it fails and then restarts").
    pub(super) fn become_fenced(&mut self, known: StorageId) {
        let node = &mut self.node;
        if node.fenced.is_some() {
            return;
        }
        node.fenced = Some(known);
        node.outbox.write(Record::Fenced { known });
        node.tell(Event::Fenced { known });
        node.guard.await_founders(&[], false);
        if let Some(proposer) = &mut self.proposer {
            proposer.stop();
        }
    }
}
