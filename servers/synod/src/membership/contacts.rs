//! The knowledge of one node about the others.

mod agreement;
mod outrun;
mod relation;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_core::machine::ClusterKey;
use synod_core::machine::labels::Labels;
use synod_core::{Instant, LogIndex, NodeId, Status};

use super::announcement::FoundingTerms;
use super::interface::planted;
use super::lineage::Lineage;
use super::{Announcement, Contact, View};
use crate::addresses::Names;
use crate::release::Release;
use crate::status::{RosterEntry, names};
#[cfg(test)]
pub(crate) use agreement::AHEAD;
pub(crate) use agreement::{has_one_version, is_known_without, voter_clocks, without_capability};
use outrun::Outrun;
use relation::Relation;

/// How long a node counts as running after its last announcement. It sends one every second while
/// it has no link.
pub(super) const RUNNING: Duration = Duration::from_secs(5);

/// The most nodes that are recorded without being members.
pub(super) const MAX_NEWCOMERS: usize = 256;

/// The contacts of a node, and the members.
#[derive(Default)]
pub(crate) struct Contacts {
    /// The announcement of this node, without the others.
    announcement: Announcement,
    others: BTreeMap<NodeId, Contact>,
    /// The addresses from operators.
    pub(super) given: BTreeMap<NodeId, String>,
    /// The addresses from the settings.
    pub(crate) listed: Names,
    /// The members in the log of this node, with its last entry when they appeared. They may be uncommitted or outdated.
    in_log: View,
    outrun: Outrun,
    /// The time of the last announcement of each running node.
    heard: BTreeMap<NodeId, Instant>,
    /// The running nodes that have not started their logs.
    pub(super) waiting: BTreeSet<NodeId>,
    /// The peers that have shown data since the start, in any cluster.
    pub(super) with_data: BTreeSet<NodeId>,
    /// The peers that have been voters, by their own announcements.
    pub(super) have_voted: BTreeSet<NodeId>,
    /// The emptied nodes that this node, the survivor of a recovery, is about to make voters.
    pub(super) nominees: Option<Vec<NodeId>>,
    /// Whether the only voter has last announced this node as a nominee.
    pub(crate) is_nominee: bool,
    pub(crate) lineage: Lineage,
    linked: Vec<NodeId>,
    /// The address at which each node has last answered.
    pub(super) reached: BTreeMap<NodeId, String>,
    /// The peers that have answered there during their present links, and so cannot have moved.
    pub(super) pinned: BTreeSet<NodeId>,
    /// The key of the cluster whose announcements this node accepts while it has no key itself.
    trusted: Option<u64>,
    /// A reading of each member's clock, in ms since the Unix epoch, and its time on this node.
    clocks: BTreeMap<NodeId, (u64, Instant)>,
    /// The releases in the announcements that peers have sent since their links were last down. A
    /// contact may be from before a downgrade, and a node that lists itself as `0.0.0.0` has none.
    current: BTreeMap<NodeId, Release>,
    #[cfg(feature = "planted")]
    pub(super) bug: Option<super::Bug>,
}

/// The way in which an announcement has arrived.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// This node has dialled the sender.
    Answer,
    /// The sender has dialled this node, perhaps at a wrong address.
    Call,
}

impl Contacts {
    /// Starts with the announcement of this node, whose `others` are the stored contacts.
    pub(crate) fn new(
        mut announcement: Announcement,
        given: BTreeMap<NodeId, String>,
        listed: Names,
    ) -> Self {
        let others = std::mem::take(&mut announcement.others).into_iter();
        announcement.listed = None;
        Self {
            others: others.map(|other| (other.node, other)).collect(),
            nominees: announcement.nominees.take(),
            lineage: announcement.lineage.take().unwrap_or_default(),
            announcement,
            given,
            listed,
            ..Self::default()
        }
    }

    /// Returns the announcement of this node.
    pub(crate) fn announcement(&self) -> Announcement {
        let members = self.members().into_iter();
        let others = members.filter_map(|node| self.contact(node));
        // Before each optional field, the earlier ones must be present.
        let lineage = Some(self.lineage.clone()).filter(|it| *it != Lineage::default());
        let nominees = (self.nominees.clone()).or_else(|| lineage.is_some().then(Vec::new));
        let past = self.announcement.past;
        Announcement {
            others: others.map(Cow::into_owned).collect(),
            past: past.or_else(|| nominees.is_some().then(Default::default)),
            ips: nominees.is_some().then(Vec::new),
            nominees,
            lineage,
            ..self.announcement.clone()
        }
    }

