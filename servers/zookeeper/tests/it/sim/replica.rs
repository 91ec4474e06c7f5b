//! The driver of one server, between its sockets and its log.
//!
//! It calls the server only when the contract demands it, so a missing wake-up or deadline stalls a
//! client.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use synod_core::replicated_log::{
    Committed, EntryKind, LogCommand, LogDisposition, LogRecord, SnapshotMeta, SnapshotSource,
};
use synod_core::{Chunks, LogIndex, NodeId};
use synod_sim::trace::{What, Who};
use synod_zookeeper::{CloseReason, ConnectionId, Output, Server, State};

use super::context::{Context, Item, Mishap, Segment, ServerItem, Socket, ensure};
use super::history::{History, PEER, WITNESS};
use super::pipe::{Direction, Pipe};
use super::rules::{Bug, COURTESY, EPHEMERALS, REPLICAS};
use super::setup::{LONGEST_FAULT, MILLI, SECOND, nanos, one_of};

/// One start of a server.
pub(crate) struct Replica {
    node: usize,
    pub(crate) server: Server,
    ids: BTreeMap<Socket, ConnectionId>,
    connections: BTreeMap<ConnectionId, Connection>,
    work: Vec<Work>,
    pub(crate) applied: LogIndex,
    /// Whether a snapshot was replaced before its restore. The log then reports the new one.
    awaits_restore: bool,
    /// The index of the last snapshot, or `None` while one is written.
    snapshot: Option<LogIndex>,
    tick_at: Option<u64>,
    /// The number of opportunities for a mishap, unique over all starts.
    steps: u64,
}

/// The work that the log has for the state machine.
pub(crate) enum Work {
    Apply(Committed),
    Restore(SnapshotMeta),
}

struct Connection {
    pipe: Pipe,
    input: BytesMut,
    takes_input: bool,
    is_writing: bool,
}

impl Replica {
    pub(crate) fn start(cx: &mut Context<'_>, node: usize, history: &History) -> Self {
        let config = cx.subject().draw_config(cx.rng_of(node));
        let mut server = Server::new(config, cx.id(node), cx.rng_of(node).next_u64());
        server.restore(history.state_at(LogIndex::START).clone(), cx.local(node));
        Self {
            node,
            server,
            ids: BTreeMap::new(),
            connections: BTreeMap::new(),
            work: Vec::new(),
            applied: LogIndex::START,
            awaits_restore: false,
            snapshot: Some(LogIndex::START),
            tick_at: None,
            steps: cx.life(node) << 16,
        }
    }

    /// Ends the process. Its clients notice at once, unless the machine has lost its power.
    pub(crate) fn crash(self, cx: &mut Context<'_>) {
        if cx.rng_of(self.node).chance(500_000) {
            for mut connection in self.connections.into_values() {
                connection.pipe.send(cx, Segment::Closed(None));
            }
        }
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>, item: ServerItem, history: &History) {
        match item {
            ServerItem::Tick(at) if self.tick_at == Some(at) => {
                self.tick_at = None;
                self.server.tick(cx.local(self.node));
            }
            ServerItem::Tick(_) => return,
            ServerItem::Apply => self.work_off(cx, history),
            ServerItem::Propose(entry) => self.propose_now(cx, entry),
            ServerItem::SnapshotStored(meta) => {
                self.snapshot = Some(meta.index());
                cx.call(self.node, LogCommand::Compact(meta));
            }
            ServerItem::Arrived(socket, segment) => self.on_segment(cx, socket, segment),
            ServerItem::Written(socket) => {
                if let Some(&id) = self.ids.get(&socket) {
                    self.connections.get_mut(&id).unwrap().is_writing = false;
                    self.transmit(cx, id);
                }
            }
        }
        self.drive(cx);
    }

    pub(crate) fn on_leader(&mut self, cx: &mut Context<'_>, leader: Option<NodeId>) {
        self.note(cx, || format!("has the leader {leader:?}"));
        let now = cx.local(self.node);
        if cx.subject().has(Bug::ResetAtElection) {
            self.server.restore(self.server.state().clone(), now);
        }
        let hides = cx.subject().has(Bug::NeverLeads);
        let leader = leader.map(|id| if hides { WITNESS } else { id });
        self.server.leader_changed(leader, now);
        self.drive(cx);
    }

    pub(crate) fn on_proposal_failed(&mut self, cx: &mut Context<'_>) {
        self.server.proposal_failed(cx.local(self.node));
        self.drive(cx);
    }

