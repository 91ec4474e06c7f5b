//! Requests of remote clients, answered by the node.

use core::future::poll_fn;
use core::pin::Pin;
use core::task::{Poll, ready};
use std::time::UNIX_EPOCH;

use bytes::BytesMut;
use synod_core::client::{ClientAnswer, ClientCall, ClientRequest, ClientResponse, RequestId};
use synod_core::session::{ClientId, SessionCommand, SessionResponse};
use synod_core::{Decode, Encode, LogIndex, ReadLevel, Refusal};
use synod_time::lockstep;

use super::request::{ProposeResult, Request};
use super::{Handle, Proposal, ProposeError, ProposeResponse, ReadError, ReadResponse, Reading};
use crate::mailbox::Cost;

/// The refusal of clients by a state machine without sessions.
const NO_SESSIONS: &str = "the state machine is not wrapped in `Sessions`: it has applied a client's \
                           request for a session as if it were one of its own commands";

/// The most bytes of an entry beside its command.
const HEADER_BYTES: usize = 40;

/// A call that was given to the node, or the reason why it was not.
enum Submitted {
    Read(Reading),
    Open(Proposal),
    Command(Proposal),
    Refused(&'static str),
}

impl Handle {
    /// Answers a client's request, for a node whose state machine is wrapped in
    /// [`Sessions`](synod_core::Sessions). Use any transport to bring the request here and the
    /// answer back.
    pub async fn serve(&self, request: ClientRequest) -> ClientResponse {
        if matches!(request.call, ClientCall::Open { .. }) && self.shared.sessions.lacks_time() {
            // In a new cluster, a session without a time would expire at its first command, and a retry
            // of that command would end as unknown. Any applied command shows this node the time.
            let (client, time) = (ClientId(LogIndex::START), 0);
            let close = Submitted::command(self, &SessionCommand::Close { client, time });
            let response = close.response(self, request.id, request.attempt).await;
            if !matches!(response.answer, ClientAnswer::Applied { .. }) {
                return response;
            }
        }
        // A read needs no time, which takes two clocks and a lock.
        let time = match request.call {
            ClientCall::Read { .. } => 0,
            ClientCall::Open { .. } | ClientCall::Command { .. } | ClientCall::Close { .. } => {
                self.session_time()
            }
        };
        self.serve_now(request, time).await
    }

    /// Returns the time that [`serve`](Self::serve) gives to a command now, in ms since the Unix
    /// epoch: the clock of this server, but at most the time of an applied command plus the time
    /// since this node has applied it.
    #[must_use]
    pub fn session_time(&self) -> u64 {
        let since = lockstep::system_time().duration_since(UNIX_EPOCH);
        let ms = since.map_or(0, |since| {
            u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
        });
        self.shared.sessions.limit(ms, self.shared.clock.now())
    }

    /// Lets [`session_time`](Self::session_time) reach `unix_ms`, which the clocks of a majority
    /// have passed. Without this, the time of sessions omits each outage of the cluster, and
    /// begins at the clock of the server that receives the first command.
    pub fn confirm_time(&self, unix_ms: u64) {
        let now = self.shared.clock.now();
        self.shared.sessions.confirm(unix_ms, now);
    }

    /// Answers a client's request as [`serve`](Self::serve) does, but refuses a command unless this
    /// node leads in `term` when the log receives it. Such a command is never forwarded.
    pub async fn serve_as_leader(&self, request: ClientRequest, term: u64) -> ClientResponse {
        if !matches!(request.call, ClientCall::Command { .. }) {
            return self.serve(request).await;
        }
        let command = request.call.into_command(self.session_time());
        let command = command.map(|it| it.to_bytes()).unwrap_or_default();
        let propose = |command, promise| Request::ProposeIn(term, command, promise);
        let answer = match self.propose_accepted(command, propose).await {
            Ok(ProposeResponse { index, response }) => ClientAnswer::Applied { index, response },
            Err(ProposeError::Refused(Refusal::NotLeader)) => ClientAnswer::Refused(
                format!("node {} no longer leads in term {term}", self.node.0).into(),
            ),
            Err(error) => write_failed(error),
        };
        respond(self, request.id, request.attempt, answer)
    }

    /// Answers a client's request as [`serve`](Self::serve) does, at the given time in ms since the
    /// Unix epoch. Idle sessions expire by this time. It is used as given, whereas
    /// [`serve`](Self::serve) protects sessions from a wrong clock of this server.
    pub async fn serve_at(&self, request: ClientRequest, unix_ms: u64) -> ClientResponse {
        self.serve_now(request, unix_ms).await
    }

    /// Queues a request. An `async fn` would keep copies of it while it waits.
    #[doc(hidden)]
    pub fn serve_now(
        &self,
        request: ClientRequest,
        unix_ms: u64,
    ) -> impl Future<Output = ClientResponse> + Unpin {
        let submitted = match request.call {
            ClientCall::Read { query, level } => Submitted::Read(self.read(query, level)),
            write => match write.into_command(unix_ms) {
                Some(command) => Submitted::command(self, &command),
                None => Submitted::Refused("a read is no command"),
            },
        };
        submitted.response(self, request.id, request.attempt)
    }

