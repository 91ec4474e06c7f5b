//! The machine of one node.

mod budget;
mod connection;
mod connections;
mod effects;
mod handshake;
mod leader;
mod lease;
mod proposer;
mod reconfig;
mod report;
mod timers;
mod watches;

use core::net::SocketAddr;
use core::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::{DecodeError, Instant, LogIndex, NodeId};

use crate::config::Config;
use crate::entry::{ConnectionId, Operation, Password};
use crate::state::State;
use crate::wire::{SessionId, take_frame};
use connection::{Context, Phase};
use connections::Connections;
use effects::Observer;
use leader::Leader;
use proposer::Proposer;
pub use report::{AcceptError, CloseReason, ConnectionInfo, Output, Statistics, Traffic};

/// The logic of one ZooKeeper server, without sockets, log or clock.
///
/// Your code, the *driver*, connects the server to these three:
///
/// - **Sockets.** It calls [`accept`](Self::accept), then [`receive`](Self::receive) and
///   [`transmit`](Self::transmit) in turns, and [`disconnected`](Self::disconnected) if the client
///   leaves. An id that is not open is ignored.
/// - **A replicated log**, of any protocol. The driver proposes the entries that
///   [`poll`](Self::poll) returns, and gives the committed entries of all nodes to
///   [`apply`](Self::apply).
/// - **A monotonic clock.** It calls [`tick`](Self::tick) at the [`deadline`](Self::deadline).
///
/// # Memory
///
/// All connections share the memory that
/// [`client_memory_bytes`](crate::ConfigBuilder::client_memory_bytes) allows. If you set that
/// limit, watches count against it first. A watch takes about 60 bytes, and each watched path takes
/// 220 bytes plus its length.
///
/// The remaining memory holds input, unanswered requests, and output that the sockets have not
/// taken yet. The server acts on how much of it is in use:
///
/// - Below a half, the server keeps reading from a client that does not take its replies. Some
///   clients, such as kazoo, read only after they have sent all their requests.
/// - From three quarters on, large requests wait for their turn. A request is large if it needs
///   more than 64 KiB together with its reply, or more than a 1,024th of the memory that is not
///   taken by pending writes.
/// - When all is in use, the server closes the connections that hold the most, until less than a
///   half is in use. Their sessions stay. It does the same when a client has waited for memory for
///   a quarter of its session's time-out.
///
/// A message that needs more than an eighth of the remaining memory may make the server close
/// connections instead of delaying requests.
///
/// Requests also wait at the limits
/// [`connection_buffer_bytes`](crate::ConfigBuilder::connection_buffer_bytes) and
/// [`max_pending_bytes`](crate::ConfigBuilder::max_pending_bytes), which a single reply may exceed.
/// If the server takes no request of a session for its whole time-out, the session expires.
///
/// The server cannot postpone a read if the same connection has sent a write after it, because the
/// read must not see that write. So the server counts the estimated size of the reply in advance.
/// If such replies exceed four times `connection_buffer_bytes`, it closes the connection.
#[derive(Debug)]
pub struct Server {
    config: Config,
    state: State,
    proposer: Proposer,
    connections: Connections,
    leader: Option<Leader>,
    is_disk_full: bool,
    next_tick: Instant,
}

impl Server {
    /// Creates a node with an empty state. `nonce` must be random, and differ for each start.
    #[must_use]
    pub fn new(config: Config, node: NodeId, nonce: u64) -> Self {
        let mut server = Self {
            state: State::default(),
            proposer: Proposer::new(&config, node, nonce),
            connections: Connections::default(),
            leader: None,
            is_disk_full: false,
            next_tick: Instant::START,
            config,
        };
        server.connections.budget.limit_bytes = server.config.client_memory_bytes;
        server.connections.budget.counts_watches = server.config.is_client_memory_chosen;
        server.replace_state(State::default());
        server
    }

    /// Adds a connection. If its client opens a session, that session gets `password`, which must
    /// come from a cryptographic source of randomness.
    ///
    /// # Errors
    ///
    /// [`AcceptError`] if the node or the address has too many connections.
    pub fn accept(
        &mut self,
        peer: SocketAddr,
        password: [u8; 16],
        now: Instant,
    ) -> Result<ConnectionId, AcceptError> {
        let cx = Context::new(&self.config, &self.state, now);
        self.connections.accept(peer, Password(password), cx)
    }

