//! A single node: the test takes the part of its peers and of its disk.

use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{Entries, Entry, SnapshotId};
use synod_core::{LogIndex, Role};
use synod_raft::{Append, Body, ConfigBuilder, Message, Position, Round, Term};
use synod_testkit::cluster::{LogNode, Played};

use crate::cluster::RaftLog;

pub(crate) type Solo = LogNode<RaftLog>;

impl Played for RaftLog {
    fn stranger(generation: StorageId, known: StorageId) -> Message {
        Message {
            generation,
            term: Term(0),
            body: Body::Stranger { known },
        }
    }
}

/// The part of a node's peers.
pub(crate) trait Peers: Sized {
    /// Creates the leader of three nodes, whose opening entry is committed at index 1.
    fn leading(configure: impl Fn(ConfigBuilder) -> ConfigBuilder) -> Self;
    fn term(&self) -> u64;
    /// Delivers a message of a peer, which keeps its storage.
    fn say(&mut self, from: u64, term: u64, body: Body);
    /// Wins an election with the votes of `voters`.
    fn win(&mut self, voters: &[u64]);
    /// Starts an election, after the pre-votes of `voters`.
    fn campaign(&mut self, voters: &[u64]);
    /// Like [`say`](Self::say), and completes the writes that follow.
    fn tell(&mut self, from: u64, term: u64, body: Body);
}

impl Peers for Solo {
    fn leading(configure: impl Fn(ConfigBuilder) -> ConfigBuilder) -> Self {
        let mut solo = Self::with(1, 3, configure);
        solo.win(&[2, 3]);
        for peer in [2, 3] {
            solo.say(peer, solo.term(), appended(solo.status().last.0, 0));
        }
        solo.take();
        solo
    }

    fn term(&self) -> u64 {
        self.status().era
    }

    fn say(&mut self, from: u64, term: u64, body: Body) {
        let message = Message {
            generation: StorageId(from),
            term: Term(term),
            body,
        };
        self.deliver(self.addressed(from, message));
    }

    fn win(&mut self, voters: &[u64]) {
        self.campaign(voters);
        for &voter in voters {
            self.say(voter, self.term(), voted(false, self.term(), true));
        }
        self.settle();
        assert_eq!(self.role(), Role::Leader);
    }

    fn campaign(&mut self, voters: &[u64]) {
        let term = self.term();
        self.wake();
        for &voter in voters {
            self.say(voter, term, voted(true, term + 1, true));
        }
        self.settle();
        assert_eq!(self.term(), term + 1);
    }

    fn tell(&mut self, from: u64, term: u64, body: Body) {
        self.say(from, term, body);
        self.settle();
    }
}

/// A position: index and term.
pub(crate) fn at(index: u64, term: u64) -> Position {
    Position {
        term: Term(term),
        index: LogIndex(index),
    }
}

pub(crate) fn vote(pre: bool, last: Position) -> Body {
    Body::Vote { pre, last }
}

pub(crate) fn voted(pre: bool, candidacy: u64, granted: bool) -> Body {
    Body::Voted {
        pre,
        candidacy: Term(candidacy),
        granted,
    }
}

pub(crate) fn appended(matched: u64, round: u64) -> Body {
    Body::Appended {
        matched: LogIndex(matched),
        round: Round(round),
    }
}

pub(crate) fn conflict(asked: u64, hint: Position) -> Body {
    Body::Conflict {
        asked: LogIndex(asked),
        hint,
        round: Round(0),
    }
}

pub(crate) fn got(id: SnapshotId, offset: u64) -> Body {
    let round = Round(0);
    Body::SnapshotGot { id, offset, round }
}

/// An append of `count` entries of `term` after `before`.
pub(crate) fn append(before: Position, term: u64, count: u64, commit: u64) -> Body {
    let entries = (0..count).map(|k| Entry::command(format!("{term}.{k}").into()));
    Body::Append(Append {
        before: before.term,
        entries: Entries::new(before.index.next(), Term(term).stamp(), entries),
        commit: LogIndex(commit),
        round: Round(0),
    })
}

/// The appends among the messages to `to`: previous index, number of entries, commit index.
pub(crate) fn appends(sent: &[(u64, Body)], to: u64) -> Vec<(u64, usize, u64)> {
    let of = |(peer, body): &(u64, Body)| match body {
        Body::Append(a) if *peer == to => {
            Some((a.entries.first().previous().0, a.entries.len(), a.commit.0))
        }
        _ => None,
    };
    sent.iter().filter_map(of).collect()
}

/// The acknowledged indices.
pub(crate) fn acks(sent: &[(u64, Body)]) -> Vec<u64> {
    let of = |(_, body): &(u64, Body)| match body {
        Body::Appended { matched, .. } => Some(matched.0),
        _ => None,
    };
    sent.iter().filter_map(of).collect()
}

/// A follower of node 2 in term 1 with `count` durable entries, committed up to `commit`.
pub(crate) fn holding(count: u64, commit: u64) -> Solo {
    let mut solo = Solo::new(1, 3);
    solo.tell(2, 1, append(at(0, 0), 1, count, commit));
    solo.take();
    solo
}

/// A forwarded command of a peer's start 5.
pub(crate) fn forwarded() -> Body {
    Body::Propose {
        life: 5,
        first: Ticket(1),
        commands: vec!["once".into()],
    }
}
