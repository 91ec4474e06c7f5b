//! Rounds: one attempt at a job, with its ballot and its stage.

use alloc::vec::Vec;

use synod_core::{Instant, NodeId};
use synod_quorum::{NodeSet, Quorum, Tally, Verdict};

use crate::Ballot;
use crate::register::job::{Job, Telling};
use crate::register::message::Held;
use crate::register::types::{State, Vote};

/// An attempt at a job.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Round {
    pub(crate) job: Job,
    pub(crate) ballot: Ballot,
    pub(crate) stage: Stage,
    /// The number of ballots of this job that had a conflict.
    pub(crate) conflicts: u32,
    /// The time at which to repeat a request or to try again.
    pub(crate) due: Instant,
}

/// The stage of a round.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Stage {
    /// Waiting for the next ballot after a conflict.
    Backoff,
    /// Phase 1.
    Prepare(Prepare),
    /// Phase 1 is complete, and the application computes the new content.
    Asking { base: State },
    /// Phase 2.
    Accept(Proposal),
}

/// Phase 1: the answers of acceptors so far.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Prepare {
    pub(crate) tally: Tally,
    /// The number of earlier requests with this ballot, by jobs that changed nothing. A late answer
    /// to one of them reports the content before this job. If it counted, a read could be stale
    /// (`tests/register/rules.rs`, `a_late_promise_confirms_no_later_read`).
    pub(crate) asked: u64,
    /// The vote with the highest epoch and, within it, the highest ballot.
    best: Option<Vote>,
    /// The acceptors with that vote, if it is of the current epoch.
    holders: NodeSet,
    /// The highest floor: acceptors may have removed votes with ballots up to it.
    floor: Ballot,
    /// The acceptors that have no room.
    pub(crate) full: NodeSet,
    /// Planted: votes are ordered by ballot only.
    #[cfg(feature = "planted")]
    by_ballot: bool,
}

/// Phase 2.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Proposal {
    pub(crate) tally: Tally,
    pub(crate) state: State,
    pub(crate) next: Ballot,
    pub(crate) telling: Telling,
    /// The acceptors that have no room.
    pub(crate) full: NodeSet,
    /// Planted: the content from which the proposal was made.
    #[cfg(feature = "planted")]
    pub(crate) base: Option<State>,
}

/// An error: one ballot has two proposals.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Clash(pub(crate) Ballot);

impl Prepare {
    pub(crate) fn new(
        phase1: &Quorum,
        asked: u64,
        #[cfg(feature = "planted")] by_ballot: bool,
    ) -> Self {
        Self {
            tally: Tally::new(phase1.clone()),
            asked,
            best: None,
            holders: NodeSet::EMPTY,
            floor: Ballot::START,
            full: NodeSet::EMPTY,
            #[cfg(feature = "planted")]
            by_ballot,
        }
    }

    /// Counts a promise.
    pub(crate) fn promised(
        &mut self,
        from: NodeId,
        held: Held,
        epoch: u64,
    ) -> Result<Verdict, Clash> {
        let Some(place) = self.tally.quorum().position(from) else {
            return Ok(self.tally.verdict());
        };
        if self.tally.answered().contains(place) {
            return Ok(self.tally.verdict());
        }
        match held {
            Held::Nothing(floor) => self.floor = self.floor.max(floor),
            Held::Vote(vote) => {
                match &self.best {
                    Some(best) if self.rank(&vote) < self.rank(best) => {
                        return Ok(self.tally.record(from, true));
                    }
                    Some(best) if self.rank(&vote) == self.rank(best) => {
                        if vote.state != best.state {
                            return Err(Clash(vote.ballot));
                        }
                    }
                    Some(_) | None => self.holders = NodeSet::EMPTY,
                }
                if vote.epoch == epoch {
                    self.holders.insert(place);
                }
                self.best = Some(vote);
            }
        }
        Ok(self.tally.record(from, true))
    }

