//! The end of a run: after the end of faults, the cluster must complete all work.

use synod_core::ReplicatedLog;

use super::{LogScenario, SimContext, members};
use crate::application::Application;
use crate::check::InvariantViolation;
use crate::subject::LogUnderTest;

impl<S: LogUnderTest, A: Application> LogScenario<'_, S, A> {
    /// Returns the nodes that must be complete at the end: founding nodes that kept their disks,
    /// and learners. If the voters change, these are the members that the leader knows.
    pub(super) fn core(&self, stage: &SimContext<'_, S>) -> Vec<usize> {
        let status = self.leader_status(stage).map(|(_, status)| status);
        if let Some(status) = status.as_ref().filter(|_| stage.plan().voters_change) {
            let members = status.voters.iter().chain(&status.learners);
            let members = members.filter_map(|id| stage.place(*id));
            return members.filter(|i| stage.stored(*i).lost == 0).collect();
        }
        let learners = status.map(|status| status.learners);
        let learners = learners.unwrap_or_default();
        let counts = |i: &usize| {
            let id = stage.id(*i);
            let whole = stage.stored(*i).lost == 0;
            whole && (*i < stage.plan().voters || learners.contains(&id))
        };
        (0..stage.size()).filter(counts).collect()
    }

    /// Describes pending work, if there is any.
    pub(super) fn is_not_done(&self, stage: &SimContext<'_, S>) -> Option<String> {
        let last = self.oracle.ledger.last();
        if let Some(waiting) = self.clients.pending_work() {
            return Some(waiting);
        }
        if let Some((_, status)) = self.leader_status(stage)
            && let Some(change) = members::next_repair(stage, &status)
        {
            return Some(format!("a lost disk still needs {change:?}: {status:?}"));
        }
        for i in self.core(stage) {
            let id = stage.id(i);
            let (Some(log), Some(replica)) = (stage.machine(i), &self.replicas[i]) else {
                return Some(format!("{id} is down"));
            };
            let status = log.status();
            if (status.committed, status.applied) != (last, last) {
                return Some(format!("{id} is behind {last}: {status:?}"));
            }
            if !replica.tickets.is_empty() {
                let tickets = &replica.tickets;
                return Some(format!("{id} has not resolved {tickets:?}"));
            }
        }
        None
    }

    /// Checks that all nodes are equal after all work is done.
    pub(super) fn compare(&self, stage: &mut SimContext<'_, S>) {
        let expected = self.oracle.reference.comparable();
        let differs = |i: &usize| {
            let replica = self.replicas[*i].as_ref();
            let replica = replica.filter(|_| stage.machine(*i).is_some());
            !stage.subject().is_witness(stage.plan(), stage.id(*i))
                && replica.is_some_and(|replica| replica.machine.comparable() != expected)
        };
        if let Some(i) = self.core(stage).into_iter().find(differs) {
            let (id, last) = (stage.id(i), self.oracle.ledger.last());
            let evidence = format!("{id} differs at {last}, in `comparable_bytes` or its snapshot");
            let rule = "all state machines end alike";
            stage.fail(InvariantViolation::new(rule, evidence));
        }
    }
}
