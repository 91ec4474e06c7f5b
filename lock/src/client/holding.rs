//! A held lock: its renewals, and the time until which the holder may rely on it.

use alloc::vec::Vec;

use synod_core::Instant;

use super::acquiring::Attempt;
use super::context::{Context, Reply, acquire};
use crate::error::{Lost, ServerError};
use crate::fence::Token;
use crate::protocol::{Operation, Outcome, Owner, Waiting};
use crate::request::LockRequest;

#[derive(Clone, Debug)]
pub(super) struct Holding {
    pub(super) token: Token,
    pub(super) since: Instant,
    /// The local deadline. It is counted from the *sending* of a request, so it precedes the deadline of each server.
    pub(super) valid_until: Instant,
    pub(super) renew_at: Instant,
    pub(super) has_renewed: bool,
    /// The latest answer of each server, and its round.
    leases: Vec<(u64, ServerLease)>,
    failure: Option<ServerError>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum ServerLease {
    Unknown,
    Granted { token: Token, sent: Instant },
    Refused,
}

impl Holding {
    pub(super) fn new(
        now: Instant,
        request: &LockRequest,
        attempt: &Attempt,
        token: Token,
    ) -> Self {
        let sent = attempt.sent;
        let lease = |token: Option<Token>| {
            token.map_or(ServerLease::Unknown, |token| ServerLease::Granted {
                token,
                sent,
            })
        };
        Self {
            token,
            since: now,
            valid_until: sent + request.validity(),
            renew_at: if attempt.is_woken {
                now
            } else {
                sent + request.ttl / 3
            },
            leases: attempt
                .tokens()
                .map(|token| (attempt.round, lease(token)))
                .collect(),
            has_renewed: false,
            failure: None,
        }
    }

    /// Fails from the deadline on. A later confirmation does not revive the lock, because the holder may have stopped.
    pub(super) fn check(&self, now: Instant) -> Result<(), Lost> {
        if now >= self.valid_until {
            return Err(Lost::Expired(self.failure.clone()));
        }
        Ok(())
    }

    /// Renews the leases if that is due. Also takes servers that have become free, so that the loss of one server's data
    /// leaves no majority for another client.
    pub(super) fn tick(
        &mut self,
        context: &mut Context,
        request: &LockRequest,
        owner: Owner,
    ) -> Result<(), Lost> {
        self.check(context.now)?;
        if context.now >= self.renew_at {
            let ttl = request.ttl;
            context.send_round(&request.name, owner, |server| {
                Some(match self.leases[server].1 {
                    ServerLease::Granted { token, .. } => Operation::Renew { token, ttl },
                    ServerLease::Unknown | ServerLease::Refused => acquire(request, Waiting::No),
                })
            });
            self.has_renewed = true;
            self.renew_at = context.now + context.timeout(ttl).min(ttl / 10);
        }
        Ok(())
    }

    pub(super) fn on_reply(
        &mut self,
        context: &Context,
        request: &LockRequest,
        reply: Reply,
    ) -> Result<(), Lost> {
        self.check(context.now)?;
        let ((latest, known), sent) = (self.leases[reply.server], reply.call.sent);
        let is_acquire = matches!(reply.call.request.operation, Operation::Acquire(_));
        // A repeated `Acquire` says nothing about a lease that was granted: it may have been executed earlier or much later.
        if reply.call.round < latest || is_acquire && matches!(known, ServerLease::Granted { .. }) {
            return Ok(());
        }
        let lease = match reply.result {
            Ok(Outcome::Granted(token)) => ServerLease::Granted { token, sent },
            Ok(Outcome::NotHeld | Outcome::Blocked { .. }) => ServerLease::Refused,
            Ok(Outcome::Recalled) => return Err(Lost::Recalled),
            Ok(Outcome::Broken(reason)) => return Err(Lost::Broken(reason)),
            Ok(Outcome::Ended | Outcome::Leases(_)) => return Ok(()),
            // Neither a loss nor a renewal: the lease lasts until its deadline.
            Err(error) => {
                self.failure = Some(error);
                return Ok(());
            }
        };
        self.leases[reply.server] = (reply.call.round, lease);
        let refusals = self
            .leases
            .iter()
            .filter(|(_, lease)| *lease == ServerLease::Refused);
        if context.is_blocked_by(refusals.count()) {
            return Err(Lost::Revoked);
        }
        if let Some(sent) = self.confirmed(context.majority())
            && sent + request.validity() >= self.valid_until
        {
            if sent + request.validity() > self.valid_until {
                (self.valid_until, self.failure) = (sent + request.validity(), None);
            }
            self.renew_at = self.renew_at.max(sent + request.ttl / 3);
        }
        Ok(())
    }

    /// Returns the latest time from which `majority` servers have granted a whole time-to-live.
    fn confirmed(&self, majority: usize) -> Option<Instant> {
        let times = self.leases.iter().filter_map(|(_, lease)| match lease {
            ServerLease::Granted { sent, .. } => Some(*sent),
            ServerLease::Unknown | ServerLease::Refused => None,
        });
        times
            .clone()
            .filter(|time| times.clone().filter(|other| other >= time).count() >= majority)
            .max()
    }
}
