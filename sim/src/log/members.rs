//! Faults that concern clients and members: bursts, membership changes and leadership transfers.

use synod_core::machine::Rng;
use synod_core::{Change, NodeId, ReplicatedLog, Status};

use super::{LogScenario, SimContext};
use crate::application::Application;
use crate::subject::LogUnderTest;
use crate::trace::{What, Who, note};
use crate::world::MILLI;

impl<S: LogUnderTest, A: Application> LogScenario<'_, S, A> {
    /// Starts a burst: many clients send requests at once, possibly to one node and beyond its
    /// limits.
    pub(super) fn many_ask(
        &mut self,
        stage: &mut SimContext<'_, S>,
        node: Option<usize>,
        rng: &mut Rng,
    ) {
        stage.strike("bursts");
        let steady = stage.plan().work.clients as usize;
        for client in steady..self.clients.len() {
            if self.clients[client].is_done() {
                self.clients[client].turns = Some(rng.within(1, 3));
                self.clients[client].hint = node;
                self.client_later(stage, client, 2 * MILLI);
            }
        }
    }

    /// Asks the leader to add or remove a learner or, if the plan allows it, to change the voters.
    pub(super) fn change_members(&mut self, stage: &mut SimContext<'_, S>, rng: &mut Rng) {
        let (Some(leader), size) = (self.leader(stage), stage.size()) else {
            return;
        };
        let first = if stage.plan().voters_change {
            0
        } else {
            stage.plan().voters as u64
        };
        let spare = rng.within(first, size as u64 - 1) as usize;
        let now = stage.local(leader);
        let id = stage.id(spare);
        let voters_change = stage.plan().voters_change;
        let Some(log) = stage.machine_mut(leader) else {
            return;
        };
        let change = if voters_change {
            change_of(&log.status(), id, rng)
        } else if log.status().learners.contains(&id) {
            Change::RemoveLearner(id)
        } else {
            Change::AddLearner(id)
        };
        match log.reconfigure(now, change.clone()) {
            Ok(ticket) => {
                stage.strike(match change {
                    Change::Voters(_) => "voters changed",
                    _ => "learners changed",
                });
                note!(
                    stage,
                    Who::Node(leader),
                    What::Detail,
                    "is asked: {change:?}"
                );
                self.expect_nobody(stage, leader, ticket);
            }
            Err(_) => stage.mark("learner changes refused"),
        }
        stage.stir(leader);
    }

    /// Asks the leader to transfer its leadership to this node.
    pub(super) fn transfer(&self, stage: &mut SimContext<'_, S>, node: usize) {
        let leader = self.leader(stage).unwrap_or(node);
        let (now, to) = (stage.local(leader), stage.id(node));
        if let Some(log) = stage.machine_mut(leader) {
            let asked = log.transfer(now, to).is_ok();
            stage.mark(if asked {
                "transfers asked"
            } else {
                "transfers refused"
            });
            stage.stir(leader);
        }
    }
}

/// Returns a change that concerns `id`, or several members at once. A node becomes a learner before
/// it becomes a voter.
fn change_of(status: &Status, id: NodeId, rng: &mut Rng) -> Change {
    let voters = &status.voters;
    if rng.chance(200_000) {
        // Any set of members, with at least one.
        let mut members = [&voters[..], &status.learners[..]].concat();
        rng.shuffle(&mut members);
        members.truncate(rng.within(1, 5) as usize);
        return Change::Voters(members);
    }
    if voters.contains(&id) {
        return Change::Voters(
            voters
                .iter()
                .copied()
                .filter(|voter| *voter != id)
                .collect(),
        );
    }
    if !status.learners.contains(&id) {
        return Change::AddLearner(id);
    }
    if rng.chance(250_000) {
        return Change::RemoveLearner(id);
    }
    // The node joins the voters, or replaces one of them.
    let mut next = voters.clone();
    if rng.chance(500_000) && !next.is_empty() {
        next.remove(rng.below(next.len() as u64) as usize);
    }
    next.push(id);
    Change::Voters(next)
}
