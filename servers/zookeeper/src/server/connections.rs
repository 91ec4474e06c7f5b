//! The table of this node's connections.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use bytes::{Bytes, BytesMut};
use synod_core::Instant;

use super::budget::{Budget, WAITS_PER_TIMEOUT};
use super::connection::{Connection, Context, Phase, event};
use super::lease::Lease;
use super::proposer::Proposer;
use super::reconfig::Stage;
use super::report::{AcceptError, CloseReason, Output, Statistics, Traffic};
use super::timers::{Timer, Timers};
use super::watches::Watches;
use crate::entry::{ConnectionId, Operation, Owner, Password};
use crate::planted::planted;
use crate::state::SessionInfo;
use crate::tree::Change;
use crate::wire::{ErrorCode, Permissions, Response};

/// All connections, with their watches and timers.
#[derive(Default, Debug)]
pub(super) struct Connections {
    pub(super) open: BTreeMap<ConnectionId, Box<Connection>>,
    pub(super) watches: Watches,
    pub(super) timers: Timers,
    pub(super) budget: Budget,
    /// The connections whose first request waits for a change of the members.
    pub(super) reconfigs: BTreeMap<ConnectionId, Stage>,
    /// Whether a local session has been opened since the last entry of this node.
    pub(super) has_local_sessions: bool,
    accepted: u64,
    by_address: BTreeMap<IpAddr, usize>,
    /// The connections whose clients wait until the lease is renewed.
    held: BTreeSet<ConnectionId>,
    outputs: VecDeque<Output>,
    /// The traffic of the connections that have closed.
    past_traffic: Traffic,
    expired_sessions: u64,
}

impl Connections {
    pub(super) fn accept(
        &mut self,
        peer: SocketAddr,
        password: Password,
        cx: Context<'_>,
    ) -> Result<ConnectionId, AcceptError> {
        let limit = cx.config.max_connections;
        if self.open.len() >= limit {
            return Err(AcceptError::TooManyConnections { limit });
        }
        let address = peer.ip();
        let limit = cx.config.max_connections_per_address;
        let count = self.by_address.entry(address).or_default();
        if *count >= limit {
            return Err(AcceptError::TooManyFromAddress { address, limit });
        }
        *count += 1;
        self.accepted += 1;
        let id = ConnectionId(self.accepted);
        let connection = Connection::new(id, peer, password, cx);
        self.open.insert(id, Box::new(connection));
        let timer = Timer::new(None, cx.config.handshake_timeout, cx.now);
        self.timers.set(id, timer);
        Ok(id)
    }

    /// Runs a step of a connection, if it is still open. Wakes the driver for its output, or closes
    /// the connection if the step fails.
    pub(super) fn update(
        &mut self,
        id: ConnectionId,
        step: impl FnOnce(&mut Connection, &mut Watches) -> Result<(), CloseReason>,
    ) {
        let Some(connection) = self.open.get_mut(&id) else {
            return;
        };
        if let Err(reason) = step(connection, &mut self.watches) {
            return self.close(id, reason);
        }
        self.budget.count(connection);
        wake(connection, &mut self.outputs);
        self.balance();
    }

    /// Enforces the budget, and gives the first waiting connection its turn if there is room. That
    /// connection's `receive` wakes the next one, so the driver serves small requests in between.
    pub(super) fn balance(&mut self) {
        self.budget.watch_bytes = self.budget.of_watches(self.watches.bytes);
        if self.budget.used_bytes() > self.budget.limit_bytes {
            self.close_largest();
        }
        if let Some((_, id)) = self.budget.waiting.first()
            && self.budget.has_room()
        {
            let first = self.open.get_mut(id).expect("closing ends a wait");
            wake(first, &mut self.outputs);
        }
    }

    /// Makes room if a client has waited too long for memory, and lets the paused ones try again.
    pub(super) fn end_long_waits(&mut self, now: Instant) {
        let first = self.budget.waiting.first();
        let mut is_overdue = first.is_some_and(|&(due, _)| due <= now) && !self.budget.has_room();
        for id in core::mem::take(&mut self.budget.paused) {
            if let Some(connection) = self.open.get_mut(&id) {
                is_overdue |= connection.active_at + connection.timeout / WAITS_PER_TIMEOUT <= now;
                wake(connection, &mut self.outputs);
            }
        }

        if is_overdue {
            self.close_largest();
        }
        self.balance();
    }

