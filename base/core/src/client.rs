//! The client of a replicated service, as a machine. It finds the leader, retries requests, and has
//! each command applied at most once.

mod config;
mod flow;
mod pending;
mod wire;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use crate::machine::{Instant, LogIndex, NodeId, QueueMap, Wake, mix};
use crate::replicated_log::{ReadLevel, SessionToken};
use crate::session::ClientId;
pub use config::{ClientConfig, ClientConfigError};
use pending::{Job, Pending, Phase};
pub use wire::{ClientAnswer, ClientCall, ClientRequest, ClientResponse, Reason, RequestId};

/// A client of a service whose state machine is wrapped in [`Sessions`](crate::Sessions).
///
/// The client does no I/O and reads no clock. Its inputs are requests of the application, answers
/// of nodes, and the time; [`poll`](Self::poll) returns requests to nodes and results.
///
/// - Each command has a session and a sequence number, so a retry has no further effect, whichever
///   node it reaches. The client opens a session when it needs one, and another one after it has
///   expired. It uses only sessions that its own command has created, so a client that restarts
///   with an old seed never gets an answer from an earlier session.
/// - Each request has exactly one result: it is done, it has failed for certain, or it is
///   [`ClientError::Unknown`]. The last means that a command may have been sent and got no answer
///   before its deadline.
/// - Several requests may be in flight, in no particular order. If one command must follow another,
///   wait for the result of the first.
/// - A read at [`ReadLevel::Session`] sees everything that this client has seen before.
///
/// ```
/// use bytes::Bytes;
/// use core::time::Duration;
/// use synod_core::{Client, ClientConfig, Instant, NodeId};
/// use synod_core::client::{ClientCall, ClientOutput};
///
/// let mut client = Client::new(ClientConfig::new(vec![NodeId(1), NodeId(2)], 7))?;
/// let now = Instant::START;
/// client.submit(now, Bytes::from("put"), now + Duration::from_secs(5)).expect("room for one");
/// let Some(ClientOutput::Send { to, request }) = client.poll() else { panic!("asks a node") };
/// assert_eq!(to, NodeId(1));
/// assert!(matches!(request.call, ClientCall::Open { .. }), "a session comes first");
///
/// client.unreachable(now, NodeId(1));
/// assert!(matches!(client.poll(), Some(ClientOutput::Send { to: NodeId(2), .. })));
/// # Ok::<(), synod_core::client::ClientConfigError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Client {
    config: ClientConfig,
    leader: Option<NodeId>,
    /// The next node to ask while no leader is known.
    cursor: usize,
    /// How long a node is skipped after a time-out, and the node that is skipped until a time.
    skip: Duration,
    skipped: Option<(NodeId, Instant)>,
    session: Option<Session>,
    /// The number from which the nonces of sessions are derived.
    identity: u64,
    /// The number of sessions that were opened. Each needs a nonce of its own.
    opened: u64,
    opening: Option<RequestId>,
    requests: u64,
    /// Requests that were sent at least once.
    active: QueueMap<RequestId, Pending>,
    /// The number of reads in `active`.
    active_reads: u32,
    /// Commands that wait for a session, or for a free sequence number in it.
    commands: QueueMap<RequestId, Pending>,
    /// Reads that wait to be sent.
    reads: QueueMap<RequestId, Pending>,
    /// The deadline of each request in `commands` and `reads`, even if it is `NEVER`. The requests
    /// in `active` are few, so `tick` and `deadline` scan them.
    deadlines: BTreeSet<(Instant, RequestId)>,
    token: SessionToken,
    outputs: VecDeque<ClientOutput>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Session {
    client: ClientId,
    next: u64,
    /// The sequence numbers of commands without a result.
    open: QueueMap<u64, ()>,
}

impl Session {
    /// Returns the lowest sequence number whose response the client still needs.
    fn below(&self) -> u64 {
        self.open.first_key().unwrap_or(self.next)
    }

