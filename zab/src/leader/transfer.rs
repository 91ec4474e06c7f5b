//! The transfer of the leadership. It replaces the election only: the successor runs discovery and synchronisation like
//! every elected leader, so no step here can break safety.
//!
//! 1. The leader accepts no more proposals, and waits until its log is committed and durable at the successor.
//! 2. The leader nominates the successor, which announces that it leads.
//! 3. The leader nominates the successor to its other learners. They and the leader join the successor.
//!
//! A nomination is the leader's vote for another node. It keeps that form in traces, because only its
//! receiver knows that the sender leads.

use synod_core::{Instant, NodeId, Refusal};

use super::learners::Learners;
use crate::learner::Learner;
use crate::message::{Content, Notification, PeerState, Vote};
use crate::node::Node;
use crate::{Session, ZabEvent};

/// The most committed entries that are not durable yet at a successor.
const MAX_LAG: u64 = 1_000;

/// A transfer that is under way.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// The successor's session. The transfer ends with it.
    session: Session,
    /// The time at which the leader gives up.
    pub(super) until: Instant,
    /// When the transfer began, or the successor last showed life after its nomination.
    pub(crate) heard: Instant,
    /// Whether a tick has reached `until`. Other inputs do not end the transfer, because `until` is always reached in
    /// an exploration, where time stands still.
    has_expired: bool,
    pub(super) is_nominated: bool,
}

impl Transfer {
    /// Starts a transfer. Refuses a successor that lags, because clients would wait for it in vain.
    pub(crate) fn new(node: &Node, learners: &Learners, to: NodeId) -> Result<Self, Refusal> {
        let refuse = |rule| Err(Refusal::BadChange { node: to, rule });
        if !node.counts(to) {
            return refuse("is not a voter");
        }
        // Shorter than the sync limit: a nominated successor answers no heartbeats, and the quorum may depend on it.
        let (now, timeout) = (node.replica.now, node.config.timing.sync_limit / 2);
        let has_caught_up = |learner: &&Learner| {
            learner.id == to
                && learner.counts()
                && learner.matched.plus(MAX_LAG) >= node.replica.pipeline.commit()
                && now.since(learner.heard) <= timeout
        };
        let Some(successor) = learners.iter().find(has_caught_up) else {
            return refuse("has not caught up with the leader");
        };
        Ok(Self {
            to,
            session: successor.session,
            until: now + node.replica.disk.allow(timeout),
            heard: now,
            has_expired: false,
            is_nominated: false,
        })
    }

    /// Ends the transfer when its time is over. A slow disk extends it, but not for a silent successor.
    pub(super) fn tick(&mut self, node: &Node, learners: &Learners) {
        let heard = self
            .successor(learners)
            .map_or(self.heard, |it| it.heard.max(self.heard));
        let now = node.replica.now;
        self.has_expired |=
            now >= self.until || now.since(heard) > node.config.timing.sync_limit / 2;
    }

    /// Whether the transfer is within its time, and the successor's session lasts.
    pub(super) fn is_viable(&self, learners: &Learners) -> bool {
        !self.has_expired && self.successor(learners).is_some()
    }

    /// Nominates the successor, once the whole log is committed and the successor has it.
    pub(super) fn advance(&mut self, node: &mut Node, learners: &Learners) {
        let last = node.replica.log.last();
        let has_log = |successor: &Learner| successor.counts() && successor.matched == last;
        let is_ready =
            node.replica.pipeline.commit() == last && self.successor(learners).is_some_and(has_log);
        if is_ready && !self.is_nominated {
            self.is_nominated = true;
            self.nominate(node, self.to);
        }
    }

    /// Whether this vote shows that the successor has accepted its nomination.
    pub(crate) fn is_accepted(&self, from: NodeId, heard: &Notification) -> bool {
        self.is_nominated && from == self.to && heard.standing == PeerState::Leading
    }

    /// Sends the other learners to the successor. The leader must resign next.
    pub(crate) fn complete(self, node: &mut Node, learners: &mut Learners) {
        // Without a `Leave`, which would withdraw the nomination.
        learners.remove(node, self.to);
        for learner in learners.iter() {
            self.nominate(node, learner.id);
        }
    }

    /// Gives up. Returns the successor if the leader must remove it from its learners: a nominated node reports its
    /// unanswered requests as refused, so the leader must not accept them later.
    pub(super) fn abort(self, node: &mut Node, learners: &Learners) -> Option<NodeId> {
        let Self { to, session, .. } = self;
        node.replica.report_event(ZabEvent::TransferAborted { to });
        self.successor(learners).filter(|_| self.is_nominated)?;
        // Withdraws the nomination. Safe before any write: the successor only looks for a leader again.
        node.send_now(to, Content::Leave { session });
        Some(to)
    }

    fn successor<'a>(&self, learners: &'a Learners) -> Option<&'a Learner> {
        let mut learners = learners.iter();
        learners.find(|learner| (learner.id, learner.session) == (self.to, self.session))
    }

    fn nominate(&self, node: &mut Node, recipient: NodeId) {
        let (epoch, last) = node.history_end();
        let leader = self.to;
        let nomination = Notification {
            // Elections begin with round 1, so no node takes this for the answer to its question.
            round: 0,
            vote: Some(Vote {
                epoch,
                last,
                leader,
            }),
            standing: PeerState::Following,
        };
        // Safe before any write: a vote is a guess.
        node.send_now(recipient, Content::Vote(nomination));
    }
}