    /// Carries out the outputs of the server, and sets its timer.
    pub(crate) fn drive(&mut self, cx: &mut Context<'_>) {
        let now = cx.local(self.node);
        // The wall clocks of the nodes are minutes apart.
        let unix_ms = (now.as_nanos() / MILLI).cast_signed();
        while self.server.has_output()
            && let Some(output) = self.server.poll(now, unix_ms)
        {
            match output {
                Output::Propose(entry) => self.propose(cx, entry),
                Output::Wake(id) => self.exchange(cx, id),
                Output::Close(id, reason) => self.close(cx, id, reason),
                Output::Expired { .. } => {}
            }
        }
        let Some(deadline) = self.server.deadline() else {
            return;
        };
        // Rounding up outlasts the drift of the clock after a few tries.
        let at = (cx.now() + nanos(deadline.since(now)) + 1).next_multiple_of(MILLI);
        if self.tick_at.is_none_or(|set| at < set) {
            self.tick_at = Some(at);
            self.later(cx, at - cx.now(), ServerItem::Tick(at));
        }
    }

    fn on_segment(&mut self, cx: &mut Context<'_>, socket: Socket, segment: Segment) {
        match (segment, self.ids.get(&socket)) {
            (Segment::Opened, _) => self.accept(cx, socket),
            (Segment::Data(bytes), Some(&id)) => {
                let connection = self.connections.get_mut(&id).unwrap();
                connection.input.extend_from_slice(&bytes);
                if connection.takes_input {
                    self.exchange(cx, id);
                }
            }
            (Segment::Closed(_), Some(&id)) => {
                if cx.subject().has(Bug::ExpiryAtDisconnect) {
                    // Both list the connections in the order of their ids.
                    let position = self.connections.range(..id).count();
                    let info = self.server.connections().nth(position);
                    if let Some(session) = info.and_then(|info| info.session) {
                        self.server.expire(session);
                    }
                }
                self.ids.remove(&socket);
                self.connections.remove(&id);
                self.server.disconnected(id);
            }
            (Segment::Data(_) | Segment::Closed(_), None) => {}
        }
    }

    fn accept(&mut self, cx: &mut Context<'_>, socket: Socket) {
        let password = u128::from(cx.rng_of(self.node).next_u64()).to_le_bytes();
        let mut pipe = Pipe::new(cx, socket, Direction::ToClient);
        let Ok(id) = self.server.accept(PEER, password, cx.local(self.node)) else {
            pipe.send(cx, Segment::Closed(None));
            return;
        };
        let connection = Connection {
            pipe,
            input: BytesMut::new(),
            takes_input: true,
            is_writing: false,
        };
        self.ids.insert(socket, id);
        self.connections.insert(id, connection);
    }

    fn exchange(&mut self, cx: &mut Context<'_>, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let now = cx.local(self.node);
        connection.takes_input = self.server.receive(id, &mut connection.input, now);
        if !connection.takes_input {
            cx.mark("connections not read for a while");
            if cx.subject().has(Bug::InputDropped) {
                connection.input.clear();
            }
        }
        self.transmit(cx, id);
    }

    fn transmit(&mut self, cx: &mut Context<'_>, id: ConnectionId) {
        let connection = self.connections.get_mut(&id).unwrap();
        let socket = connection.pipe.socket;
        while !connection.is_writing
            && let Some(bytes) = self.server.transmit(id, cx.local(self.node))
        {
            // Every third client reads slowly.
            if socket.client % 3 == 2 {
                let pause = cx.rng_of(self.node).below(50 * MILLI);
                connection.pipe.delay(cx, pause);
            }
            let delay = connection.pipe.write(cx, bytes);
            if delay > 5 * MILLI {
                connection.is_writing = true;
                return self.later(cx, delay, ServerItem::Written(socket));
            }
        }
    }

    fn close(&mut self, cx: &mut Context<'_>, id: ConnectionId, reason: CloseReason) {
        let Some(Connection { mut pipe, .. }) = self.connections.remove(&id) else {
            return;
        };
        self.ids.remove(&pipe.socket);
        self.note(cx, || format!("closes {:?}: {reason}", pipe.socket));
        cx.mark(match reason {
            CloseReason::NoQuorum => "closed: no quorum",
            CloseReason::NotReading { .. } => "closed: not reading",
            CloseReason::Reset => "closed: reset",
            CloseReason::SessionExpired => "closed: session expired",
            CloseReason::SessionMoved => "closed: session moved",
            _ => "closed: other reasons",
        });
        let is_fair = reason.fault().is_none() || matches!(reason, CloseReason::NotReading { .. });
        ensure(cx, COURTESY, is_fair, &(pipe.socket, &reason));
        pipe.send(cx, Segment::Closed(Some(reason)));
    }

    fn propose(&mut self, cx: &mut Context<'_>, entry: Bytes) {
        self.steps += 1;
        let Some(mut rng) = Mishap::Proposal.strikes(cx, self.node, self.steps) else {
            return self.propose_now(cx, entry);
        };
        let copies = rng.below(3);
        cx.strike(["proposals lost", "proposals delayed", "proposals repeated"][copies as usize]);
        for _ in 0..copies {
            let longest = one_of(&mut rng, &[10 * MILLI, 100 * MILLI, SECOND]);
            self.later(cx, rng.below(longest), ServerItem::Propose(entry.clone()));
        }
    }

