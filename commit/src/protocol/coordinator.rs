//! The coordinator: it numbers transactions, asks for the votes, and reports each outcome.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use synod_core::{Instant, NodeId};

use super::context::{BATCH_INTERVAL, Context, Note, Timer};
use super::event::{Event, OpenTransaction, Outcome, Reason, Rejected, Role, Waiting};
use super::id::{Horizon, TransactionId};
use super::leader::Leader;
use super::message::{Decision, MAX_PARTICIPANTS, Message, OnePhase, Parties, Vote};
use super::planted::planted;
use super::record::Record;

#[derive(Clone, Hash, Debug)]
pub(super) struct Coordinator {
    pub(super) next: TransactionId,
    open: BTreeMap<TransactionId, Open>,
    horizons: u64,
    /// The nodes of the transactions that were closed since the last horizon.
    uninformed: BTreeSet<NodeId>,
}

#[derive(Clone, Hash, Debug)]
struct Open {
    since: Instant,
    parties: Parties,
    state: State,
}

#[derive(Clone, Hash, Debug)]
enum State {
    Working,
    Voting(Round),
    Alone(Round),
    /// The record of the commit is being written, or a ballot is under way. An abort would have this reason.
    Deciding {
        reason: Reason,
        is_in_doubt: bool,
    },
    Decided(Decision),
}

#[derive(Clone, Hash, Debug)]
struct Round {
    deadline: Instant,
    attempts: u32,
    /// The participants that have voted, or the acceptors that have accepted all votes. `false` is a read-only vote.
    answers: BTreeMap<NodeId, bool>,
}

impl Coordinator {
    pub(super) fn restore(cx: &mut Context, leader: &mut Leader, next: TransactionId) -> Self {
        let mut open = BTreeMap::new();
        for (id, participants) in cx.saved.committed.clone() {
            let parties = Parties::without_acceptors(participants);
            leader.announce(cx, id, &parties, Decision::Commit);
            open.insert(id, Open::new(cx, parties, State::Decided(Decision::Commit)));
        }
        Self {
            next,
            open,
            horizons: 0,
            uninformed: BTreeSet::new(),
        }
    }

    pub(super) fn begin(&mut self, cx: &mut Context) -> Result<TransactionId, Rejected> {
        // After a crash before the record of this start, the next start would use the same ids.
        if !cx.is_ready && !planted!(cx.config, BeginsBeforeDurable) {
            return Err(Rejected::Starting);
        }
        if self.open.len() >= cx.config.max_open {
            return Err(Rejected::Full(self.open.len()));
        }
        let id = self.next;
        self.next.sequence += 1;
        let parties = Parties {
            participants: Arc::default(),
            acceptors: Arc::clone(&cx.config.acceptors),
        };
        self.open.insert(id, Open::new(cx, parties, State::Working));
        cx.set_timer(Timer::Coordinator(id), cx.config.transaction_timeout);
        Ok(id)
    }

    pub(super) fn commit(
        &mut self,
        cx: &mut Context,
        id: TransactionId,
        participants: &[NodeId],
    ) -> Result<(), Rejected> {
        let open = self.end_work(id, participants)?;
        let round = Round {
            deadline: cx.now + cx.config.vote_timeout,
            attempts: 0,
            answers: BTreeMap::new(),
        };
        match open.parties.participants.len() {
            0 => {
                self.close_with(cx, id, Outcome::Committed);
                return Ok(());
            }
            1 if cx.config.one_phase => open.state = State::Alone(round),
            _ => open.state = State::Voting(round),
        }
        open.ask(cx, id);
        Ok(())
    }

    pub(super) fn abort(
        &mut self,
        cx: &mut Context,
        id: TransactionId,
        participants: &[NodeId],
    ) -> Result<(), Rejected> {
        // No vote was asked for, so no node can commit.
        let open = self.end_work(id, participants)?;
        cx.broadcast(&*open.parties.participants, &Message::Abort(id));
        self.close(cx, id);
        Ok(())
    }

