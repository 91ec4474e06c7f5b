//! Requests of an operator: membership changes and leadership transfers.

use synod_core::machine::{Rng, Ticket};
use synod_core::{Change, NodeId, ReplicatedLog, Status};

use super::SimContext;
use crate::subject::LogUnderTest;
use crate::trace::{What, Who, note};

/// Asks the leader to add or remove a learner or, if the plan allows it, to change the voters.
pub(super) fn change_members(
    stage: &mut SimContext<'_, impl LogUnderTest>,
    leader: usize,
    rng: &mut Rng,
) -> Option<Ticket> {
    let first = if stage.plan().voters_change {
        0
    } else {
        stage.plan().voters as u64
    };
    let spare = rng.within(first, stage.size() as u64 - 1) as usize;
    let now = stage.local(leader);
    let id = stage.id(spare);
    let voters_change = stage.plan().voters_change;
    let log = stage.machine_mut(leader)?;
    let change = if voters_change {
        change_of(&log.status(), id, rng)
    } else if log.status().learners.contains(&id) {
        Change::RemoveLearner(id)
    } else {
        Change::AddLearner(id)
    };
    let ticket = log.reconfigure(now, change.clone()).ok();
    if ticket.is_some() {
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
    } else {
        stage.mark("learner changes refused");
    }
    stage.stir(leader);
    ticket
}

/// Asks the leader to transfer its leadership to this node.
pub(super) fn transfer(stage: &mut SimContext<'_, impl LogUnderTest>, leader: usize, node: usize) {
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
