//! The rules of atomic commit, one schedule each. C5 is in `three_phase.rs`.

use synod_commit::protocol::Decision::{Abort, Commit};
use synod_commit::protocol::{
    Command, Config, Event, Message, Node, Outcome, Reason, Record, Rejected, Role, TransactionId,
    Vote, Waiting,
};
use synod_core::NodeId;

use super::support::{ACCEPTORS, BOTH, LONG, Nodes, SECOND, all, none, not_to, paxos, two_phase};

#[test]
fn c1_a_yes_leaves_only_after_its_record_is_durable() {
    for mut nodes in [two_phase(), paxos()] {
        nodes.hosts[1].is_disk_stalled = true;
        nodes.commit(&BOTH);
        nodes.wait(5 * SECOND, |it| it.from != NodeId(1));
        assert_eq!(nodes.sent_by(1), []);
        nodes.hosts[1].is_disk_stalled = false;
        nodes.wait(SECOND, all);
        assert_eq!(nodes.outcomes(), [Outcome::Committed]);
        nodes.assert_comes_to_rest();
    }
}

#[test]
fn c1_a_yes_binds_a_participant_after_a_restart() {
    let mut nodes = two_phase();
    let id = nodes.commit(&BOTH);
    nodes.run(|it| !matches!(it.message, Message::Decision(..)));
    nodes.restart(1, &[id]);
    nodes.wait(LONG, none);
    assert_eq!(nodes.finishes(1), []);
    nodes.assert_comes_to_rest();
    assert_eq!(nodes.finishes(1), [Commit]);
}

#[test]
fn c1_prepared_work_without_a_record_is_rolled_back() {
    let mut nodes = two_phase();
    nodes.hosts[1].is_disk_stalled = true;
    let id = nodes.commit(&BOTH);
    nodes.run(all);
    nodes.restart(1, &[id]);
    nodes.assert_comes_to_rest();
    assert_eq!([nodes.finishes(1), nodes.finishes(2)], [[Abort], [Abort]]);
}

#[test]
fn c2_a_commit_leaves_only_after_its_record_with_the_writers_is_durable() {
    let mut nodes = two_phase();
    nodes.hosts[0].is_disk_stalled = true;
    nodes.hosts[2].vote = Some(Vote::ReadOnly);
    let id = nodes.commit(&BOTH);
    nodes.wait(5 * SECOND, all);
    assert_eq!((nodes.outcomes(), nodes.finishes(1)), (vec![], vec![]));
    assert_eq!(nodes.waiting(0), [Waiting::Log]);
    nodes.hosts[0].is_disk_stalled = false;
    nodes.wait(SECOND, none);
    assert_eq!(nodes.kept(0), [Record::Committed(id, [BOTH[0]].into())]);
    assert_eq!(nodes.outcomes(), [Outcome::Committed]);
}

#[test]
fn c2_no_record_means_abort() {
    let mut nodes = two_phase();
    nodes.hosts[0].is_disk_stalled = true;
    nodes.commit(&BOTH);
    nodes.run(all);
    nodes.restart(0, &[]);
    nodes.assert_comes_to_rest();
    assert_eq!([nodes.finishes(1), nodes.finishes(2)], [[Abort], [Abort]]);
}

#[test]
fn c2_an_abort_has_its_reason_and_costs_the_coordinator_no_record() {
    let mut nodes = two_phase();
    nodes.hosts[2].vote = Some(Vote::No("overdrawn".into()));
    nodes.commit(&BOTH);
    nodes.assert_comes_to_rest();
    let reason = Reason::Refused(NodeId(2), "overdrawn".into());
    assert_eq!(nodes.outcomes(), [Outcome::RolledBack(reason)]);
    assert!(matches!(nodes.hosts[0].disk[..], [Record::Started(_)]));
}

#[test]
fn c2_a_commit_is_forgotten_only_after_all_answers() {
    let mut nodes = two_phase();
    nodes.commit(&BOTH);
    nodes.run(|it| it.to != NodeId(2) || matches!(it.message, Message::Prepare(..)));
    nodes.wait(LONG, not_to(2));
    assert_eq!(nodes.waiting(0), [Waiting::Answers(Commit, vec![BOTH[1]])]);
    nodes.restart(0, &[]);
    nodes.assert_comes_to_rest();
    assert_eq!([nodes.finishes(1), nodes.finishes(2)], [[Commit], [Commit]]);
}

/// The manager of XA asks in this way about the branches that it finds.
#[test]
fn c2_only_earlier_transactions_of_the_own_log_are_presumed_aborted() {
    let mut nodes = two_phase();
    let id = nodes.work(&[]);
    nodes.restart(0, &[]);
    let other_log = TransactionId { log: 9, ..id };
    let later = TransactionId { start: 3, ..id };
    for asked in [other_log, later, nodes.work(&[]), id] {
        nodes.tell(1, 0, Message::Vote(asked, Vote::Yes));
    }
    assert_eq!(nodes.sent_by(0), [Message::Abort(id)]);
}

#[test]
fn c4_a_time_out_before_the_vote_aborts() {
    let mut nodes = two_phase();
    let id = nodes.work(&BOTH);
    nodes.wait(LONG, none);
    assert_eq!(nodes.finishes(1), [Abort]);
    let late = nodes.call(0, Command::Commit(id, BOTH.into()));
    assert_eq!(late, Err(Rejected::WrongState(id)));

    nodes.commit(&BOTH);
    nodes.wait(LONG, not_to(2));
    let silent = Reason::Timeout(vec![NodeId(2)]);
    assert_eq!(nodes.outcomes(), [Outcome::RolledBack(silent)]);
}

