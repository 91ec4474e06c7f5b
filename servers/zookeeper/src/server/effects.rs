//! The reaction of this node to the steps of an entry.

use super::connection::Context;
use super::connections::Connections;
use super::handshake;
use super::leader::Leader;
use super::proposer::Proposer;
use super::reconfig::Stage;
use super::report::CloseReason;
use crate::entry::{ConnectionId, MAX_LIST_BYTES, Origin, Owner, Registration};
use crate::state::{Effect, Reconfig};
use crate::wire::{ErrorCode, Response};

/// The parts of a server that are not replicated, while the state applies an entry.
pub(super) struct Observer<'a> {
    pub(super) proposer: &'a mut Proposer,
    pub(super) connections: &'a mut Connections,
    pub(super) leader: Option<&'a mut Leader>,
}

impl Observer<'_> {
    pub(super) fn observe(&mut self, effect: Effect<'_>, cx: Context<'_>) {
        match effect {
            Effect::Registered(registration) => self.registered(registration, cx),
            Effect::Gap(origin) => {
                if self.is_own(origin) {
                    self.proposer.overtaken();
                }
            }
            Effect::Batch(origin) => {
                if let Some(leader) = &mut self.leader {
                    leader.heard(origin, cx.now);
                }
                if self.is_own(origin) {
                    self.renew_lease(origin, cx);
                    self.connections.close_local();
                }
            }
            Effect::Handshake(origin, handshake, outcome) => {
                if self.is_own(origin) {
                    handshake::end(handshake, outcome, self.connections, self.proposer, cx);
                }
            }
            Effect::Moved(owner) => self.lose_session(owner, CloseReason::SessionMoved),
            Effect::Expired(owner, session, ephemerals) => {
                self.lose_session(owner, CloseReason::SessionExpired);
                if self.proposer.origin().is_some() {
                    self.connections.report_expiry(session, ephemerals);
                }
            }
            Effect::Executing(owner) => {
                if self.is_own(owner.origin) {
                    self.connections
                        .update(owner.connection, |connection, watches| {
                            connection.answer_before_write(watches, cx)
                        });
                }
            }
            Effect::Changed(changes) => self.connections.notify(changes, cx),
            Effect::Executed(owner, result) => {
                if self.is_own(owner.origin) {
                    self.answer(owner.connection, result, cx);
                }
            }
            Effect::Reconfig(origin, request) => {
                if self.is_own(origin) {
                    self.hand_over(request, cx);
                }
            }
            Effect::Listed(origin, id, result) => match result {
                _ if !self.is_own(origin) => {}
                Ok(reply) => {
                    let version = cx.state.zxid().0;
                    self.await_driver(id, Stage::Listed { version, reply });
                }
                Err(_) => self.connections.answer_reconfig(id, result, cx),
            },
            Effect::SweepIncomplete => {
                if let Some(leader) = &mut self.leader {
                    leader.is_sweep_due = true;
                }
            }
        }
    }

    /// An origin of an earlier start is not this node's own, so the replay of the log answers
    /// nothing.
    fn is_own(&self, origin: Origin) -> bool {
        self.proposer.origin() == Some(origin)
    }

    fn registered(&mut self, registration: Registration, cx: Context<'_>) {
        if registration.origin.node != self.proposer.node {
            return;
        }
        if self.proposer.origin().is_none() {
            self.proposer.registered(registration, cx.now);
            // The replay of an earlier start's registration does not prove a quorum.
            if self.proposer.origin().is_some() {
                self.connections.close_local();
            }
        } else {
            // Another process has this node's id. The batches in flight will never be applied.
            self.proposer.reset(cx.config);
            self.connections.reset();
        }
    }

    fn renew_lease(&mut self, origin: Origin, cx: Context<'_>) {
        let lease = self.proposer.lease();
        let row = cx.state.sessions.origin(origin);
        // A wait that does not stall the shortest time-out cannot stall a longer one.
        let shortest = row.and_then(|row| row.shortest_timeout());
        if shortest.is_some_and(|timeout| lease.stall(timeout.duration(), cx.now).is_some()) {
            self.connections.excuse(lease, cx.now);
        }
        if let Some(leader) = &mut self.leader {
            leader.excuse(cx.state, lease, cx.now);
        }
        self.proposer.applied(cx.now);
        self.connections.release_held();
    }

    /// Keeps a request for the driver, unless it is longer than any list.
    fn hand_over(&mut self, request: Reconfig, cx: Context<'_>) {
        let id = request.connection;
        if request.joining.len() + request.leaving.len() + request.members.len() > MAX_LIST_BYTES {
            self.connections
                .answer_reconfig(id, Err(ErrorCode::BadArguments), cx);
        } else {
            self.await_driver(id, Stage::Undecided(request));
        }
    }

    fn await_driver(&mut self, id: ConnectionId, stage: Stage) {
        if self.connections.open.contains_key(&id) {
            self.connections.reconfigs.insert(id, stage);
        }
    }

    fn lose_session(&mut self, owner: Owner, reason: CloseReason) {
        if self.is_own(owner.origin) {
            self.connections.timers.cancel(owner.connection);
            self.connections.close(owner.connection, reason);
        }
    }

    fn answer(&mut self, id: ConnectionId, result: Result<Response, ErrorCode>, cx: Context<'_>) {
        let connections = &mut *self.connections;
        // After the end of the session, its timer only limits the wait for the client to read.
        if matches!(result, Ok(Response::Close))
            && let Some(mut timer) = connections.timers.cancel(id)
            && connections.open.contains_key(&id)
        {
            timer.session = None;
            connections.timers.set(id, timer);
        }
        connections.update(id, |connection, watches| {
            connection.answer_logged(result, watches, cx)
        });
    }
}
