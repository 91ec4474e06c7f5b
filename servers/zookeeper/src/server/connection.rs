//! One connection: its requests in order, and its output.
//!
//! Requests wait in one queue. A logged request leaves it when its entry is applied. A local
//! request is executed when it is first in the queue, so it sees all earlier writes of the
//! connection and no later one. Replies and events go into one buffer at the moment of their cause,
//! so an event precedes every reply that shows the new state.

mod account;
mod local;
mod login;

use alloc::collections::VecDeque;
use core::net::SocketAddr;
use core::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::Instant;

use super::proposer::Proposer;
use super::report::{CloseReason, ConnectionInfo, Traffic};
use super::watches::Watches;
use crate::acl::sasl;
use crate::config::Config;
use crate::entry::{ConnectionId, Handshake, Password, Sender, Timeout};
use crate::planted::planted;
use crate::state::State;
use crate::wire::{ConnectResponse, ErrorCode, Reply, Request, Response, SessionId, Write, Xid};

pub(super) use local::event;

/// What a pending request costs beside its frame: its place in the queue, and a short reply.
const PENDING_BYTES: usize = 256;

/// How long no write of a connection takes effect after it has refused one for a full disk. The
/// client may have sent further writes before it saw the error, and they must not leave a hole.
const REFUSAL_SPAN: Duration = Duration::from_secs(1);

/// How much memory of its output and of its queue a connection keeps for later requests. Without a
/// limit, each idle connection would keep the memory of its longest burst.
const KEPT_OUTPUT_BYTES: usize = 8 << 10;
const KEPT_REQUESTS: usize = 64;

/// The inputs that every step of a connection reads.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) config: &'a Config,
    pub(super) state: &'a State,
    pub(super) now: Instant,
}

impl<'a> Context<'a> {
    pub(super) const fn new(config: &'a Config, state: &'a State, now: Instant) -> Self {
        Self { config, state, now }
    }
}

/// A connection of a client.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) peer: SocketAddr,
    accepted: Instant,
    pub(super) phase: Phase,
    /// The connection's id and identities, and its session after the handshake.
    pub(super) sender: Sender,
    /// Whether the session of `sender` is alive. Output then needs a lease.
    has_session: bool,
    /// Whether the session of `sender` is a local one, which the log does not know.
    pub(super) is_read_only: bool,
    sasl: sasl::Exchange,
    pub(super) timeout: Duration,
    /// The time of the last request, or of the last reply if that is later. The client counts its
    /// time-out from a reply.
    pub(super) active_at: Instant,
    queue: VecDeque<Pending>,
    /// The sum of the costs in the queue.
    queue_bytes: usize,
    /// The longest logged request since the queue was empty.
    longest_write_bytes: usize,
    /// Whether the last request in the queue must be answered before the next one is read.
    has_barrier: bool,
    refuses_writes_until: Instant,
    output: BytesMut,
    /// The part of `output` that is events.
    event_bytes: usize,
    /// Whether the driver holds input that the connection had no room for.
    pub(super) is_blocked: bool,
    /// Whether the driver must still be woken for this connection.
    pub(super) needs_wake: bool,
    pub(super) traffic: Traffic,
    pub(super) account: account::Account,
}

/// The stages of a connection, in order.
#[derive(Debug)]
pub(super) enum Phase {
    /// It waits for the first frame. The password is for the session that it may open.
    Accepted(Password),
    /// Its handshake is on the way through the log. The reply has the flag only if the request had.
    Connecting { read_only: Option<bool> },
    /// It serves a session.
    Open,
    /// It closes when its output is written.
    Closing(CloseReason),
}

/// A request without a reply.
#[derive(Debug)]
struct Pending {
    xid: Xid,
    received: Instant,
    cost_bytes: usize,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// The request is in a batch.
    Logged,
    /// The request needs only this node's state.
    Local(Request),
    /// The reply is known, and waits for its turn.
    Decided(Result<Response, ErrorCode>),
    /// The connection closes instead of a reply.
    Close(CloseReason),
}

