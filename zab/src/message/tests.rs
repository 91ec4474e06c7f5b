use alloc::boxed::Box;
use alloc::vec::Vec;

use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{Entries, Entry, LogPosition, SnapshotId, SnapshotMeta, Stamp};
use synod_core::replication::{ForwardOutcome, ForwardRefusal, Round};
use synod_core::{LogIndex, NodeId};

use super::{Content, History, Notification, PeerState, Proposal, SnapshotChunk, Vote};
use crate::{Epoch, Session};

/// The largest plausible index, round, ticket or offset.
const MOST: u64 = 1 << 62;
const LAST: u64 = u32::MAX as u64;
const SESSION: Session = Session(1);

/// Returns a position in an epoch whose first entry follows `base`.
const fn at(index: u64, epoch: u64, base: u64) -> LogPosition {
    LogPosition {
        stamp: Epoch(epoch).stamp(LogIndex(base)),
        index: LogIndex(index),
    }
}

fn is_plausible(content: Content) -> bool {
    content.is_plausible()
}

/// Checks that `most` is the greatest number with which a message is accepted.
#[track_caller]
fn check_limit(most: u64, content: impl Fn(u64) -> Content) {
    assert!(is_plausible(content(most)));
    assert!(!is_plausible(content(most + 1)));
}

#[test]
fn positions_have_a_valid_stamp_and_an_epoch_that_fits_into_a_zxid() {
    let session = SESSION;
    let diff = |to| Content::Diff { session, to };
    assert!(is_plausible(diff(at(0, 0, 0))));
    assert!(is_plausible(diff(at(9, 0, 0))));
    assert!(!is_plausible(diff(at(0, 1, 0))));
    check_limit(4, |base| diff(at(5, 1, base)));
    check_limit(LAST, |epoch| diff(at(5, epoch, 4)));
    check_limit(MOST, |index| diff(at(index, 1, 0)));
}

#[test]
fn election_and_discovery_messages_have_limits() {
    let vote = |round, epoch, last| {
        let vote = Vote {
            epoch: Epoch(epoch),
            last,
            leader: NodeId(1),
        };
        Content::Vote(Notification {
            round,
            vote: Some(vote),
            standing: PeerState::Looking,
        })
    };
    let last = at(MOST, 1, 0);
    check_limit(MOST, |round| vote(round, LAST, last));
    check_limit(LAST, |epoch| vote(1, epoch, last));
    check_limit(MOST, |index| vote(1, 1, at(index, 1, 0)));
    check_limit(MOST, |round| Content::RequestVote { round });

    let session = SESSION;
    let join = |accepted| Content::Join { session, accepted };
    check_limit(LAST, |epoch| join(Epoch(epoch)));
    let new_epoch = |epoch, committed| Content::NewEpoch {
        session,
        epoch: Epoch(epoch),
        before: None,
        committed,
    };
    assert!(is_plausible(new_epoch(1, LogPosition::START)));
    assert!(!is_plausible(new_epoch(0, LogPosition::START)));
    check_limit(LAST, |epoch| new_epoch(epoch, last));
    check_limit(MOST, |index| new_epoch(1, at(index, 1, 0)));
}

#[test]
fn a_history_has_valid_positions_with_the_latest_first() {
    let valid = History {
        session: SESSION,
        epoch: Epoch(LAST),
        current: Some(Epoch(LAST)),
        last: at(MOST, 2, 1),
        commit: LogIndex(MOST),
        ends: Vec::from([at(MOST, 2, 1), at(1, 1, 0), LogPosition::START]),
        more: false,
        staged: None,
    };
    let holds_with = |change: fn(&mut History)| {
        let mut history = valid.clone();
        change(&mut history);
        is_plausible(Content::AckEpoch(Box::new(history)))
    };
    assert!(holds_with(|_| {}));
    assert!(holds_with(|it| it.current = None));
    assert!(!holds_with(|it| it.epoch = Epoch(LAST + 1)));
    assert!(!holds_with(|it| it.current = Some(Epoch(LAST + 1))));
    assert!(!holds_with(|it| it.last = at(5, 1, 5)));
    assert!(!holds_with(|it| it.commit = LogIndex(MOST + 1)));
    assert!(!holds_with(|it| it.ends[1] = at(1, 1, 1)));
    assert!(!holds_with(|it| it.ends[0] = at(1, 1, 0)));
    assert!(!holds_with(|it| it.ends.reverse()));
}

#[test]
fn snapshot_messages_have_limits() {
    let id = |index| SnapshotId {
        origin: StorageId(1),
        index: LogIndex(index),
    };
    let chunk = |index, size, offset| {
        Content::Snapshot(Box::new(SnapshotChunk {
            session: SESSION,
            meta: SnapshotMeta {
                id: id(index),
                stamp: Stamp::of(1),
                config: "".into(),
                size,
            },
            offset,
            chunk: "".into(),
        }))
    };
    check_limit(MOST, |index| chunk(index, MOST, MOST));
    check_limit(MOST, |size| chunk(1, size, 1));
    check_limit(MOST, |offset| chunk(1, MOST, offset));
    check_limit(MOST, |offset| Content::SnapshotReceived {
        session: SESSION,
        id: id(1),
        offset,
    });
}

#[test]
fn replication_messages_have_limits() {
    let session = SESSION;
    check_limit(MOST, |base| Content::NewLeader {
        session,
        base: LogIndex(base),
    });

    let propose = |first, epoch, count, commit| {
        let run = (0..count).map(|_| Entry::blank());
        let stamp = Epoch(epoch).stamp(LogIndex(4));
        Content::Propose(Proposal {
            session,
            entries: Entries::new(LogIndex(first), stamp, run),
            commit: LogIndex(commit),
            round: Round(0),
        })
    };
    assert!(is_plausible(propose(4, 1, 0, 0)));
    assert!(!is_plausible(propose(4, 1, 1, 0)));
    check_limit(LAST, |epoch| propose(5, epoch, 1, MOST));
    check_limit(1, |count| propose(MOST, 1, count, 0));
    check_limit(MOST, |first| propose(first, 1, 0, 0));
    check_limit(MOST, |commit| propose(5, 1, 0, commit));

    let ack = |last, round| Content::Ack {
        session,
        last: LogIndex(last),
        round: Round(round),
    };
    check_limit(MOST, |last| ack(last, MOST));
    check_limit(MOST, |round| ack(0, round));
}

#[test]
fn forwarded_requests_and_their_answers_have_limits() {
    let session = SESSION;
    check_limit(MOST, |first| Content::Request {
        session,
        first: Ticket(first),
        commands: Vec::new(),
    });

    let requested = |first, outcome| Content::RequestReply {
        session,
        first: Ticket(first),
        count: 1,
        outcome,
    };
    let accepted = |index| ForwardOutcome::Accepted(LogIndex(index));
    check_limit(MOST, |first| requested(first, accepted(MOST)));
    check_limit(MOST, |index| requested(1, accepted(index)));
    check_limit(MOST, |first| requested(first, ForwardOutcome::Unknown));

    let read_at = |index| Content::ReadIndexReply {
        session,
        ticket: Ticket(1),
        index,
    };
    assert!(is_plausible(read_at(Err(ForwardRefusal::NotLeader))));
    check_limit(MOST, |index| read_at(Ok(LogIndex(index))));
}
