//! A client that keeps its session as the Java client does.
//!
//! It pings after a third of its time-out, and leaves a server that is silent for two thirds. It
//! tries the nodes in turn, each for an equal share of the time-out. It resumes its session with
//! the last zxid that it has seen, and sets its watches again. It never repeats a request.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use synod_core::machine::Rng;
use synod_sim::Kind;
use synod_sim::trace::{What, Who};
use synod_zookeeper::CloseReason;
use synod_zookeeper::wire::{
    ConnectRequest, ConnectResponse, Reply, Request, Response, Xid, Zxid, take_frame,
};

use super::application::{Application, Pending};
use super::context::{ClientItem, Context, Item, Mishap, Segment, Socket, ensure};
use super::history::Change;
use super::oracle::Oracle;
use super::pipe::{Direction, Pipe};
use super::rules::{Bug, CONNECTIONS, MONOTONIC, ORDER};
use super::setup::{CLOSING, MILLI, MIN_TIMEOUT, Regime, nanos, one_of};

/// The number of pending requests at which the application waits.
const PIPELINE: usize = 30;

#[derive(Debug)]
pub(crate) struct Client {
    index: usize,
    rng: Rng,
    timeout: u64,
    /// Whether the client reaches only one node, and so shares its partitions.
    is_pinned: bool,
    /// The last socket, which may be closed.
    socket: Socket,
    connection: Option<Connection>,
    application: Option<Application>,
    last_zxid: Zxid,
    turns: u64,
    /// The end of a pause of the client's process.
    wakes_at: u64,
    /// Whether the client has written and closed its session after the end of all faults.
    pub(crate) is_done: bool,
}

#[derive(Debug)]
struct Connection {
    pipe: Pipe,
    input: BytesMut,
    pending: VecDeque<Pending>,
    last_xid: Xid,
    is_established: bool,
    /// Whether the client has asked for the end of its session.
    is_closing: bool,
    dialled: u64,
    last_sent: u64,
    last_heard: u64,
}

impl Client {
    pub(crate) fn start(cx: &mut Context<'_>, index: usize) -> Self {
        let mut rng = cx.stream(index as u64);
        let socket = Socket {
            client: index,
            node: rng.below(cx.size() as u64) as usize,
            number: 0,
        };
        let client = Self {
            index,
            timeout: nanos(MIN_TIMEOUT) * one_of(&mut rng, &[1, 1, 2]),
            is_pinned: Regime::of(cx.plan()) == Regime::Chaos && rng.chance(300_000),
            rng,
            socket,
            connection: None,
            application: None,
            last_zxid: Zxid::default(),
            turns: 0,
            wakes_at: 0,
            is_done: false,
        };
        client.later(cx, 0, ClientItem::Dial);
        client.later(cx, 0, ClientItem::Act);
        client
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>, item: ClientItem, oracle: &mut Oracle) {
        match item {
            _ if self.is_done => {}
            ClientItem::Dial => self.dial(cx),
            ClientItem::Act => self.act(cx, oracle),
            ClientItem::Idle(socket) | ClientItem::Arrived(socket, _)
                if socket != self.socket || self.connection.is_none() => {}
            ClientItem::Idle(_) => self.on_idle(cx, oracle),
            ClientItem::Arrived(_, Segment::Opened) => unreachable!("servers do not dial"),
            ClientItem::Arrived(_, Segment::Data(bytes)) => self.on_data(cx, &bytes, oracle),
            ClientItem::Arrived(_, Segment::Closed(reason)) => self.on_loss(cx, reason, oracle),
        }
    }

    /// Returns the node of this client if it holds the lock.
    pub(crate) fn node_of_holder(&self, oracle: &Oracle) -> Option<usize> {
        let session = self.application.as_ref()?.session;
        oracle
            .sessions
            .holds_lock(session)
            .then_some(self.socket.node)
    }

    fn dial(&mut self, cx: &mut Context<'_>) {
        if !self.is_pinned {
            self.socket.node = (self.socket.node + 1) % cx.size();
        }
        self.socket.number += 1;
        let mut request = ConnectRequest {
            last_zxid_seen: self.last_zxid,
            timeout_ms: (self.timeout / MILLI) as i32,
            ..ConnectRequest::default()
        };
        if let Some(application) = &self.application {
            request.session = application.session;
            if !cx.subject().has(Bug::PasswordForgotten) {
                request.password = application.password.clone();
            }
        }
        self.note(cx, || format!("dials {:?}: {request:?}", self.socket));
        let mut frame = BytesMut::new();
        request.encode(&mut frame);
        let mut pipe = Pipe::new(cx, self.socket, Direction::ToServer);
        pipe.send(cx, Segment::Opened);
        pipe.write(cx, frame.freeze());
        self.connection = Some(Connection {
            pipe,
            input: BytesMut::new(),
            pending: VecDeque::new(),
            last_xid: Xid(0),
            is_established: false,
            is_closing: false,
            dialled: cx.now(),
            last_sent: cx.now(),
            last_heard: cx.now(),
        });
        let patience = self.timeout / cx.size() as u64;
        self.later(cx, patience, ClientItem::Idle(self.socket));
    }