    pub(super) fn on_vote(
        &mut self,
        cx: &mut Context,
        leader: &mut Leader,
        from: NodeId,
        id: TransactionId,
        vote: Vote,
    ) {
        let Some(open) = self.open.get_mut(&id) else {
            // Presumed abort. A commit is closed only when all who voted yes are done, and they then ignore this. The log of
            // another disk, or of a later start, may have a commit that this one lacks.
            if vote == Vote::Yes && id.origin() == self.next.origin() && id < self.next {
                cx.send_now(from, Message::Abort(id));
                self.inform(cx, [from]);
            }
            return;
        };
        if !open.parties.has_participant(from) {
            return;
        }
        match (&mut open.state, vote) {
            (State::Voting(_), Vote::No(reason)) => {
                self.give_up(cx, leader, id, Reason::Refused(from, reason))
            }
            (State::Voting(round), vote) if !open.parties.has_acceptors() => {
                // A participant that was joined again after a read-only vote may vote yes. The first vote counts.
                round.answers.entry(from).or_insert(vote == Vote::Yes);
                if round.answers.len() == open.parties.participants.len() {
                    let writers = round
                        .answers
                        .iter()
                        .filter(|(_, has_written)| **has_written)
                        .map(|(node, _)| *node)
                        .collect();
                    self.decide_commit(cx, id, writers);
                }
            }
            (
                State::Working
                | State::Voting(_)
                | State::Alone(_)
                | State::Deciding { .. }
                | State::Decided(_),
                _,
            ) => {}
        }
    }

    /// Phase 2b of ballot 0.
    pub(super) fn on_accepted(
        &mut self,
        cx: &mut Context,
        leader: &mut Leader,
        from: NodeId,
        id: TransactionId,
    ) {
        if let Some(Open { parties, state, .. }) = self.open.get_mut(&id)
            && let State::Voting(round) = state
            && parties.acceptors.contains(&from)
        {
            round.answers.insert(from, true);
            if round.answers.len() >= parties.majority() {
                self.on_chosen(cx, leader, id, Decision::Commit);
            }
        }
    }

    /// Takes a decision that the acceptors have chosen.
    pub(super) fn on_chosen(
        &mut self,
        cx: &mut Context,
        leader: &mut Leader,
        id: TransactionId,
        decision: Decision,
    ) {
        if let Some(open) = self.open.get_mut(&id)
            && open.parties.has_acceptors()
            && open.become_decided(cx, id, decision)
        {
            leader.announce(cx, id, &open.parties, decision);
        }
    }

    /// Takes the news that the record of a commit is durable.
    pub(super) fn on_committed(
        &mut self,
        cx: &mut Context,
        leader: &mut Leader,
        id: TransactionId,
    ) {
        if let (Some(open), Some(writers)) =
            (self.open.get_mut(&id), cx.saved.committed.get(&id).cloned())
        {
            open.become_decided(cx, id, Decision::Commit);
            let parties = Parties::without_acceptors(writers);
            leader.announce(cx, id, &parties, Decision::Commit);
        }
    }

    pub(super) fn on_decided_alone(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        id: TransactionId,
        answer: OnePhase,
    ) {
        if self.open.get(&id).is_some_and(|open| {
            matches!(open.state, State::Alone(_)) && *open.parties.participants == [from]
        }) {
            let outcome = match answer {
                OnePhase::Committed => Outcome::Committed,
                OnePhase::RolledBack(reason) => Outcome::RolledBack(Reason::Refused(from, reason)),
                OnePhase::Unknown => Outcome::InDoubt,
            };
            self.close_with(cx, id, outcome);
        }
    }

    /// Takes the news that all participants are done.
    pub(super) fn on_announced(&mut self, cx: &mut Context, id: TransactionId) {
        if let Some(State::Decided(_)) = self.open.get(&id).map(|open| &open.state) {
            if cx.saved.committed.contains_key(&id) {
                cx.write_lazily(Record::Closed(id));
            }
            self.close(cx, id);
        }
    }

