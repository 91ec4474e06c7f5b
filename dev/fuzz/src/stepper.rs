//! Runs one node of a replicated log from a script, with a disk that checks its contract.

use std::collections::VecDeque;
use std::time::Duration;

use arbitrary::{Result, Unstructured};
use synod_core::machine::{Envelope, Link, LinkId, LoadId, Output, WriteId};
use synod_core::replicated_log::{LogEvent, LogLimits, LogLoad, MemoryLog, Restored};
use synod_core::{Instant, LogIndex, Machine, NodeId, ReadLevel, ReplicatedLog};

use crate::draw::payload;

pub(crate) const ME: NodeId = NodeId(1);
const TAIL_BYTES: usize = 200;

pub(crate) type Message<P> = <<P as Protocol>::Log as Machine>::Message;

/// The configuration of a node, and the inputs that differ between the protocols.
pub(crate) trait Protocol: Sized {
    type Log: ReplicatedLog;

    /// The number of turns that deliver a message, for every eleven other turns.
    const MESSAGE_TURNS: u8 = 9;
    const READ_LEVELS: &[ReadLevel] = &[ReadLevel::Linearizable, ReadLevel::Stale];

    fn draw(script: &mut Unstructured<'_>) -> Result<Self>;

    /// Returns `None` if the machine refuses the disk.
    fn start(&self, restored: Restored, now: Instant) -> Option<Self::Log>;

    fn check(log: &Self::Log);

    /// Draws a message to the node.
    fn envelope(
        node: &mut Node<Self>,
        script: &mut Unstructured<'_>,
    ) -> Result<Envelope<Message<Self>>>;

    /// Requests a change of the cluster that concerns `peer`.
    fn change(node: &mut Node<Self>, script: &mut Unstructured<'_>, peer: NodeId) -> Result<()>;

    /// Observes a message of the node.
    fn sent(&mut self, _: Envelope<Message<Self>>) {}

    /// Acts after the state machine has applied all delivered entries.
    fn applied(_: &mut Node<Self>, _: &mut Unstructured<'_>) -> Result<()> {
        Ok(())
    }
}

/// Runs the script in `data`, and panics if the machine breaks a promise.
pub(crate) fn run<P: Protocol>(data: &[u8]) {
    let mut script = Unstructured::new(data);
    let Ok(mut node) = P::draw(&mut script).map(Node::new) else {
        return;
    };
    while !script.is_empty() && !node.stopped {
        if node.turn(&mut script).is_err() {
            return;
        }
        P::check(&node.log);
    }
}

/// Returns limits that a short script reaches.
pub(crate) fn limits() -> LogLimits {
    LogLimits {
        retained_entries: 2,
        snapshot_chunk_bytes: 3,
        log_bytes: 400,
        message_bytes: 200,
        in_flight_messages: 4,
        in_flight_bytes: 1000,
        unapplied_bytes: 300,
        uncommitted_bytes: 1 << 21,
        ..LogLimits::default()
    }
}

pub(crate) struct Node<P: Protocol> {
    pub(crate) protocol: P,
    pub(crate) log: P::Log,
    pub(crate) now: Instant,
    pub(crate) disk: MemoryLog,
    /// Writes that are not acknowledged yet.
    writes: VecDeque<WriteId>,
    loads: VecDeque<(LoadId, LogLoad)>,
    /// The last link of each peer, from 2 on.
    pub(crate) links: [u64; 4],
    pub(crate) handed: LogIndex,
    stopped: bool,
}

impl<P: Protocol> Node<P> {
    fn new(protocol: P) -> Self {
        let disk = MemoryLog::new();
        let now = Instant::START;
        let log = protocol.start(disk.restored(TAIL_BYTES), now);
        let mut node = Self {
            protocol,
            log: log.expect("an empty disk is a start"),
            now,
            disk,
            writes: VecDeque::new(),
            loads: VecDeque::new(),
            links: [0; 4],
            handed: LogIndex::START,
            stopped: false,
        };
        (2..=5).for_each(|peer| node.link_up(peer));
        node
    }

    /// Draws a peer with its link. Now and then that link has already been replaced.
    pub(crate) fn sender(&self, script: &mut Unstructured<'_>) -> Result<(NodeId, LinkId)> {
        let from: u64 = script.int_in_range(2..=5)?;
        let late = u64::from(script.int_in_range(0..=15)? == 0_u8);
        let link = self.links[from as usize - 2].saturating_sub(late);
        Ok((NodeId(from), LinkId(link)))
    }

    fn link_up(&mut self, peer: u64) {
        let link = &mut self.links[peer as usize - 2];
        *link += 1;
        let link = Link::Up(LinkId(*link));
        self.log.link(self.now, NodeId(peer), link);
    }

    fn turn(&mut self, script: &mut Unstructured<'_>) -> Result<()> {
        let now = self.now;
        let turn = script.int_in_range(0..=P::MESSAGE_TURNS + 10)?;
        match turn.checked_sub(P::MESSAGE_TURNS) {
            None => {
                let envelope = P::envelope(self, script)?;
                self.log.step(now, envelope);
            }
            Some(0..=1) => {
                if let Some(write) = self.writes.pop_front() {
                    self.log.persisted(now, write);
                }
            }
            Some(2) => {
                if let Some((id, load)) = self.loads.pop_front() {
                    self.log.loaded(now, id, self.disk.load(&load));
                }
            }
            Some(3..=4) => {
                self.now = now + Duration::from_millis(*script.choose(&[0, 1, 50, 300, 1000])?);
                self.log.tick(self.now);
            }
            Some(5) => _ = self.log.propose(now, payload(script)?),
            Some(6) => _ = self.log.read(now, *script.choose(P::READ_LEVELS)?),
            Some(7) => {
                let peer = NodeId(script.int_in_range(1..=5)?);
                P::change(self, script, peer)?;
            }
            Some(8) => {
                let peer = script.int_in_range(2..=5)?;
                match script.arbitrary()? {
                    true => self.link_up(peer),
                    false => self.log.link(now, NodeId(peer), Link::Down),
                }
            }
            Some(9) => {
                self.log.applied(now, self.handed);
                P::applied(self, script)?;
            }
            Some(_) => {
                self.crash();
                return Ok(());
            }
        }
        self.drain();
        Ok(())
    }

    /// Everything that was written survives, acknowledged or not.
    fn crash(&mut self) {
        self.writes.clear();
        self.loads.clear();
        let restored = self.disk.restored(TAIL_BYTES);
        match self.protocol.start(restored, self.now) {
            Some(log) => self.log = log,
            // A peer may have sent an invalid configuration.
            None => self.stopped = true,
        }
        self.handed = LogIndex::START;
        (2..=5).for_each(|peer| self.link_up(peer));
    }

    /// Carries out the outputs of the machine. The disk refuses a write that breaks its contract.
    fn drain(&mut self) {
        while let Some(output) = self.log.poll() {
            match output {
                Output::Send(envelope) => {
                    assert_ne!(envelope.to, ME, "no message to oneself");
                    self.protocol.sent(envelope);
                }
                Output::Persist(write, records) => {
                    for record in records {
                        let text = format!("{record:?}");
                        if let Err(error) = self.disk.apply(record) {
                            panic!("{error}: {text}");
                        }
                    }
                    self.writes.push_back(write);
                }
                Output::Load(id, load) => self.loads.push_back((id, load)),
                Output::Event(event) => self.hear(&event),
            }
        }
    }

    fn hear<D>(&mut self, event: &LogEvent<D>) {
        match event {
            LogEvent::Committed(committed) => {
                assert_eq!(committed.entries.first(), self.handed.next(), "in order");
                self.handed = committed.last();
            }
            LogEvent::Restore(meta) => self.handed = meta.index(),
            LogEvent::Stopped(_) => self.stopped = true,
            _ => {}
        }
    }
}
