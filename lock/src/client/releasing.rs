//! Releases, which are repeated until each server has answered or the lease is over.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use synod_core::Instant;
use synod_core::machine::Ticket;

use super::context::{Context, Reply};
use super::message::Event;
use super::timers::Timers;
use crate::error::ServerError;
use crate::protocol::{Operation, Outcome, Owner, Release, Waiting};

/// All owners that the client has given up, and that a server may still know.
#[derive(Clone, Debug, Default)]
pub(super) struct Releases {
    pub(super) all: BTreeMap<Owner, Releasing>,
    pub(super) timers: Timers<Owner>,
}

#[derive(Clone, Debug)]
pub(super) struct Releasing {
    name: Arc<str>,
    ttl: Duration,
    began: Instant,
    how: Release,
    pub(super) ticket: Option<Ticket>,
    rounds: u32,
    servers: Vec<Progress>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Progress {
    Asked,
    /// A grant has arrived after this round was sent. The release may have overtaken its request.
    GrantedAfter(u64),
    Failed,
    Done,
}

impl Releasing {
    pub(super) fn new(context: &Context, name: &Arc<str>, ttl: Duration, how: Release) -> Self {
        Self {
            name: name.clone(),
            ttl,
            began: context.now,
            how,
            ticket: None,
            rounds: 0,
            servers: vec![Progress::Asked; context.servers.len()],
        }
    }

    /// Asks the servers that have not confirmed. Returns the time of the next round.
    fn send(&mut self, context: &mut Context, owner: Owner) -> Instant {
        let linger = (self.began + self.how.linger).since(context.now);
        let release = Release { linger, ..self.how };
        context.send_round(&self.name, owner, |server| {
            (self.servers[server] != Progress::Done).then_some(Operation::Release(release))
        });
        let pause = context.timeout(self.ttl).min(self.ttl / 4) * (1 << self.rounds.min(5));
        self.rounds += 1;
        (context.now + pause).min(self.began + self.ttl)
    }

    fn count(&self, progress: Progress) -> usize {
        self.servers.iter().filter(|one| **one == progress).count()
    }

    fn resolve(&mut self, context: &mut Context, result: Result<(), ServerError>) {
        if let Some(ticket) = self.ticket.take() {
            context.emit(Event::Released(ticket, result));
        }
    }
}

impl Releases {
    pub(super) fn begin(&mut self, context: &mut Context, owner: Owner, mut releasing: Releasing) {
        self.timers.set(owner, Some(releasing.send(context, owner)));
        self.all.insert(owner, releasing);
    }

    pub(super) fn tick(&mut self, context: &mut Context) {
        while let Some(owner) = self.timers.pop_due(context.now) {
            let mut releasing = self.all.remove(&owner).expect("each timer has a release");
            let (age, ttl) = (context.now.since(releasing.began), releasing.ttl);
            if age >= context.timeout(ttl).min(ttl) {
                releasing.resolve(context, Err(context.timed_out(ttl)));
            }
            if age < ttl {
                self.begin(context, owner, releasing);
            }
        }
    }

    /// Handles a reply for an owner that was given up. `is_retry` says whether its claim goes on as another owner.
    pub(super) fn on_reply(&mut self, context: &mut Context, reply: Reply, is_retry: bool) {
        let request = &reply.call.request;
        let terms = match (&request.operation, &reply.result) {
            (Operation::Release(_), _) => return self.on_released(context, reply),
            (Operation::Acquire(terms), Ok(Outcome::Granted(_))) => terms,
            (Operation::Acquire(terms), Ok(Outcome::Blocked { .. }))
                if terms.waiting == Waiting::InQueue =>
            {
                terms
            }
            (
                Operation::Acquire(_)
                | Operation::Renew { .. }
                | Operation::Break(_)
                | Operation::Inspect,
                _,
            ) => return,
        };
        let releasing = self.all.entry(request.owner).or_insert_with(|| {
            let how = Release {
                is_retry,
                ..Release::default()
            };
            let mut releasing = Releasing::new(context, &request.name, terms.ttl, how);
            releasing.servers.fill(Progress::Done);
            releasing
        });
        let was = core::mem::replace(
            &mut releasing.servers[reply.server],
            Progress::GrantedAfter(context.serial),
        );
        if matches!(was, Progress::Done | Progress::Failed) {
            self.timers
                .set(request.owner, Some(releasing.send(context, request.owner)));
        }
    }

    fn on_released(&mut self, context: &mut Context, reply: Reply) {
        let owner = reply.call.request.owner;
        let Some(releasing) = self.all.get_mut(&owner) else {
            return;
        };
        let progress = &mut releasing.servers[reply.server];
        match (reply.result, *progress) {
            (_, Progress::Done) => {}
            (Ok(Outcome::NotHeld), Progress::GrantedAfter(round)) if reply.call.round <= round => {
                self.timers.set(owner, Some(releasing.send(context, owner)));
            }
            (Ok(_), _) => *progress = Progress::Done,
            (Err(error), _) => {
                *progress = Progress::Failed;
                if context.is_blocked_by(releasing.count(Progress::Failed)) {
                    releasing.resolve(context, Err(error));
                }
            }
        }
        let done = releasing.count(Progress::Done);
        if done >= context.majority() {
            releasing.resolve(context, Ok(()));
        }
        if done == context.servers.len() {
            self.all.remove(&owner);
            self.timers.set(owner, None);
        }
    }
}