    pub(super) fn on_timer(&mut self, cx: &mut Context, leader: &mut Leader, id: TransactionId) {
        let Some(open) = self.open.get_mut(&id) else {
            return;
        };
        match &mut open.state {
            State::Working => self.close(cx, id),
            State::Voting(round) | State::Alone(round) if cx.now < round.deadline => {
                open.ask(cx, id)
            }
            State::Voting(_) => {
                let silent = if open.parties.has_acceptors() {
                    Vec::new()
                } else {
                    open.unanswered()
                };
                self.give_up(cx, leader, id, Reason::Timeout(silent));
            }
            State::Alone(_) => self.close_with(cx, id, Outcome::InDoubt),
            State::Deciding { is_in_doubt, .. } => {
                *is_in_doubt = true;
                cx.outbox.event_now(Event::Resolved(id, Outcome::InDoubt));
            }
            State::Decided(_) => {}
        }
    }

    pub(super) fn send_horizon(&mut self, cx: &mut Context) {
        self.horizons += 1;
        let horizon = Horizon {
            next: self.next,
            serial: self.horizons,
            open: self.open.keys().copied().collect(),
        };
        // A crash that lost the record `Closed` would open a covered transaction again.
        if !planted!(cx.config, HorizonBeforeDurable) {
            cx.flush();
        }
        for node in core::mem::take(&mut self.uninformed) {
            cx.send_after(node, Message::Forget(horizon.clone()));
        }
    }

    pub(super) fn status(
        &self,
        cx: &Context,
        leader: &Leader,
    ) -> impl Iterator<Item = OpenTransaction> {
        self.open.iter().map(|(id, open)| {
            let waiting = match open.state {
                State::Working => Waiting::Work,
                State::Voting(_) | State::Alone(_) => Waiting::Votes(open.unanswered()),
                State::Deciding { .. } if open.parties.has_acceptors() => {
                    Waiting::Acceptors(open.parties.acceptors.to_vec())
                }
                State::Deciding { .. } => Waiting::Log,
                State::Decided(decision) => Waiting::Answers(
                    decision,
                    leader.unanswered(*id).into_iter().flatten().collect(),
                ),
            };
            OpenTransaction {
                id: *id,
                role: Role::Coordinator,
                age: cx.now.since(open.since),
                waiting,
            }
        })
    }

    fn end_work(
        &mut self,
        id: TransactionId,
        participants: &[NodeId],
    ) -> Result<&mut Open, Rejected> {
        let open = self
            .open
            .get_mut(&id)
            .filter(|open| matches!(open.state, State::Working))
            .ok_or(Rejected::WrongState(id))?;
        let mut participants = participants.to_vec();
        participants.sort_unstable();
        participants.dedup();
        if participants.len() > MAX_PARTICIPANTS {
            return Err(Rejected::TooManyParticipants(participants.len()));
        }
        open.parties.participants = participants.into();
        Ok(open)
    }

    fn decide_commit(&mut self, cx: &mut Context, id: TransactionId, writers: Arc<[NodeId]>) {
        if writers.is_empty() {
            return self.close_with(cx, id, Outcome::Committed);
        }
        self.open
            .entry(id)
            .and_modify(|open| open.become_deciding(cx, id, Reason::Timeout(Vec::new())));
        cx.write(Record::Committed(id, writers));
        if planted!(cx.config, DecisionSentBeforeDurable) {
            return cx.notes.push_back(Note::Committed(id));
        }
        cx.outbox.note_after(Note::Committed(id));
    }

