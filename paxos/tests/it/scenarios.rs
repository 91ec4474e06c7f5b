//! The transcripts in `tests/scenarios`, whose README describes the words of Paxos.

mod decree;
mod log;
mod register;
mod votes;

use synod_paxos::log::planted::Bug as LogBug;
use synod_paxos::register::planted::Bug as RegisterBug;
use synod_paxos::single::planted::Bug as DecreeBug;
use synod_testkit::transcript::Teeth;

use self::decree::DecreePlay;
use self::log::LogPlay;
use self::register::RegisterPlay;

synod_testkit::transcripts! {
    DecreePlay:
        single_two_proposers
        single_duel
        single_highest_vote
        single_restart
        single_unheard_choice
        single_fast
        single_fast_collision
        single_fast_recovery
        single_fast_uncoordinated;
    LogPlay:
        log_leader
        log_gap
        log_new_primary
        log_out_of_order
        log_duel
        log_quorum_loss
        log_constrained
        log_chained;
    RegisterPlay:
        register_one_round_trip
        register_conflict
        register_read
        register_delete;
}

#[test]
fn stories_notice_planted_bugs() {
    DIRECTORY.assert_notices::<DecreePlay>(&[
        (DecreeBug::MajorityMinusOne, "single_two_proposers"),
        (DecreeBug::OwnValueFirst, "single_two_proposers"),
        (DecreeBug::VoteWithoutItsBallot, "single_highest_vote"),
        (DecreeBug::PromiseNotPersisted, "single_restart"),
        (DecreeBug::VoteNotPersisted, "single_restart"),
        (DecreeBug::BallotUsedAgain, "single_restart"),
        (DecreeBug::FastVotesAsClassic, "single_fast_recovery"),
    ]);
    DIRECTORY.assert_notices::<LogPlay>(&[
        (LogBug::GapNotFilled, "log_gap"),
        (LogBug::SuffixNotProposed, "log_gap"),
        (LogBug::MajorityMinusOne, "log_leader"),
        (LogBug::CountUnwritten, "log_leader"),
        (LogBug::FirstVoteWins, "log_duel"),
        (LogBug::ChosenWithoutBallot, "log_duel"),
    ]);
    DIRECTORY.assert_notices::<RegisterPlay>(&[
        (RegisterBug::AcceptKeepsPromise, "register_one_round_trip"),
        (RegisterBug::MajorityMinusOne, "register_conflict"),
        (RegisterBug::ReadUnfenced, "register_read"),
        (RegisterBug::PurgeEarly, "register_delete"),
    ]);
}

synod_testkit::teeth!(DecreePlay, TEETH);

const TEETH: Teeth = Teeth {
    story: "\
# One acceptor is a majority of one.
start acceptors X proposers A
quietly propose 8 at A
> A opens 2.A
quietly settle
> A learns 8
> A its client has won
expect A learned 8
",
    first_claim: "A learned nothing",
    wrong_claims: &[
        "A learned 9",
        "A learned nothing",
        "A voted 8 in 2.A",
        "X voted nothing",
        "X promised 4.A",
        "A is preparing 2.A",
        "A shines",
        "A",
        "learned 8",
    ],
    wrong_commands: &[
        "deliver A -> X",
        "deliver A",
        "wake X",
        "sync A",
        "restart A",
        "crash B",
        "crash A keeping some",
        "propose 9 at X",
    ],
};
