//! The participant: it votes on the work of its application, and then waits for the decision.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use synod_core::{Instant, NodeId};

use super::context::{Context, Note, Timer};
use super::event::{Event, OpenTransaction, Rejected, Role, Waiting};
use super::id::{Horizon, TransactionId};
use super::leader::Leader;
use super::message::{Decision, Message, OnePhase, Parties, Vote, shortened};
use super::planted::planted;
use super::record::{Finished, Record};

const NO_WORK: &str =
    "the participant has no work of this transaction: it has timed out, restarted or rolled back";

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Participant {
    open: BTreeMap<TransactionId, Open>,
    /// The transactions with a read-only vote, which a repeated request gets again.
    read_only: BTreeSet<TransactionId>,
}

#[derive(Clone, Hash, Debug)]
struct Open {
    since: Instant,
    state: State,
    /// The leaders that wait for `Done`.
    leaders: BTreeSet<NodeId>,
}

#[derive(Clone, Hash, Debug)]
enum State {
    Working,
    /// The application prepares. An abort that arrives meanwhile waits for its vote.
    Preparing {
        parties: Parties,
        is_aborted: bool,
    },
    /// The vote is yes, and the decision is unknown.
    Prepared {
        attempts: u32,
        is_durable: bool,
    },
    DecidingAlone,
    Finishing(Decision),
}

impl Participant {
    /// `unfinished` is the prepared work that the application has found.
    pub(super) fn restore(
        cx: &mut Context,
        unfinished: impl IntoIterator<Item = TransactionId>,
    ) -> Self {
        let mut participant = Self::default();
        for id in Vec::from_iter(cx.saved.prepared.keys().copied()) {
            let state = State::Prepared {
                attempts: 0,
                is_durable: true,
            };
            participant.insert(cx, id, state);
            cx.set_timer(Timer::Participant(id), cx.config.retry_interval);
        }
        for id in unfinished {
            if !participant.open.contains_key(&id) {
                // Without a record, no vote has left this node, so the transaction cannot commit.
                let decision = cx.saved.ending(id).flatten().unwrap_or(Decision::Abort);
                let open = participant.insert(cx, id, State::Working);
                open.become_finishing(cx, id, decision);
            }
        }
        participant
    }

    pub(super) fn join(&mut self, cx: &mut Context, id: TransactionId) -> Result<(), Rejected> {
        // A late copy of finished work would be applied twice, or get a vote after its abort.
        if self.open.contains_key(&id)
            || self.read_only.contains(&id)
            || cx.saved.finished.contains_key(&id)
            || (cx.saved.is_covered(id) && !planted!(cx.config, JoinsCoveredWork))
        {
            return Err(Rejected::WrongState(id));
        }
        if self.open.len() >= cx.config.max_open {
            return Err(Rejected::Full(self.open.len()));
        }
        if self.remembered(cx) >= cx.config.capacity {
            return Err(Rejected::Unforgotten(self.remembered(cx)));
        }
        self.insert(cx, id, State::Working);
        cx.set_timer(Timer::Participant(id), cx.config.transaction_timeout);
        Ok(())
    }

    pub(super) fn on_prepare(&mut self, cx: &mut Context, id: TransactionId, parties: Parties) {
        let Some(open) = self.open.get_mut(&id) else {
            let vote = if self.read_only.contains(&id) {
                Vote::ReadOnly
            } else {
                Vote::No(NO_WORK.into())
            };
            // After a commit this is false and harmless: a coordinator that still counts votes asks the acceptors.
            return send_vote(cx, id, &parties, vote);
        };
        match open.state {
            State::Working => {
                open.state = State::Preparing {
                    parties,
                    is_aborted: false,
                };
                cx.clear_timer(Timer::Participant(id));
                if cx.is_ready {
                    cx.outbox.event_now(Event::Prepare(id));
                } else {
                    // A node without its first record is founded again, and would never learn of prepared work.
                    cx.outbox.event_after(Event::Prepare(id));
                }
            }
            State::Prepared { .. } => send_vote(cx, id, &parties, Vote::Yes),
            State::Finishing(Decision::Abort) => {
                send_vote(cx, id, &parties, Vote::No(NO_WORK.into()))
            }
            State::Preparing { .. } | State::DecidingAlone | State::Finishing(Decision::Commit) => {
            }
        }
    }