    fn propose_now(&mut self, cx: &mut Context<'_>, entry: Bytes) {
        if cx.call(self.node, LogCommand::Propose(entry)) != Some(true) {
            self.server.proposal_failed(cx.local(self.node));
        }
    }

    /// Queues work for the state machine, which runs later than the log.
    pub(crate) fn push(&mut self, cx: &mut Context<'_>, work: Work) {
        self.work.push(work);
        if self.work.len() > 1 {
            return;
        }
        let usual = cx.plan().machine.apply;
        let mut delay = usual.draw(cx.rng_of(self.node));
        self.steps += 1;
        if let Some(mut rng) = Mishap::Lag.strikes(cx, self.node, self.steps) {
            cx.strike("state machines stalled");
            let longest = one_of(&mut rng, &[300 * MILLI, 300 * MILLI, LONGEST_FAULT]);
            delay = rng.below(longest);
        }
        self.later(cx, delay, ServerItem::Apply);
    }

    fn work_off(&mut self, cx: &mut Context<'_>, history: &History) {
        for work in std::mem::take(&mut self.work) {
            match work {
                Work::Apply(_) if self.awaits_restore => {}
                Work::Apply(committed) => self.apply(cx, &committed, history),
                Work::Restore(meta) => self.restore(cx, &meta),
            }
        }
        let zxid = self.server.state().zxid();
        self.note(cx, || format!("has applied {}, zxid {zxid}", self.applied));
        if self.awaits_restore {
            return;
        }
        cx.call(self.node, LogCommand::Applied(self.applied));
        let every = cx.plan().machine.snapshot_every;
        if (self.snapshot).is_some_and(|last| self.applied.since(last) >= every) {
            self.take_snapshot(cx, history);
        }
    }

    fn apply(&mut self, cx: &mut Context<'_>, committed: &Committed, history: &History) {
        for (index, kind, entry, _) in committed.iter() {
            self.applied = index;
            if kind != EntryKind::Command {
                continue;
            }
            let earlier = self.server.state().zxid();
            let now = cx.local(self.node);
            self.server.apply(index, entry, now).unwrap();
            let state = self.server.state();
            let is_equal = state.zxid() == history.state_at(index).zxid();
            ensure(cx, REPLICAS, is_equal, &(self.node, index));
            if state.zxid() != earlier {
                check_ephemerals(cx, state);
            }
        }
    }

    fn restore(&mut self, cx: &mut Context<'_>, meta: &SnapshotMeta) {
        let disk = &cx.stored(self.node).image;
        self.awaits_restore = disk.snapshot() != Some(meta);
        if self.awaits_restore {
            return;
        }
        let chunks = Chunks::from(disk.snapshot_contents().unwrap());
        let state = State::from_snapshot(chunks).unwrap();
        check_ephemerals(cx, &state);
        if !cx.subject().has(Bug::SnapshotIgnored) {
            self.server.restore(state, cx.local(self.node));
        }
        self.applied = meta.index();
        cx.mark("snapshots restored");
    }

    fn take_snapshot(&mut self, cx: &mut Context<'_>, history: &History) {
        let log = cx.machine(self.node).unwrap();
        let Some(mut meta) = log.describe(self.applied) else {
            return;
        };
        let chunk = self.compared_snapshot(cx, history);
        meta.size = chunk.len() as u64;
        let stage = LogRecord::Stage {
            lane: SnapshotSource::Taken,
            id: meta.id,
            offset: 0,
            chunk,
        };
        let activate = LogRecord::Activate {
            meta: meta.clone(),
            log: LogDisposition::Keep,
        };
        self.snapshot = None;
        let stored = Item::Server(self.node, ServerItem::SnapshotStored(meta));
        cx.store(self.node, vec![stage, activate], stored);
    }

    /// Returns a snapshot, which must equal that of the witness at the same index.
    pub(crate) fn compared_snapshot(&self, cx: &mut Context<'_>, history: &History) -> Bytes {
        let [own, expected] = [self.server.state(), history.state_at(self.applied)]
            .map(|state| state.snapshot().collect_bytes().unwrap());
        ensure(cx, REPLICAS, own == expected, &(self.node, self.applied));
        own
    }

    fn later(&self, cx: &mut Context<'_>, delay: u64, item: ServerItem) {
        cx.later_on(self.node, delay, Item::Server(self.node, item));
    }

    fn note(&self, cx: &mut Context<'_>, text: impl FnOnce() -> String) {
        cx.note(Who::Node(self.node), What::Detail, text);
    }
}

fn check_ephemerals(cx: &mut Context<'_>, state: &State) {
    let sessions: BTreeSet<_> = state.sessions().map(|session| session.id).collect();
    let mut ephemerals = state.tree().ephemerals();
    let orphan = ephemerals.find(|(owner, _)| !sessions.contains(owner));
    ensure(cx, EPHEMERALS, orphan.is_none(), &orphan);
}