    /// Returns the announcement of this node without the others.
    pub(crate) const fn own(&self) -> &Announcement {
        &self.announcement
    }

    /// Learns from the announcement of another node. Returns whether the announcement counts.
    pub(super) fn meet(
        &mut self,
        announcement: &Announcement,
        source: Source,
        now: Instant,
    ) -> bool {
        let node = announcement.own.node;
        if node == self.announcement.own.node || self.is_contested(&announcement.own) {
            return false;
        }

        let is_peer = source == Source::Answer || self.given.contains_key(&node);
        if announcement.has_data && (is_peer || announcement.view.has(self.announcement.own.node)) {
            self.with_data.insert(node);
        }

        // An empty node still notes the peer, because it must not found a cluster beside it. The
        // rules that only stop or hold a node do not depend on this method.
        if announcement.unknown_field.is_some() && !self.announcement.is_waiting() {
            return false;
        }

        match self.relation(announcement, source) {
            Relation::Kin => {
                announcement
                    .others
                    .iter()
                    .for_each(|other| self.learn(other));
                self.adopt(&announcement.view);
                if self.announcement.view.voters == [node] {
                    let mut nominees = announcement.nominees.iter().flatten();
                    self.is_nominee = nominees.any(|it| *it == self.announcement.own.node);
                }
            }
            Relation::Newcomer if self.others.len() < MAX_NEWCOMERS + self.members().len() => {}
            Relation::Newcomer | Relation::Stranger => return false,
        }
        self.learn(&announcement.own);

        let others = self.others.values();
        for former in others.filter(|other| is_other_self(other, &announcement.own)) {
            self.heard.remove(&former.node);
        }
        self.heard.insert(node, now);
        if announcement.past.is_some_and(|it| it.has_voted) {
            self.have_voted.insert(node);
        }
        self.read_clock(node, announcement.unix_ms, now);
        self.current.insert(node, announcement.own.release.clone());
        if announcement.is_waiting() {
            self.waiting.insert(node);
        } else {
            self.waiting.remove(&node);
        }
        self.expire(now);
        true
    }

    /// Returns whether a contact moves a node that still answers at its address, as a clone does.
    pub(super) fn is_contested(&self, contact: &Contact) -> bool {
        if planted!(self, FollowsClone) {
            return false;
        }
        let known = self.others.get(&contact.node);
        self.pinned.contains(&contact.node) && known.is_some_and(|it| it.address != contact.address)
    }