    /// Gives a connection the identity `x509:subject`. Call it before the first
    /// [`receive`](Self::receive), if TLS has verified the client's certificate.
    ///
    /// `subject` has the form of RFC 2253. A subject of more than 1,024 bytes closes the
    /// connection.
    pub fn identify(&mut self, id: ConnectionId, subject: &str) {
        self.connections.update(id, |connection, _| {
            connection.identify(subject, &self.config)
        });
    }

    /// Removes whole frames from `input`, as far as the connection has room. Call
    /// [`transmit`](Self::transmit) afterwards.
    ///
    /// The driver must keep the rest of `input`. Returns whether it should read more from the
    /// socket, even during a write. If not, it waits for [`Output::Wake`] or [`Output::Close`].
    pub fn receive(&mut self, id: ConnectionId, input: &mut BytesMut, now: Instant) -> bool {
        let may_read = self.take_frames(id, input, now).unwrap_or_else(|reason| {
            self.connections.close(id, reason);
            false
        });
        self.connections.budget.proposed_bytes = self.proposer.pending_bytes();
        self.connections.balance();
        may_read
    }

    fn take_frames(
        &mut self,
        id: ConnectionId,
        input: &mut BytesMut,
        now: Instant,
    ) -> Result<bool, CloseReason> {
        let cx = Context::new(&self.config, &self.state, now);
        let proposer = &mut self.proposer;
        let Some(connection) = self.connections.open.get_mut(&id) else {
            return Ok(false);
        };
        let budget = &mut self.connections.budget;
        let has_turn = budget.has_turn(id);

        connection.is_blocked = loop {
            if !connection.takes_input(cx.config, proposer) {
                budget.end_wait(connection);
                // With no input left the driver goes on reading, and notices if the client leaves.
                break !input.is_empty();
            }
            if !has_turn && budget.defer(connection, input, cx) {
                break true;
            }
            budget.end_wait(connection);
            let Some(frame) = take_frame(input, cx.config.max_frame_bytes)? else {
                break false;
            };

            connection.account.reserved_bytes = 0;
            connection.account.consumed_bytes += size_of::<u32>() + frame.len();
            connection.active_at = now;
            connection.traffic.received += 1;
            if let Phase::Accepted(password) = connection.phase {
                let timers = &mut self.connections.timers;
                handshake::begin(connection, frame, password, proposer, timers, cx)?;
                self.connections.has_local_sessions |= connection.is_read_only;
            } else {
                let watches = &mut self.connections.watches;
                connection.submit(&frame, self.is_disk_full, proposer, watches, cx)?;
            }
        };
        budget.count_input(connection, input);

        // A client with one thread takes no reply until it has written its request. One with
        // little input may be merely slow, and its pause must not close other connections.
        let must_read_ahead = connection.is_blocked_by_client(cx.config);
        if must_read_ahead && input.len() > budget::SMALL_BYTES && budget.is_half_used() {
            budget.paused.insert(id);
            return Ok(false);
        }
        Ok(must_read_ahead || !connection.is_blocked)
    }

    /// Returns all output of a connection that may be sent now.
    ///
    /// Call it again when the socket has taken these bytes, until it returns `None`. Do not call it
    /// earlier: that is how the server learns that a client does not read.
    pub fn transmit(&mut self, id: ConnectionId, now: Instant) -> Option<Bytes> {
        let cx = Context::new(&self.config, &self.state, now);
        self.connections.transmit(id, &self.proposer, cx)
    }

    /// Forgets a connection whose socket has closed. Its session lasts until its time-out, and the
    /// writes that the server has taken from it still take effect, unless the session moves first.
    pub fn disconnected(&mut self, id: ConnectionId) {
        self.connections.remove(id);
    }

    /// Applies a committed entry of any node.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if no server of this version has proposed the entry. A part of it may have
    /// been applied, so stop the node.
    pub fn apply(
        &mut self,
        index: LogIndex,
        entry: &Bytes,
        now: Instant,
    ) -> Result<(), DecodeError> {
        let mut observer = Observer {
            proposer: &mut self.proposer,
            connections: &mut self.connections,
            leader: self.leader.as_mut(),
        };
        self.state.apply(index, entry, &mut |state, effect| {
            observer.observe(effect, Context::new(&self.config, state, now));
        })?;
        self.connections.budget.proposed_bytes = self.proposer.pending_bytes();
        self.connections.balance();

        // A batch that took long has granted a lease that is already old.
        self.keep_lease(now);
        Ok(())
    }