    fn on_idle(&mut self, cx: &mut Context<'_>, oracle: &mut Oracle) {
        let third = self.timeout / 3;
        let connection = self.connection.as_ref().unwrap();
        let give_up_at = connection.last_heard + 2 * third;
        if !connection.is_established || give_up_at <= cx.now() {
            return self.on_loss(cx, None, oracle);
        }
        let mut ping_at = connection.last_sent + third;
        if ping_at <= cx.now() {
            cx.mark("pings");
            self.send(cx, vec![Request::Ping], oracle);
            ping_at = cx.now() + third;
        }
        let delay = ping_at.min(give_up_at) - cx.now();
        self.later(cx, delay, ClientItem::Idle(self.socket));
    }

    /// Takes a turn of the application.
    fn act(&mut self, cx: &mut Context<'_>, oracle: &mut Oracle) {
        self.turns += 1;
        // Now and then only pings keep the session alive.
        let pause = if self.rng.chance(30_000) {
            self.rng.below(2 * self.timeout)
        } else {
            cx.plan().think.draw(&mut self.rng)
        };
        let pause = pause.min(CLOSING.saturating_sub(cx.now()).max(100 * MILLI));
        self.later(cx, pause, ClientItem::Act);
        let (Some(connection), Some(application)) = (&self.connection, &mut self.application)
        else {
            return;
        };
        if !connection.is_established || connection.is_closing {
            return;
        }
        if cx.now() >= CLOSING {
            let requests = vec![application.counter.write(), application.counter.read()];
            self.send(cx, requests, oracle);
            return self.close(cx, oracle);
        }
        if connection.pending.len() < PIPELINE
            && let Some(mut rng) = cx.strikes(Kind::Asked, (self.index, 0), self.turns, 1_000_000)
        {
            let count = one_of(&mut rng, &[1, 1, 2, 3, 5, 12]);
            let requests = (0..count).map(|_| application.draw_request(&mut rng, oracle));
            let requests = requests.collect();
            self.send(cx, requests, oracle);
        }
        if let Some(mut rng) = Mishap::Client.strikes(cx, self.index, self.turns) {
            self.suffer(cx, &mut rng, oracle);
        }
    }

    /// Ends the connection in the middle of its requests, and sometimes the session.
    fn suffer(&mut self, cx: &mut Context<'_>, rng: &mut Rng, oracle: &mut Oracle) {
        let fate = rng.below(10);
        if fate == 0 {
            return self.close(cx, oracle);
        }
        if fate >= 7 && Regime::of(cx.plan()) == Regime::Chaos {
            // Its handshake then races with the expiry.
            cx.strike("clients paused for about their time-out");
            self.wakes_at = cx.now() + self.timeout - 50 * MILLI + rng.below(200 * MILLI);
        }
        let mut connection = self.disconnect(cx, oracle);
        // Otherwise the server never learns that the connection has ended.
        if rng.chance(500_000) {
            connection.pipe.send(cx, Segment::Closed(None));
        }
        if fate <= 2 {
            cx.strike("clients killed");
            self.note(cx, || "dies, and starts again".into());
            let application = self.application.take().unwrap();
            oracle.sessions.abandon(cx, application.session);
        } else {
            cx.strike("sockets broken");
            self.note(cx, || "loses its connection".into());
        }
    }

    fn close(&mut self, cx: &mut Context<'_>, oracle: &mut Oracle) {
        self.send(cx, vec![Request::Close], oracle);
        self.connection.as_mut().unwrap().is_closing = true;
        let session = self.application.as_ref().unwrap().session;
        oracle.sessions.give_up(session);
    }

    fn send(&mut self, cx: &mut Context<'_>, requests: Vec<Request>, oracle: &Oracle) {
        self.note(cx, || format!("sends {requests:?}"));
        let connection = self.connection.as_mut().unwrap();
        let mut frames = BytesMut::new();
        for request in requests {
            connection.last_xid.0 += 1;
            let xid = match request {
                Request::Ping => Xid::PING,
                Request::SetWatches2 { .. } => Xid::SET_WATCHES,
                _ => connection.last_xid,
            };
            request.encode(xid, &mut frames);
            connection.pending.push_back(Pending {
                xid,
                request,
                sent: cx.now(),
                seen: oracle.seen,
            });
        }
        connection.last_sent = cx.now();
        connection.pipe.write(cx, frames.freeze());
    }

