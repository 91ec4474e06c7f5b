//! The state that all claims of a client share: time, servers and outputs.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::convert::Infallible;
use core::time::Duration;

use synod_core::machine::{Backoff, Envelope, LinkId, Output, mix};
use synod_core::{Instant, NodeId};
use synod_time::TimedOut;

use super::config::Config;
use super::message::{Call, Event, Message};
use crate::error::{Lost, ServerError};
use crate::protocol::{ClaimId, ClientId, Operation, Outcome, Owner, Request, Terms, Waiting};
use crate::request::LockRequest;

/// The first pause after a failure.
const BACKOFF: Duration = Duration::from_millis(4);

pub(super) type ClientOutput = Output<Message, Infallible, Event, Infallible>;

/// The reply of the server at this position in the list.
pub(super) struct Reply {
    pub(super) server: usize,
    pub(super) call: Call,
    pub(super) result: Result<Outcome, ServerError>,
}

#[derive(Clone, Debug)]
pub(super) struct Context {
    pub(super) node: NodeId,
    pub(super) client: ClientId,
    pub(super) config: Config,
    pub(super) servers: Vec<(NodeId, Option<LinkId>)>,
    pub(super) now: Instant,
    pub(super) outputs: VecDeque<ClientOutput>,
    /// The last number of a ticket, an owner or a round.
    pub(super) serial: u64,
    /// The lost locks that the driver has not taken yet. `None` if it does not ask for them.
    pub(super) losses: Option<Vec<(Arc<str>, Lost)>>,
}

impl Context {
    pub(super) const fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    pub(super) const fn new_owner(&mut self, claim: ClaimId) -> Owner {
        Owner {
            client: self.client,
            claim,
            serial: self.next_serial(),
        }
    }

    pub(super) const fn majority(&self) -> usize {
        self.servers.len() / 2 + 1
    }

    /// Whether the other servers are not a majority.
    pub(super) const fn is_blocked_by(&self, servers: usize) -> bool {
        servers + self.majority() > self.servers.len()
    }

    pub(super) const fn has_one_server(&self) -> bool {
        self.servers.len() == 1
    }

    /// Returns how long to wait for one server.
    pub(super) fn timeout(&self, ttl: Duration) -> Duration {
        if self.has_one_server() {
            return self.config.request_timeout;
        }
        // Grants of a minority block other clients for this long.
        (ttl / 10)
            .max(Duration::from_millis(50))
            .min(self.config.request_timeout)
    }

    pub(super) fn timed_out(&self, ttl: Duration) -> ServerError {
        ServerError::timed_out(TimedOut(self.timeout(ttl)))
    }

    /// Returns a pause that doubles with each failure, and differs between clients.
    pub(super) fn backoff(&self, failures: u32, limit: Duration) -> Duration {
        Backoff::new(BACKOFF, limit).delay(failures, mix(self.client.0 as u64, self.serial))
    }

    /// Sends the operation that `operation` returns for each server. Returns the number of this round.
    pub(super) fn send_round(
        &mut self,
        name: &Arc<str>,
        owner: Owner,
        operation: impl Fn(usize) -> Option<Operation>,
    ) -> u64 {
        let (round, sent, from) = (self.next_serial(), self.now, self.node);
        for (server, &(to, link)) in self.servers.iter().enumerate() {
            if let (Some(link), Some(operation)) = (link, operation(server)) {
                let request = Request {
                    name: name.clone(),
                    owner,
                    operation,
                };
                let message = Message::Call(Call {
                    round,
                    sent,
                    request,
                });
                self.outputs.push_back(Output::Send(Envelope {
                    from,
                    to,
                    link,
                    message,
                }));
            }
        }
        round
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(event));
    }
}

pub(super) fn acquire(request: &LockRequest, waiting: Waiting) -> Operation {
    Operation::Acquire(Terms {
        mode: request.mode,
        ttl: request.ttl,
        label: request.label.clone(),
        waiting,
    })
}
