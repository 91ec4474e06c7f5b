//! Answers the requests of clients.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use synod_core::NodeId;
use synod_core::client::{ClientAnswer, ClientCall, ClientResponse};
use synod_core::{Clock as _, ReadLevel, Status};
use synod_monitor::Task;
use synod_node::{Handle, NodeError, ReadResponse};
use synod_time::timeout;

use super::answered::{Answered, Work};
use super::builtin::open;
use super::{Gate, Operations, Unready};
use crate::builtin::Addressed;
use crate::engine::SESSION;
use crate::failure::FailureKind;
use crate::runtime::{Runtime, lock};
use crate::wire::{Call, LONG_POLL, RecentQuery, Request, STILL_RUNNING, digest, long_command};

/// The time after the end of a link in which a node expects the election of another leader.
const ELECTION: Duration = Duration::from_millis(100);

/// The state that all clients of a server share.
pub(crate) struct Endpoint {
    pub(crate) node: Handle,
    pub(crate) runtime: Runtime,
    pub(crate) operations: Operations,
    pub(crate) gate: Gate,
    /// The most bytes that all connections of clients hold.
    pub(crate) client_memory: usize,
    pub(crate) counts_watches: bool,
    /// Whether the application has begun to stop the server.
    pub(crate) is_stopping: AtomicBool,
    /// The outcome of the node, once it has ended.
    pub(crate) outcome: OnceLock<Result<(), NodeError>>,
}

impl Endpoint {
    /// Starts the reports of one of this node's tasks.
    pub(crate) fn task(&self, task: &'static str) -> Task {
        self.operations.cluster.task(task, self.node.node())
    }

    /// Answers a request from the network. An `async fn` would keep several copies of it.
    pub(super) fn answer<'a>(&'a self, work: Work<'a>) -> impl Future<Output = Answered<'a>> {
        let request = match work {
            Work::Request(request) => request,
            Work::Rest(rest) => return rest.map(Answered::call).boxed().right_future(),
        };
        match request {
            Request::Call(Call::Many(many)) => {
                let id = many.id;
                let parts = self.call_many(many, None);
                parts
                    .map(move |it| Answered::many(id, it))
                    .boxed()
                    .right_future()
            }
            Request::Call(call) => self.call(call, None).map(Answered::call).left_future(),
            Request::Admin(operation) => {
                let response = self.operations.answer(operation);
                response.map(Answered::from).boxed().right_future()
            }
        }
    }

    /// Answers a call. With a term, this node must lead in it to accept a command.
    pub(crate) fn call(
        &self,
        call: Call,
        term: Option<u64>,
    ) -> impl Future<Output = ClientResponse> {
        let request = call.command().or_else(|| call.query());
        match request.and_then(|it| self.gate.rules.addressed(it)) {
            None => self.serve(call, term).left_future(),
            Some(addressed) => Box::pin(self.serve_addressed(call, term, addressed)).right_future(),
        }
    }

    /// Answers a call that needs a built-in service.
    async fn serve_addressed(
        &self,
        call: Call,
        term: Option<u64>,
        addressed: Addressed,
    ) -> ClientResponse {
        let (gate, service) = (&self.gate, addressed.service());
        let refuse = |answer| ClientResponse {
            leader: self.node.leader(),
            ..call.response(answer)
        };
        let (readiness, is_command) = (&self.operations.readiness, call.command().is_some());
        if !gate.doors.admits(service, is_command)
            && let Err(answer) = Box::pin(open(gate, readiness, service, is_command)).await
        {
            return refuse(answer);
        }
        let _turn = match (addressed, call.command()) {
            (Addressed::Service(..), Some(command)) => {
                match gate.doors.enter(service, command.len()) {
                    None => return refuse(ClientAnswer::Busy),
                    turn => turn,
                }
            }
            (Addressed::Service(..), None) | (Addressed::Fenced { .. }, _) => None,
        };
        self.serve(call, term).await
    }

    async fn serve(&self, call: Call, term: Option<u64>) -> ClientResponse {
        // Rare steps are boxed, so that the future of every command stays small.
        let (id, attempt, answer) = match call {
            Call::Recent(query) => (query.id, 1, Box::pin(self.read_recent(query)).await),
            Call::Many(many) => (
                many.id,
                1,
                ClientAnswer::Refused("it is not one call".into()),
            ),
            Call::Session(request) => {
                // A first attempt is spared the check. If it is refused, the next follows at once.
                if request.attempt > 1 && needs_leader(&request.call) {
                    Box::pin(self.await_election()).await;
                }
                if let Some(answer) = self.objection(&request.call).await {
                    (request.id, request.attempt, answer)
                } else {
                    let is_read = matches!(request.call, ClientCall::Read { .. });
                    let isolations = is_read.then(|| self.gate.engine.isolations());
                    let response = match term {
                        Some(term) => Box::pin(self.node.serve_as_leader(request, term)).await,
                        None => self.node.serve(request).await,
                    };
                    if self.needs_review(isolations) {
                        return Box::pin(self.review(response, isolations)).await;
                    }
                    return response;
                }
            }
        };
        ClientResponse {
            id,
            attempt,
            leader: self.node.leader(),
            answer,
        }
    }