    /// Replaces the state with that of a snapshot, and returns the old one. A large state takes
    /// long to drop.
    ///
    /// This closes all connections, because their replies and events may be lost in the snapshot.
    /// Their clients resume their sessions.
    pub fn restore(&mut self, state: State, now: Instant) -> State {
        self.proposer.reset(&self.config);
        self.connections.reset();
        // The snapshot may contain batches that are later than the leader's timers.
        if let Some(leader) = &mut self.leader {
            *leader = Leader::new(&self.config, now);
        }
        self.replace_state(state)
    }

    fn replace_state(&mut self, state: State) -> State {
        let old = core::mem::replace(&mut self.state, state);
        #[cfg(feature = "planted")]
        {
            self.state.planted = self.config.planted;
        }
        old
    }

    /// Tells the server that the log has a new leader, a new term, or no leader. The server only
    /// compares `leader` with its own id. It proposes all unapplied entries again.
    pub fn leader_changed(&mut self, leader: Option<NodeId>, now: Instant) {
        let leads = leader == Some(self.proposer.node);
        self.leader = leads.then(|| Leader::new(&self.config, now));
        self.proposer.commit_timeout =
            leader.map_or(Duration::ZERO, |_| self.config.commit_timeout);
        if leader.is_some() {
            self.proposer.leader_changed();
        } else if self.config.has_read_only_mode {
            // An idle node has no entry that could become overdue.
            self.proposer.push_heartbeat();
        }
    }

    /// Tells the server that a proposal has failed, or that its outcome is unknown. It then
    /// proposes all unapplied entries again after 10 ms, and does not wait for its own time-out.
    pub fn proposal_failed(&mut self, now: Instant) {
        self.proposer.failed(now);
    }

    /// Tells the server that the log still works on one of its proposals, and will report the
    /// outcome. A [`tick`](Self::tick) with the same `now` then repeats entries only after
    /// [`proposal_failed`](Self::proposal_failed).
    ///
    /// This call is optional, and helps on slow networks. Without it, the server takes a slow
    /// proposal for a lost one, and its copies delay all later entries.
    pub fn proposal_pending(&mut self, now: Instant) {
        self.proposer.skip_retry(now);
    }

    /// Tells the server that it has applied every entry that was committed at the time `at`, which
    /// you can prove with a linearizable read that began at that time.
    ///
    /// This call is optional, and helps on slow disks. Each committed entry of this server lets it
    /// answer a session for a third of the session's time-out. Without this call, that period
    /// counts from the proposal of the entry, so a slow commit uses up a part of it.
    pub fn caught_up(&mut self, at: Instant) {
        self.proposer.uncommitted_at = self.proposer.uncommitted_at.max(at);
    }

    /// Sets whether the node refuses creates, setData and setACL, with
    /// [`NotReadOnly`](crate::wire::ErrorCode::NotReadOnly). The log must still take entries, so
    /// that sessions and deletes go on.
    ///
    /// For one second after such a refusal, no write of the connection takes effect. It may have
    /// been sent before the client saw the error, and would leave a hole in its sequence. A delete
    /// in that second closes the connection, so that the client repeats it on a new one.
    pub const fn set_disk_full(&mut self, is_full: bool) {
        self.is_disk_full = is_full;
    }

    /// Returns whether the server refuses new data, after [`set_disk_full`](Self::set_disk_full).
    #[must_use]
    pub const fn is_disk_full(&self) -> bool {
        self.is_disk_full
    }

    /// Proposes the expiry of a session of any node, if this node knows it.
    pub fn expire(&mut self, session: SessionId) {
        if let Some(owner) = self.state.sessions.owner(session) {
            self.proposer.push(&Operation::Expire(session, owner));
        }
    }

    /// Runs the timers: retries, heartbeats, the expiry of sessions, and sweeps.
    pub fn tick(&mut self, now: Instant) {
        self.proposer.tick(now);
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + self.config.tick_interval();
        let cx = Context::new(&self.config, &self.state, now);
        if self.proposer.is_overdue(self.proposer.timeout_cap, now) {
            self.connections.close_logged();
        }
        self.connections.close_held(self.proposer.lease(), cx);
        self.connections.time_out(&mut self.proposer, cx);
        self.connections.end_long_waits(now);
        if let Some(leader) = &mut self.leader {
            leader.tick(cx.config, cx.state, &mut self.proposer, now);
        }
        self.keep_lease(now);
    }

