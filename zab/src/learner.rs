//! A follower or an observer, as its leader sees it. (ZooKeeper: the `LearnerHandler`.)

use alloc::boxed::Box;
use core::time::Duration;

use synod_core::machine::{LoadId, ShortQueue};
use synod_core::replication::{LinkWindow, Round, SnapshotSender};
use synod_core::{Instant, LogIndex, NodeId};

use crate::message::History;
use crate::{Epoch, Session};

/// A request to follow this node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Join {
    /// The sender.
    pub(crate) node: NodeId,
    /// The session that the sender has opened.
    pub(crate) session: Session,
    /// The last epoch that the sender has accepted.
    pub(crate) accepted: Epoch,
}

/// The state that a leader keeps for one follower or observer.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Learner {
    pub(crate) id: NodeId,
    pub(crate) session: Session,
    /// The last epoch that the learner had accepted when it joined.
    pub(crate) accepted: Epoch,
    pub(crate) phase: Phase,
    /// Whether the learner has accepted this leader's epoch, and has accepted no other leader's epoch of that number.
    pub(crate) promised: bool,
    /// The next entry to send.
    pub(crate) next: LogIndex,
    /// The last entry that is durable at the learner. Zero until the learner has acknowledged `NEWLEADER`.
    pub(crate) matched: LogIndex,
    /// The snapshot that the learner needs. Entries are sent after it.
    pub(crate) snapshot: Option<SnapshotSender>,
    /// The proposals in flight: the last entry of each, and its size in bytes.
    in_flight: ShortQueue<(LogIndex, usize)>,
    in_flight_bytes: usize,
    /// The congestion window of the link.
    pub(crate) window: LinkWindow,
    /// The latest round that was sent to the learner.
    pub(crate) round_sent: Round,
    /// The latest round that the learner has answered.
    pub(crate) round_acked: Round,
    /// The last commit index that was sent to the learner.
    pub(crate) commit_sent: LogIndex,
    /// The last entry that the learner has forwarded, until it is told of its commit.
    pub(crate) last_forwarded: Option<LogIndex>,
    /// The time of the last message from the learner.
    pub(crate) heard: Instant,
    /// The time of the last message to the learner.
    pub(crate) sent_at: Instant,
    /// The load that reads entries or a snapshot chunk for the learner.
    pub(crate) load: Option<LoadId>,
    /// Whether the last load has returned nothing. The leader tries again at the next heartbeat.
    pub(crate) stalled: bool,
}

/// The state of a learner between its request to follow and its first vote.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Phase {
    /// The learner has asked to follow.
    Joined,
    /// The learner has accepted the epoch and sent its history.
    Accepted(Box<History>),
    /// The leader sends the missing part of its initial history, and `NEWLEADER` after it.
    Synchronising {
        /// The last entry of the initial history.
        until: LogIndex,
    },
    /// The leader has sent `NEWLEADER`.
    HistorySent {
        /// The last entry that was sent before `NEWLEADER`.
        until: LogIndex,
    },
    /// The learner has acknowledged `NEWLEADER`. Its acknowledgements count.
    Following,
}

impl Learner {
    /// A learner that has just asked to follow. `heartbeat_delay` is how long entries may delay a heartbeat.
    pub(crate) const fn new(join: Join, now: Instant, heartbeat_delay: Duration) -> Self {
        Self {
            id: join.node,
            session: join.session,
            accepted: join.accepted,
            phase: Phase::Joined,
            promised: false,
            next: LogIndex(1),
            matched: LogIndex::START,
            snapshot: None,
            in_flight: ShortQueue::new(),
            in_flight_bytes: 0,
            window: LinkWindow::new(heartbeat_delay),
            round_sent: Round(0),
            round_acked: Round(0),
            commit_sent: LogIndex::START,
            last_forwarded: None,
            heard: now,
            sent_at: now,
            load: None,
            stalled: false,
        }
    }

    /// Whether the leader sends entries to the learner.
    pub(crate) const fn receives_entries(&self) -> bool {
        match self.phase {
            Phase::Joined | Phase::Accepted(_) => false,
            Phase::Synchronising { .. } | Phase::HistorySent { .. } | Phase::Following => true,
        }
    }

    /// Whether the learner's acknowledgements count.
    pub(crate) const fn counts(&self) -> bool {
        matches!(self.phase, Phase::Following)
    }

    /// Returns the learner's history, between its answer to `NEWEPOCH` and the start of its synchronisation.
    pub(crate) const fn history(&self) -> Option<&History> {
        match &self.phase {
            Phase::Accepted(history) => Some(history),
            Phase::Joined
            | Phase::Synchronising { .. }
            | Phase::HistorySent { .. }
            | Phase::Following => None,
        }
    }

    /// Whether another message with entries may be sent now.
    pub(crate) fn may_send(&self, messages: usize, bytes: usize) -> bool {
        self.receives_entries()
            && self.snapshot.is_none()
            && self.load.is_none()
            && !self.stalled
            && self.in_flight.len() < messages
            && self.in_flight_bytes < bytes
    }

    /// Records that entries up to `last` were sent.
    pub(crate) fn sent(&mut self, last: LogIndex, bytes: usize) {
        self.next = last.next();
        self.in_flight.push_back((last, bytes));
        self.in_flight_bytes += bytes;
    }

    /// Records that the learner's log is durable up to `last`.
    pub(crate) fn acknowledged(&mut self, last: LogIndex) {
        while let Some((sent, bytes)) = self.in_flight.front()
            && *sent <= last
        {
            self.in_flight_bytes -= bytes;
            self.in_flight.pop_front();
        }
        if self.counts() {
            self.matched = self.matched.max(last);
        }
    }

    /// Returns the size of the entries in flight.
    pub(crate) const fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// Returns how many bytes a heartbeat sent now would have to wait for on the link.
    pub(crate) fn bytes_on_link(&self) -> usize {
        let used = |sender: &SnapshotSender| sender.used(self.window.bytes());
        self.in_flight_bytes + self.snapshot.as_ref().map_or(0, used)
    }

    /// Returns the name of the learner's phase, for [`PeerStatus`](synod_core::replicated_log::PeerStatus).
    pub(crate) const fn phase_name(&self) -> &'static str {
        match self.phase {
            Phase::Joined => "joined",
            Phase::Accepted(_) => "accepted",
            Phase::Synchronising { .. } if self.snapshot.is_some() => "snapshot",
            Phase::Synchronising { .. } | Phase::HistorySent { .. } => "synchronising",
            Phase::Following => "following",
        }
    }

    /// Checks the learner's own invariants.
    pub(crate) fn check(&self) {
        assert!(
            self.matched < self.next,
            "{} has acknowledged no more than it was sent",
            self.id
        );
        let bytes: usize = self.in_flight.iter().map(|(_, bytes)| bytes).sum();
        assert_eq!(
            bytes, self.in_flight_bytes,
            "the bytes in flight to {} are counted",
            self.id
        );
    }
}