    pub(super) fn vote(
        &mut self,
        cx: &mut Context,
        id: TransactionId,
        vote: Vote,
    ) -> Result<(), Rejected> {
        let open = self.open.get_mut(&id).ok_or(Rejected::WrongState(id))?;
        let State::Preparing {
            parties,
            is_aborted,
        } = open.state.clone()
        else {
            return Err(Rejected::WrongState(id));
        };
        match vote {
            Vote::Yes if is_aborted => open.become_finishing(cx, id, Decision::Abort),
            Vote::Yes => {
                open.state = State::Prepared {
                    attempts: 0,
                    is_durable: false,
                };
                cx.write(Record::Prepared(id, parties.clone()));
                cx.outbox.note_after(Note::Prepared(id));
                send_vote(cx, id, &parties, Vote::Yes);
                let wait = if parties.has_acceptors() {
                    cx.config.vote_timeout
                } else {
                    2 * cx.config.retry_interval
                };
                cx.set_timer(Timer::Participant(id), cx.jittered(wait, id.sequence));
            }
            Vote::ReadOnly if is_aborted => self.close(cx, id, Some(Decision::Abort)),
            Vote::ReadOnly => {
                self.open.remove(&id);
                self.read_only.insert(id);
                send_vote(cx, id, &parties, Vote::ReadOnly);
            }
            Vote::No(reason) => {
                self.close(cx, id, Some(Decision::Abort));
                send_vote(cx, id, &parties, Vote::No(shortened(reason)));
            }
        }
        Ok(())
    }

    /// Takes the news that the record of a yes is durable.
    pub(super) fn on_prepared(&mut self, id: TransactionId) {
        if let Some(State::Prepared { is_durable, .. }) =
            self.open.get_mut(&id).map(|open| &mut open.state)
        {
            *is_durable = true;
        }
    }

    pub(super) fn on_commit_alone(&mut self, cx: &mut Context, id: TransactionId) {
        match self.open.get_mut(&id) {
            Some(open) if matches!(open.state, State::Working) => {
                open.state = State::DecidingAlone;
                cx.clear_timer(Timer::Participant(id));
                // After a crash during the commit, a repeated request must not be told that the work was lost.
                cx.write(Record::Finished(id, None));
                if planted!(cx.config, CommitsAloneBeforeDurable) {
                    return cx.outbox.event_now(Event::CommitAlone(id));
                }
                cx.outbox.event_after(Event::CommitAlone(id));
            }
            Some(_) => {}
            None if cx.saved.is_covered(id) => {}
            None => {
                let answer = match cx.saved.ending(id) {
                    Some(Some(Decision::Commit)) => OnePhase::Committed,
                    Some(None) => OnePhase::Unknown,
                    Some(Some(Decision::Abort)) | None => OnePhase::RolledBack(NO_WORK.into()),
                };
                // Work that arrives after this answer must not be committed by a copy of the request.
                if planted!(cx.config, RefusalAloneNotRemembered) || self.remember_abort(cx, id) {
                    cx.flush();
                    cx.send_after(id.coordinator, Message::DecidedAlone(id, answer));
                }
            }
        }
    }

    pub(super) fn decided_alone(
        &mut self,
        cx: &mut Context,
        id: TransactionId,
        answer: OnePhase,
    ) -> Result<(), Rejected> {
        let Some(State::DecidingAlone) = self.open.get(&id).map(|open| &open.state) else {
            return Err(Rejected::WrongState(id));
        };
        let (decision, answer) = match answer {
            OnePhase::Committed => (Some(Decision::Commit), answer),
            OnePhase::RolledBack(reason) => (
                Some(Decision::Abort),
                OnePhase::RolledBack(shortened(reason)),
            ),
            OnePhase::Unknown => (None, answer),
        };
        self.close(cx, id, decision);
        // The application has made the result durable. If the record is lost, a repeated request is answered with "unknown".
        cx.send_now(id.coordinator, Message::DecidedAlone(id, answer));
        Ok(())
    }

