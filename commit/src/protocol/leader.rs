//! The leader of a transaction: it gets a decision from the acceptors if necessary, and announces it until all have answered.

use alloc::collections::{BTreeMap, BTreeSet};

use synod_core::NodeId;
use synod_core::machine::Backoff;

use super::context::{Context, Note, Timer};
use super::id::{Horizon, TransactionId};
use super::message::{Ballot, Decision, Message, Parties};
use super::planted::planted;

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Leader(BTreeMap<TransactionId, Led>);

#[derive(Clone, Hash, Debug)]
struct Led {
    parties: Parties,
    phase: Phase,
    /// The nodes that have answered in this phase.
    answered: BTreeSet<NodeId>,
    attempts: u32,
    preemptions: u32,
}

#[derive(Clone, Copy, Hash, Debug)]
enum Phase {
    /// Phase 1, with the latest decision among the promises.
    Recovering(Ballot, Option<(Ballot, Decision)>),
    /// Phase 2.
    Proposing(Ballot, Decision),
    /// Another leader has this higher ballot, and gets time to finish.
    Preempted(Ballot),
    Announcing(Decision),
}

impl Leader {
    /// Begins a ballot, unless this node leads the transaction already.
    pub(super) fn recover(&mut self, cx: &mut Context, id: TransactionId, parties: &Parties) {
        if !self.0.contains_key(&id) {
            // A ballot of an earlier leadership in this start may be used again only if it cannot get another decision. A
            // leadership ends when all participants are done, so the decision no longer matters.
            let (promised, _) = cx.saved.promise(id);
            let ballot = ballot_after(cx, promised);
            self.lead(cx, id, parties, Phase::Recovering(ballot, None));
        }
    }

    /// Announces a decision that is durable or chosen.
    pub(super) fn announce(
        &mut self,
        cx: &mut Context,
        id: TransactionId,
        parties: &Parties,
        decision: Decision,
    ) {
        if self.unanswered(id).is_none() {
            self.lead(cx, id, parties, Phase::Announcing(decision));
        }
    }

    /// Returns the participants that have not answered an announcement.
    pub(super) fn unanswered(&self, id: TransactionId) -> Option<impl Iterator<Item = NodeId>> {
        let led = self.0.get(&id)?;
        let silent = led.silent(&led.parties.participants);
        matches!(led.phase, Phase::Announcing(_)).then_some(silent.copied())
    }

    pub(super) fn on_promise(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        id: TransactionId,
        ballot: Ballot,
        accepted: Option<(Ballot, Decision)>,
    ) {
        let Some(led) = self.0.get_mut(&id) else {
            return;
        };
        if let Phase::Recovering(own, latest) = &mut led.phase
            && *own == ballot
            && led.parties.acceptors.contains(&from)
        {
            *latest = accepted.max(*latest);
            led.answered.insert(from);
            if led.answered.len() >= led.parties.majority() {
                // If no acceptor of a majority has accepted anything, no commit was chosen, and this ballot is free.
                let latest = latest.filter(|_| !planted!(cx.config, IgnoresAcceptedDecision));
                let decision = latest.map_or(Decision::Abort, |(_, decision)| decision);
                led.become_phase(cx, id, Phase::Proposing(ballot, decision));
            }
        }
    }

    pub(super) fn on_accepted(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        id: TransactionId,
        ballot: Ballot,
    ) {
        let Some(led) = self.0.get_mut(&id) else {
            return;
        };
        if let Phase::Proposing(own, decision) = led.phase
            && own == ballot
            && led.parties.acceptors.contains(&from)
        {
            led.answered.insert(from);
            if led.answered.len() >= led.parties.majority() {
                led.become_announcing(cx, id, decision);
            }
        }
    }

    pub(super) fn on_preempted(&mut self, cx: &mut Context, id: TransactionId, promised: Ballot) {
        if let Some(led) = self.0.get_mut(&id)
            && let Phase::Recovering(own, _) | Phase::Proposing(own, _) | Phase::Preempted(own) =
                led.phase
            && own < promised
        {
            led.become_preempted(cx, id, promised);
        }
    }

    /// Ends a leadership that another leader has completed. A further ballot would make the acceptors lead again, without end.
    pub(super) fn on_all_done(&mut self, cx: &mut Context, id: TransactionId) {
        // The coordinator still needs the decision for its caller.
        if !is_own(cx, id) && self.0.remove(&id).is_some() {
            cx.clear_timer(Timer::Leader(id));
        }
    }

    /// Ends a ballot whose result another leader has found.
    pub(super) fn on_decision(&mut self, cx: &mut Context, id: TransactionId, decision: Decision) {
        if let Some(led) = self.0.get_mut(&id)
            && !matches!(led.phase, Phase::Announcing(_))
        {
            led.become_announcing(cx, id, decision);
        }
    }

