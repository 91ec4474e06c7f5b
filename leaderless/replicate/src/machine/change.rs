//! How the members change, and why reads stay right meanwhile.
//!
//! # The rule
//!
//! A change from the layout A to B takes two [lists](List): first A and B, then B alone.
//!
//! 1. With both, a write needs a write quorum of A and one of B. A read needs a read quorum of A
//!    that is filled, and any answers from a read quorum of B. No node drops data.
//! 2. Each replica in B, also one that stays, fetches its partition from filled replicas in A that
//!    have stored the new list. It needs one of each write quorum and of each read quorum of A.
//! 3. The change ends when a write quorum of B has stored that data for each partition.
//!
//! Until the end, A has all writes. So a further change may replace B, or cancel the change.
//!
//! # Why a read meets each acknowledged write
//!
//! No node waits for coordinators to hear of a list. Instead, a list [precedes](super::admission)
//! all later answers of its node, and a coordinator that gets one asks again under its rule.
//!
//! - *A write under A alone, and a read under B alone.* A write quorum of A has confirmed the write
//!   before it had the new list, or the coordinator would have got that list first. One of these
//!   replicas is among the sources of step 2, so the write is on a write quorum of B at the end.
//! - *A write under B alone, and a read under A alone.* The write follows step 2, so each read
//!   quorum of A has a replica that corrects the reader.
//! - *Otherwise* the write and the read have quorums of the same layout.
//!
//! A coordinator counts no entry from a replica with an older list than its own, since that answer
//! may be from before the replica has fetched the data.
//!
//! Step 1 stands for Cassandra's pending ranges, and the sources of step 2 for the progress barrier
//! of its CEP-21. The order on the links replaces the epoch in each of its messages.
//!
//! # The agreement on the next list
//!
//! The members of A choose the successor of each list by one instance of Paxos, so all nodes see
//! the same sequence. Each node merges the [`Vote`]s of its peers, and reports its own once that is
//! durable. The owner of a ballot proposes when a majority reports this ballot as the highest. It
//! repeats the highest proposal that it knows, if there is one. A list is chosen when a majority
//! [accepts](Vote::accepts) it. The first list needs all its members, and so has only one key.
//!
//! # N
//!
//! No node asks for an N, so no such request can be refused, overtaken or lost. A node that is set
//! to another N than its list has [tells its peers](Body::Copies). Whenever all members of a layout
//! are set to one N, and are that many, the next list has it. A single node with a wrong setting
//! therefore changes nothing, and a rolling restart moves the data once.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use synod_core::machine::mix;
use synod_core::{Instant, NodeId};
use synod_quorum::NodeSet;

use super::list::{Ballot, List, Placement, Proposal, Report, Vote};
use super::message::Body;
use super::node::Node;
use super::planted::planted;
use super::record::Change;
use crate::error::ChangeError;
use crate::layout::Layout;

/// The part of a node in the changes of the members.
#[derive(Clone, Default, Debug)]
pub(super) struct Changes {
    /// The layout that the application has asked for, until it holds or is refused.
    pub(super) wish: Option<Layout>,
    /// Whether a list has had the wish as its target.
    has_begun: bool,
    pub(super) refusal: Option<ChangeError>,
    /// Whether a request or an `Init` has come. A single node founds no cluster before, since it
    /// may yet get the list of a larger one.
    pub(super) is_used: bool,
    /// The digest of the layout and the N with which this process has started.
    settings: (u64, u8),
    ballot: Option<Ballot>,
    /// The time until which this node leaves the agreement to the owner of a higher ballot.
    pub(super) defers_until: Option<Instant>,
    /// The report that waits for the disk.
    reporting: Option<Report>,
}

impl Changes {
    /// Takes the layout of the settings as a wish if it differs from that of the last start. One
    /// that the cluster has had before is an old command line.
    pub(super) fn new(node: &Node) -> Self {
        let layout = &node.config.layout;
        let digest = layout.digest();
        let has_changed = node.stored.settings.is_some_and(|(last, _)| last != digest);
        let is_new = node.list.is_founded() && !node.list.history.contains(&digest);
        Self {
            wish: (has_changed && is_new && layout.listed.len() > 1).then(|| layout.clone()),
            settings: (digest, node.config.copies.counts().copies),
            ..Self::default()
        }
    }

