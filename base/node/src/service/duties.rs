//! The duties of a transport and a storage whose breach a node can see. A log drops a message or an
//! answer that does not fit, so without a warning the cluster would stall in silence.
//!
//! Lost messages and missing syncs do not show here. The suites in `synod_core::conform` find them.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use synod_core::machine::{Batch, Envelope, Link, LinkId};
use synod_core::replicated_log::{Entries, LogLoad, LogLoaded, LogRecord};
use synod_core::{Instant, LogIndex, NodeId, Status};

use crate::driver::{LoadOrigin, Traffic};
use crate::handle::NodeEvent;

/// The time that a transport has for its first link, and for one `send`.
const GRACE: Duration = Duration::from_secs(10);

const NO_LINKS: &str = "no peer is reachable, or the transport does not report `Link::Up`";

const NEW_ID: &str = "the transport must give each `Link::Up` of a peer a new id";
const CURRENT: &str = "the transport must deliver messages on the link that it has reported as up";
const RECEIVER: &str = "the transport must deliver a message only to its receiver";
const SEND: &str = "the transport must not wait for a peer in `send`";
const RECV: &str = "the transport must wait in `recv` until something has arrived";
const KEEP: &str = "the storage must find all data that no record has removed";
const RANGE: &str = "the storage must answer a load with the requested range";

/// The watch over the transport and the storage of a node.
#[derive(Default)]
pub(super) struct Duties {
    node: NodeId,
    started: Instant,
    /// The links that are up.
    pub(super) links: BTreeMap<NodeId, LinkId>,
    /// The last link that went down. Keeping one for each peer would need a limit.
    ended: Option<(NodeId, LinkId)>,
    link_due: Option<Instant>,
    send_due: Option<Instant>,
    /// The loads under way.
    pub(super) loads: BTreeMap<LoadOrigin, LogLoad>,
    /// The index of the latest snapshot that the storage was given. Earlier data may be gone.
    snapshot: LogIndex,
    broken: BTreeSet<&'static str>,
    /// The warnings that the service has yet to emit.
    pub(super) warnings: Vec<NodeEvent>,
}

impl Duties {
    pub(super) fn on_start(&mut self, status: &Status, now: Instant) {
        self.node = status.node;
        self.started = now;
        self.snapshot = status.snapshot;
        self.link_due = (status.voters != [status.node]).then_some(now + GRACE);
    }

    pub(super) fn on_link(&mut self, peer: NodeId, link: Link) {
        self.link_due = None;
        if let Some(old) = self.links.remove(&peer) {
            self.ended = Some((peer, old));
        }
        if let Link::Up(id) = link {
            self.links.insert(peer, id);
            if self.ended == Some((peer, id)) {
                self.warn(NEW_ID, || format!("{id} to {peer} came up twice"));
            }
        }
    }

    pub(super) fn on_message<M>(&mut self, envelope: &Envelope<M>, now: Instant) {
        let Envelope { from, to, link, .. } = envelope;
        let evidence = || format!("a message from {from} to {to} arrived on {link}");
        // A transport that has served an earlier driver may begin with messages for that one.
        let is_late = || now >= self.started + GRACE;

        if *to != self.node {
            self.warn(RECEIVER, evidence);
        } else if self.links.get(from).map_or_else(is_late, |up| up != link) {
            self.warn(CURRENT, evidence);
        }
    }

    /// Checks the deadlines. The transport has just been polled, so a pause of the whole process
    /// does not count against it.
    pub(super) fn on_flushed(&mut self, traffic: &Traffic, now: Instant) {
        if traffic.was_recv_empty {
            self.warn(RECV, || "it returned nothing".into());
        }
        if self.link_due.take_if(|due| *due <= now).is_some() {
            self.warnings.push(NodeEvent::NoLinks(NO_LINKS.into()));
        }

        let due = || self.send_due.unwrap_or(now + GRACE);
        self.send_due = traffic.is_sending.then(due);
        if self.send_due.take_if(|due| *due <= now).is_some() {
            self.warn(SEND, || format!("a call has taken {GRACE:?} so far"));
        }
    }

    pub(super) fn on_write(&mut self, records: &Batch<LogRecord>) {
        for record in records.iter() {
            if let LogRecord::Activate { meta, .. } = record {
                self.snapshot = self.snapshot.max(meta.index());
            } else if let LogRecord::Truncate { .. } = record {
                // The loads under way may rightly miss their entries.
                self.loads.clear();
            }
        }
    }

    pub(super) fn on_answer(&mut self, origin: LoadOrigin, answer: Option<&LogLoaded>) {
        let Some(load) = self.loads.remove(&origin) else {
            return;
        };
        let (index, fits) = match load {
            LogLoad::Entries { after, .. } => (after, answer.map(|it| has_entries(it, after))),
            LogLoad::Snapshot { id, offset, .. } => {
                (id.index, answer.map(|it| has_chunk(it, offset)))
            }
        };
        match fits {
            // A storage may drop what precedes its latest snapshot, and nothing else.
            None if index >= self.snapshot => self.warn(KEEP, || format!("{load:?}")),
            Some(false) => self.warn(RANGE, || format!("{load:?}")),
            None | Some(true) => {}
        }
    }

    /// Returns the latest time for the next [`on_flushed`](Self::on_flushed).
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.link_due.or(self.send_due)
    }

    #[cold]
    fn warn(&mut self, duty: &'static str, evidence: impl FnOnce() -> String) {
        // Warn once for each duty, because the defect may show in every message or load.
        if self.broken.insert(duty) {
            let text = format!("{duty}: {}", evidence());
            self.warnings.push(NodeEvent::BrokenDuty(text));
        }
    }
}

/// Returns whether the answer has at least one entry, and follows `after` without a gap.
fn has_entries(answer: &LogLoaded, after: LogIndex) -> bool {
    let follow = |last: LogIndex, run: &Entries| (run.first() == last.next()).then(|| run.last());
    matches!(answer, LogLoaded::Entries { runs, .. }
        if runs.iter().try_fold(after, follow) > Some(after))
}

/// Returns whether the answer is a chunk at `at`, and is empty exactly at the end of its snapshot.
fn has_chunk(answer: &LogLoaded, at: u64) -> bool {
    matches!(answer, LogLoaded::Snapshot { meta, offset, chunk }
        if *offset == at && chunk.is_empty() == (at >= meta.size))
}