#[test]
fn c4_a_time_out_after_a_yes_only_asks_and_the_status_says_so() {
    let mut nodes = two_phase();
    let id = nodes.commit(&BOTH);
    nodes.run(not_to(0));
    nodes.hosts[0].machine = None;
    nodes.wait(LONG, all);
    let questions = nodes.sent_by(1);
    let yes = Message::Vote(id, Vote::Yes);
    assert!(questions.len() > 10 && questions.iter().all(|it| *it == yes));
    let status = nodes.hosts[1].machine.as_ref().unwrap().status(nodes.now);
    let open = Vec::from_iter(
        status
            .iter()
            .map(|it| (it.id, it.role, it.age, &it.waiting)),
    );
    assert_eq!(open, [(id, Role::Participant, LONG, &Waiting::Coordinator)]);
}

#[test]
fn c4_paxos_commit_blocks_only_without_a_majority_of_acceptors() {
    let mut nodes = paxos();
    nodes.commit(&BOTH);
    nodes.run(not_to(0));
    for node in [0, 3, 4] {
        nodes.hosts[node].machine = None;
    }
    nodes.wait(LONG, all);
    assert_eq!(nodes.waiting(1), [Waiting::Acceptors(ACCEPTORS.into())]);
    nodes.restart(4, &[]);
    nodes.wait(LONG, all);
    assert_eq!([nodes.finishes(1), nodes.finishes(2)], [[Commit], [Commit]]);
    assert_eq!(nodes.next_timer(), None);
}

#[test]
fn c8_an_unknown_outcome_is_in_doubt_and_the_decision_follows() {
    let mut stalled = two_phase();
    stalled.hosts[0].is_disk_stalled = true;
    for mut nodes in [stalled, paxos()] {
        let id = nodes.commit(&BOTH);
        nodes.wait(25 * SECOND, |it| {
            it.to != NodeId(0)
                || it.from <= NodeId(2) && matches!(it.message, Message::Vote(_, Vote::Yes))
        });
        assert_eq!(nodes.outcomes(), [Outcome::InDoubt]);
        nodes.hosts[0].is_disk_stalled = false;
        nodes.assert_comes_to_rest();
        assert_eq!(nodes.events(0)[1..], [Event::Decided(id, Commit)]);
    }
}

#[test]
fn c8_a_single_participant_that_crashes_in_its_commit_leaves_the_outcome_in_doubt() {
    let mut nodes = two_phase();
    nodes.hosts[1].vote = None;
    let id = nodes.commit(&BOTH[..1]);
    nodes.run(all);
    assert_eq!(nodes.events(1), [Event::CommitAlone(id)]);
    nodes.restart(1, &[]);
    let again = nodes.call(1, Command::Join(id));
    assert_eq!(again, Err(Rejected::WrongState(id)));
    nodes.assert_comes_to_rest();
    assert_eq!(nodes.outcomes(), [Outcome::InDoubt]);
}

#[test]
fn a_no_after_a_forgotten_read_only_vote_does_not_undo_a_chosen_commit() {
    let mut nodes = paxos();
    nodes.hosts[2].vote = Some(Vote::ReadOnly);
    nodes.commit(&BOTH);
    nodes.run(not_to(0));
    nodes.restart(2, &[]);
    nodes.wait(SECOND, |it| !matches!(it.message, Message::Prepared(..)));
    assert_eq!(nodes.outcomes(), [Outcome::Committed]);
    assert_eq!(nodes.finishes(1), [Commit]);
}

/// The application would have prepared work, and `Node::found` would not take it.
#[test]
fn no_work_is_prepared_before_the_first_record_is_durable() {
    let mut nodes = two_phase();
    nodes.hosts[1].is_disk_stalled = true;
    let config = Config::builder(NodeId(1)).build().unwrap();
    nodes.start(1, Node::found(config, 7, nodes.now));
    assert_eq!(nodes.call(1, Command::Begin), Err(Rejected::Starting));
    nodes.commit(&BOTH);
    nodes.run(all);
    assert_eq!(nodes.events(1), []);
    nodes.hosts[1].is_disk_stalled = false;
    nodes.wait(SECOND, all);
    assert_eq!(nodes.outcomes(), [Outcome::Committed]);
}

/// Node 1 is an acceptor, too. It announces the commit and has its own answer, before a late copy of its work is prepared.
#[test]
fn work_that_is_prepared_during_the_own_announcement_is_finished() {
    let mut nodes = Nodes::found(3, |config| config.acceptors([NodeId(1)]));
    nodes.hosts[1].vote = Some(Vote::ReadOnly);
    nodes.hosts[2].vote = Some(Vote::ReadOnly);
    let id = nodes.commit(&BOTH);
    let mut request = None;
    nodes.run(|it| {
        request.get_or_insert_with(|| it.message.clone());
        it.to != NodeId(0)
    });
    nodes.hosts[0].machine = None;
    nodes.restart(1, &[]);
    nodes.wait(LONG, none);
    nodes.hosts[1].vote = Some(Vote::Yes);
    nodes.call(1, Command::Join(id)).unwrap();
    nodes.tell(0, 1, request.unwrap());
    nodes.wait(LONG, none);
    nodes.wait(LONG, all);
    assert_eq!((nodes.waiting(1), nodes.next_timer()), (vec![], None));
}