    /// Returns whether there is a session with a free sequence number. Numbers must not run too far
    /// ahead of the oldest command without a result, because the service keeps the responses from
    /// there on.
    fn has_room(session: Option<&Self>, config: &ClientConfig) -> bool {
        session.is_some_and(|it| it.next - it.below() < u64::from(config.in_flight))
    }
}

/// An action for the caller of [`Client::poll`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ClientOutput {
    /// Send this request. Then call [`Client::answer`] with the response, [`Client::unreachable`]
    /// if the connection breaks, or [`Client::undelivered`] if the request was never sent.
    Send {
        /// The node to send it to.
        to: NodeId,
        /// The request.
        request: ClientRequest,
    },
    /// A request is done.
    Done {
        /// The request.
        id: RequestId,
        /// The response of the state machine.
        response: Bytes,
        /// The index of the command in the log, or the index that the read has seen.
        index: LogIndex,
    },
    /// A request has failed.
    Failed {
        /// The request.
        id: RequestId,
        /// The error, which says whether the request had an effect.
        error: ClientError,
    },
}

/// The reason why a request failed. All reasons except [`Unknown`](Self::Unknown) say for certain
/// whether the command was applied.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The deadline has passed. The request has had no effect and will have none: it was never
    /// sent, or every attempt was refused, or it is a read.
    #[error("no answer before the deadline; it did not happen")]
    TimedOut,
    /// A command may or may not have been applied. It was sent, and no answer came before its
    /// deadline or before its session expired. It may still be applied, but at most once.
    #[error("it may or may not have happened")]
    Unknown,
    /// A command was applied once, but its response was no longer kept when it was retried.
    #[error("it happened, but its response is lost")]
    ResponseLost,
    /// The request had no effect and will have none, and a retry would not help.
    #[error("refused: {0}")]
    Refused(Reason),
}

impl ClientError {
    /// Returns whether the request may have taken effect, or may still.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Unknown | Self::ResponseLost => true,
            Self::TimedOut | Self::Refused(_) => false,
        }
    }
}

/// The client has too many requests. This one was not accepted.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[error("{limit} requests wait already")]
pub struct ClientFull {
    /// The refused command or query.
    pub payload: Bytes,
    /// The limit.
    pub limit: usize,
}

impl Client {
    /// Creates a client without a session. It opens one for the first command.
    ///
    /// # Errors
    ///
    /// [`ClientConfigError`] if the configuration is invalid.
    pub fn new(config: ClientConfig) -> Result<Self, ClientConfigError> {
        config.check()?;
        Ok(Self {
            identity: config.seed,
            config,
            leader: None,
            cursor: 0,
            skip: Duration::ZERO,
            skipped: None,
            session: None,
            opened: 0,
            opening: None,
            requests: 0,
            active: QueueMap::default(),
            active_reads: 0,
            commands: QueueMap::default(),
            reads: QueueMap::default(),
            deadlines: BTreeSet::new(),
            token: SessionToken::default(),
            outputs: VecDeque::new(),
        })
    }

    /// Adds a random number to the nonces of the sessions that this client opens, so that clients
    /// with equal seeds ask for different sessions. Without it they never share a session either,
    /// but a reused seed costs one more round trip. `synod-node` draws the number from the
    /// operating system.
    #[must_use]
    pub fn with_entropy(mut self, random: u64) -> Self {
        self.identity = mix(self.identity, random);
        self
    }

    /// Skips a node for `duration` after an attempt there has timed out. During an election, the
    /// other nodes still name a hung leader, and the client would wait there a second time, for
    /// twice as long. Default: no node is skipped.
    #[must_use]
    pub const fn skip_silent_nodes(mut self, duration: Duration) -> Self {
        self.skip = duration;
        self
    }