    /// Closes the connections that hold most, until nothing has to wait. Their sessions stay.
    fn close_largest(&mut self) {
        let watched = |it: &Connection| self.budget.of_watches(self.watches.bytes_of(it.id()));
        let held = |it: &Connection| it.held_bytes() + watched(it);
        let mut holders = BinaryHeap::from_iter(self.open.values().map(|it| (held(it), it.id())));
        while self.budget.is_half_used()
            && let Some((held_bytes @ 1.., id)) = holders.pop()
        {
            self.close(id, CloseReason::MemoryFull(held_bytes));
        }
    }

    /// Queues the events of the last transaction. A connection gets no event of a node that it may
    /// not read, and its one-shot watch is gone all the same.
    pub(super) fn notify(&mut self, changes: &[Change], cx: Context<'_>) {
        if self.watches.is_empty() {
            return;
        }
        for change in changes {
            let watchers = self.watches.fire(change.event, &change.path);
            if watchers.is_empty() {
                continue;
            }
            let mut frame = BytesMut::new();
            event(change.event, change.path.clone(), cx.state.zxid()).encode(&mut frame);
            for id in watchers {
                self.update(id, |connection, _| {
                    if connection
                        .sender
                        .caller
                        .may(Permissions::READ, change.acl())
                    {
                        connection.notify(&frame, cx.config)?;
                    }
                    Ok(())
                });
            }
        }
    }

    /// Takes the output of a connection. This is the only way out, so the check of the lease here
    /// covers all replies and events.
    pub(super) fn transmit(
        &mut self,
        id: ConnectionId,
        proposer: &Proposer,
        cx: Context<'_>,
    ) -> Option<Bytes> {
        let connection = self.open.get_mut(&id)?;
        connection.account.sending_bytes = 0;
        let may_speak = connection.session().is_none()
            || proposer.lease().holds(connection.timeout, cx.now)
            || planted!(cx.config, AnswersWithoutLease);
        let mut output = None;
        if may_speak {
            output = connection.take_output(cx.now);
        } else if connection.is_busy() {
            self.held.insert(id);
        }
        if let Phase::Closing(reason) = &connection.phase
            && output.is_none()
            && !connection.is_busy()
        {
            let reason = reason.clone();
            self.close(id, reason);
        } else if let Err(reason) = connection.answer_while_room(&mut self.watches, cx) {
            self.close(id, reason);
        } else {
            connection.needs_wake = false;
            self.budget.count(connection);
            // A request that waits for its turn may pass as a small one once the output has left.
            let may_pass = connection.account.waits_until.is_none() || output.is_some();
            if connection.is_blocked && may_pass && connection.takes_input(cx.config, proposer)
                || connection.is_blocked_by_client(cx.config)
            {
                wake(connection, &mut self.outputs);
            }
        }
        self.balance();
        output
    }

    pub(super) fn answer_reconfig(
        &mut self,
        id: ConnectionId,
        result: Result<Response, ErrorCode>,
        cx: Context<'_>,
    ) {
        self.reconfigs.remove(&id);
        self.update(id, |connection, watches| {
            connection.answer_logged(result, watches, cx)
        });
    }

    /// Ends the sessions of the read-only mode, so that their clients open real ones.
    pub(super) fn close_local(&mut self) {
        if core::mem::take(&mut self.has_local_sessions) {
            let local = self.open.values().filter(|it| it.is_read_only);
            for id in Vec::from_iter(local.map(|it| it.id())) {
                self.close(id, CloseReason::QuorumReturned);
            }
        }
    }

    /// Wakes the connections that have waited for a lease.
    pub(super) fn release_held(&mut self) {
        for id in core::mem::take(&mut self.held) {
            self.update(id, |_, _| Ok(()));
        }
    }

    pub(super) fn excuse(&mut self, lease: Lease, now: Instant) {
        let active_at = |id| self.open.get(&id).map(|it| it.active_at);
        self.timers.excuse(lease, now, active_at);
    }

    /// Closes the connections that have waited too long for a lease.
    pub(super) fn close_held(&mut self, lease: Lease, cx: Context<'_>) {
        for id in self.held.clone() {
            if lease.is_lost(self.open[&id].timeout, cx.now) {
                self.close(id, CloseReason::NoQuorum);
            }
        }
    }

    /// Closes the connections of all sessions that the log knows. That includes idle ones, whose
    /// clients may wait for an event.
    pub(super) fn close_logged(&mut self) {
        let logged = self.open.values().filter(|it| it.session().is_some());
        for id in Vec::from_iter(logged.map(|it| it.id())) {
            self.close(id, CloseReason::NoQuorum);
        }
    }

