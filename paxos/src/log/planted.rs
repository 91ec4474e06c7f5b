//! Classic bugs for checkers to find, one at a time. Only a build with the feature `planted` can
//! switch them on.

/// A bug that breaks Multi-Paxos.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Bug {
    /// A majority needs one acceptor less.
    MajorityMinusOne,
    /// A promise is not written.
    PromiseNotPersisted,
    /// A vote is acknowledged before it is durable.
    VoteNotPersisted,
    /// Votes are reported with the promised ballot instead of their own.
    VoteWithoutBallot,
    /// A proposer uses its last ballot again after a restart.
    BallotReused,
    /// A new leader leaves slots without votes empty.
    GapNotFilled,
    /// A new leader begins at the end of the log, without proposing the found values again.
    SuffixNotProposed,
    /// A new leader proposes the first vote that it receives, not the one of the highest ballot.
    FirstVoteWins,
    /// A follower believes that it holds everything that the leader reports as chosen.
    ChosenWithoutBallot,
    /// A snapshot also drops the votes beyond it.
    SnapshotDropsVotes,
    /// A read is answered without a confirmation of the leadership.
    ReadUnconfirmed,
    /// A read is answered before the leader knows what earlier ballots have chosen.
    ReadBeforeRecovery,
    /// A quorum read is answered at the reader's last chosen slot, instead of the last slot in which the quorum has
    /// voted.
    QuorumReadDoesNotWait,
    /// A quorum read asks one voter less than a majority.
    QuorumReadFromTooFew,
    /// A leader counts a lease from the arrival of the answer, instead of from its request.
    LeaseFromAnswer,
    /// A voter that has granted a lease still lets other nodes prepare.
    GrantNotKept,
    /// A voter does not wait after a restart for the leases that it may have granted.
    GrantForgotten,
    /// The leader counts its own votes before they are durable.
    CountUnwritten,
    /// Entries are delivered again after a restart.
    HandOutTwice,
    /// A fast quorum is three quarters of the voters, rounded down.
    FastQuorumFloor,
    /// Recovery uses the threshold for the smallest quorum, whatever the number of replies.
    LeastThreshold,
    /// Votes in fast and classic ballots are compared by the plain order of ballots.
    PlainOrder,
    /// An acceptor votes for an offer after it has accepted the leader's proposal.
    FastVoteAfterClassic,
    /// A learner counts a vote each time that it receives it.
    VoterCountedTwice,
    /// A fast vote is announced before it is durable.
    FastVoteUnwritten,
    /// An offer moves to another slot when the leader changes.
    OfferMoves,
    /// A leader proposes entries after its stop-sign.
    ProposesBehindStop,
    /// An acceptor votes after a stop-sign that it does not know to be chosen.
    AcceptsUnchosenStop,
    /// A stop-sign that phase 1 finds ends the epoch, even if later ballots have votes after it.
    VoidStopCounts,
    /// The next epoch begins when its stop-sign is accepted.
    NextOnAccepted,
    /// A node that accepts in a higher ballot than the promised one still takes part in lower ballots.
    AcceptKeepsPromise,
    /// Compaction drops entries that the state machine has not received and no snapshot covers.
    TrimUnapplied,
    /// A new leader forgets which slots are chosen.
    ChosenGoesBack,
}

#[cfg(feature = "planted")]
impl Bug {
    /// The bugs of fast rounds.
    pub const FAST: [Self; 7] = [
        Self::FastQuorumFloor,
        Self::LeastThreshold,
        Self::PlainOrder,
        Self::FastVoteAfterClassic,
        Self::VoterCountedTwice,
        Self::FastVoteUnwritten,
        Self::OfferMoves,
    ];

    /// All other bugs.
    pub const ALL: [Self; 26] = [
        Self::MajorityMinusOne,
        Self::PromiseNotPersisted,
        Self::VoteNotPersisted,
        Self::VoteWithoutBallot,
        Self::BallotReused,
        Self::GapNotFilled,
        Self::SuffixNotProposed,
        Self::FirstVoteWins,
        Self::ChosenWithoutBallot,
        Self::SnapshotDropsVotes,
        Self::ReadUnconfirmed,
        Self::ReadBeforeRecovery,
        Self::QuorumReadDoesNotWait,
        Self::QuorumReadFromTooFew,
        Self::LeaseFromAnswer,
        Self::GrantNotKept,
        Self::GrantForgotten,
        Self::CountUnwritten,
        Self::HandOutTwice,
        Self::ProposesBehindStop,
        Self::AcceptsUnchosenStop,
        Self::VoidStopCounts,
        Self::NextOnAccepted,
        Self::AcceptKeepsPromise,
        Self::TrimUnapplied,
        Self::ChosenGoesBack,
    ];
}

synod_core::define_planted!(crate::log::planted::Bug, in .config.planted);