impl Connection {
    pub(super) fn new(
        id: ConnectionId,
        peer: SocketAddr,
        password: Password,
        cx: Context<'_>,
    ) -> Self {
        Self {
            peer,
            accepted: cx.now,
            phase: Phase::Accepted(password),
            sender: Sender {
                session: SessionId::default(),
                connection: id,
                allows_ttl_nodes: cx.config.allows_ttl_nodes,
                allows_reconfig: cx.config.allows_reconfig,
                enforces_quotas: cx.config.enforces_quotas,
                caller: cx.config.caller(peer.ip()),
            },
            has_session: false,
            is_read_only: false,
            sasl: sasl::Exchange::new(password.0),
            timeout: cx.config.handshake_timeout,
            active_at: cx.now,
            queue: VecDeque::new(),
            queue_bytes: 0,
            longest_write_bytes: 0,
            has_barrier: false,
            refuses_writes_until: Instant::START,
            output: BytesMut::new(),
            event_bytes: 0,
            is_blocked: false,
            needs_wake: false,
            traffic: Traffic::default(),
            account: account::Account::default(),
        }
    }

    pub(super) const fn id(&self) -> ConnectionId {
        self.sender.connection
    }

    pub(super) fn session(&self) -> Option<SessionId> {
        self.has_session.then_some(self.sender.session)
    }

    pub(super) fn info(&self) -> ConnectionInfo {
        ConnectionInfo {
            peer: self.peer,
            accepted: self.accepted,
            session: (self.has_session || self.is_read_only).then_some(self.sender.session),
            timeout: self.timeout,
            outstanding: self.queue.len(),
            traffic: self.traffic,
        }
    }

    pub(super) fn become_connecting(&mut self, timeout: Duration, read_only: Option<bool>) {
        self.timeout = timeout;
        self.phase = Phase::Connecting { read_only };
    }

    /// Answers the handshake with its session.
    pub(super) fn become_open(&mut self, session: SessionId, handshake: &Handshake) {
        if self.answer_handshake(session, handshake.timeout.millis, handshake.password) {
            self.sender.session = session;
            self.has_session = true;
            self.phase = Phase::Open;
        }
    }

    /// Answers the handshake with a local session.
    pub(super) fn become_read_only(&mut self, id: SessionId, timeout: Timeout, password: Password) {
        self.answer_handshake(id, timeout.millis, password);
        self.sender.session = id;
        self.is_read_only = true;
        self.phase = Phase::Open;
    }

    /// Tells the client that the session that it asks for has expired.
    pub(super) fn deny(&mut self, reason: CloseReason) {
        self.answer_handshake(SessionId::default(), 0, Password([0; 16]));
        self.become_closing(reason);
    }

    fn answer_handshake(
        &mut self,
        session: SessionId,
        timeout_ms: i32,
        password: Password,
    ) -> bool {
        let Phase::Connecting { read_only } = self.phase else {
            return false;
        };
        let response = ConnectResponse {
            timeout_ms,
            session,
            password: Bytes::copy_from_slice(&password.0),
            read_only,
        };
        response.encode(&mut self.output);
        self.traffic.sent += 1;
        true
    }

    fn become_closing(&mut self, reason: CloseReason) {
        self.phase = Phase::Closing(reason);
    }

    /// Returns whether the connection takes another frame.
    ///
    /// A node that has too many pending writes still takes one request from each connection. That
    /// frame is in memory anyway, and busy clients could otherwise starve the pings of the others.
    pub(super) fn takes_input(&self, config: &Config, proposer: &Proposer) -> bool {
        match self.phase {
            Phase::Accepted(_) => true,
            Phase::Connecting { .. } | Phase::Closing(_) => false,
            Phase::Open => {
                let has_room = self.reply_bytes() < config.output_goal_bytes()
                    && self.owed_bytes() < config.connection_buffer_bytes;
                let may_queue =
                    || !self.has_barrier && proposer.pending_bytes() < config.max_pending_bytes;
                has_room && (self.queue.is_empty() || may_queue())
            }
        }
    }

