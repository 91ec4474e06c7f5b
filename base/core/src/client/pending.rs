//! A request and its attempts.

use bytes::Bytes;

use super::{ClientConfig, RequestId};
use crate::machine::{Backoff, Instant, NodeId, mix};
use crate::replicated_log::ReadLevel;
use crate::session::ClientId;

/// A request without a result.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Pending {
    pub(super) id: RequestId,
    pub(super) job: Job,
    pub(super) deadline: Instant,
    pub(super) phase: Phase,
    /// The number of attempts, which is also the number of the last one.
    pub(super) attempts: u32,
    /// The number of immediate retries in a row.
    immediate_retries: u32,
    /// The number of pauses.
    pauses: u32,
    /// The number of attempts that timed out.
    pub(super) timeouts: u32,
    /// Whether an earlier attempt may have had an effect, or may still have one.
    pub(super) in_doubt: bool,
}

/// The content of a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Job {
    Open {
        nonce: u64,
    },
    Command {
        command: Bytes,
        /// The session and sequence number that it was sent with.
        number: Option<(ClientId, u64)>,
    },
    Read {
        query: Bytes,
        level: ReadLevel,
    },
}

/// The state of a request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Phase {
    /// It waits to be sent.
    Queued,
    /// It waits before the next attempt.
    Paused { until: Instant },
    /// It waits for an answer.
    Sent { to: NodeId, until: Instant },
}

impl Pending {
    pub(super) const fn new(id: RequestId, job: Job, deadline: Instant) -> Self {
        Self {
            id,
            job,
            deadline,
            phase: Phase::Queued,
            attempts: 0,
            immediate_retries: 0,
            pauses: 0,
            timeouts: 0,
            in_doubt: false,
        }
    }

    /// Returns when the current phase ends, apart from the deadline of the request.
    pub(super) const fn due(&self) -> Option<Instant> {
        match self.phase {
            Phase::Queued => None,
            Phase::Paused { until } | Phase::Sent { until, .. } => Some(until),
        }
    }

    /// Returns whether the current attempt waits for an answer of `node`.
    pub(super) fn is_sent_to(&self, node: NodeId) -> bool {
        matches!(self.phase, Phase::Sent { to, .. } if to == node)
    }

    /// Returns whether the request is a read.
    pub(super) const fn is_read(&self) -> bool {
        matches!(self.job, Job::Read { .. })
    }

    /// Returns whether any node may answer the request, and not only the leader.
    pub(super) const fn any_node_may_answer(&self) -> bool {
        matches!(
            self.job,
            Job::Read {
                level: ReadLevel::Stale | ReadLevel::Session(_),
                ..
            }
        )
    }

    /// Returns whether the request may have had an effect if no further answer comes.
    pub(super) const fn may_have_effect(&self) -> bool {
        !self.is_read() && (self.in_doubt || matches!(self.phase, Phase::Sent { .. }))
    }

    /// Returns whether the client may ask another node at once. After each node was asked, a pause
    /// is due.
    pub(super) fn may_retry_at_once(&mut self, nodes: usize) -> bool {
        self.immediate_retries += 1;
        let may = self.immediate_retries as usize <= nodes;
        if !may {
            self.immediate_retries = 0;
        }
        may
    }

    /// Starts the next pause. It doubles each time and is shortened by jitter to between one half
    /// and all of that. The same seed gives the same pauses.
    pub(super) fn pause(&mut self, now: Instant, config: &ClientConfig) {
        let backoff = Backoff::new(config.backoff_min, config.backoff_max);
        let earlier = self.pauses;
        self.pauses += 1;
        let draw = mix(mix(config.seed, self.id.0), u64::from(self.pauses));
        self.phase = Phase::Paused {
            until: now + backoff.delay(earlier, draw),
        };
    }
}
