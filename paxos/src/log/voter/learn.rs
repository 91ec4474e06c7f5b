//! The learner of fast rounds: counts votes. Every voter is a learner, so each knows a chosen value two message
//! delays after it was offered.

use alloc::vec::Vec;

use synod_core::replicated_log::{Entries, Entry};
use synod_core::{LogIndex, NodeId};

use super::is_fast_quorum;
use crate::log::fast::{own_vote, window_end};
use crate::log::node::Node;
use crate::log::planted::planted;
use crate::log::proposal::{ProposalId, Votes};

/// Counts durable votes of a voter in the fast ballot of the promised leadership. Returns the slots in which a vote
/// was new and no value is chosen yet.
pub(crate) fn count_votes(node: &mut Node, voter: NodeId, votes: &[Votes]) -> Vec<LogIndex> {
    let mut news = Vec::new();
    // Without open slots there is nothing to count, whatever peers send. A node that has not yet heard of the open
    // slots receives these votes again, or learns what is chosen.
    let Some(open) = node.fast.first_open() else {
        node.replica.drop_message();
        return news;
    };
    for run in votes {
        let last = run.last().min(window_end(node.chosen()));
        let mut at = run.first.max(node.chosen().next()).max(open);
        while at <= last {
            let id = run.name.plus(at.since(run.first));
            if count_vote(node, voter, at, id) {
                news.push(at);
            }
            at = at.next();
        }
    }
    news
}

fn count_vote(node: &mut Node, voter: NodeId, at: LogIndex, id: ProposalId) -> bool {
    let repeats = planted!(node, VoterCountedTwice);
    let Some(same) = node.fast.record_vote(voter, at, id, repeats) else {
        return false;
    };
    let repeats = repeats && node.membership().voters().len() * 3 <= same.len() * 4;
    let chosen = repeats || is_fast_quorum(node, node.membership().voter_set(same));
    if chosen {
        decide(node, at, id);
    }
    !chosen
}

/// Stores a value that is chosen, because a fast quorum has voted for it (*Fast Paxos* §2.2). A node that has voted
/// for another value accepts the chosen one in the leader's classic ballot, which has no other value there. It never
/// claims a fast vote that it has not cast.
pub(super) fn decide(node: &mut Node, at: LogIndex, id: ProposalId) {
    node.replica.pipeline.mark_work();
    if own_vote(&node.replica.log, node.promised, at) == Some(id) {
        node.hold(at, at);
    } else if !node.held.contains(at) {
        let entry = match node.fast.spare(at, id) {
            Some(entry) => entry.clone(),
            None if id == ProposalId::BLANK => Entry::blank(),
            None => return node.fast.decide_without_value(at, id),
        };
        node.put(Entries::new(at, node.promised.stamp(), [entry]));
    }
    node.fast.decide(at, id);
}

/// Chooses the decided slots that follow the last chosen one without a gap; returns whether there were any.
pub(crate) fn choose_decided(node: &mut Node) -> bool {
    let at = node.chosen().next();
    let Some(end) = node.fast.decided_end(at) else {
        return false;
    };
    node.choose(end);
    node.chosen() >= at
}
