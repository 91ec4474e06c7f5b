//! The driver's part of a node: its state machine, and the clients that wait for it.

mod events;
mod snapshot;

use alloc::collections::{BTreeMap, VecDeque};

use synod_core::machine::Ticket;
use synod_core::replicated_log::{Committed, EntryKind, SnapshotMeta};
use synod_core::{LogIndex, ReplicatedLog, Role, StateMachine};

use super::client::{Asked, Clients, Waiter};
use super::oracle::Oracle;
use super::{Item, SimContext};
use crate::application::Application;
use crate::check::{InvariantViolation, ensure};
use crate::sessions::{Header, Sessions};
use crate::subject::LogUnderTest;
use crate::trace::{What, Who, note};
use crate::world::MILLI;
use snapshot::Staging;

/// A node's state machine and its pending work.
pub(super) struct Replica<'a, A: Application> {
    app: &'a A,
    node: usize,
    pub(super) machine: Sessions<A::Machine>,
    pub(super) applied: LogIndex,
    /// The last entry that the log has delivered since the node's start.
    handed: LogIndex,
    /// The waiter of each ticket.
    pub(super) tickets: BTreeMap<Ticket, Waiter>,
    work: VecDeque<Work>,
    busy: bool,
    /// A snapshot to be restored was replaced by a newer one, whose restore follows.
    awaits_restore: bool,
    /// The snapshot that is being written.
    staging: Option<Staging>,
    /// The index of the latest snapshot that was taken or restored.
    snapshot: LogIndex,
    pub(super) role: Role,
}

/// The pending work of a state machine, in order.
enum Work {
    Apply(Committed, VecDeque<(LogIndex, Waiter)>),
    Answer(Waiter),
    Restore(SnapshotMeta),
}

impl<'a, A: Application> Replica<'a, A> {
    pub(super) fn new(app: &'a A, node: usize) -> Self {
        let machine = app.machine();
        let applied = machine.applied();
        Self {
            app,
            node,
            machine: Sessions::new(machine),
            applied,
            handed: applied,
            tickets: BTreeMap::new(),
            work: VecDeque::new(),
            busy: false,
            awaits_restore: false,
            staging: None,
            snapshot: LogIndex::START,
            role: Role::Follower,
        }
    }

    /// Drops what a crash removes from memory, and returns the pending waiters.
    pub(super) fn crash(&mut self) -> Vec<Waiter> {
        let mut waiters: Vec<Waiter> = core::mem::take(&mut self.tickets).into_values().collect();
        for work in self.work.drain(..) {
            match work {
                Work::Apply(_, answers) => waiters.extend(answers.into_iter().map(|(_, w)| w)),
                Work::Answer(waiter) => waiters.push(waiter),
                Work::Restore(_) => {}
            }
        }
        self.handed = self.applied;
        self.busy = false;
        self.awaits_restore = false;
        self.staging = None;
        self.role = Role::Follower;
        waiters
    }

    /// Expects a ticket to resolve.
    pub(super) fn expect(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        ticket: Ticket,
        waiter: Waiter,
    ) {
        let twice = self.tickets.insert(ticket, waiter);
        stage.ensure(twice.is_none(), "a ticket is given out once", || {
            format!("{ticket}, of {twice:?}")
        });
    }

    fn work(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        clients: &mut Clients<'_, A>,
        oracle: &Oracle<A>,
        work: Work,
    ) {
        self.work.push_back(work);
        self.go_on(stage, clients, oracle);
    }

    /// Executes the pending work of the state machine, or begins it if it takes time.
    fn go_on(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        clients: &mut Clients<'_, A>,
        oracle: &Oracle<A>,
    ) {
        while !self.busy && !self.work.is_empty() {
            let apply = stage.plan().machine.apply;
            let took = apply.draw(stage.rng_of(self.node));
            if took > 0 {
                self.busy = true;
                return stage.later_on(self.node, took, Item::Worked(self.node));
            }
            self.do_one(stage, clients, oracle);
        }
    }

    pub(super) fn worked(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        clients: &mut Clients<'_, A>,
        oracle: &Oracle<A>,
    ) {
        self.busy = false;
        self.do_one(stage, clients, oracle);
        self.go_on(stage, clients, oracle);
        stage.stir(self.node);
    }