    /// Answers commands of open sessions as [`serve`](Self::serve) does, with one proposal.
    #[doc(hidden)]
    pub async fn serve_many(&self, commands: Vec<ClientRequest>) -> Vec<ClientResponse> {
        let time = self.session_time();
        let numbers = Vec::from_iter(commands.iter().map(|it| (it.id, it.attempt)));
        // One buffer has all entries.
        let mut buffer = BytesMut::with_capacity(
            commands
                .iter()
                .map(|it| it.call.payload_bytes() + HEADER_BYTES)
                .sum(),
        );
        let entries = commands.into_iter().map(|request| {
            let command = request.call.into_command(time);
            command.expect("a read is no command").encode(&mut buffer);
            buffer.split().freeze()
        });
        let results = self.propose_many_accepted(entries.collect()).await;

        let leader = self.leader();
        let respond = |((id, attempt), result)| ClientResponse {
            id,
            attempt,
            leader,
            answer: answer_command(self, result, false),
        };
        numbers.into_iter().zip(results).map(respond).collect()
    }

    /// Returns the index that a read at `level` must see. At [`ReadLevel::Linearizable`] it covers every write that any
    /// node acknowledged before the call, so this node has caught up when its
    /// [`Status::applied`](synod_core::Status::applied) reaches it. Its own commit index grows only with its log.
    ///
    /// **This does not wait for the state machine.** A read of its database right afterwards may be
    /// stale. Wait for the index first, as `synod::Server::ready` does.
    ///
    /// # Errors
    ///
    /// As for [`read`](Self::read).
    pub async fn read_index(&self, level: ReadLevel) -> Result<LogIndex, ReadError> {
        let request = |promise| Request::ReadIndex(level, promise);
        let answer = self.shared.inbox.ask(Cost::ONE, request);
        let answer = answer.map_err(|full| self.not_read(full))?;
        answer.await.ok_or(ReadError::Stopped)?
    }
}

fn respond(node: &Handle, id: RequestId, attempt: u32, answer: ClientAnswer) -> ClientResponse {
    ClientResponse {
        id,
        attempt,
        leader: node.leader(),
        answer,
    }
}

impl Submitted {
    fn command(node: &Handle, command: &SessionCommand) -> Self {
        if node.shared.sessions.are_absent() {
            return Self::Refused(NO_SESSIONS);
        }
        let proposal = node.propose_accepted(command.to_bytes(), Request::Propose);
        if matches!(command, SessionCommand::Open { .. }) {
            Self::Open(proposal)
        } else {
            Self::Command(proposal)
        }
    }

    fn response(
        mut self,
        node: &Handle,
        id: RequestId,
        attempt: u32,
    ) -> impl Future<Output = ClientResponse> + Unpin {
        poll_fn(move |cx| {
            let opens = matches!(self, Self::Open(_));
            let answer = match &mut self {
                Self::Read(reading) => match ready!(Pin::new(reading).poll(cx)) {
                    Ok(ReadResponse { index, response }) => ClientAnswer::Read { index, response },
                    Err(error) => read_failed(error),
                },
                Self::Open(proposal) | Self::Command(proposal) => {
                    answer_command(node, ready!(Pin::new(proposal).poll(cx)), opens)
                }
                Self::Refused(why) => ClientAnswer::Refused((*why).into()),
            };
            Poll::Ready(respond(node, id, attempt, answer))
        })
    }
}

fn answer_command(node: &Handle, result: ProposeResult, opens: bool) -> ClientAnswer {
    match result {
        Ok(ProposeResponse { response, .. })
            if opens && SessionResponse::decode_all(response.clone()).is_err() =>
        {
            // A client opens a session first, so this refuses all of its commands.
            node.shared.sessions.set_absent();
            ClientAnswer::Refused(NO_SESSIONS.into())
        }
        Ok(ProposeResponse { index, response }) => ClientAnswer::Applied { index, response },
        Err(error) => write_failed(error),
    }
}

fn write_failed(error: ProposeError) -> ClientAnswer {
    match error {
        ProposeError::Rejected(rejected) => rejected.refusal.into(),
        ProposeError::Refused(refusal) => refusal.into(),
        // The command has not taken effect, so the client may send it to the next leader.
        ProposeError::Displaced => ClientAnswer::NotLeader,
        ProposeError::Stopped => Refusal::Stopped.into(),
        ProposeError::Unknown => ClientAnswer::Unknown,
    }
}

fn read_failed(error: ReadError) -> ClientAnswer {
    match error {
        ReadError::Rejected(rejected) => rejected.refusal.into(),
        ReadError::Refused(refusal) => refusal.into(),
        ReadError::Stopped => Refusal::Stopped.into(),
        ReadError::Unknown => ClientAnswer::Unknown,
    }
}
