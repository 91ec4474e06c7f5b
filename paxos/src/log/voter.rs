//! The acceptor of fast rounds: a voter votes for the values that are offered in open slots. `fast.rs` explains the
//! rounds.

use alloc::vec::Vec;

use synod_core::replicated_log::{Entries, LogRecord};
use synod_core::replication::LocalLog as _;
use synod_core::{LogIndex, NodeId};
use synod_quorum::NodeSet;

use super::fast::window_end;
use super::message::Content;
use super::node::{Node, Note};
use super::planted::planted;
use super::proposal::{ProposalId, Votes};

mod learn;

pub(crate) use learn::{choose_decided, count_votes};

/// Returns whether `voters` are a quorum of fast ballots.
pub(crate) fn is_fast_quorum(node: &Node, voters: NodeSet) -> bool {
    let phases = node.membership().phases();
    if planted!(node, FastQuorumFloor) {
        return phases.is_some_and(|phases| {
            phases.fast().is_some() && voters.len() * 4 + 3 >= phases.members().len() * 3
        });
    }
    let fast = phases.and_then(|phases| phases.fast());
    fast.is_some_and(|fast| fast.is_quorum(voters))
}

/// Opens all slots from `first` on, as the leader of the promised ballot has announced.
pub(crate) fn open_slots(node: &mut Node, first: LogIndex) {
    if !node.fast.open(first) {
        return;
    }
    if planted!(node, OfferMoves) {
        node.fast.offers.lose_all();
    }
    // Offers of an earlier leadership are repeated under this leader.
    node.fast.offers.resend_now(node.replica.now);
}

/// Sends values for open slots to all voters, this node among them.
pub(crate) fn offer(node: &mut Node, entries: &Entries) {
    for to in node.membership().voters().to_vec() {
        if to != node.id() {
            // Safe before any write: an offer names a value and its slot, and promises nothing.
            node.send_now(to, Content::Offer(entries.clone()));
        }
    }
    if node.is_voter() {
        on_offer(node, node.id(), entries);
    }
}

/// Votes for values that are offered in open slots of the promised ballot. In each slot a node votes at most
/// once (*Fast Paxos* §2.2, phase 2b). It does not vote after it has accepted the leader's own proposal there, which
/// belongs to the later ballot.
pub(crate) fn on_offer(node: &mut Node, from: NodeId, entries: &Entries) {
    let open = node.fast.first_open().filter(|_| node.is_voter());
    let Some(open) = open else {
        return node.replica.drop_message();
    };
    let end = window_end(node.chosen());
    let (first, last) = (entries.first().max(open), entries.last().min(end));
    if first > last {
        return node.replica.drop_message();
    }
    node.fast.saw(last);
    let (fast, classic) = (node.promised.as_fast(), node.promised);
    let room = !node.is_memory_full();
    let (mut fresh, mut again) = (Vec::<(LogIndex, LogIndex)>::new(), Vec::new());
    let mut at = first;
    while at <= last {
        let own = (at > node.replica.log.compacted()).then(|| node.replica.log.ballot_at(at));
        let own = own.flatten();
        let mut free = !node.held.contains(at) && own != Some(classic);
        if planted!(node, FastVoteAfterClassic) {
            free = at > node.chosen();
        }
        if free && room && own != Some(fast) {
            match fresh.last_mut() {
                Some((_, end)) if end.next() == at => *end = at,
                _ => fresh.push((at, at)),
            }
        } else {
            if own == Some(fast) {
                again.push(at);
            }
            keep_spare(node, entries, at);
        }
        at = at.next();
    }
    let mut votes = Vec::new();
    for (first, last) in fresh {
        let part = entries.after(first.previous()).through(last);
        Votes::extend(&mut votes, &part);
        cast(node, part);
    }
    if !votes.is_empty() {
        announce(node, votes);
    }
    if !again.is_empty() {
        announce_again(node, from, entries, &again);
    }
}

/// Writes votes of the fast ballot. They do not belong to `held`, which counts for the leader's classic ballot.
fn cast(node: &mut Node, entries: Entries) {
    let (first, last) = (entries.first(), entries.last());
    node.open_configs.remove(first, last);
    node.replica.outbox.write(LogRecord::Put(entries.clone()));
    node.replica.log.put(entries);
}

/// Sends votes to all voters, and counts them here, when they are durable.
fn announce(node: &mut Node, votes: Vec<Votes>) {
    for to in node.membership().voters().to_vec() {
        if to == node.id() {
            continue;
        }
        if planted!(node, FastVoteUnwritten) {
            node.send_now(to, Content::FastVotes(votes.clone()));
        } else {
            node.send(to, Content::FastVotes(votes.clone()));
        }
    }
    let ballot = node.promised;
    node.replica
        .outbox
        .note_after(Note::Voted { ballot, votes });
}

/// Answers an offer in `slots`, in which this node has voted already: the message with the vote was lost, or is on
/// its way. The leader also gets the value, because it may have to propose it.
fn announce_again(node: &mut Node, from: NodeId, offered: &Entries, slots: &[LogIndex]) {
    let me = node.id();
    let (mut durable, mut open) = (Vec::new(), Vec::new());
    let mut values = Vec::<Entries>::new();
    for at in slots {
        let Some(chunk) = node.replica.log.chunk_from(*at) else {
            continue;
        };
        let own = chunk.through(*at);
        let Some(id) = own.get(*at).and_then(ProposalId::of) else {
            continue;
        };
        if !node.fast.has_voted(me, *at) && !node.replica.log.durable.contains(*at) {
            Votes::push(&mut open, *at, id);
            continue;
        }
        Votes::push(&mut durable, *at, id);
        if offered.get(*at).and_then(ProposalId::of) != Some(id) {
            values.push(own);
        }
    }
    let leads = node.replica.leader == Some(from);
    for to in [Some(from), node.replica.leader.filter(|_| !leads)]
        .into_iter()
        .flatten()
    {
        if to != me && !durable.is_empty() {
            // Safe while other writes run: these votes are known to be durable.
            node.send_now(to, Content::FastVotes(durable.clone()));
        }
    }
    if leads && from != me {
        for value in values {
            // Safe before any write: the message says what was offered, and nothing of a vote.
            node.send_now(from, Content::Offer(value));
        }
    }
    // These votes were cast before a restart, or are being written. They count once they are durable. One note serves
    // all offers until then, or notes would gather while a disk hangs.
    let note = Note::Voted {
        ballot: node.promised,
        votes: open,
    };
    let Note::Voted { votes, .. } = &note else {
        return;
    };
    if !votes.is_empty() && !node.replica.outbox.notes_mut().any(|other| *other == note) {
        node.replica.outbox.note_after(note);
    }
}

/// Keeps a value for which this node does not vote: it may be the one that is chosen.
fn keep_spare(node: &mut Node, entries: &Entries, at: LogIndex) {
    let Some(entry) = entries.get(at).filter(|_| at > node.chosen()) else {
        return;
    };
    let limit = node.replica.limits.uncommitted_bytes;
    if let Some(missing) = node.fast.keep_spare(at, entry, limit) {
        learn::decide(node, at, missing);
    }
}