    /// Takes the wish for a layout. Returns the list that a node without a cluster uses at once.
    pub(super) fn ask(&mut self, node: &Node, layout: Layout) -> Option<List> {
        (self.wish, self.has_begun, self.refusal) = (None, false, None);
        if node.list.is_founded() {
            self.wish = Some(layout);
            return None;
        }
        if node.list.current.has(&layout) {
            return None;
        }
        self.wish = Some(layout.clone());
        // Nodes that serve without a stored list cannot change it safely, so the wish waits for the
        // founding. One that is still learning the list of the others may go on.
        let serves = node.stored.blank.len() < 256 && node.has_all_copies();
        let is_down = |id: &NodeId| *id != node.config.id && !node.peers.contains_key(id);
        let lacks_member = node.list.current.layout.listed.iter().any(is_down);
        if serves && lacks_member && node.waits_until.is_none() {
            return None;
        }
        let counts = node.list.current.counts;
        Some(List::unfounded(Placement { layout, counts }))
    }

    /// Prepares for a list that the node is about to adopt.
    pub(super) fn on_list(&mut self, node: &Node, list: &List, is_founder: bool) {
        (self.ballot, self.defers_until) = (None, None);
        let Some(wish) = &self.wish else { return };
        if node.list.is_founded() {
            if self.has_begun && list.current.has(wish) && !list.target().has(wish) {
                self.wish = None;
            } else if list.number - node.list.number > 1 && !list.target().has(wish) {
                self.refuse(ChangeError::Overtaken);
            }
        } else if !is_founder {
            self.wish = None;
        }
    }

    /// Takes the next step of the agreement. Returns the next list once it is chosen.
    pub(super) fn advance(&mut self, node: &mut Node, now: Instant) -> Option<List> {
        let mut vote = node.stored.vote.clone();
        let is_successor = |it: &Proposal| {
            let is_same = !node.list.is_founded() || it.list.key == node.list.key;
            is_same && it.list.number - 1 == node.list.number
        };
        let peers = node.peers.keys().filter(|id| node.list.admits(**id));
        for report in peers.filter_map(|id| node.report_of(*id)) {
            if report.vote.proposal.iter().all(is_successor) {
                vote.merge(&report.vote);
            }
        }
        // The others together know each vote of this node that has had an effect.
        let is_heard = |id: &NodeId| *id == node.config.id || node.report_of(*id).is_some();
        vote.is_unsure = vote.is_unsure && !node.members.iter().all(is_heard);
        if vote.promised != node.stored.vote.promised {
            let random = mix(node.config.random, vote.promised.round);
            let quarters = 2 * vote.promised.round.min(8) + random % 4;
            self.defers_until =
                Some(now + (node.config.timeout / 4).saturating_mul(quarters as u32));
        }

        if let Some(Proposal { ballot, list }) = &vote.proposal
            && agree(node, Some(list), |it| it.accepts(*ballot))
            && node.stored.vote == vote
        {
            return Some(List::clone(list));
        }
        self.review_wish(node, &vote);
        self.propose(node, now, &mut vote);
        if vote != node.stored.vote {
            node.record(Change::Vote { vote });
            node.is_stirred = true;
        }
        let settings = self.settings;
        // The next start asks again for a layout that was too small, since it may have a lower N.
        let was_too_small = matches!(self.refusal, Some(ChangeError::TooFew { .. }));
        let has_acted = self.wish.is_none() && !was_too_small || self.has_begun;
        if has_acted && node.stored.settings != Some(settings) {
            node.record(Change::Settings { settings });
        }
        self.report(node);
        None
    }

    /// Publishes a report that has become durable.
    pub(super) fn on_durable(&mut self, node: &mut Node, report: &Report) {
        if let Some(report) = self.reporting.take_if(|it| it == report) {
            node.report = Some(report);
            (node.peers.values_mut()).for_each(|peer| peer.has_report = false);
        }
    }

    /// Withdraws all reports, since the disk has gone back in time.
    pub(super) fn on_older_disk(&mut self, node: &mut Node) {
        (self.ballot, self.reporting, node.report) = (None, None, None);
        let mut vote = node.stored.vote.clone();
        vote.is_unsure = true;
        node.record(Change::Vote { vote });
    }