    pub(super) fn on_done(&mut self, cx: &mut Context, from: NodeId, id: TransactionId) {
        let Some(led) = self.0.get_mut(&id) else {
            return;
        };
        if !matches!(led.phase, Phase::Announcing(_)) || !led.parties.has_participant(from) {
            return;
        }
        led.answered.insert(from);
        if led.answered.len() == led.parties.participants.len()
            || planted!(cx.config, ForgottenBeforeAllAnswered)
        {
            // The horizon of the coordinator says the same, for many transactions at once.
            if !is_own(cx, id) {
                cx.broadcast(&*led.parties.acceptors, &Message::AllDone(id));
            }
            self.0.remove(&id);
            cx.clear_timer(Timer::Leader(id));
            cx.notes.push_back(Note::Announced(id));
        }
    }

    /// Follows a horizon that was just recorded. The participants of a closed transaction may never answer again.
    pub(super) fn on_horizon(&mut self, cx: &mut Context, horizon: &Horizon) {
        for (id, _) in self
            .0
            .extract_if(horizon.range(), |id, _| horizon.closes(*id))
        {
            cx.clear_timer(Timer::Leader(id));
        }
    }

    pub(super) fn on_timer(&mut self, cx: &mut Context, id: TransactionId) {
        let Some(led) = self.0.get_mut(&id) else {
            return;
        };
        match led.phase {
            Phase::Preempted(promised) => {
                led.become_phase(cx, id, Phase::Recovering(ballot_after(cx, promised), None))
            }
            Phase::Recovering(..) | Phase::Proposing(..) | Phase::Announcing(_) => led.send(cx, id),
        }
    }

    fn lead(&mut self, cx: &mut Context, id: TransactionId, parties: &Parties, phase: Phase) {
        let mut led = Led {
            parties: parties.clone(),
            phase,
            answered: BTreeSet::new(),
            attempts: 0,
            preemptions: 0,
        };
        led.send(cx, id);
        self.0.insert(id, led);
    }
}

impl Led {
    /// Returns those of `nodes` that have not answered in this phase.
    fn silent<'a>(&self, nodes: &'a [NodeId]) -> impl Iterator<Item = &'a NodeId> {
        nodes.iter().filter(|node| !self.answered.contains(node))
    }

    fn become_preempted(&mut self, cx: &mut Context, id: TransactionId, promised: Ballot) {
        if !matches!(self.phase, Phase::Preempted(_)) {
            // The wait must outgrow a whole ballot, or leaders on a slow network would preempt each other forever.
            self.preemptions = self.preemptions.saturating_add(1);
            let wait =
                Backoff::up_to_times(cx.config.retry_interval, 4096).ceiling(self.preemptions);
            cx.set_timer(Timer::Leader(id), cx.jittered(wait, promised.round));
        }
        self.phase = Phase::Preempted(promised);
    }

    fn become_announcing(&mut self, cx: &mut Context, id: TransactionId, decision: Decision) {
        // A coordinator that misses this leads a ballot itself.
        cx.send_now(id.coordinator, Message::Chosen(id, decision));
        self.attempts = 0;
        self.become_phase(cx, id, Phase::Announcing(decision));
    }

    fn become_phase(&mut self, cx: &mut Context, id: TransactionId, phase: Phase) {
        self.phase = phase;
        self.answered.clear();
        self.send(cx, id);
    }

    /// A leader has no records of its own: its decision is durable at the coordinator or at a majority of acceptors.
    fn send(&mut self, cx: &mut Context, id: TransactionId) {
        let Parties {
            participants,
            acceptors,
        } = &self.parties;
        let (nodes, message) = match self.phase {
            Phase::Recovering(ballot, _) => (
                acceptors,
                Message::Recover(id, self.parties.clone(), ballot),
            ),
            Phase::Proposing(ballot, decision) => (
                acceptors,
                Message::Accept(id, self.parties.clone(), ballot, decision),
            ),
            Phase::Announcing(decision) => (participants, Message::Decision(id, decision)),
            Phase::Preempted(_) => return,
        };
        cx.broadcast(self.silent(nodes), &message);
        let wait = cx.backoff(id, &mut self.attempts);
        cx.set_timer(Timer::Leader(id), wait);
    }
}

/// Returns whether this start of the node coordinates the transaction, and has not covered it by a horizon.
fn is_own(cx: &Context, id: TransactionId) -> bool {
    (id.coordinator, id.start) == (cx.config.me, cx.start) && !cx.saved.is_covered(id)
}

const fn ballot_after(cx: &Context, other: Ballot) -> Ballot {
    Ballot {
        round: other.round.saturating_add(1),
        leader: cx.config.me,
        start: cx.start,
    }
}
