//! The proposer of fast rounds: a voter offers the commands that it receives to all voters. `fast.rs` explains the
//! rounds.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::Refusal;
use synod_core::machine::Ticket;
use synod_core::replicated_log::{Entries, Entry};
use synod_core::replication::LocalLog as _;

use super::Role;
use crate::log::fast::{runs, window_end};
use crate::log::message::Content;
use crate::log::node::Node;
use crate::log::proposal::ProposalId;
use crate::log::voter::offer;

/// Accepts a command that this node offers to all voters itself.
pub(crate) fn propose(node: &mut Node, command: Bytes) -> Result<Ticket, (Refusal, Bytes)> {
    let limit = node.replica.limits.uncommitted_bytes;
    let weight = command.len() + Entry::OVERHEAD;
    if !node.fast.offers.fits(weight, limit) {
        let what = "the bytes of uncommitted proposals";
        return Err((Refusal::Busy { what, limit }, command));
    }
    let ticket = node.replica.pipeline.next_proposal();
    let id = ProposalId {
        life: node.life,
        number: ticket.0,
    };
    node.fast.offers.add(id, &command);
    Ok(ticket)
}

/// Finds slots for the commands that wait for one.
pub(super) fn flush(node: &mut Node, role: &mut Role) {
    if node.fast.offers.any() {
        place(node, role);
    }
}

#[inline(never)]
fn place(node: &mut Node, role: &mut Role) {
    match (role, node.replica.leader) {
        (Role::Leader(_) | Role::Follower(_), Some(_)) if node.fast.is_open() => {
            while let Some(entries) = next_offer(node) {
                offer(node, &entries);
            }
        }
        (Role::Leader(leader), _) => {
            // An offer that has a slot stays there.
            for (at, entry) in node.fast.offers.placed_after(node.replica.log.last()) {
                leader.fill_with(node, at, &entry);
            }
            while node.fast.offers.last() <= node.replica.log.last()
                && let Some(offer) = node.fast.offers.take_waiting()
            {
                match leader.propose(node, offer.entry.clone()) {
                    Ok(at) => {
                        let round = node.config.timing.round;
                        node.fast.offers.place(at, offer, node.replica.now, round);
                    }
                    Err(_) => {
                        node.fast.offers.put_back(offer);
                        break;
                    }
                }
            }
        }
        (Role::Follower(_), Some(leader)) => {
            // The leader proposes each value in the slot named here, unless it has proposed another one there.
            while let Some(losses) = node.fast.offers.first_waiting().map(|offer| offer.losses) {
                // The leader may have filled slots that are unknown here, so each attempt goes further.
                let next = node.fast.next_free(node.replica.log.last(), node.chosen());
                let at = next.plus((1 << losses.min(8)) - 1);
                if at > window_end(node.chosen()) {
                    break;
                }
                let Some(offer) = node.fast.offers.take_waiting() else {
                    break;
                };
                let stamp = node.promised.as_fast().stamp();
                let entries = Entries::new(at, stamp, [offer.entry.clone()]);
                let round = node.config.timing.round;
                node.fast.offers.place(at, offer, node.replica.now, round);
                // Safe before any write: an offer promises nothing.
                node.send_now(leader, Content::Offer(entries));
            }
        }
        (Role::Follower(_) | Role::Candidate(_), _) => {}
    }
}

/// Repeats the offers whose slot is undecided after an election round: a message was lost, or the leader has
/// changed. Each offer stays in its slot.
pub(super) fn resend(node: &mut Node, role: &mut Role) {
    let round = node.config.timing.round;
    let mut late = node
        .fast
        .take_late_offers(node.replica.now, round, node.chosen());
    let stamp = node.promised.as_fast().stamp();
    match (role, node.replica.leader, node.fast.first_open()) {
        (Role::Leader(_) | Role::Follower(_), Some(_), Some(open)) => {
            late.retain(|(at, _)| *at >= open);
            for entries in runs(stamp, late, node.replica.limits.message_bytes) {
                offer(node, &entries);
            }
        }
        (Role::Leader(leader), ..) => {
            for (at, entry) in late {
                leader.fill_with(node, at, &entry);
            }
        }
        (Role::Follower(_), Some(leader), None) => {
            for entries in runs(stamp, late, node.replica.limits.message_bytes) {
                // Safe before any write: an offer promises nothing.
                node.send_now(leader, Content::Offer(entries));
            }
        }
        (Role::Follower(_) | Role::Candidate(_), ..) => {}
    }
}

/// Places the waiting commands in the first slots of which nothing is known, as many as one message carries.
fn next_offer(node: &mut Node) -> Option<Entries> {
    let first = node.fast.next_free(node.replica.log.last(), node.chosen());
    let (last, round) = (window_end(node.chosen()), node.config.timing.round);
    let limit = node.replica.limits.message_bytes;
    let (mut at, mut weight, mut run) = (first, 0, Vec::new());
    while at <= last && weight < limit {
        let Some(offer) = node.fast.offers.take_waiting() else {
            break;
        };
        weight += offer.entry.weight();
        run.push(offer.entry.clone());
        node.fast.offers.place(at, offer, node.replica.now, round);
        at = at.next();
    }
    let stamp = node.promised.as_fast().stamp();
    (!run.is_empty()).then(|| Entries::new(first, stamp, run))
}
