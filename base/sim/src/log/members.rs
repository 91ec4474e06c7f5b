//! The operator of a cluster: changes its members, replaces those that have lost their disks, and
//! transfers the leadership.

use synod_core::machine::{Rng, Ticket};
use synod_core::replicated_log::Committed;
use synod_core::{Change, LogIndex, NodeId, ReplicatedLog, Status};

use super::SimContext;
use crate::plan::Plan;
use crate::subject::LogUnderTest;
use crate::trace::{What, Who, note};

/// The sets of voters that the cluster may depend on. Each must keep a majority of its disks.
pub(super) struct Operator {
    /// These count forever: with empty disks, a majority of them would found a second cluster.
    founders: Vec<NodeId>,
    /// The accepted changes of the voters, from the last completed one on.
    changes: Vec<VoterChange>,
}

/// A change of the voters that a leader has accepted.
struct VoterChange {
    voters: Vec<NodeId>,
    /// The leader, the number of its start, and its ticket.
    request: (usize, u64, Ticket),
    committed: Option<LogIndex>,
    /// Whether a learner takes the place of a voter that has lost its disk.
    is_replacement: bool,
}

impl Operator {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            founders: plan.nodes[..plan.voters].to_vec(),
            changes: Vec::new(),
        }
    }

    /// Asks the leader for a change, unless the voters after it would lack a majority of disks.
    pub(super) fn request(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        leader: usize,
        change: &Change,
    ) -> Option<Ticket> {
        let before = stage.machine(leader)?.status().voters;
        if !is_sensible(stage, &before, change) {
            return None;
        }
        let now = stage.local(leader);
        stage.stir(leader);
        let who = Who::Node(leader);
        let ticket = match stage.machine_mut(leader)?.reconfigure(now, change.clone()) {
            Ok(ticket) => ticket,
            Err(rejected) => {
                note!(stage, who, What::Detail, "refuses {change:?}: {rejected}");
                stage.mark("learner changes refused");
                return None;
            }
        };
        note!(stage, who, What::Detail, "is asked: {change:?}");
        if let Change::Voters(voters) = change {
            stage.strike("voters changed");
            let is_replaced = |id: &NodeId| is_lost(stage, *id) && !voters.contains(id);
            self.changes.push(VoterChange {
                voters: voters.clone(),
                request: (leader, stage.life(leader), ticket),
                committed: None,
                is_replacement: voters.len() >= before.len() && before.iter().any(is_replaced),
            });
        } else {
            stage.strike("learners changed");
        }
        Some(ticket)
    }

    /// Notes the changes whose tickets a node resolves as committed.
    pub(super) fn on_committed(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        node: usize,
        committed: &Committed,
    ) {
        let Some(change) = self.changes.last_mut() else {
            return;
        };
        for (index, _, _, ticket) in committed.iter() {
            if ticket.is_some_and(|ticket| change.request == (node, stage.life(node), ticket)) {
                change.committed = Some(index);
                if change.is_replacement {
                    stage.mark("lost voters replaced");
                }
            }
        }
    }

    /// Returns whether all voters that may still decide keep a majority without this node's disk.
    pub(super) fn can_spare(
        &mut self,
        stage: &SimContext<'_, impl LogUnderTest>,
        node: usize,
    ) -> bool {
        let is_complete = |change: &VoterChange| change.is_complete(stage);
        let complete = self.changes.iter().rposition(is_complete);
        self.changes.drain(..complete.unwrap_or(0));
        let is_gone = |id| id == stage.id(node) || is_lost(stage, id);
        let sets = self.changes.iter().map(|change| &change.voters);
        sets.chain([&self.founders])
            .all(|voters| is_viable(stage, voters, is_gone))
    }

    /// Returns the leader and the ticket of the latest change of the voters, unless that leader has
    /// restarted.
    pub(super) fn last_request(
        &self,
        stage: &SimContext<'_, impl LogUnderTest>,
    ) -> Option<(usize, Ticket)> {
        let (leader, life, ticket) = self.changes.last()?.request;
        (stage.life(leader) == life).then_some((leader, ticket))
    }
}

impl VoterChange {
    /// Returns whether all new voters that have their disks have applied the change.
    fn is_complete(&self, stage: &SimContext<'_, impl LogUnderTest>) -> bool {
        let applied = |id| Some(stage.machine(stage.place(id)?)?.status().applied);
        let mut voters = self.voters.iter().copied();
        self.committed.is_some()
            && voters.all(|id| is_lost(stage, id) || applied(id) >= self.committed)
    }
}