    /// Proposes a heartbeat in time for the shortest session that this node times. The leader times
    /// those of all nodes.
    fn keep_lease(&mut self, now: Instant) {
        let own = self.proposer.origin();
        let origins = self.state.sessions.origins();
        let timed = origins.filter(|&(origin, _)| self.leader.is_some() || Some(origin) == own);
        let shortest = timed.filter_map(|(_, row)| row.shortest_timeout()).min();
        let shortest = shortest.map(|it| it.duration().min(self.proposer.timeout_cap));
        if shortest.is_some_and(|it| self.proposer.lease().needs_heartbeat(it, now)) {
            self.proposer.push_heartbeat();
        }
    }

    /// Returns when to call [`tick`](Self::tick), or `None` while the server is idle. The deadline
    /// is at most 100 ms after the last tick, and may have passed.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let has_duties = self.leader.is_some()
            && (self.state.sessions.len() > 0 || self.state.tree().next_sweep().is_some());
        let has_timers = has_duties || !self.connections.timers.is_empty();
        let tick = has_timers.then_some(self.next_tick);
        tick.into_iter().chain(self.proposer.retry_at()).min()
    }

    /// Returns `false` if [`poll`](Self::poll) has nothing to do.
    #[must_use]
    pub fn has_output(&self) -> bool {
        let is_sweep_due = self.leader.as_ref().is_some_and(|it| it.is_sweep_due);
        self.proposer.has_output() || self.connections.has_output() || is_sweep_due
    }

    /// Returns the next action for the driver. Call it until it returns `None`, after each input or
    /// after several. The requests that have arrived until then share a batch.
    ///
    /// `unix_ms` is the wall time, which becomes the `ctime` and `mtime` of nodes.
    pub fn poll(&mut self, now: Instant, unix_ms: i64) -> Option<Output> {
        if let Some(leader) = &mut self.leader
            && core::mem::take(&mut leader.is_sweep_due)
            && self
                .state
                .tree()
                .next_sweep()
                .is_some_and(|due| due <= unix_ms)
        {
            self.proposer.push(&Operation::Sweep);
        }
        let entry = self.proposer.poll(&self.state, now, unix_ms);
        entry
            .map(Output::Propose)
            .or_else(|| self.connections.poll())
    }

    /// Returns whether the server has caught up with the log, and none of the entries that it has
    /// proposed is [overdue](crate::ConfigBuilder::commit_timeout).
    #[must_use]
    pub fn is_serving(&self, now: Instant) -> bool {
        let timeout = self.config.min_session_timeout;
        self.proposer.origin().is_some() && !self.proposer.is_overdue(timeout, now)
    }

    /// Returns whether the server is read-only now. With
    /// [`read_only_mode`](crate::ConfigBuilder::read_only_mode), a server becomes read-only when an
    /// entry that it has proposed is [overdue](crate::ConfigBuilder::commit_timeout) for a session
    /// with the shortest allowed time-out.
    ///
    /// A client that accepts stale reads then gets a session that only this server knows. Its
    /// writes and syncs get [`NotReadOnly`](crate::wire::ErrorCode::NotReadOnly), and its
    /// connection closes when the server applies an entry of its own again. A read-only server
    /// resumes no ordinary session, and refuses a client that has seen a later zxid than the server
    /// has.
    #[must_use]
    pub fn is_read_only(&self, now: Instant) -> bool {
        handshake::is_read_only(&self.proposer, &self.config, now)
    }

    /// Returns the settings.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the replicated state.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Returns the counters. This visits every connection.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        self.connections.statistics(self.state.sessions.len())
    }

    /// Sets the [`Traffic`] of the server and of each connection to zero.
    pub fn reset_statistics(&mut self) {
        self.connections.reset_statistics();
    }

    /// Returns the open connections, the oldest first.
    pub fn connections(&self) -> impl Iterator<Item = ConnectionInfo> {
        self.connections.open.values().map(|it| it.info())
    }

    /// Returns the path and the session of each watch on this node. A pair appears once for each
    /// kind of watch.
    pub fn watches(&self) -> impl Iterator<Item = (&str, SessionId)> {
        let watches = self.connections.watches.iter();
        watches.map(|(path, id)| (path, self.connections.open[&id].sender.session))
    }
}
