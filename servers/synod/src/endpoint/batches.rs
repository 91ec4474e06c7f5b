//! Answers requests that travel together.
//!
//! They share their admission and their proposal only while all of them are ordinary. Otherwise each
//! goes on as if it had come alone, so that a slow or refused one delays no other.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use synod_core::client::{ClientAnswer, ClientCall, ClientRequest, ClientResponse};
use synod_time::timeout;

use super::Endpoint;
use super::answered::Part;
use super::builtin::allow_order;
use crate::builtin::{Addressed, BuiltIn, in_order};
use crate::wire::{Call, Many, SMALL, result_bytes};

/// The time after which the queries without an answer go on alone.
const PATIENCE: Duration = Duration::from_millis(10);

impl Endpoint {
    /// Returns an outcome for each request. With a term, this node must lead in it to accept a
    /// command.
    pub(crate) async fn call_many(&self, many: Many, term: Option<u64>) -> Vec<Part<'_>> {
        let requests = many.requests;
        let is_command = |it: &ClientRequest| matches!(it.call, ClientCall::Command { .. });
        let is_read = |it: &ClientRequest| matches!(it.call, ClientCall::Read { .. });
        let are_commands = requests.iter().all(is_command);
        if many.is_ordered {
            let may_order = are_commands && term.is_none();
            return Box::pin(self.propose_in_order(requests, may_order)).await;
        }

        let is_uniform = term.is_none() && (are_commands || requests.iter().all(is_read));
        if !is_uniform || !requests.iter().all(|it| self.is_ordinary(&it.call)) {
            let alone = |call: Call| Part::Open(Some(call.clone()), self.call(call, term).boxed());
            return requests.into_iter().map(Call::Session).map(alone).collect();
        }
        if are_commands {
            self.propose_many(requests).await
        } else {
            self.read_many(requests).await
        }
    }

    /// Returns whether a call needs no service, and passes its checks without waiting.
    fn is_ordinary(&self, call: &ClientCall) -> bool {
        self.has_open_door(call) && self.objection(call).now_or_never() == Some(None)
    }

    fn has_open_door(&self, call: &ClientCall) -> bool {
        let (ClientCall::Command { command: bytes, .. } | ClientCall::Read { query: bytes, .. }) =
            call
        else {
            return false;
        };
        match self.gate.rules.addressed(bytes) {
            None => true,
            Some(Addressed::Fenced { .. }) => self.gate.doors.is_open(BuiltIn::Locks),
            Some(Addressed::Service(..)) => false,
        }
    }

    async fn propose_many(&self, commands: Vec<ClientRequest>) -> Vec<Part<'_>> {
        let responses = self.node.serve_many(commands).await.into_iter();
        responses.map(|it| self.release(it, None)).collect()
    }

    /// Proposes the commands up to the first that must not be. The state machine then keeps their order.
    async fn propose_in_order(
        &self,
        mut commands: Vec<ClientRequest>,
        may_order: bool,
    ) -> Vec<Part<'_>> {
        let may_order = may_order && commands.iter().all(|it| self.has_open_door(&it.call));
        let objection = match allow_order(&self.gate, may_order).await {
            Ok(()) if commands.iter().all(|it| self.is_ordinary(&it.call)) => None,
            Ok(()) => {
                let objections = join_all(commands.iter().map(|it| self.objection(&it.call))).await;
                (objections.into_iter().enumerate()).find_map(|(at, answer)| Some((at, answer?)))
            }
            Err(answer) => Some((0, answer)),
        };
        let (passed, mut answer) = objection.unzip();
        let rest = commands.split_off(passed.unwrap_or(commands.len()));

        for request in &mut commands {
            if let ClientCall::Command { command, .. } = &mut request.call {
                *command = in_order::mark(command);
            }
        }
        let mut parts = self.propose_many(commands).await;
        parts.extend(rest.into_iter().map(|request| {
            let answer = answer.take().unwrap_or(ClientAnswer::Busy);
            Part::Answered(ClientResponse {
                leader: self.node.leader(),
                ..Call::Session(request).response(answer)
            })
        }));
        parts
    }

    async fn read_many(&self, reads: Vec<ClientRequest>) -> Vec<Part<'_>> {
        let isolations = Some(self.gate.engine.isolations());
        let begin = |request: &ClientRequest| (self.node.serve_now(request.clone(), 0), None);
        let mut open = Vec::from_iter(reads.iter().map(begin));

        // The answers come in about this order, so only one read at a time needs a waker.
        let mut next = 0;
        let all = poll_fn(|cx| {
            while let Some((read, response)) = open.get_mut(next) {
                let response = response.insert(std::task::ready!(read.poll_unpin(cx)));
                // The node counts the memory of the answers that stay with it.
                if result_bytes(response) > SMALL {
                    break;
                }
                next += 1;
            }
            Poll::Ready(())
        });
        timeout(&self.runtime, PATIENCE, all).await.ok();

        let part = |((read, response), request): ((_, Option<_>), _)| match response {
            Some(response) => self.release(response, isolations),
            None => {
                let reviewed = async move { self.review(read.await, isolations).await };
                Part::Open(Some(Call::Session(request)), reviewed.boxed())
            }
        };
        open.into_iter().zip(reads).map(part).collect()
    }

    fn release(&self, response: ClientResponse, isolations: Option<u32>) -> Part<'_> {
        if self.needs_review(isolations) {
            return Part::Open(None, self.review(response, isolations).boxed());
        }
        Part::Answered(response)
    }
}