    /// Returns the rank of a vote: by epoch, then by ballot. By ballot alone, this schedule loses a
    /// value: in epoch 10 a minority accepts ballot 218. In epoch 11, a quorum without that
    /// minority prepares and chooses ballot 216. The next quorum contains ballot 218 and returns to
    /// the older content. The phase-1 quorums of an epoch need not intersect the phase-2 quorums of
    /// the next one.
    const fn rank(&self, vote: &Vote) -> (u64, Ballot) {
        #[cfg(feature = "planted")]
        if self.by_ballot {
            return (0, vote.ballot);
        }
        (vote.epoch, vote.ballot)
    }

    /// Returns the content from which the round continues: that of the highest ballot (§2.2) in the
    /// highest epoch.
    pub(crate) fn base(&self) -> State {
        match &self.best {
            Some(vote) => vote.state.clone(),
            None => State::nothing(self.floor),
        }
    }

    /// Returns the ballot of that content.
    pub(crate) fn base_ballot(&self) -> Ballot {
        self.best.as_ref().map_or(self.floor, |vote| vote.ballot)
    }

    /// Whether the acceptors that have room are not a quorum.
    pub(crate) fn is_full(&self) -> bool {
        self.tally.quorum().is_blocked_by(self.full)
    }

    /// Whether that content is already chosen, so that a read can return it without proposing it
    /// again.
    ///
    /// All `holders` have accepted it in one ballot *w* of the current configuration *e*. If they
    /// are a phase-2 quorum of *e*, it was chosen, by definition: each ballot is used in one
    /// configuration only, so *w* was proposed in *e*. Every later ballot that completes phase 1,
    /// in *e* or later, finds a holder and continues from this content or from one that was made
    /// from it. So a later read cannot return an older content. A change in a ballot above *w* that
    /// a minority has accepted, and that this quorum has not seen, counts as made after this read.
    /// The votes must be of *e*: if a phase-2 quorum of *e* voted in an earlier epoch with larger
    /// quorums, it has chosen nothing there.
    pub(crate) fn is_chosen(&self, phase2: &Quorum) -> bool {
        phase2.is_quorum(self.holders)
    }
}

impl Proposal {
    /// Whether the acceptors that have room are not a quorum.
    pub(crate) fn is_full(&self) -> bool {
        self.tally.quorum().is_blocked_by(self.full)
    }
}

impl Round {
    /// Returns the acceptors that have not answered.
    pub(crate) fn silent(&self) -> Vec<NodeId> {
        let tally = match &self.stage {
            Stage::Prepare(prepare) => &prepare.tally,
            Stage::Accept(proposal) => &proposal.tally,
            Stage::Backoff | Stage::Asking { .. } => return Vec::new(),
        };
        let quorum = tally.quorum();
        quorum.nodes(quorum.all() - tally.answered()).collect()
    }

    /// Whether an acceptor has refused the request.
    pub(crate) fn is_refused(&self) -> bool {
        match &self.stage {
            Stage::Prepare(prepare) => !prepare.tally.no().is_empty(),
            Stage::Accept(proposal) => !proposal.tally.no().is_empty(),
            Stage::Backoff | Stage::Asking { .. } => false,
        }
    }

    /// Whether all answers to a proposal so far are refusals and some acceptors have not answered
    /// yet.
    pub(crate) fn may_vanish(&self) -> bool {
        match &self.stage {
            Stage::Accept(proposal) => {
                let tally = &proposal.tally;
                tally.yes().is_empty() && tally.no() != tally.quorum().all()
            }
            Stage::Prepare(_) | Stage::Backoff | Stage::Asking { .. } => false,
        }
    }

    /// Records that the proposal of this round may still take effect.
    pub(crate) fn doubt(&mut self) {
        if let Stage::Accept(proposal) = &self.stage {
            self.job.full |= proposal.is_full();
            let tally = &proposal.tally;
            // A repeated content takes no effect, and neither does a proposal that all acceptors
            // have refused because they promised a higher ballot. An acceptor without room has
            // promised nothing, so a second copy of the same proposal may find room
            // (`tests/register/limits.rs`,
            // `what_was_refused_for_want_of_room_does_not_happen_later`).
            let is_refused_by_all = tally.no() == tally.quorum().all() && proposal.full.is_empty();
            if proposal.state.version == self.ballot && !is_refused_by_all {
                let value = proposal.state.value.clone();
                self.job.doubt(self.ballot, value);
            }
        }
    }
}
