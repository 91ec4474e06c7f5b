//! The attempts that the transport of a client works on. First attempts that are due in the same
//! round travel together, and nothing waits for company.

use alloc::collections::VecDeque;
use core::mem;
use core::task::{Context, Poll};

use futures::future::FutureExt as _;
use synod_core::client::{ClientCall, ClientRequest};
use synod_core::{Client, Instant, NodeId};

use super::{AskError, Asking, AskingMany, ClientTransport, Joined, has_room_to_join};

/// The most open attempts; beyond it the oldest is dropped. An attempt that the machine has given
/// up may still bring an answer, which makes the next attempt unnecessary.
const ATTEMPTS: usize = 256;

/// The open attempts, the oldest first. They are few and mostly end together, so polling all of them
/// once in a turn costs less than a waker for each.
pub(super) struct Attempts<'a, T> {
    transport: &'a T,
    open: VecDeque<(NodeId, Attempt<'a>)>,
    /// The number of attempts at the front that this turn has polled.
    polled: usize,
    /// The commands, and the queries, that have not left yet.
    groups: [Group; 2],
}

enum Attempt<'a> {
    One(ClientRequest, Asking<'a>),
    Many(Vec<ClientRequest>, AskingMany<'a>),
}

/// Requests for one node.
#[derive(Default)]
struct Group {
    to: NodeId,
    requests: Vec<ClientRequest>,
    bytes: usize,
}

impl<'a, T: ClientTransport> Attempts<'a, T> {
    pub(super) fn new(transport: &'a T) -> Self {
        Self {
            transport,
            open: VecDeque::new(),
            polled: 0,
            groups: Default::default(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.open.clear();
        self.polled = 0;
    }

    pub(super) const fn begin_turn(&mut self) {
        self.polled = 0;
    }

    /// Tells the machine the results of attempts, and returns whether there were any.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        now: Instant,
        machine: &mut Client,
    ) -> bool {
        let mut busy = false;
        while let Some((to, attempt)) = self.open.get_mut(self.polled) {
            let to = *to;
            let fail = |machine: &mut Client, error, requests: &[ClientRequest]| match error {
                AskError::Broken => machine.unreachable(now, to),
                AskError::Undelivered => requests
                    .iter()
                    .for_each(|it| machine.undelivered(now, to, it)),
            };
            let mut alone = Vec::new();
            let outcome = match attempt {
                Attempt::One(request, asking) => asking.poll_unpin(cx).map(|answer| match answer {
                    Ok(response) => machine.answer(now, to, response),
                    Err(error) => fail(machine, error, core::slice::from_ref(request)),
                }),
                Attempt::Many(requests, asking) => {
                    asking.poll_unpin(cx).map(|answer| match answer {
                        Ok(parts) => {
                            for (request, part) in requests.drain(..).zip(parts) {
                                match part {
                                    Joined::Answered(response) => machine.answer(now, to, response),
                                    Joined::Open(asking) => {
                                        alone.push(Attempt::One(request, asking))
                                    }
                                }
                            }
                        }
                        Err(error) => fail(machine, error, requests),
                    })
                }
            };
            if outcome == Poll::Pending {
                self.polled += 1;
                continue;
            }
            busy = true;
            self.open.remove(self.polled);
            alone.into_iter().for_each(|it| self.push(to, it));
        }
        busy
    }

    /// Takes an attempt, which leaves at the next [`flush`](Self::flush) at the latest.
    pub(super) fn add(&mut self, to: NodeId, request: ClientRequest) {
        let level = |request: &ClientRequest| match request.call {
            ClientCall::Read { level, .. } => Some(level),
            _ => None,
        };
        let position = match request.call {
            ClientCall::Command { .. } if request.attempt == 1 => 0,
            ClientCall::Read { .. } if request.attempt == 1 => 1,
            _ => return self.send(to, request),
        };

        let (group, bytes) = (&self.groups[position], request.call.payload_bytes());
        let is_other = |first| group.to != to || level(first) != level(&request);
        let is_full = !has_room_to_join(group.requests.len(), group.bytes + bytes);
        if is_full || group.requests.first().is_some_and(is_other) {
            self.send_group(position);
        }
        let group = &mut self.groups[position];
        (group.to, group.bytes) = (to, group.bytes + bytes);
        group.requests.push(request);
    }

    pub(super) fn flush(&mut self) {
        (0..self.groups.len()).for_each(|position| self.send_group(position));
    }

    fn send_group(&mut self, position: usize) {
        let Group {
            to,
            requests,
            bytes,
        } = &mut self.groups[position];
        let (to, transport) = (*to, self.transport);
        *bytes = 0;
        if requests.len() > 1
            && let Some(asking) = transport.ask_many(to, requests)
        {
            let requests = mem::take(requests);
            return self.push(to, Attempt::Many(requests, asking));
        }
        // The group keeps its buffer for the next lone request.
        let mut requests = mem::take(requests);
        requests.drain(..).for_each(|it| self.send(to, it));
        self.groups[position].requests = requests;
    }

    fn send(&mut self, to: NodeId, request: ClientRequest) {
        let asking = self.transport.ask(to, request.clone());
        self.push(to, Attempt::One(request, asking));
    }

    fn push(&mut self, to: NodeId, attempt: Attempt<'a>) {
        if self.open.len() >= ATTEMPTS {
            self.open.pop_front();
            self.polled = self.polled.saturating_sub(1);
        }
        self.open.push_back((to, attempt));
    }
}
