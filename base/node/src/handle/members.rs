//! Changes of the voters and of the leader that take several steps.
//!
//! Each step follows from the committed membership alone. So a repeated call continues a change, on
//! any leader.

use core::time::Duration;

use synod_core::replicated_log::PeerStatus;
use synod_core::{Change, Instant, LogIndex, NodeId, Refusal, Rejected, Role, Status};
use synod_time::timeout_at;

use super::successor::other_leader;
use super::{Handle, MembershipError, ProposeError, Stopped, TransferError, WaitError};
use super::{request::Request, request_transfer};

/// The pause before a step is tried again.
const RETRY: Duration = Duration::from_millis(20);

impl Handle {
    /// Changes the membership if the leader still has the voters and learners of `seen`, a status of any node. Two
    /// operators that derive changes from the same status then cannot overwrite each other. A joint configuration must be
    /// committed in `seen`.
    ///
    /// # Errors
    ///
    /// [`ProposeError::Refused`] with [`Refusal::MembersChanged`], or an error of [`reconfigure`](Self::reconfigure).
    pub async fn reconfigure_if(
        &self,
        seen: &Status,
        change: Change,
    ) -> Result<LogIndex, ProposeError> {
        let seen = Box::new(seen.clone());
        self.request_change(|promise| Request::ReconfigureFrom(seen, change, promise))
            .await
    }

    /// Replaces the voter `old`, which may be down, by `new`: adds `new` as a learner, waits until
    /// it has caught up, exchanges the two in one change of the voters, and removes `old` from the
    /// cluster. Returns when all of this is committed; `old` can be stopped then.
    ///
    /// Call it on the leader. `new` must run without voters in its configuration, and the
    /// transports of all members must know its address.
    ///
    /// The call is idempotent: it skips the steps that are done. Dropping the future starts no
    /// further step.
    ///
    /// # Errors
    ///
    /// [`MembershipError`], after `within` at the latest. Completed steps stay in effect. After
    /// [`NotLeader`](MembershipError::NotLeader), repeat the call on the next leader; this is
    /// always necessary if `old` leads.
    pub async fn replace_voter(
        &self,
        old: NodeId,
        new: NodeId,
        within: Duration,
    ) -> Result<(), MembershipError> {
        let goal = Goal::Replace { old, new };
        Reconfiguration::new(self, within).reach(goal).await
    }

    /// Makes a learner a voter once it has caught up. Does nothing if it votes already.
    ///
    /// # Errors
    ///
    /// [`MembershipError`], as for [`replace_voter`](Self::replace_voter).
    pub async fn promote(&self, learner: NodeId, within: Duration) -> Result<(), MembershipError> {
        let goal = Goal::Promote(learner);
        Reconfiguration::new(self, within).reach(goal).await
    }

    /// Makes a voter a learner, also if it is this leader. Does nothing if it is one already.
    ///
    /// # Errors
    ///
    /// [`MembershipError`], as for [`replace_voter`](Self::replace_voter).
    pub async fn demote(&self, voter: NodeId, within: Duration) -> Result<(), MembershipError> {
        let goal = Goal::Demote(voter);
        Reconfiguration::new(self, within).reach(goal).await
    }

    /// Returns whether `nodes` are a quorum if `voters` vote, for `synod::Server`. A node that has
    /// stopped or is overloaded says no.
    #[doc(hidden)]
    pub async fn is_quorum(&self, voters: Vec<NodeId>, nodes: Vec<NodeId>) -> bool {
        let request = |promise| Request::IsQuorum(Box::new((voters, nodes)), promise);
        request_transfer(self, request).await.unwrap_or(false)
    }

