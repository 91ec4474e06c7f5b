//! The transcripts in `tests/scenarios`, whose README describes the words of Paxos.

mod decree;
mod log;
mod register;
mod votes;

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
    use synod_paxos::{log, register, single};
    DIRECTORY.assert_notices::<DecreePlay>(&[
        (
            single::planted::Bug::MajorityMinusOne,
            "single_two_proposers",
        ),
        (single::planted::Bug::OwnValueFirst, "single_two_proposers"),
        (
            single::planted::Bug::VoteWithoutItsBallot,
            "single_highest_vote",
        ),
        (single::planted::Bug::PromiseNotPersisted, "single_restart"),
        (single::planted::Bug::VoteNotPersisted, "single_restart"),
        (single::planted::Bug::BallotUsedAgain, "single_restart"),
        (
            single::planted::Bug::FastVotesAsClassic,
            "single_fast_recovery",
        ),
    ]);
    DIRECTORY.assert_notices::<LogPlay>(&[
        (log::planted::Bug::GapNotFilled, "log_gap"),
        (log::planted::Bug::SuffixNotProposed, "log_gap"),
        (log::planted::Bug::MajorityMinusOne, "log_leader"),
        (log::planted::Bug::CountUnwritten, "log_leader"),
        (log::planted::Bug::FirstVoteWins, "log_duel"),
        (log::planted::Bug::ChosenWithoutBallot, "log_duel"),
    ]);
    DIRECTORY.assert_notices::<RegisterPlay>(&[
        (
            register::planted::Bug::AcceptKeepsPromise,
            "register_one_round_trip",
        ),
        (
            register::planted::Bug::MajorityMinusOne,
            "register_conflict",
        ),
        (register::planted::Bug::ReadUnfenced, "register_read"),
        (register::planted::Bug::PurgeEarly, "register_delete"),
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