    fn do_one(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        clients: &mut Clients<'_, A>,
        oracle: &Oracle<A>,
    ) {
        match self.work.pop_front() {
            // The expected snapshot covers these entries.
            Some(Work::Apply(_, answers)) if self.awaits_restore => {
                for (_, waiter) in answers {
                    clients.ask_again(stage, waiter, MILLI);
                }
            }
            Some(Work::Answer(waiter)) if self.awaits_restore => {
                clients.ask_again(stage, waiter, MILLI);
            }
            Some(Work::Apply(committed, answers)) => {
                self.apply(stage, clients, oracle, &committed, answers)
            }
            Some(Work::Answer(waiter)) => self.answer_read(stage, clients, &waiter),
            Some(Work::Restore(meta)) => self.restore(stage, &meta),
            None => {}
        }
    }

    fn apply(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        clients: &mut Clients<'_, A>,
        oracle: &Oracle<A>,
        committed: &Committed,
        mut answers: VecDeque<(LogIndex, Waiter)>,
    ) {
        for (index, kind, payload, _) in committed.iter() {
            self.applied = index;
            if kind != EntryKind::Command {
                continue;
            }
            let Some((header, command)) = Header::unwrap(payload.clone()) else {
                continue;
            };
            let (_, response) = self.machine.apply(index, header, &command);
            let id = stage.id(self.node);
            let rule = "all state machines answer alike";
            let evidence = || format!("{id} answers {header:?} at {index} with {response:?}");
            stage.ensure(oracle.agrees(index, &response), rule, evidence);
            if answers.front().is_some_and(|(at, _)| *at == index)
                && let Some((_, waiter)) = answers.pop_front()
            {
                clients.answer(stage, &waiter, index, &response);
            }
        }
        for (_, waiter) in answers {
            clients.ask_again(stage, waiter, MILLI);
        }
        let now = stage.local(self.node);
        let every = stage.plan().machine.snapshot_every;
        let Some(log) = stage.machine_mut(self.node) else {
            return;
        };
        log.applied(now, committed.last());
        let due = self.applied.since(self.snapshot) >= every;
        if due && self.staging.is_none() {
            self.snapshot(stage);
        }
    }

    fn answer_read(
        &self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        clients: &mut Clients<'_, A>,
        waiter: &Waiter,
    ) {
        let applied = self.applied;
        let Some(query) = clients.query(waiter) else {
            return;
        };
        let response = self.machine.inner.query(&query);
        if waiter.asked == Asked::Session && applied < waiter.floor {
            let evidence = format!("{} answers {waiter:?} at {applied}", stage.id(self.node));
            let rule = "a session never goes back";
            return stage.fail(InvariantViolation::new(rule, evidence));
        }
        clients.answer(stage, waiter, applied, &response);
    }

    fn restore(&mut self, stage: &mut SimContext<'_, impl LogUnderTest>, meta: &SnapshotMeta) {
        let id = stage.id(self.node);
        let image = &stage.stored(self.node).image;
        let current = image.snapshot();
        if current != Some(meta) {
            let newer = current.is_some_and(|current| current.index() > meta.index());
            let follows = ensure(newer, "a snapshot to restore is on disk", || {
                format!("{id} wants {}, there is {current:?}", meta.id)
            });
            stage.mark("snapshots overtaken before restore");
            self.awaits_restore = true;
            return stage.must(follows);
        }
        let contents = image.snapshot_contents().unwrap_or_default();
        let (fresh, now) = (self.app.machine(), stage.local(self.node));
        let Some(log) = stage.machine_mut(self.node) else {
            return;
        };
        self.awaits_restore = false;
        self.machine = Sessions::new(fresh);
        self.applied = meta.index();
        self.snapshot = meta.index();
        let restored = self.machine.restore(contents);
        log.applied(now, meta.index());
        stage.mark("snapshots restored");
        let who = Who::Node(self.node);
        note!(stage, who, What::Apply, "has restored {}", meta.id);
        if let Err(error) = restored {
            let evidence = format!("{id}: {error}");
            let rule = "the state machine can be restored";
            stage.fail(InvariantViolation::new(rule, evidence));
        }
    }
}