    fn give_up(
        &mut self,
        cx: &mut Context,
        leader: &mut Leader,
        id: TransactionId,
        reason: Reason,
    ) {
        let Some(open) = self.open.get_mut(&id) else {
            return;
        };
        if open.parties.has_acceptors() && !planted!(cx.config, AbortsWithoutBallot) {
            // Even a no does not prove an abort: its sender may have voted read-only before a crash, or committed and forgotten.
            open.become_deciding(cx, id, reason);
            leader.recover(cx, id, &open.parties);
        } else {
            // Presumed abort: without a record, a restart gives the same answer.
            cx.broadcast(&*open.parties.participants, &Message::Abort(id));
            self.close_with(cx, id, Outcome::RolledBack(reason));
        }
    }

    fn close_with(&mut self, cx: &mut Context, id: TransactionId, outcome: Outcome) {
        cx.outbox.event_now(Event::Resolved(id, outcome));
        self.close(cx, id);
    }

    fn close(&mut self, cx: &mut Context, id: TransactionId) {
        cx.clear_timer(Timer::Coordinator(id));
        if let Some(Open { parties, .. }) = self.open.remove(&id) {
            let nodes = parties.participants.iter().chain(&*parties.acceptors);
            self.inform(cx, nodes.copied());
        }
    }

    fn inform(&mut self, cx: &mut Context, nodes: impl IntoIterator<Item = NodeId>) {
        self.uninformed.extend(nodes);
        if !self.uninformed.is_empty() {
            cx.set_timer_once(Timer::Horizon, BATCH_INTERVAL);
        }
    }
}

impl Open {
    const fn new(cx: &Context, parties: Parties, state: State) -> Self {
        Self {
            since: cx.now,
            parties,
            state,
        }
    }

    /// Sends the request for votes, or repeats it. A request promises nothing, so it waits for no write.
    fn ask(&mut self, cx: &mut Context, id: TransactionId) {
        let nodes = self.unanswered();
        let (round, message) = match &mut self.state {
            State::Voting(round) => (round, Message::Prepare(id, self.parties.clone())),
            State::Alone(round) => (round, Message::CommitAlone(id)),
            State::Working | State::Deciding { .. } | State::Decided(_) => return,
        };
        cx.broadcast(&nodes, &message);
        let wait = cx.backoff(id, &mut round.attempts);
        let left = round.deadline.since(cx.now);
        cx.set_timer(Timer::Coordinator(id), wait.min(left));
    }

    /// Returns the participants whose votes this node has not seen. In Paxos Commit it sees none.
    fn unanswered(&self) -> Vec<NodeId> {
        let has_voted = |node| matches!(&self.state, State::Voting(round) if !self.parties.has_acceptors() && round.answers.contains_key(node));
        self.parties
            .participants
            .iter()
            .filter(|node| !has_voted(node))
            .copied()
            .collect()
    }

    fn become_deciding(&mut self, cx: &mut Context, id: TransactionId, reason: Reason) {
        self.state = State::Deciding {
            reason,
            is_in_doubt: false,
        };
        cx.set_timer(Timer::Coordinator(id), cx.config.vote_timeout);
    }

    /// Reports a decision that is durable or chosen. Returns whether the transaction was waiting for one.
    fn become_decided(&mut self, cx: &mut Context, id: TransactionId, decision: Decision) -> bool {
        let event = match (&self.state, decision) {
            (State::Working | State::Alone(_) | State::Decided(_), _) => return false,
            (State::Deciding { is_in_doubt, .. }, _) if *is_in_doubt => {
                Event::Decided(id, decision)
            }
            (State::Voting(_) | State::Deciding { .. }, Decision::Commit) => {
                Event::Resolved(id, Outcome::Committed)
            }
            (State::Deciding { reason, .. }, Decision::Abort) => {
                Event::Resolved(id, Outcome::RolledBack(reason.clone()))
            }
            (State::Voting(_), Decision::Abort) => {
                Event::Resolved(id, Outcome::RolledBack(Reason::Timeout(Vec::new())))
            }
        };
        self.state = State::Decided(decision);
        cx.clear_timer(Timer::Coordinator(id));
        cx.outbox.event_now(event);
        true
    }
}