    /// Closes the connections of silent clients, and proposes the expiry of their sessions.
    pub(super) fn time_out(&mut self, proposer: &mut Proposer, cx: Context<'_>) {
        while let Some((id, mut timer)) = self.timers.pop_due(cx.now) {
            let connection = self.open.get(&id);
            if let Some(connection) = connection {
                timer.silence.heard(connection.active_at);
            }
            // The pings of this client wait behind its request.
            let awaits_turn = connection.is_some_and(|it| it.account.waits_until.is_some());
            if awaits_turn || self.reconfigs.contains_key(&id) {
                timer.silence.heard(cx.now);
            }
            let is_stalled = proposer.lease().stall(timer.timeout, cx.now).is_some();
            if cx.now < timer.due() {
                self.timers.set(id, timer);
            } else if timer.session.is_some() && is_stalled {
                // This node does not answer, so the client is right to be silent.
                self.timers.park(id, timer);
            } else if let Some((session, origin)) = timer.session.zip(proposer.origin()) {
                // The connection must not answer while the expiry is on its way.
                self.close(id, CloseReason::SessionExpired);
                let connection = id;
                proposer.push(&Operation::Expire(session, Owner { origin, connection }));
            } else if let Some(Phase::Closing(reason)) = connection.map(|it| &it.phase) {
                self.close(id, reason.clone());
            } else if connection.is_some_and(|it| it.is_read_only) {
                self.close(id, CloseReason::SessionExpired);
            } else {
                self.close(id, CloseReason::HandshakeTimeout(timer.timeout));
            }
        }
    }

    /// Closes a connection, and drops its output.
    pub(super) fn close(&mut self, id: ConnectionId, reason: CloseReason) {
        if self.remove(id) {
            self.outputs.push_back(Output::Close(id, reason));
        }
    }

    /// Closes all connections, and leaves the timing of their sessions to the leader.
    pub(super) fn reset(&mut self) {
        while let Some((&id, _)) = self.open.first_key_value() {
            self.close(id, CloseReason::Reset);
        }
        self.timers = Timers::default();
    }

    /// Forgets a connection, and returns whether it was open. Its session and its logged requests
    /// stay.
    pub(super) fn remove(&mut self, id: ConnectionId) -> bool {
        let Some(mut connection) = self.open.remove(&id) else {
            return false;
        };
        self.watches.remove_connection(id);
        self.budget.watch_bytes = self.budget.of_watches(self.watches.bytes);
        self.budget.buffered_bytes -= connection.account.counted_bytes;
        self.budget.end_wait(&mut connection);
        self.held.remove(&id);
        self.reconfigs.remove(&id);
        self.past_traffic.add(&connection.traffic);
        let address = connection.peer.ip();
        let count = self.by_address.get_mut(&address);
        let count = count.expect("every connection is counted");
        *count -= 1;
        if *count == 0 {
            self.by_address.remove(&address);
        }
        if let Some(mut timer) = self.timers.cancel(id)
            && timer.session.is_some()
        {
            timer.silence.heard(connection.active_at);
            self.timers.set(id, timer);
        }
        true
    }

    pub(super) fn report_expiry(&mut self, session: SessionInfo, ephemerals: u64) {
        self.expired_sessions += 1;
        self.outputs.push_back(Output::Expired {
            session,
            ephemerals,
        });
    }

    pub(super) fn has_output(&self) -> bool {
        !self.outputs.is_empty()
    }

    pub(super) fn poll(&mut self) -> Option<Output> {
        loop {
            let output = self.outputs.pop_front()?;
            let Output::Wake(id) = output else {
                return Some(output);
            };
            // The driver may have served the connection by itself since.
            if let Some(connection) = self.open.get_mut(&id)
                && core::mem::take(&mut connection.needs_wake)
            {
                return Some(output);
            }
        }
    }

    pub(super) fn statistics(&self, sessions: usize) -> Statistics {
        let mut statistics = Statistics {
            traffic: self.past_traffic,
            connections: self.open.len(),
            outstanding: 0,
            watches: self.watches.len(),
            watchers: self.watches.watchers(),
            watched_paths: self.watches.paths(),
            sessions,
            expired_sessions: self.expired_sessions,
            client_memory_bytes: self.budget.used_bytes(),
        };
        for connection in self.open.values().map(|it| it.info()) {
            statistics.traffic.add(&connection.traffic);
            statistics.outstanding += connection.outstanding;
        }
        statistics
    }

    pub(super) fn reset_statistics(&mut self) {
        self.past_traffic = Traffic::default();
        for connection in self.open.values_mut() {
            connection.traffic = Traffic::default();
        }
    }
}

fn wake(connection: &mut Connection, outputs: &mut VecDeque<Output>) {
    if !core::mem::replace(&mut connection.needs_wake, true) {
        outputs.push_back(Output::Wake(connection.id()));
    }
}