    /// Takes a decision. `leader` is the node that waits for an answer, if any.
    pub(super) fn on_decision(
        &mut self,
        cx: &mut Context,
        leader: Option<NodeId>,
        id: TransactionId,
        decision: Decision,
    ) {
        if let Some(&Finished::Manually(manual)) = cx.saved.finished.get(&id) {
            if manual != decision {
                cx.outbox.event_now(Event::Conflict(id, decision));
            }
            // A restart still needs the manual decision. The leader repeats its message.
            if self.open.contains_key(&id) {
                return;
            }
            // After the answer the others forget, and may reply to a late message with the other decision. That is no conflict.
            cx.write_lazily(Record::Finished(id, Some(manual)));
        }
        let Some(open) = self.open.get_mut(&id) else {
            if decision == Decision::Commit
                || planted!(cx.config, AbortNotRemembered)
                || self.remember_abort(cx, id)
            {
                acknowledge(cx, id, leader);
            }
            return;
        };
        open.leaders.extend(leader);
        match (&mut open.state, decision) {
            // Work that was joined again after a read-only vote and a restart is not a part of the commit.
            (State::Working, _) => open.become_finishing(cx, id, Decision::Abort),
            (State::Preparing { is_aborted, .. }, _) => *is_aborted = true,
            // The same work, after a yes. If a crash lost its record, a further copy would be committed, too. The leader repeats
            // its message.
            (State::Prepared { is_durable, .. }, Decision::Commit) if !*is_durable => {}
            (State::Prepared { .. }, _) => open.become_finishing(cx, id, decision),
            (State::DecidingAlone | State::Finishing(_), _) => {}
        }
    }

    pub(super) fn finished(&mut self, cx: &mut Context, id: TransactionId) -> Result<(), Rejected> {
        let Some(&State::Finishing(decision)) = self.open.get(&id).map(|open| &open.state) else {
            return Err(Rejected::WrongState(id));
        };
        self.close(cx, id, Some(decision));
        Ok(())
    }

    pub(super) fn resolve(
        &mut self,
        cx: &mut Context,
        id: TransactionId,
        decision: Decision,
    ) -> Result<(), Rejected> {
        let open = self.open.get_mut(&id).ok_or(Rejected::WrongState(id))?;
        let State::Prepared { .. } = open.state else {
            return Err(Rejected::WrongState(id));
        };
        cx.write(Record::Resolved(id, decision));
        open.become_finishing(cx, id, decision);
        Ok(())
    }

    /// Follows a horizon that was just recorded. The coordinator will not ask for a vote on covered work.
    pub(super) fn on_horizon(&mut self, cx: &mut Context, horizon: &Horizon) {
        self.read_only
            .extract_if(horizon.range(), |id| horizon.covers(*id))
            .for_each(drop);
        for (id, open) in self.open.range_mut(horizon.range()) {
            if matches!(open.state, State::Working) && horizon.covers(*id) {
                open.become_finishing(cx, *id, Decision::Abort);
            }
        }
    }

    pub(super) fn on_timer(&mut self, cx: &mut Context, leader: &mut Leader, id: TransactionId) {
        let Some(open) = self.open.get_mut(&id) else {
            return;
        };
        match (&mut open.state, cx.saved.prepared.get(&id).cloned()) {
            (State::Prepared { .. }, _) if planted!(cx.config, DecidesAloneAfterYes) => {
                open.become_finishing(cx, id, Decision::Abort)
            }
            (State::Prepared { .. }, Some(parties)) if parties.has_acceptors() => {
                leader.recover(cx, id, &parties);
                // This node may lead already, with its own answer from before a late copy of read-only work was prepared.
                cx.set_timer(Timer::Participant(id), cx.config.vote_timeout);
            }
            // After a yes, a time-out may only ask.
            (State::Prepared { attempts, .. }, Some(parties)) => {
                send_vote(cx, id, &parties, Vote::Yes);
                let wait = cx.backoff(id, attempts);
                cx.set_timer(Timer::Participant(id), wait);
            }
            (State::Working, _) => open.become_finishing(cx, id, Decision::Abort),
            (
                State::Prepared { .. }
                | State::Preparing { .. }
                | State::DecidingAlone
                | State::Finishing(_),
                _,
            ) => {}
        }
    }