    /// Transfers the leadership to the voter that the protocol prefers. Waits until another node
    /// leads, and returns that node.
    ///
    /// # Errors
    ///
    /// [`TransferError`]: this node does not lead, has no possible successor, or knows no other leader
    /// after `within`; or the protocol rejects the transfer.
    pub async fn step_down(&self, within: Duration) -> Result<NodeId, TransferError> {
        let status = self.status().await;
        let status = status.map_err(|Stopped| TransferError::Stopped)?;
        if status.role != Role::Leader {
            return Err(TransferError::Rejected(Rejected {
                command: None,
                leader: other_leader(&status),
                refusal: Refusal::NotLeader,
            }));
        }
        let to = request_transfer(self, Request::Successor).await?;
        let to = to.ok_or(TransferError::NoSuccessor)?;
        self.transfer(to).await?;
        let led = self.wait_for_status(|status| other_leader(status).is_some(), within);
        match led.await {
            Ok(status) => Ok(status.leader.unwrap_or(to)),
            Err(WaitError::TimedOut { .. }) => Err(TransferError::TimedOut { to, within }),
            Err(WaitError::Stopped) => Err(TransferError::Stopped),
        }
    }
}

/// The membership that a caller asks for.
#[derive(Clone, Copy)]
enum Goal {
    Replace { old: NodeId, new: NodeId },
    Promote(NodeId),
    Demote(NodeId),
}

impl Goal {
    /// Returns the next change after the membership in `status`; `None` if the goal is reached.
    fn next_step(self, status: &Status) -> Result<Option<Change>, MembershipError> {
        let votes = |node| status.voters.contains(&node);
        let learns = |node| status.learners.contains(&node);
        let voters = |removed: Option<NodeId>, added: Option<NodeId>| {
            let kept = status.voters.iter().copied();
            let kept = kept.filter(|voter| Some(*voter) != removed);
            Ok(Some(Change::Voters(kept.chain(added).collect())))
        };
        match self {
            Self::Replace { old, new } => match (votes(old), votes(new)) {
                (true, true) => Err(MembershipError::AlreadyAVoter(new)),
                (true, false) if learns(new) => voters(Some(old), Some(new)),
                (true, false) => Ok(Some(Change::AddLearner(new))),
                (false, true) => Ok(learns(old).then_some(Change::RemoveLearner(old))),
                (false, false) => Err(MembershipError::NotAVoter(old)),
            },
            Self::Promote(node) if votes(node) => Ok(None),
            Self::Promote(node) if learns(node) => voters(None, Some(node)),
            Self::Promote(node) => Err(MembershipError::NotALearner(node)),
            Self::Demote(node) if status.voters == [node] => Err(MembershipError::LastVoter(node)),
            Self::Demote(node) if votes(node) => voters(Some(node), None),
            Self::Demote(node) if learns(node) => Ok(None),
            Self::Demote(node) => Err(MembershipError::NotAVoter(node)),
        }
    }
}

/// One call that changes the membership.
struct Reconfiguration<'a> {
    handle: &'a Handle,
    began: Instant,
    within: Duration,
    /// The error for the caller if the time ends now.
    obstacle: MembershipError,
}

impl<'a> Reconfiguration<'a> {
    fn new(handle: &'a Handle, within: Duration) -> Self {
        Self {
            handle,
            began: handle.shared.clock.now(),
            within,
            obstacle: MembershipError::TimedOut { within },
        }
    }

    /// Takes steps until the goal is reached or the time has ended.
    async fn reach(mut self, goal: Goal) -> Result<(), MembershipError> {
        let clock = &*self.handle.shared.clock;
        let outcome = timeout_at(clock, self.began + self.within, self.take_steps(goal)).await;
        outcome.unwrap_or(Err(self.obstacle))
    }

    async fn take_steps(&mut self, goal: Goal) -> Result<(), MembershipError> {
        loop {
            let status = self.committed_membership().await?;
            let Some(change) = goal.next_step(&status)? else {
                return Ok(());
            };
            if let Change::Voters(voters) = &change {
                self.wait_for_voters(&status, voters).await?;
            }
            let is_committed = self.propose(&status, change).await?;
            // These goals take one step. A leader that has demoted itself could not check again.
            if is_committed && !matches!(goal, Goal::Replace { .. }) {
                return Ok(());
            }
        }
    }