    /// Takes a request, and answers it at once if no other is pending and it needs no log.
    pub(super) fn submit(
        &mut self,
        frame: &Bytes,
        is_disk_full: bool,
        proposer: &mut Proposer,
        watches: &mut Watches,
        cx: Context<'_>,
    ) -> Result<(), CloseReason> {
        let (xid, request) = Request::decode(frame.clone())?;
        let mut cost_bytes = PENDING_BYTES + frame.len();
        // These change the identities for later requests, end the connection, or wait for the
        // driver.
        self.has_barrier = matches!(
            request,
            Request::Auth { .. }
                | Request::Sasl(_)
                | Request::Close
                | Request::Unknown(_)
                | Request::Reconfig { .. }
        );
        // A connection that may not log has an empty queue, so `execute` refuses at once.
        let may_log = !self.is_read_only && cx.config.admits(&self.sender.caller);
        let writes = request.writes().filter(|_| may_log);
        let is_logged = writes.is_some()
            || may_log
                && matches!(
                    request,
                    Request::Sync { .. } | Request::Close | Request::Reconfig { .. }
                );
        let step = if let Some(refusal) =
            writes.and_then(|it| self.refuse(it, is_disk_full, cx.now))
        {
            refusal
        } else if is_logged {
            proposer.push_request(&self.sender, frame);
            self.account.logged_bytes += frame.len();
            self.longest_write_bytes = self.longest_write_bytes.max(frame.len());
            Step::Logged
        } else if self.queue.is_empty() {
            return self.answer_locally(xid, cx.now, request, watches, cx);
        } else if planted!(cx.config, ReadOvertakesWrite) && matches!(request, Request::Read(_)) {
            Step::Decided(self.execute(request, watches, cx)?)
        } else {
            let reply_bytes = self.estimate_reply(&request, frame.len(), cx.state.tree());
            // An estimate may be far too high, and must not close its connection.
            let share = cx.config.client_memory_bytes / 8;
            cost_bytes += reply_bytes.min(share.max(cx.config.connection_buffer_bytes));
            Step::Local(request)
        };
        self.queue_bytes += cost_bytes;
        self.queue.push_back(Pending {
            xid,
            received: cx.now,
            cost_bytes,
            step,
        });
        self.answer_while_room(watches, cx)
    }

    /// Returns the step that takes the place of writes which a full disk prevents.
    fn refuse(&mut self, writes: &[Write], is_disk_full: bool, now: Instant) -> Option<Step> {
        let adds_data = writes.iter().any(Write::adds_data);
        if is_disk_full && adds_data {
            self.refuses_writes_until = now + REFUSAL_SPAN;
        }
        if now >= self.refuses_writes_until {
            None
        } else if adds_data {
            Some(Step::Decided(Err(ErrorCode::NotReadOnly)))
        } else {
            // A delete may release a lock. Clients repeat it after the loss of their connection,
            // but not after an error.
            self.has_barrier = true;
            Some(Step::Close(CloseReason::DiskFull))
        }
    }

    /// Answers the local requests at the head of the queue, while the output has room. The others
    /// wait until the client has read.
    pub(super) fn answer_while_room(
        &mut self,
        watches: &mut Watches,
        cx: Context<'_>,
    ) -> Result<(), CloseReason> {
        while self.reply_bytes() < cx.config.output_goal_bytes() && self.is_local_next() {
            self.answer_next(watches, cx)?;
        }
        Ok(())
    }

    /// Answers all local requests at the head of the queue, because a later write of the connection
    /// is about to take effect. Their estimated replies were part of the connection's budget.
    pub(super) fn answer_before_write(
        &mut self,
        watches: &mut Watches,
        cx: Context<'_>,
    ) -> Result<(), CloseReason> {
        while self.is_local_next() {
            check_output(self.reply_bytes(), cx.config)?;
            self.answer_next(watches, cx)?;
        }
        Ok(())
    }

    /// Answers the logged request at the head of the queue, and the local requests after it.
    pub(super) fn answer_logged(
        &mut self,
        result: Result<Response, ErrorCode>,
        watches: &mut Watches,
        cx: Context<'_>,
    ) -> Result<(), CloseReason> {
        if matches!(result, Ok(Response::Close)) {
            self.has_session = false;
            self.become_closing(CloseReason::SessionClosed);
        }
        if let Some(Pending { xid, received, .. }) = self.pop() {
            let zxid = cx.state.zxid();
            self.reply(&Reply { xid, zxid, result }, received, cx.now);
        }
        self.answer_while_room(watches, cx)
    }