fn is_lost(stage: &SimContext<'_, impl LogUnderTest>, id: NodeId) -> bool {
    stage
        .place(id)
        .is_some_and(|node| stage.stored(node).lost > 0)
}

/// Returns whether a majority of `voters` remains, and a state machine among them.
fn is_viable(
    stage: &SimContext<'_, impl LogUnderTest>,
    voters: &[NodeId],
    is_gone: impl Fn(NodeId) -> bool,
) -> bool {
    let mut left = voters.iter().filter(|id| !is_gone(**id));
    left.clone().count() > voters.len() / 2
        && left.any(|id| !stage.subject().is_witness(stage.plan(), *id))
}

/// Returns whether a change keeps a majority of disks, and gives no new role to the id of a lost one.
fn is_sensible(
    stage: &SimContext<'_, impl LogUnderTest>,
    before: &[NodeId],
    change: &Change,
) -> bool {
    match change {
        // The log must refuse this itself.
        Change::Voters(voters) if voters.is_empty() => true,
        Change::Voters(voters) => {
            let mut promoted = voters.iter().filter(|id| !before.contains(id));
            is_viable(stage, voters, |id| is_lost(stage, id))
                && !promoted.any(|id| is_lost(stage, *id))
        }
        Change::AddLearner(id) => !is_lost(stage, *id),
        _ => true,
    }
}

/// Draws a change of the learners or, if the plan allows it, of the voters.
pub(super) fn draw_change(
    stage: &SimContext<'_, impl LogUnderTest>,
    status: &Status,
    rng: &mut Rng,
) -> Change {
    if let Some(change) = next_repair(stage, status).filter(|_| rng.chance(500_000)) {
        return change;
    }
    let plan = stage.plan();
    let first = if plan.voters_change { 0 } else { plan.voters };
    let id = stage.id(rng.within(first as u64, stage.size() as u64 - 1) as usize);
    if plan.voters_change {
        change_of(status, id, rng)
    } else if status.learners.contains(&id) {
        Change::RemoveLearner(id)
    } else {
        Change::AddLearner(id)
    }
}

/// Returns the next step towards members that all have their disks, if the voters may change. A
/// lost voter is replaced, or only removed if no other node is left.
pub(super) fn next_repair(
    stage: &SimContext<'_, impl LogUnderTest>,
    status: &Status,
) -> Option<Change> {
    if !stage.plan().voters_change {
        return None;
    }
    let lost = |nodes: &[NodeId]| nodes.iter().copied().find(|id| is_lost(stage, *id));
    let Some(old) = lost(&status.voters) else {
        return lost(&status.learners).map(Change::RemoveLearner);
    };
    let mut nodes = status.learners.iter().chain(&stage.plan().nodes).copied();
    let new = nodes.find(|id| !is_lost(stage, *id) && !status.voters.contains(id));
    if let Some(new) = new.filter(|new| !status.learners.contains(new)) {
        return Some(Change::AddLearner(new));
    }
    let kept = status.voters.iter().copied().filter(|id| *id != old);
    Some(Change::Voters(kept.chain(new).collect()))
}

/// Sometimes schedules the loss of a voter's disk within the next round trips. Random faults would
/// rarely hit a change of the voters, which lasts no longer.
pub(super) fn endanger(
    stage: &mut SimContext<'_, impl LogUnderTest>,
    voters: &[NodeId],
    rng: &mut Rng,
) {
    if stage.plan().lost_disks > 0
        && rng.chance(400_000)
        && let Some(node) = rng.pick(voters).and_then(|id| stage.place(*id))
    {
        let after = rng.within(0, 3 * stage.plan().round_trip());
        crate::world::lose_disk_later(stage, node, after);
    }
}

/// Asks the leader to transfer its leadership to this node.
pub(super) fn transfer(stage: &mut SimContext<'_, impl LogUnderTest>, leader: usize, node: usize) {
    let (now, to) = (stage.local(leader), stage.id(node));
    if let Some(log) = stage.machine_mut(leader) {
        match log.transfer(now, to) {
            Ok(()) => stage.mark("transfers asked"),
            Err(_) => stage.mark("transfers refused"),
        }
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
        let others = voters.iter().copied().filter(|voter| *voter != id);
        return Change::Voters(others.collect());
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