    /// Replaces the nodes of the service. The session and the requests under way continue.
    ///
    /// # Errors
    ///
    /// [`ClientConfigError`] if `nodes` is empty or has a node twice. The client is then unchanged.
    pub fn set_nodes(&mut self, nodes: Vec<NodeId>) -> Result<(), ClientConfigError> {
        let next = self.config.nodes[self.cursor];
        let config = ClientConfig {
            nodes,
            ..self.config
        };
        config.check()?;
        self.cursor = config
            .nodes
            .iter()
            .position(|node| *node == next)
            .unwrap_or(0);
        self.leader = self.leader.filter(|leader| config.nodes.contains(leader));
        self.config = config;
        Ok(())
    }

    /// Submits a command, which is applied at most once. The result comes from
    /// [`poll`](Self::poll), by `deadline` at the latest.
    ///
    /// # Errors
    ///
    /// [`ClientFull`] if too many requests wait.
    pub fn submit(
        &mut self,
        now: Instant,
        command: Bytes,
        deadline: Instant,
    ) -> Result<RequestId, ClientFull> {
        let number = None;
        self.accept(now, Job::Command { command, number }, deadline)
    }

    /// Submits a query. At [`ReadLevel::Session`], it sees what the holder of the token and this
    /// client have seen.
    ///
    /// # Errors
    ///
    /// [`ClientFull`] if too many requests wait.
    pub fn read(
        &mut self,
        now: Instant,
        query: Bytes,
        level: ReadLevel,
        deadline: Instant,
    ) -> Result<RequestId, ClientFull> {
        let level = match level {
            ReadLevel::Session(token) => ReadLevel::Session(token.max(self.token)),
            other => other,
        };
        self.accept(now, Job::Read { query, level }, deadline)
    }

    /// Handles the response of a node. Late and invalid responses are ignored.
    pub fn answer(&mut self, now: Instant, from: NodeId, response: ClientResponse) {
        self.take_answer(now, from, response);
        self.send_pending(now);
    }

    /// Records that the connection to a node is broken or cannot be opened. Requests that were sent
    /// to it may have arrived, but will get no answer.
    pub fn unreachable(&mut self, now: Instant, node: NodeId) {
        let sent = self
            .active
            .values()
            .filter(|pending| pending.is_sent_to(node));
        let unanswered: Vec<_> = sent.map(|pending| pending.id).collect();
        self.avoid(node);
        for id in unanswered {
            self.retry_in_doubt(now, id);
        }
        self.send_pending(now);
    }

    /// Records that this request was never sent to the node.
    pub fn undelivered(&mut self, now: Instant, to: NodeId, request: &ClientRequest) {
        let is_current = self
            .active
            .get(&request.id)
            .is_some_and(|pending| pending.attempts == request.attempt && pending.is_sent_to(to));
        self.avoid(to);
        if is_current {
            self.retry(now, request.id);
        }
        self.send_pending(now);
    }

    /// Handles all time-outs that are due. Calling it early or twice does nothing.
    pub fn tick(&mut self, now: Instant) {
        let has_passed = |(at, _): &(Instant, RequestId)| *at <= now && *at < Instant::NEVER;
        let queued = self.deadlines.iter().copied().take_while(has_passed);
        let active = self.active.values().map(|it| (it.deadline, it.id));
        let mut late = Vec::from_iter(queued.chain(active.filter(has_passed)));
        late.sort_unstable();
        for (_, id) in late {
            self.give_up(id);
        }
        let due = self.active.values();
        let due = due.filter(|pending| pending.due().is_some_and(|due| due <= now));
        let due: Vec<_> = due.map(|pending| (pending.id, pending.phase)).collect();
        for (id, phase) in due {
            match phase {
                Phase::Sent { to, .. } => {
                    if let Some(pending) = self.active.get_mut(&id) {
                        pending.timeouts += 1;
                    }
                    self.skipped = Some((to, now + self.skip));
                    self.avoid(to);
                    self.retry_in_doubt(now, id);
                }
                Phase::Queued | Phase::Paused { .. } => self.send(now, id),
            }
        }
        self.send_pending(now);
    }