    fn is_local_next(&self) -> bool {
        self.queue.front().is_some_and(|next| match next.step {
            Step::Logged => false,
            Step::Local(_) | Step::Decided(_) | Step::Close(_) => true,
        })
    }

    fn answer_next(&mut self, watches: &mut Watches, cx: Context<'_>) -> Result<(), CloseReason> {
        let next = self.pop().expect("the caller has seen a request");
        let xid = next.xid;
        let zxid = cx.state.zxid();
        match next.step {
            Step::Logged => unreachable!("the caller has seen a local request"),
            Step::Local(request) => {
                self.answer_locally(xid, next.received, request, watches, cx)?
            }
            Step::Decided(result) => {
                self.reply(&Reply { xid, zxid, result }, next.received, cx.now)
            }
            Step::Close(reason) => self.become_closing(reason),
        }
        Ok(())
    }

    fn pop(&mut self) -> Option<Pending> {
        let pending = self.queue.pop_front()?;
        self.queue_bytes -= pending.cost_bytes;
        if matches!(pending.step, Step::Logged) {
            self.account.logged_bytes -= pending.cost_bytes - PENDING_BYTES;
        }
        if self.queue.is_empty() {
            self.longest_write_bytes = 0;
            self.queue.shrink_to(KEPT_REQUESTS);
        }
        Some(pending)
    }

    fn reply(&mut self, reply: &Reply, received: Instant, now: Instant) {
        reply.encode(&mut self.output);
        self.traffic.count_reply(now.since(received));
    }

    /// Queues the frame of an event.
    pub(super) fn notify(&mut self, event: &[u8], config: &Config) -> Result<(), CloseReason> {
        check_output(self.event_bytes, config)?;
        if matches!(self.phase, Phase::Open) {
            self.output.extend_from_slice(event);
            self.event_bytes += event.len();
            self.traffic.sent += 1;
        }
        Ok(())
    }

    /// Returns the part of the output that is replies. Events must not hold back requests: the
    /// session of a client that reads them slowly would expire with its pings unread.
    fn reply_bytes(&self) -> usize {
        self.output.len() - self.event_bytes
    }

    /// Returns the cost of the requests that are taken, until the driver has their replies.
    pub(super) fn owed_bytes(&self) -> usize {
        self.queue_bytes + self.reply_bytes()
    }

    /// Returns the memory that closing the connection would free, without its watches.
    pub(super) fn held_bytes(&self) -> usize {
        let with_driver = self.account.input_bytes + self.account.sending_bytes;
        with_driver + self.queue_bytes - self.account.logged_bytes + self.output_bytes()
    }

    /// Returns the memory of the output. The buffer grows by doubling, and an idle one is small.
    fn output_bytes(&self) -> usize {
        self.output.capacity().min(2 * self.output.len())
    }

    /// Returns whether input waits until the client takes its replies.
    pub(super) fn is_blocked_by_client(&self, config: &Config) -> bool {
        let is_sending = self.account.sending_bytes > 0;
        self.is_blocked && is_sending && self.reply_bytes() >= config.output_goal_bytes()
    }

    /// Returns whether the client waits for anything.
    pub(super) fn is_busy(&self) -> bool {
        !self.queue.is_empty() || !self.output.is_empty()
    }

    pub(super) fn take_output(&mut self, now: Instant) -> Option<Bytes> {
        if self.output.is_empty() {
            return None;
        }
        if self.reply_bytes() > 0 {
            self.active_at = now;
        }
        self.event_bytes = 0;
        self.account.sending_bytes = self.output_bytes();
        Some(if self.output.len() <= KEPT_OUTPUT_BYTES {
            self.output.split().freeze()
        } else {
            core::mem::take(&mut self.output).freeze()
        })
    }
}

/// Refuses to add to `queued_bytes` of output that could not wait for the client.
const fn check_output(queued_bytes: usize, config: &Config) -> Result<(), CloseReason> {
    let limit_bytes = config.max_output_bytes();
    if queued_bytes > limit_bytes {
        return Err(CloseReason::NotReading { limit_bytes });
    }
    Ok(())
}