    /// Returns the nodes for which the wish, the running change or the N of this node waits.
    pub(super) fn awaited(&self, node: &Node) -> BTreeSet<NodeId> {
        let wish = self.open_wish(node);
        let mut awaited = wish
            .as_ref()
            .map_or_else(|| unmoved(node), |wish| absent(node, wish));
        if node.has_other_copies() {
            awaited.extend(set_otherwise(node, &node.list.target().layout));
        }
        if (wish.is_some() || node.is_changing()) && !agree(node, None, |_| true) {
            let voters = node.list.current.layout.members().iter();
            awaited.extend(voters.filter(|id| node.report_of(**id).is_none()));
        }
        awaited
    }

    fn open_wish(&self, node: &Node) -> Option<Placement> {
        let is_open = |wish: &&Layout| node.list.is_founded() && !node.list.target().has(wish);
        Some(placement(node, self.wish.as_ref().filter(is_open)?))
    }

    fn review_wish(&mut self, node: &Node, vote: &Vote) {
        let Some(wish) = self.wish.as_ref().filter(|_| node.list.is_founded()) else {
            return;
        };
        let kept = usize::from(node.list.target().counts.copies);
        let copies = kept.min(node.config.copies.count());
        let members = wish.members().len();
        if node.list.target().has(wish) {
            // An open proposal may be an earlier wish, which this one must then undo.
            self.has_begun |= vote.proposal.is_none();
            self.wish.take_if(|_| self.has_begun && !node.is_changing());
        } else if self.has_begun {
            self.refuse(ChangeError::Overtaken);
        } else if !node.list.lists(node.config.id) {
            self.wish = None;
        } else if members < copies {
            self.refuse(ChangeError::TooFew { copies, members });
        }
    }

    fn refuse(&mut self, why: ChangeError) {
        (self.wish, self.refusal) = (None, Some(why));
    }

    /// Begins a ballot or makes its proposal, if this node knows of a list that should follow.
    fn propose(&mut self, node: &Node, now: Instant, vote: &mut Vote) {
        let ballot = vote.promised;
        let is_own = self.ballot == Some(ballot);
        let may_go_on = match is_own {
            true => vote.proposed() < Some(ballot) && agree(node, None, |it| it.promised == ballot),
            false => self.defers_until.is_none() && agree(node, None, |_| true),
        };
        if !may_go_on {
            return;
        }
        let known = vote.proposal.as_ref().map(|it| it.list.clone());
        let Some(list) = known.or_else(|| self.successor(node, now).map(Box::new)) else {
            return;
        };
        if is_own {
            vote.proposal = Some(Proposal { ballot, list });
        } else {
            vote.promised = Ballot {
                round: ballot.round.saturating_add(1),
                process: mix(node.config.random, node.config.id.0),
            };
            self.ballot = Some(vote.promised).filter(|own| *own > ballot);
            vote.promised = vote.promised.max(ballot);
        }
    }

    fn successor(&self, node: &Node, now: Instant) -> Option<List> {
        let list = Some(&node.list).filter(|it| it.number < u64::MAX)?;
        // Empty nodes cannot tell a first start from the loss of all volumes. The command is
        // neither stored nor passed on, so it cannot found a later cluster.
        if node.waits_for_init() && node.founds_until <= Some(now) {
            return None;
        }
        if !list.is_founded() {
            let (layout, target) = (&list.current.layout, list.current.digest());
            let has_same = |id: &NodeId| node.report_of(*id).is_some_and(|it| it.target == target);
            let is_due = node.has_all_copies() && (self.is_used || layout.listed.len() > 1);
            let key = mix(node.config.random, node.config.id.0) | 1;
            let is_common = layout.members().iter().all(has_same);
            return (is_due && is_common).then(|| List {
                key,
                ..list.ended()
            });
        }
        let target = match self.open_wish(node) {
            Some(wish) if absent(node, &wish).is_empty() => wish,
            _ => placement(node, &list.target().layout),
        };
        if !target.is(list.target()) {
            return Some(list.towards(&target));
        }
        (node.is_changing() && unmoved(node).is_empty()).then(|| list.ended())
    }