    /// Returns when [`tick`](Self::tick) must be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Wake> {
        let mut first = self.deadlines.first().map_or(Instant::NEVER, |(at, _)| *at);
        let due = self.active.values().filter_map(|pending| {
            first = first.min(pending.deadline);
            pending.due()
        });
        let due = due.min();
        let deadline = (first < Instant::NEVER).then_some(Wake {
            at: first,
            why: "a request's deadline",
        });
        let due = due.map(|at| Wake {
            at,
            why: "another attempt",
        });
        Wake::earlier(due, deadline)
    }

    /// Returns the next action, or `None` until the next input.
    pub fn poll(&mut self) -> Option<ClientOutput> {
        self.outputs.pop_front()
    }

    /// Closes the session, so that the service need not keep it until it expires. Does nothing and
    /// returns `false` if there is no session or a command has no result yet. A later command opens
    /// another session.
    pub fn close(&mut self) -> bool {
        let idle = self.commands.is_empty() && self.active.values().all(Pending::is_read);
        if !idle {
            return false;
        }
        let Some(session) = self.session.take() else {
            return false;
        };
        self.requests += 1;
        let client = session.client;
        let request = ClientRequest {
            id: RequestId(self.requests),
            attempt: 1,
            call: ClientCall::Close { client },
        };
        let to = self.next_node();
        self.outputs.push_back(ClientOutput::Send { to, request });
        true
    }

    /// Returns a token for what this client has seen. A read of another client with this token, at
    /// [`ReadLevel::Session`], sees the same.
    #[must_use]
    pub const fn token(&self) -> SessionToken {
        self.token
    }

    /// Returns the leader, if this client knows it.
    #[must_use]
    pub const fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// Returns the current session, if one is open.
    #[must_use]
    pub fn session(&self) -> Option<ClientId> {
        self.session.as_ref().map(|session| session.client)
    }

    /// Returns the number of requests without a result.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        let internal = usize::from(self.opening.is_some());
        self.active.len() - internal + self.commands.len() + self.reads.len()
    }

    /// Sends a new request, or queues it. Each input ends with `send_pending`, so no earlier
    /// request waits while there is room.
    fn accept(
        &mut self,
        now: Instant,
        job: Job,
        deadline: Instant,
    ) -> Result<RequestId, ClientFull> {
        let limit = self.config.capacity;
        if self.outstanding() >= limit
            && let Job::Command {
                command: payload, ..
            }
            | Job::Read { query: payload, .. } = &job
        {
            let payload = payload.clone();
            return Err(ClientFull { payload, limit });
        }
        self.requests += 1;
        let id = RequestId(self.requests);
        let pending = Pending::new(id, job, deadline);
        let may_start = if pending.is_read() {
            self.active_reads < self.config.in_flight
        } else {
            Session::has_room(self.session.as_ref(), &self.config)
        };
        if may_start {
            self.start(now, pending);
        } else {
            self.enqueue(pending);
            self.send_pending(now);
        }
        Ok(id)
    }

    fn enqueue(&mut self, pending: Pending) {
        self.deadlines.insert((pending.deadline, pending.id));
        let queue = if pending.is_read() {
            &mut self.reads
        } else {
            &mut self.commands
        };
        queue.insert(pending.id, pending);
    }

    /// Stops asking a node that did not help: it is not taken for the leader, and another node is
    /// next.
    fn avoid(&mut self, node: NodeId) {
        if self.leader == Some(node) {
            self.leader = None;
        }
        if self.config.nodes[self.cursor] == node {
            self.cursor = (self.cursor + 1) % self.config.nodes.len();
        }
    }

    /// Returns the leader or, if it is unknown, the next node to ask.
    fn next_node(&self) -> NodeId {
        self.leader.unwrap_or(self.config.nodes[self.cursor])
    }
}
