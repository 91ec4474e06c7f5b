//! The identity of the storage: the founding, lost disks and older copies.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use synod_core::NodeId;
use synod_core::machine::StorageId;
use synod_core::replicated_log::FailStop;
use synod_core::replication::GuardAction;

use super::CasPaxos;
use crate::register::message::{Body, Message};
use crate::register::{Configuration, Event, Record};
use crate::unpacked::Unpacked;

const ADVICE: &str = "start it on its latest storage, or replace it by a node with a new id, with `Command::Configure`";

impl CasPaxos {
    /// Makes the first write of a new storage, or resumes the wait for the other founders.
    pub(super) fn begin(&mut self, is_fresh: bool) {
        let mut founding = None;
        if is_fresh {
            let (node, generation) = (self.node.id(), self.node.generation());
            self.node.founded = false;
            self.node.write(Record::Identity { node, generation });
            founding = self.node.config.founding.clone().map(Box::new);
        }
        let stored = self.node.store.configuration.clone();
        self.await_founders(founding.as_deref().or(stored.as_deref()));
        if let Some(founding) = founding {
            self.node.write(Record::Configuration(founding));
        }
    }

    /// Lets a founder that has never voted wait for the other acceptors of `next`. This precedes the write of `next`, or
    /// a crash between the two records would end the wait.
    ///
    /// An acceptor that a step has added does not wait: it may replace one that never returns.
    pub(super) fn await_founders(&mut self, next: Option<&Configuration>) {
        let node = &mut self.node;
        let founded = next.filter(|it| it.member_since(node.id()) == Some(0));
        let founded = founded.filter(|_| !node.config.allows_partial_founding);
        let members = founded.into_iter().flat_map(Configuration::members);
        let founders = Vec::from_iter(members.map(|member| member.node));
        let is_empty = node.configuration().is_none();
        node.guard.await_founders(&founders, is_empty);
        self.obey_guard();
    }

    /// Handles a message if `from` still has the storage that it had at the first contact. Its id is kept forever, also
    /// for nodes that are not acceptors any more: their ballots are still in use, and a new storage with the old node id
    /// would use them again.
    pub(super) fn receive(&mut self, from: NodeId, message: Message) {
        let node = &mut self.node;
        let known = &node.store.known;
        if known.len() >= node.config.limits.peers && !known.contains_key(&from) {
            return node.drop_message();
        }
        let Message { storage, epoch, .. } = message;
        let content = message.unpack();
        let verdict = node.guard.receive(from, storage, content.introduction());
        self.obey_guard();
        match (verdict, content) {
            (Ok(()), Unpacked::Introduction(_)) => {}
            (Ok(()), Unpacked::Protocol(body)) => self.on_message(from, epoch, body),
            (Err(known), content) => {
                // A `Stranger` message gets no such answer: two nodes that ignore each other would
                // exchange them forever. Do not wait for a write: the answer repeats an id that the
                // peer sent before.
                if let Some(known) = known
                    && !matches!(content, Unpacked::Protocol(Body::Stranger { .. }))
                {
                    self.node.send_now(from, Body::Stranger { known });
                }
                self.node.drop_message();
            }
        }
    }

    pub(super) fn obey_guard(&mut self) {
        while let Some(action) = self.node.guard.next_action() {
            let node = &mut self.node;
            match action {
                GuardAction::WriteKnown(peer, generation) => {
                    node.write(Record::Known { peer, generation });
                }
                GuardAction::WriteMarkers(markers) => node.write(Record::Markers(markers)),
                GuardAction::Introduce(peer, said) => node.send(peer, Body::introduction(&said)),
                GuardAction::AwaitsFounders(absent) => node.tell(Event::AwaitsFounders(absent)),
                GuardAction::Amnesia { peer, known, seen } => {
                    node.tell(Event::Amnesia { peer, known, seen });
                }
                GuardAction::Lost(by, known) => self.on_stranger(by, known),
                GuardAction::OlderCopy => self.become_older_copy(),
            }
        }
    }

    pub(super) fn on_stranger(&mut self, from: NodeId, known: StorageId) {
        if known != self.node.generation() {
            let evidence = format!("{from} knows another storage of this node: {ADVICE}");
            let rule = "a node that has lost its storage does not vote under its old name";
            self.node.fail_stop(rule, evidence);
        }
    }

    /// Stops the node. It must not propose either, because it has forgotten which ballots it has used.
    fn become_older_copy(&mut self) {
        let node = &mut self.node;
        node.stopped = true;
        node.unlink_all();
        // The application may end the process at this event, and the next start must stop, too.
        node.outbox.event_after(Event::Stopped(FailStop {
            rule: "a node on an older copy of its storage neither votes nor proposes",
            evidence: format!("a peer has met a later state of this node: {ADVICE}"),
        }));
    }
}