    pub(super) fn status(&self, cx: &Context) -> impl Iterator<Item = OpenTransaction> {
        self.open.iter().map(|(id, open)| {
            let waiting = match (&open.state, cx.saved.prepared.get(id)) {
                (State::Working, _) => Waiting::Work,
                (State::Prepared { .. }, Some(parties)) if parties.has_acceptors() => {
                    Waiting::Acceptors(parties.acceptors.to_vec())
                }
                (State::Prepared { .. }, _) => Waiting::Coordinator,
                (State::Preparing { .. } | State::DecidingAlone | State::Finishing(_), _) => {
                    Waiting::Application
                }
            };
            OpenTransaction {
                id: *id,
                role: Role::Participant,
                age: cx.now.since(open.since),
                waiting,
            }
        })
    }

    fn insert(&mut self, cx: &Context, id: TransactionId, state: State) -> &mut Open {
        self.open.entry(id).or_insert(Open {
            since: cx.now,
            state,
            leaders: BTreeSet::new(),
        })
    }

    fn close(&mut self, cx: &mut Context, id: TransactionId, decision: Option<Decision>) {
        let leaders = self.open.remove(&id).map(|open| open.leaders);
        if !matches!(cx.saved.finished.get(&id), Some(Finished::Manually(_))) {
            cx.write_lazily(Record::Finished(id, decision));
        }
        acknowledge(cx, id, leaders.into_iter().flatten());
    }

    /// Keeps work that arrives late from being joined. Acceptors forget an abort when all participants have answered, and late
    /// votes could then choose a commit. Returns `false` if there is no room.
    fn remember_abort(&mut self, cx: &mut Context, id: TransactionId) -> bool {
        if cx.saved.finished.contains_key(&id) || cx.saved.is_covered(id) {
            return true;
        }
        let has_room = self.read_only.remove(&id) || self.remembered(cx) < cx.config.capacity;
        if has_room {
            cx.write_lazily(Record::Finished(id, Some(Decision::Abort)));
        }
        has_room
    }

    fn remembered(&self, cx: &Context) -> usize {
        cx.saved.finished.len() + self.read_only.len()
    }
}

impl Open {
    fn become_finishing(&mut self, cx: &mut Context, id: TransactionId, decision: Decision) {
        self.state = State::Finishing(decision);
        cx.clear_timer(Timer::Participant(id));
        if cx.saved.finished.contains_key(&id) {
            cx.outbox.event_after(Event::Finish(id, decision));
        } else {
            // The decision is durable elsewhere, or no vote has left this node.
            cx.outbox.event_now(Event::Finish(id, decision));
        }
    }
}

/// An answer lets the others forget, so the end of the work must be durable first.
fn acknowledge(cx: &mut Context, id: TransactionId, leaders: impl IntoIterator<Item = NodeId>) {
    for leader in leaders {
        if !planted!(cx.config, DoneBeforeDurable) {
            cx.flush();
        }
        cx.send_after(leader, Message::Done(id));
    }
}

fn send_vote(cx: &mut Context, id: TransactionId, parties: &Parties, vote: Vote) {
    let must_be_durable = vote == Vote::Yes && !planted!(cx.config, VoteSentBeforeDurable);
    let (nodes, message) = match vote {
        Vote::Yes | Vote::ReadOnly if parties.has_acceptors() => (
            Arc::clone(&parties.acceptors),
            Message::Prepared(id, parties.clone()),
        ),
        Vote::Yes | Vote::ReadOnly | Vote::No(_) => {
            (Arc::from([id.coordinator]), Message::Vote(id, vote))
        }
    };
    if must_be_durable {
        nodes
            .iter()
            .for_each(|node| cx.send_after(*node, message.clone()));
    } else {
        // A node that forgets a read-only vote or a no in a crash has no work, and votes no.
        cx.broadcast(&*nodes, &message);
    }
}