    /// Returns a status of this node as the leader whose membership is committed. A status may show
    /// a configuration that is only proposed, and that the next leader discards.
    async fn committed_membership(&self) -> Result<Status, MembershipError> {
        loop {
            // A leader of Multi-Paxos is a candidate for a round trip after the voters change.
            let first = self.wait(|now| now.role != Role::Candidate).await?;
            if first.role != Role::Leader {
                let leader = other_leader(&first);
                return Err(MembershipError::NotLeader { leader });
            }
            let later = self.wait(|now| now.committed >= first.last || has_changed(&first, now));
            let later = later.await?;
            if !has_changed(&first, &later) {
                return Ok(later);
            }
        }
    }

    /// Waits until each new voter and a quorum of all `voters` have answered during this call and
    /// hold the entries that are committed in `status`. Otherwise the change could stop the cluster.
    /// A new voter that reports its state machine must also have applied these entries.
    async fn wait_for_voters(
        &mut self,
        status: &Status,
        voters: &[NodeId],
    ) -> Result<(), MembershipError> {
        loop {
            let now = self.committed_membership().await?;
            let mut behind = Vec::new();
            for &new in voters.iter().filter(|node| !status.voters.contains(node)) {
                let applied =
                    request_transfer(self.handle, |promise| Request::AppliedBy(new, promise)).await;
                if applied.map_or(true, |applied| {
                    applied.is_some_and(|applied| applied < status.committed)
                }) {
                    behind.push(new);
                }
            }
            let is_ready = |node: NodeId| {
                let peer = now.peers.iter().find(|peer| peer.node == node);
                let peer = peer.filter(|peer| {
                    peer.linked
                        && (peer.heard > Some(self.began) || peer.state == PeerStatus::QUIESCENT)
                });
                node == now.node
                    || peer.is_some_and(|peer| peer.matched >= status.committed)
                        && !behind.contains(&node)
            };
            let (ready, missing): (Vec<_>, Vec<_>) = voters.iter().partition(|it| is_ready(**it));
            let no_quorum = MembershipError::NoQuorum {
                ready: ready.len(),
                voters: voters.len(),
            };
            self.obstacle = match missing.into_iter().find(|it| !status.voters.contains(it)) {
                Some(learner) => MembershipError::NotCaughtUp(learner),
                None if self.handle.is_quorum(voters.to_vec(), ready).await => return Ok(()),
                None => no_quorum,
            };
            self.pause().await;
        }
    }

    /// Proposes a change unless the members differ from `seen`. Returns whether it is committed.
    /// After a failure that may pass, the next status shows whether the change has happened.
    async fn propose(&mut self, seen: &Status, change: Change) -> Result<bool, MembershipError> {
        let within = self.within;
        self.obstacle = MembershipError::TimedOut { within };
        let refusal = match self.handle.reconfigure_if(seen, change).await {
            Ok(_) => return Ok(true),
            Err(ProposeError::Stopped) => return Err(MembershipError::Stopped),
            Err(ProposeError::Rejected(rejected)) => Some(rejected.refusal),
            Err(ProposeError::Refused(refusal)) => Some(refusal),
            Err(ProposeError::Displaced | ProposeError::Unknown) => None,
        };
        // No refusal is final: each protocol has its own measure of a caught-up learner.
        if let Some(refusal) = refusal {
            self.obstacle = MembershipError::Refused(refusal);
        }
        self.pause().await;
        Ok(false)
    }

    async fn wait(
        &self,
        condition: impl FnMut(&Status) -> bool,
    ) -> Result<Status, MembershipError> {
        let found = self.handle.wait_for_status(condition, self.within).await;
        found.map_err(|error| match error {
            WaitError::TimedOut { .. } => self.obstacle,
            WaitError::Stopped => MembershipError::Stopped,
        })
    }

    async fn pause(&self) {
        let clock = &self.handle.shared.clock;
        clock.sleep_until(clock.now() + RETRY).await;
    }
}

/// Returns whether the leadership or the membership differs.
fn has_changed(earlier: &Status, later: &Status) -> bool {
    (earlier.role, earlier.term) != (later.role, later.term)
        || earlier.voters != later.voters
        || earlier.learners != later.learners
}
