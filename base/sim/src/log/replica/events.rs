//! Events of a node's log: their checks, and the work that they give to the state machine.

use alloc::collections::VecDeque;

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::machine::Ticket;
use synod_core::replicated_log::{Committed, EntryKind, SnapshotMeta};

use super::{Asked, Clients, Oracle, Replica, SimContext, Waiter, Work};
use crate::application::Application;
use crate::check::InvariantViolation;
use crate::sessions::Header;
use crate::subject::LogUnderTest;
use crate::trace::{What, Who, note};
use crate::world::MILLI;

impl<A: Application> Replica<'_, A> {
    pub(in crate::log) fn committed(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        clients: &mut Clients<'_, A>,
        oracle: &mut Oracle<A>,
        committed: Committed,
    ) {
        let id = stage.id(self.node);
        let who = Who::Node(self.node);
        note!(stage, who, What::Apply, "hands out {:?}", committed.entries);
        let (first, last) = (committed.entries.first(), committed.last());
        let stamp = committed.entries.stamp();
        let handed = self.handed;
        self.handed = last;
        let rule = "entries are handed out in order, once and without gaps";
        let evidence = || format!("{id} hands out {first} behind {handed}");
        stage.ensure(first == handed.next(), rule, evidence);
        let is_early = stage
            .machine(self.node)
            .is_some_and(|log| synod_core::ReplicatedLog::durable_through(log, last) < last);
        if is_early {
            stage.mark("entries delivered before their write");
        }
        stage.ensure(
            is_early || stage.stored(self.node).holds(last, stamp),
            "what is handed out is durable",
            || format!("{id} hands out {last} {stamp:?}, its disk ends before or differs"),
        );
        oracle.delivered(stage, clients, self.node, &committed);
        let mut answers = VecDeque::new();
        if committed.ticket.is_some() {
            for (index, kind, payload, ticket) in committed.iter() {
                if let Some(waiter) = ticket.and_then(|ticket| self.take(stage, ticket)) {
                    let command = kind == EntryKind::Command;
                    self.is_the_one(stage, &waiter, index, command.then_some(payload));
                    answers.push_back((index, waiter));
                }
            }
        }
        self.work(stage, clients, oracle, Work::Apply(committed, answers));
    }

    /// Resolves a ticket without an answer. `never` says that the command will never be committed.
    pub(in crate::log) fn resolved(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        clients: &mut Clients<'_, A>,
        oracle: &mut Oracle<A>,
        ticket: Ticket,
        never: bool,
    ) {
        let Some(waiter) = self.take(stage, ticket) else {
            return;
        };
        if let Some(attempt) = waiter.attempt.filter(|_| never) {
            let disowned = oracle.ledger.disown(attempt);
            stage.must(disowned);
        }
        clients.ask_again(stage, waiter, 20 * MILLI);
    }

    pub(in crate::log) fn read_ready(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        clients: &mut Clients<'_, A>,
        oracle: &Oracle<A>,
        ticket: Ticket,
        index: LogIndex,
    ) {
        let who = Who::Node(self.node);
        note!(stage, who, What::Client, "may answer {ticket} at {index}");
        let Some(waiter) = self.take(stage, ticket) else {
            return;
        };
        let id = stage.id(self.node);
        let handed = self.handed;
        stage.ensure(index >= waiter.floor, waiter.asked.rule(), || {
            format!("{id} answers {waiter:?} at {index}")
        });
        if matches!(waiter.asked, Asked::Bounded(_)) {
            stage.mark("bounded reads answered");
        }
        let rule = "a read is ready once its index is handed out";
        let evidence = || format!("{id} has handed out {handed} and answers a read at {index}");
        stage.ensure(handed >= index, rule, evidence);
        self.work(stage, clients, oracle, Work::Answer(waiter));
    }

    pub(in crate::log) fn restore_wanted(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        clients: &mut Clients<'_, A>,
        oracle: &Oracle<A>,
        meta: SnapshotMeta,
    ) {
        let id = stage.id(self.node);
        let who = Who::Node(self.node);
        note!(stage, who, What::Apply, "wants {} restored", meta.id);
        let handed = self.handed;
        self.handed = meta.index();
        let rule = "a state machine is never set back";
        let evidence = || format!("{id} restores {} behind {handed}", meta.index());
        stage.ensure(meta.index() > handed, rule, evidence);
        self.work(stage, clients, oracle, Work::Restore(meta));
    }

    /// Removes and returns the waiter of a ticket that resolves now.
    fn take(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        ticket: Ticket,
    ) -> Option<Waiter> {
        let waiter = self.tickets.remove(&ticket);
        if waiter.is_none() {
            let evidence = format!("{} resolves {ticket}", stage.id(self.node));
            stage.fail(InvariantViolation::new("a ticket resolves once", evidence));
        }
        waiter
    }

    /// Checks that a ticket resolves for the command that received it.
    fn is_the_one(
        &self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        waiter: &Waiter,
        index: LogIndex,
        command: Option<&Bytes>,
    ) {
        let header = command.and_then(|command| Header::unwrap(command.clone()));
        let found = header.map(|(header, _)| header.attempt);
        let id = stage.id(self.node);
        let rule = "a ticket resolves for its own command";
        let evidence =
            || format!("{id} says of {waiter:?} that it is {index}, which holds {found:?}");
        stage.ensure(found == waiter.attempt, rule, evidence);
    }
}