    /// Waits for the successor of a leader whose link has just ended. A client that is refused
    /// pauses, and would miss the end of the election.
    ///
    /// The wait ends [`ELECTION`] after the last loss of any link, for all calls. Later they are
    /// refused at once, so that a client that gives up knows that its command has had no effect.
    async fn await_election(&self) {
        let peers = &self.operations.peers;
        let is_reachable = |leader| leader == self.node.node() || peers.has_link(leader);
        let rest = peers
            .since_last_loss()
            .and_then(|it| ELECTION.checked_sub(it));
        if let Some(rest) = rest
            && !self.node.leader().is_some_and(is_reachable)
        {
            let has_leader = |status: &Status| status.leader.is_some_and(is_reachable);
            self.node.wait_for_status(has_leader, rest).await.ok();
        }
    }

    /// Returns whether a response must pass [`review`](Self::review). For a read, `isolations` is
    /// their number at its start.
    pub(super) fn needs_review(&self, isolations: Option<u32>) -> bool {
        let engine = &self.gate.engine;
        engine.is_unchecked()
            || engine.is_isolated()
            || isolations.is_some_and(|it| it != engine.isolations())
    }

    /// Withholds the result of an isolated node. A request may have waited for the replay of the entry that isolates it.
    /// The result of a replay waits for its check.
    pub(super) async fn review(
        &self,
        mut response: ClientResponse,
        isolations: Option<u32>,
    ) -> ClientResponse {
        // A view may have read a faulty state that has been repaired since.
        if isolations.is_some_and(|it| it != self.gate.engine.isolations()) {
            response.answer = ClientAnswer::NotLeader;
        }
        let has_result = matches!(
            response.answer,
            ClientAnswer::Applied { .. } | ClientAnswer::Read { .. }
        );
        // No limit counts an answer while it waits here, and the client can repeat a query.
        if matches!(response.answer, ClientAnswer::Read { .. }) && self.gate.engine.is_unchecked() {
            response.answer = ClientAnswer::Busy;
        }
        if has_result && !self.operations.readiness.may_answer().await {
            response.answer = ClientAnswer::Unknown;
        }
        response
    }

    /// Returns the answer to a call that must not reach the node. After `NotLeader`, the client asks another node, or this
    /// one again.
    pub(super) async fn objection(&self, call: &ClientCall) -> Option<ClientAnswer> {
        let readiness = &self.operations.readiness;
        match call {
            _ if self.gate.is_closed() => Some(ClientAnswer::NotLeader),
            ClientCall::Command {
                client: SESSION, ..
            } => Some(ClientAnswer::Refused("the session 0 is reserved".into())),
            ClientCall::Command { command, .. }
                if command.len() > self.operations.longest_command =>
            {
                long_command(command, self.operations.longest_command)
                    .map(|why| ClientAnswer::Refused(why.into()))
            }
            ClientCall::Command { command, .. } => match self.gate.rules.addressed(command) {
                None => self.gate.check(command, readiness).await,
                Some(addressed) => Box::pin(self.check_addressed(addressed)).await,
            },
            ClientCall::Read {
                level: ReadLevel::Stale | ReadLevel::Session(_),
                ..
            } if readiness.check_local_reads().is_err() => Some(ClientAnswer::NotLeader),
            // The usual read makes no further future.
            ClientCall::Read { .. } if self.gate.engine.has_begun() => None,
            ClientCall::Open { .. } | ClientCall::Close { .. } if !self.gate.await_time().await => {
                Some(ClientAnswer::NotLeader)
            }
            ClientCall::Open { .. } => {
                let may_open = self.gate.begin().await && self.gate.settle_secret().await;
                (!may_open).then_some(ClientAnswer::NotLeader)
            }
            ClientCall::Read { .. } | ClientCall::Close { .. } => {
                (!self.gate.begin().await).then_some(ClientAnswer::NotLeader)
            }
        }
    }

    /// Returns the answer to such a command that must not be proposed. A service checks its own.
    async fn check_addressed(&self, addressed: Addressed) -> Option<ClientAnswer> {
        let gate = &self.gate;
        match addressed {
            Addressed::Fenced { command, .. } => {
                gate.check(&command, &self.operations.readiness).await
            }
            Addressed::Service(..) => {
                let may_propose = gate.await_time().await && gate.begin().await;
                (!may_propose).then_some(ClientAnswer::NotLeader)
            }
        }
    }