    fn on_data(&mut self, cx: &mut Context<'_>, bytes: &[u8], oracle: &mut Oracle) {
        let connection = self.connection.as_mut().unwrap();
        connection.input.extend_from_slice(bytes);
        while let Some(connection) = &mut self.connection
            && let Some(frame) = take_frame(&mut connection.input, usize::MAX).unwrap()
        {
            connection.last_heard = cx.now();
            if connection.is_established {
                self.on_frame(cx, frame, oracle);
            } else {
                self.on_handshake(cx, ConnectResponse::decode(frame).unwrap(), oracle);
            }
        }
    }

    fn on_handshake(&mut self, cx: &mut Context<'_>, answer: ConnectResponse, oracle: &mut Oracle) {
        self.note(cx, || format!("has the session {}", answer.session));
        if answer.timeout_ms == 0 {
            cx.mark("clients told of an expiry");
            let session = self.application.take().unwrap().session;
            oracle.sessions.on_verdict(cx, session);
            oracle.sessions.unlock(session);
            self.disconnect(cx, oracle);
            return;
        }
        if self.application.is_some() {
            cx.mark("sessions resumed");
        }
        let connection = self.connection.as_mut().unwrap();
        connection.is_established = true;
        let application = self
            .application
            .get_or_insert_with(|| Application::new(answer));
        let sessions = &mut oracle.sessions;
        sessions.on_answer(cx, application.session, connection.dialled);
        let restore = application.watches.restore(self.last_zxid, &oracle.history);
        let requests = vec![restore, application.counter.read()];
        self.send(cx, requests, oracle);
    }

    fn on_frame(&mut self, cx: &mut Context<'_>, frame: Bytes, oracle: &mut Oracle) {
        let connection = self.connection.as_mut().unwrap();
        let application = self.application.as_mut().unwrap();
        let next = connection.pending.front();
        let opcode_of = |xid| Some(next.filter(|it| it.xid == xid)?.request.opcode());
        let reply = Reply::decode(frame, opcode_of);
        cx.note(Who::Client(self.index), What::Client, || {
            format!("receives {reply:?}")
        });
        let Ok(reply) = reply else {
            ensure(cx, ORDER, false, &(reply, next));
            return self.on_loss(cx, None, oracle);
        };
        let zxid = reply.zxid;
        oracle.seen = oracle.seen.max(zxid);
        if let Ok(Response::Event(event)) = reply.result {
            let change = Change { zxid, event };
            return application.watches.on_event(cx, &change, &oracle.history);
        }
        cx.answered();
        cx.mix(zxid.0.cast_unsigned());
        let evidence = (&reply, self.last_zxid);
        ensure(cx, MONOTONIC, zxid >= self.last_zxid, &evidence);
        self.last_zxid = zxid;
        let answered = connection.pending.pop_front().unwrap();
        if answered.request == Request::Close {
            oracle.sessions.on_verdict(cx, application.session);
            self.is_done = answered.sent >= CLOSING;
            self.disconnect(cx, oracle);
            return;
        }
        let sessions = &mut oracle.sessions;
        sessions.on_answer(cx, application.session, answered.sent);
        application.on_reply(cx, &answered, &reply, &connection.pending, oracle);
    }

    /// Handles that the server has closed the connection for `reason`, has crashed, or is silent.
    fn on_loss(&mut self, cx: &mut Context<'_>, reason: Option<CloseReason>, oracle: &mut Oracle) {
        self.note(cx, || format!("leaves {:?}: {reason:?}", self.socket));
        let mut connection = self.disconnect(cx, oracle);
        connection.pipe.send(cx, Segment::Closed(None));
        let is_promised =
            connection.is_established && oracle.must_keep(cx, self.socket.node, connection.dialled);
        let is_slow = matches!(reason, Some(CloseReason::NotReading { .. }));
        ensure(
            cx,
            CONNECTIONS,
            !is_promised || is_slow,
            &(self.socket, reason),
        );
    }

    /// Gives up the connection and its pending requests, and dials again soon.
    fn disconnect(&mut self, cx: &mut Context<'_>, oracle: &mut Oracle) -> Connection {
        let connection = self.connection.take().unwrap();
        connection.pending.iter().for_each(|_| cx.gave_up());
        if connection.is_closing {
            let session = self.application.take().unwrap().session;
            oracle.sessions.abandon(cx, session);
        }
        if let Some(application) = &mut self.application {
            let requests = connection.pending.iter().map(|pending| &pending.request);
            application.counter.on_loss(requests);
        }
        let longest = one_of(&mut self.rng, &[MILLI, self.timeout / 20]);
        let pause = self.wakes_at.saturating_sub(cx.now()) + self.rng.below(longest);
        self.later(cx, pause, ClientItem::Dial);
        connection
    }

    fn later(&self, cx: &mut Context<'_>, delay: u64, item: ClientItem) {
        cx.later(delay, Item::Client(self.index, item));
    }

    fn note(&self, cx: &mut Context<'_>, text: impl FnOnce() -> String) {
        cx.note(Who::Client(self.index), What::Client, text);
    }
}