    /// Forgets that nodes run whose last announcement is too old.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.heard.retain(|_, at| now.since(*at) < RUNNING);
        self.waiting.retain(|node| self.heard.contains_key(node));
        self.announcement.sees_cluster =
            self.announcement.is_waiting() && self.heard.len() > self.waiting.len();
        if self.announcement.is_waiting() {
            // A waiting peer has another id after each of its starts.
            self.prune();
        }
    }

    pub(crate) const fn allow_founding(&mut self) {
        self.announcement.may_found = true;
    }

    /// Ends the wait of an empty node, and keeps only what these announcements of its cluster say.
    pub(crate) fn enter<'a>(
        &mut self,
        founders: Vec<NodeId>,
        announcements: impl Iterator<Item = &'a Announcement>,
        now: Instant,
    ) {
        self.forget_cluster();
        self.announcement.waits_with = FoundingTerms::default();
        self.announcement.founders = founders;
        announcements.for_each(|announcement| _ = self.meet(announcement, Source::Answer, now));
    }

    /// Records the peers to which a link is up.
    pub(crate) fn observe_links(&mut self, linked: Vec<NodeId>) {
        self.current.retain(|node, _| linked.contains(node));
        self.linked = linked;
    }

    /// Records the state of the log, and announces its members once they are committed.
    pub(crate) fn observe(&mut self, status: &Status, key: Option<ClusterKey>) {
        if let Some(ClusterKey(key)) = key {
            if self.trusted.take().is_some_and(|trusted| trusted != key) {
                self.forget_cluster();
            }
            self.announcement.key = Some(key);
        }
        self.announcement.has_data = self.announcement.key.is_some() || status.last.0 > 0;

        let mut members = View::of(status);
        if !members.has_members_of(&self.in_log) {
            self.in_log = members.clone();
        }
        // Uncommitted members count only if the announcement has none, as after an upgrade or an
        // early crash. A further node would otherwise take its own list for the voters.
        let committed = Some(status.committed).filter(|it| *it >= self.in_log.index);
        members.index = committed.unwrap_or(LogIndex::START);
        let known = &self.announcement.view;
        let is_of_lost_history = self.outrun.observe(status, known.index);
        if is_of_lost_history && committed.is_some() && !members.has_members_of(known) {
            // The peers keep the members with the highest index.
            members.index = members.index.max(self.outrun.outbid(known.index));
        }
        self.adopt(&members);
        self.prune();
    }

    /// Forgets the nodes that are neither members nor running.
    fn prune(&mut self) {
        let mut needed = self.members();
        needed.extend(self.heard.keys().chain([&self.announcement.own.node]));
        self.others.retain(|node, _| needed.contains(node));
        self.reached.retain(|node, _| needed.contains(node));
        self.have_voted.retain(|node| needed.contains(node));
        self.clocks.retain(|node, _| needed.contains(node));
    }

    /// Announces these members, unless the announcement has members of the same or a later index.
    fn adopt(&mut self, view: &View) {
        let known = &self.announcement.view;
        let is_later = view.index > known.index || known.voters.is_empty();
        if is_later && !view.voters.is_empty() {
            self.is_nominee &= view.voters == known.voters;
            self.announcement.view = view.clone();
            self.announcement.note_vote();
        }
    }

    /// Changes the contact of this node.
    pub(crate) fn announce(&mut self, change: impl FnOnce(&mut Contact)) {
        let earlier = self.announcement.own.clone();
        change(&mut self.announcement.own);
        self.announcement.own.supersede(&earlier);
    }

    /// Records an address from an operator.
    pub(crate) fn give(&mut self, node: NodeId, address: String) {
        self.reached.remove(&node);
        self.given.insert(node, address);
    }

    /// Drops the given address of a former member.
    pub(crate) fn withdraw(&mut self, node: NodeId) {
        self.given.remove(&node);
    }

    /// Returns the nodes to which this node should have a link, with their addresses.
    pub(crate) fn peers(&self) -> BTreeMap<NodeId, String> {
        // A removed node keeps its links to the members: on Multi-Paxos, the new voters may need it
        // to learn that they vote. With other removed nodes, it could be a quorum of former voters.
        let mut members = self.members();
        members.retain(|node| !self.is_outside() || self.announcement.view.has(*node));
        let nodes = members.into_iter().chain(self.given.keys().copied());
        let nodes =
            nodes.filter(|node| *node != self.announcement.own.node && !self.is_succeeded(*node));
        nodes
            .filter_map(|node| Some((node, self.address(node)?)))
            .collect()
    }

    /// Returns the other members for which this node has no address.
    pub(crate) fn missing(&self) -> Vec<NodeId> {
        let members = self.members().into_iter();
        members
            .filter(|node| self.address(*node).is_none())
            .collect()
    }

    /// Returns whether the latest known members lack this node.
    pub(crate) fn is_outside(&self) -> bool {
        !self.announcement.view.voters.is_empty()
            && !self.announcement.view.has(self.announcement.own.node)
    }

    /// Returns whether this node does not vote, and a voter has its name.
    pub(crate) fn awaits_succession(&self) -> bool {
        let (own, voters) = (&self.announcement.own, &self.announcement.view.voters);
        let mut others = voters.iter().filter_map(|voter| self.others.get(voter));
        !voters.contains(&own.node) && others.any(|voter| voter.name == own.name)
    }

    /// Returns the number of members whose ids are lower than that of this node.
    pub(crate) fn rank(&self) -> usize {
        self.members().range(..self.announcement.own.node).count()
    }

    /// Returns this node, the members, and the running nodes that are not members.
    pub(crate) fn roster(&self) -> Vec<RosterEntry> {
        let mut nodes = self.members();
        nodes.extend(self.heard.keys().chain([&self.announcement.own.node]));
        let contacts = nodes.into_iter().filter_map(|node| self.contact(node));
        let entries = contacts.map(Cow::into_owned).map(|contact| RosterEntry {
            is_running: self.is_running(contact.node),
            node: contact.node,
            name: contact.name,
            address: contact.address,
            client_address: contact.client_address,
        });
        entries.collect()
    }

    /// Returns the name of a node for a message, with its id if another node has that name.
    pub(crate) fn label(&self, node: NodeId) -> String {
        Labels::of(names(&self.roster())).long(node)
    }

    fn learn(&mut self, contact: &Contact) {
        let known = self.others.get(&contact.node);
        if contact.node == self.announcement.own.node {
            // Others know a later edition if this node has lost its file.
            self.announcement.own.supersede(contact);
        } else if (contact.is_reachable() || self.listed_address(contact).is_some())
            && known.is_none_or(|known| known.edition < contact.edition)
            && !self.is_contested(contact)
        {
            if known.is_some_and(|known| known.address != contact.address) {
                self.reached.remove(&contact.node);
            }
            self.others.insert(contact.node, contact.clone());
        }
    }

    fn forget_cluster(&mut self) {
        self.others.clear();
        self.heard.clear();
        self.announcement.view = View::default();
    }

    /// Returns the other members.
    fn members(&self) -> BTreeSet<NodeId> {
        let members = self
            .announcement
            .view
            .members()
            .chain(self.in_log.members());
        members
            .filter(|node| *node != self.announcement.own.node)
            .collect()
    }

    pub(super) fn contact(&self, node: NodeId) -> Option<Cow<'_, Contact>> {
        if node == self.announcement.own.node {
            return Some(Cow::Borrowed(&self.announcement.own));
        }
        // An operator may have given the address of a node that has not announced itself yet.
        self.others.get(&node).map(Cow::Borrowed).or_else(|| {
            let address = self.given.get(&node)?.clone();
            Some(Cow::Owned(Contact {
                node,
                address,
                ..Contact::default()
            }))
        })
    }

    fn listed_address(&self, contact: &Contact) -> Option<&String> {
        self.listed.get(contact.name.as_ref()?)
    }

    /// Returns the address in use for a node: the one that has answered, or else the likeliest.
    pub(super) fn address(&self, node: NodeId) -> Option<String> {
        let all = self.addresses(node);
        let reached = self.reached.get(&node).filter(|it| all.contains(it));
        reached.cloned().or_else(|| all.into_iter().next())
    }

    /// Returns the addresses at which a node may be, the likeliest first.
    pub(super) fn addresses(&self, node: NodeId) -> Vec<String> {
        let Some(contact) = self.contact(node) else {
            return Vec::new();
        };
        let listed = self.listed_address(&contact);
        let given = self.given.get(&node).or(listed);
        let announced = contact.is_reachable().then_some(&contact.address);

        let has_left = given.is_some_and(|it| contact.former.contains(it));
        let all = match self.reached.get(&node) {
            _ if has_left && planted!(self, ShunsFormerAddress) => [announced, None],
            _ if !has_left && planted!(self, TrustsList) => [given.or(announced), None],
            _ if has_left => [announced, given],
            // The address in the settings is right. It may be a tunnel, which must not be bypassed.
            Some(reached) if Some(reached) == given => [given, None],
            Some(_) | None => [given, announced],
        };
        all.into_iter().flatten().cloned().collect()
    }

    pub(super) fn is_running(&self, node: NodeId) -> bool {
        node == self.announcement.own.node
            || self.linked.contains(&node)
            || self.heard.contains_key(&node)
    }

    /// Returns whether another node runs under the name and at the address of this one.
    fn is_succeeded(&self, node: NodeId) -> bool {
        let mut all = self.others.values().chain([&self.announcement.own]);
        self.others.get(&node).is_some_and(|former| {
            !self.is_running(node)
                && all.any(|other| is_other_self(former, other) && self.is_running(other.node))
        })
    }
}

/// Returns whether two nodes have one name and one address, so that only one of them can run.
fn is_other_self(one: &Contact, other: &Contact) -> bool {
    one.node != other.node
        && one.name.is_some()
        && (&one.name, &one.address) == (&other.name, &other.address)
}

#[cfg(test)]
mod tests;