    /// Returns one word for a node in a message.
    pub(crate) fn label(&self, node: NodeId) -> String {
        self.operations.peers.wording.labels().word(node)
    }

    pub(crate) fn leads(&self) -> bool {
        self.node.leader() == Some(self.node.node())
    }

    /// Returns the kind of the [`hint`](Self::hint).
    pub(crate) fn failure_kind(&self) -> FailureKind {
        let kind = match self.outcome.get() {
            Some(outcome) => outcome.as_ref().err().map(FailureKind::from),
            None => self
                .operations
                .readiness
                .check_local_reads()
                .err()
                .map(Unready::kind),
        };
        kind.unwrap_or(FailureKind::Other)
    }

    /// Returns the probable reason why this node does not answer.
    pub(crate) fn hint(&self) -> String {
        let write_ms = self.node.metrics().disk_write_ms;
        match self.outcome.get() {
            Some(Ok(())) => "the server was shut down or dropped".into(),
            Some(Err(error)) => format!("the server has stopped: {error}"),
            None if self.node.metrics().disk_damaged == 1 => format!(
                "a file or the directory of this node is damaged or deleted; {}",
                self.operations.peers.hint()
            ),
            None if write_ms >= 1000 => {
                format!("the disk is slow: a write has taken {write_ms} ms")
            }
            None if lock(&self.gate.engine.queries).slow() > 0 => {
                format!("{STILL_RUNNING}; {}", self.operations.peers.hint())
            }
            None => match self.operations.readiness.check_local_reads() {
                Ok(()) => self.operations.peers.hint(),
                Err(why) => format!(
                    "node {}: {why}; {}",
                    self.label(self.node.node()),
                    self.operations.peers.hint()
                ),
            },
        }
    }

    /// Answers a query with bounded staleness, or the long poll of a watch. After `NotLeader`, the
    /// client asks another node.
    async fn read_recent(&self, asked: RecentQuery) -> ClientAnswer {
        let engine = &self.gate.engine;
        let isolations = Some(engine.isolations());
        if self.gate.is_closed() || !self.gate.begin().await {
            return ClientAnswer::NotLeader;
        }
        // Subscribe before the first read, so that no change falls between the two.
        let answer = match (asked.unless, self.gate.changes(&asked.query)) {
            (Some(unless), None) => self.poll_watch(&asked, unless).await,
            (_, changes) => self.read_changed(&asked, changes).await,
        };
        if self.needs_review(isolations) {
            return ClientAnswer::NotLeader;
        }
        answer
    }

    /// Returns the first answer that is new to the client, or `Busy` if `changes` brings none.
    async fn read_changed(
        &self,
        asked: &RecentQuery,
        mut changes: Option<BoxStream<'static, ()>>,
    ) -> ClientAnswer {
        let until = self.runtime.now() + LONG_POLL;
        loop {
            // A linearizable read sees all that the client has seen on other nodes.
            let has_seen = lock(&self.gate.engine.queries).committed >= asked.seen;
            let staleness = if has_seen {
                asked.max_staleness
            } else {
                Duration::ZERO
            };
            let read = self.node.read_within(asked.query.clone(), staleness);
            let Ok(ReadResponse { response, index }) = read.await else {
                return ClientAnswer::NotLeader;
            };
            let Some(changes) = changes
                .as_mut()
                .filter(|_| asked.unless == Some(digest(&response)))
            else {
                return ClientAnswer::Read { index, response };
            };
            let rest = until.since(self.runtime.now());
            if timeout(&self.runtime, rest, changes.next()).await != Ok(Some(())) {
                return ClientAnswer::Busy;
            }
        }
    }
}

const fn needs_leader(call: &ClientCall) -> bool {
    !matches!(
        call,
        ClientCall::Read {
            level: ReadLevel::Stale | ReadLevel::Session(_),
            ..
        }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::budget::FUTURE;

    fn future_size<T, A, F>(_: fn(&'static T, A) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn futures_fit_into_the_memory_that_is_counted_for_them() {
        let outer = future_size(Endpoint::answer);
        // Its connection adds the state of a watched call, and a task.
        assert!(outer + 512 <= FUTURE, "{outer}");
        assert!(future_size(Endpoint::read_recent) <= FUTURE);
        assert!(outer + future_size(Operations::answer) <= 2 * FUTURE);
    }

    #[test]
    fn the_future_of_a_command_stays_small() {
        // The listener adds about 230 bytes. From 1 KiB on, glibc allocates much more slowly.
        let size = future_size(Endpoint::answer);
        assert!(size <= 770, "{size}");
    }
}