    fn report(&mut self, node: &mut Node) {
        if self.reporting.is_some() {
            return;
        }
        let is_own = |at: &u8| node.sides[0].replicas(*at).contains(&node.config.id);
        let unfilled = (0..=u8::MAX).filter(|at| !node.stored.filled.contains(at));
        let report = Report {
            number: node.list.number,
            target: node.list.target().digest(),
            vote: node.stored.vote.clone(),
            has_moved: node.unmoved.is_empty(),
            unfilled: unfilled.filter(is_own).collect(),
            blank: node.stored.blank.iter().copied().filter(is_own).collect(),
        };
        if node.report.as_ref() != Some(&report) {
            self.reporting = Some(report.clone());
            let report = Box::new(report);
            node.send_after(node.config.id, Body::Report { report });
        }
    }
}

/// Returns whether enough voters report such a vote. Founders decide on a `proposal` of their own.
pub(super) fn agree(node: &Node, proposal: Option<&List>, holds: impl Fn(&Vote) -> bool) -> bool {
    let vote = |id: &NodeId| node.report_of(*id).map(|report| &report.vote);
    if !node.list.is_founded() {
        let founders = proposal.unwrap_or(&node.list).current.layout.members();
        return founders.iter().all(|id| vote(id).is_some_and(&holds));
    }
    let voters = node.list.current.layout.members();
    let votes = voters.iter().filter_map(vote);
    let count = votes.filter(|it| !it.is_unsure && holds(it)).count();
    2 * count > voters.len() || planted!(node.config, ListWithoutMajority) && count > 0
}

/// Returns a layout with the N of this node if all its members are set to that, and are that many.
/// Otherwise N stays.
fn placement(node: &Node, layout: &Layout) -> Placement {
    let is_agreed = node.has_other_copies()
        && layout.members().len() >= node.config.copies.count()
        && set_otherwise(node, layout).is_empty();
    let counts = match is_agreed {
        true => node.config.copies.counts(),
        false => node.list.target().counts,
    };
    let layout = layout.clone();
    Placement { layout, counts }
}

/// Returns the members that have not told this node that they are set to its N.
fn set_otherwise(node: &Node, layout: &Layout) -> BTreeSet<NodeId> {
    let own = Some(node.config.copies.counts().copies);
    let agrees =
        |id| id == node.config.id || node.peers.get(&id).is_some_and(|it| it.copies == own);
    let members = layout.members().iter().copied();
    members.filter(|id| !agrees(*id)).collect()
}

/// Returns the members without which requests would fail as soon as the change begins. A layout
/// that is too small for the present N waits until its members are set to the lower one.
fn absent(node: &Node, wish: &Placement) -> BTreeSet<NodeId> {
    if !wish.has_all_copies() {
        return set_otherwise(node, &wish.layout);
    }
    let is_there = |id| {
        let key = node.peers.get(&id).and_then(|peer| peer.key);
        node.reaches(id) || key.is_some_and(|key| key == 0 || key == node.list.key)
    };
    lacking(node, wish, is_there, |_| false)
}

/// Returns the members for which the end of a change waits. Beyond the quorums of step 3, these are
/// all that take part in it, so that it ends with as many copies as it can.
fn unmoved(node: &Node) -> BTreeSet<NodeId> {
    let Some(next) = &node.list.next else {
        return BTreeSet::new();
    };
    let has_moved = |id| node.report_of(id).is_some_and(|it| it.has_moved);
    lacking(node, next, has_moved, |id| node.report_of(id).is_some())
}

/// Returns the members of `target` for which `holds` is false and must be true: the new ones, the
/// `needed` ones, and those without which a partition has no write quorum.
fn lacking(
    node: &Node,
    target: &Placement,
    holds: impl Fn(NodeId) -> bool,
    needed: impl Fn(NodeId) -> bool,
) -> BTreeSet<NodeId> {
    let members = target.layout.members().iter().copied();
    let others = Vec::from_iter(members.filter(|id| !holds(*id)));
    let is_new = |id: &NodeId| !node.list.current.layout.members().contains(id);
    let mut lacking = BTreeSet::from_iter(others.iter().copied());
    lacking.retain(|id| is_new(id) || needed(*id));
    let side = node.side(target);
    for partition in 0..=u8::MAX {
        if lacking.len() == others.len() {
            break;
        }
        let replicas = side.sorted_replicas(partition);
        let good = (0..replicas.len()).filter(|at| !others.contains(&replicas[*at]));
        if !side.copies.is_write_quorum(NodeSet::from_iter(good)) {
            lacking.extend(replicas.iter().filter(|id| others.contains(id)));
        }
    }
    lacking
}
