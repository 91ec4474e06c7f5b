//! The knowledge of one node about the others.

mod agreement;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_core::{Instant, NodeId, Status};

use super::{Card, Contact, Release, View};
use crate::addresses::Names;
use crate::status::RosterEntry;

/// How long a node counts as running after its last card. It sends one every second while it has no link.
const RUNNING: Duration = Duration::from_secs(5);

/// The most nodes that are recorded without being members.
const MAX_NEWCOMERS: usize = 256;

/// The contacts of a node, and the members.
pub(crate) struct Contacts {
    /// The card of this node, without the others.
    card: Card,
    others: BTreeMap<NodeId, Contact>,
    /// The addresses from a numbered list and from operators.
    given: BTreeMap<NodeId, String>,
    /// The addresses from a list of names.
    pub(crate) listed: Names,
    /// The members in the log of this node, with its last entry when they appeared. They may be uncommitted or outdated.
    in_log: View,
    /// The time of the last card of each running node.
    heard: BTreeMap<NodeId, Instant>,
    /// The running nodes that have not started their logs.
    waiting: BTreeSet<NodeId>,
    /// The peers that have shown data since the start, in any cluster.
    with_data: BTreeSet<NodeId>,
    /// The voters that have announced themselves with the key, and later without any data.
    emptied: BTreeSet<NodeId>,
    linked: Vec<NodeId>,
    /// The key of the cluster whose cards this node accepts while it has no key itself.
    trusted: Option<u64>,
    /// A reading of each member's clock, in ms since the Unix epoch, and its time on this node.
    clocks: BTreeMap<NodeId, (u64, Instant)>,
    /// The releases in the cards that peers have sent since their links were last down. A contact may be from before a
    /// downgrade, and a node that lists itself as `0.0.0.0` has none.
    current: BTreeMap<NodeId, Release>,
}

/// The way in which a card has arrived.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// This node has dialled the sender.
    Answer,
    /// The sender has dialled this node, perhaps at a wrong address.
    Call,
}

/// The relation of a card's sender to this node.
enum Relation {
    /// It belongs to the same cluster, so all of its card counts.
    Kin,
    /// It is a named node that wants to belong to the cluster, so its own contact counts.
    Newcomer,
    Stranger,
}

impl Contacts {
    /// Starts with the card of this node, whose `others` are the stored contacts.
    pub(crate) fn new(mut card: Card, given: BTreeMap<NodeId, String>, listed: Names) -> Self {
        let others = std::mem::take(&mut card.others).into_iter();
        Self {
            others: others.map(|other| (other.node, other)).collect(),
            card,
            given,
            listed,
            in_log: View::default(),
            heard: BTreeMap::new(),
            waiting: BTreeSet::new(),
            with_data: BTreeSet::new(),
            emptied: BTreeSet::new(),
            linked: Vec::new(),
            trusted: None,
            clocks: BTreeMap::new(),
            current: BTreeMap::new(),
        }
    }

    /// Returns the card of this node.
    pub(crate) fn card(&self) -> Card {
        let others = self.members().into_iter();
        Card {
            others: others.filter_map(|node| self.contact(node)).collect(),
            ..self.card.clone()
        }
    }

    /// Returns the card of this node without the others.
    pub(crate) const fn own(&self) -> &Card {
        &self.card
    }

    /// Learns from the card of another node.
    pub(crate) fn meet(&mut self, card: &Card, source: Source, now: Instant) {
        let is_peer = source == Source::Answer || self.given.contains_key(&card.own.node);
        if card.has_data && (is_peer || card.view.has(self.card.own.node)) {
            self.with_data.insert(card.own.node);
        }
        let node = card.own.node;
        let had_key = self.card.key.is_some()
            && self
                .others
                .get(&node)
                .is_some_and(|known| known.edition > 0);
        if had_key
            && !card.has_data
            && card.own.name.is_none()
            && self.card.view.voters.contains(&node)
        {
            self.emptied.insert(node);
        }
        match self.relation(card, source) {
            Relation::Stranger => return,
            Relation::Newcomer if self.others.len() >= MAX_NEWCOMERS + self.members().len() => {
                return;
            }
            Relation::Newcomer => {}
            Relation::Kin => {
                card.others.iter().for_each(|other| self.learn(other));
                self.adopt(&card.view);
            }
        }
        self.learn(&card.own);
        for former in Vec::from_iter(
            self.others
                .values()
                .filter(|other| is_other_self(other, &card.own)),
        ) {
            self.heard.remove(&former.node);
        }
        self.heard.insert(card.own.node, now);
        self.read_clock(node, card.unix_ms, now);
        self.current.insert(node, card.own.release.clone());
        if card.is_waiting() {
            self.waiting.insert(card.own.node);
        } else {
            self.waiting.remove(&card.own.node);
        }
        self.expire(now);
    }

    /// Forgets that nodes run whose last card is too old.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.heard.retain(|_, at| now.since(*at) < RUNNING);
        self.waiting.retain(|node| self.heard.contains_key(node));
        self.card.sees_cluster = self.card.is_waiting() && self.heard.len() > self.waiting.len();
    }

    pub(crate) const fn end_listening(&mut self) {
        self.card.has_listened = true;
    }

    pub(crate) const fn emptied(&self) -> &BTreeSet<NodeId> {
        &self.emptied
    }

    pub(crate) const fn with_data(&self) -> &BTreeSet<NodeId> {
        &self.with_data
    }

    pub(crate) fn is_waiting(&self, node: NodeId) -> bool {
        self.waiting.contains(&node)
    }

    /// Ends the wait of a named node, and keeps only what these cards of its cluster say.
    pub(crate) fn enter<'a>(
        &mut self,
        founders: Vec<NodeId>,
        cards: impl Iterator<Item = &'a Card>,
        now: Instant,
    ) {
        self.forget_cluster();
        self.card.waits_with.clear();
        self.card.founders = founders;
        cards.for_each(|card| self.meet(card, Source::Answer, now));
    }

    /// Records the state of this node, and forgets the nodes that are neither members nor running.
    pub(crate) fn observe(&mut self, seen: &synod_node::handle::NodeReport) {
        let (status, key) = (&seen.status, seen.cluster.map(|key| key.0));
        if key.is_some()
            && self
                .trusted
                .take()
                .is_some_and(|trusted| Some(trusted) != key)
        {
            self.forget_cluster();
        }
        self.card.key = key;
        self.card.has_data = key.is_some() || status.last.0 > 0;
        self.linked.clone_from(&seen.links);
        self.current.retain(|node, _| seen.links.contains(node));
        self.observe_members(status);
        self.expire(seen.now);
        let members = self.members();
        let is_needed = |node: &NodeId| members.contains(node) || self.heard.contains_key(node);
        self.others.retain(|node, _| is_needed(node));
        self.clocks
            .retain(|node, _| is_needed(node) || *node == self.card.own.node);
    }

    /// Records the members in the log of this node, and announces them once they are committed.
    pub(crate) fn observe_members(&mut self, status: &Status) {
        let members = View::of(status);
        if !members.has_members_of(&self.in_log) {
            self.in_log = members;
        }
        if status.committed >= self.in_log.index {
            let index = status.committed;
            self.adopt(&View {
                index,
                ..self.in_log.clone()
            });
        }
    }

    /// Announces these members, unless the card has members of the same or a later index.
    pub(crate) fn adopt(&mut self, view: &View) {
        let known = &self.card.view;
        let is_later = view.index > known.index || known.voters.is_empty();
        if is_later && !view.voters.is_empty() {
            self.card.view = view.clone();
        }
    }

    /// Announces the address at which this node accepts clients.
    pub(crate) fn serve_clients(&mut self, address: Option<String>) {
        let earlier = self.card.own.clone();
        self.card.own.client_address = address;
        self.card.own.supersede(&earlier);
    }

    /// Announces the release of the application.
    pub(crate) fn run_release(&mut self, release: Release) {
        let earlier = self.card.own.clone();
        self.card.own.release = release;
        self.card.own.supersede(&earlier);
    }

    /// Records an address from an operator.
    pub(crate) fn give(&mut self, node: NodeId, address: String) {
        self.given.insert(node, address);
    }

    /// Drops the given address of a former member.
    pub(crate) fn withdraw(&mut self, node: NodeId) {
        self.given.remove(&node);
    }

    /// Returns the nodes to which this node should have a link, with their addresses.
    pub(crate) fn peers(&self) -> BTreeMap<NodeId, String> {
        let nodes = self.members().into_iter().chain(self.given.keys().copied());
        let nodes = nodes.filter(|node| *node != self.card.own.node && !self.is_succeeded(*node));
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
        !self.card.view.voters.is_empty() && !self.card.view.has(self.card.own.node)
    }

    /// Returns whether this node does not vote, and a voter has its name.
    pub(crate) fn awaits_succession(&self) -> bool {
        let (own, voters) = (&self.card.own, &self.card.view.voters);
        let mut others = voters.iter().filter_map(|voter| self.others.get(voter));
        own.name.is_some()
            && !voters.contains(&own.node)
            && others.any(|voter| voter.name == own.name)
    }

    /// Returns this node, the members, and the running nodes that are not members.
    pub(crate) fn roster(&self) -> Vec<RosterEntry> {
        let mut nodes = [self.members(), Vec::from_iter(self.heard.keys().copied())].concat();
        nodes.push(self.card.own.node);
        nodes.sort_unstable();
        nodes.dedup();
        let contacts = nodes.into_iter().filter_map(|node| self.contact(node));
        let entries = contacts.map(|contact| RosterEntry {
            is_running: self.is_running(contact.node),
            node: contact.node,
            name: contact.name,
            address: contact.address,
            client_address: contact.client_address,
        });
        entries.collect()
    }

    /// Returns the name and the id of a node, for messages.
    pub(crate) fn label(&self, node: NodeId) -> String {
        match self.contact(node).and_then(|contact| contact.name) {
            Some(name) => format!("{name} (node {})", node.0),
            None => format!("node {}", node.0),
        }
    }

    fn relation(&mut self, card: &Card, source: Source) -> Relation {
        let kin_if = |is_kin| {
            if is_kin {
                Relation::Kin
            } else {
                Relation::Stranger
            }
        };
        let have_founders = !self.card.founders.is_empty() && !card.founders.is_empty();
        match (self.card.key, card.key) {
            (Some(ours), Some(theirs)) => kin_if(ours == theirs),
            _ if card.is_waiting() => Relation::Newcomer,
            _ if self.card.is_waiting() => Relation::Kin,
            _ if have_founders => kin_if(self.card.founders == card.founders),
            // A new node needs the address of the leader before it can receive the key.
            (None, Some(theirs)) if source == Source::Answer => {
                kin_if(*self.trusted.get_or_insert(theirs) == theirs)
            }
            _ if card.own.name.is_some() => Relation::Newcomer,
            // A numbered node without a key may have the id of a member and belong elsewhere.
            _ => Relation::Stranger,
        }
    }

    fn learn(&mut self, contact: &Contact) {
        if contact.node == self.card.own.node {
            // Others know a later edition if this node has lost its file.
            self.card.own.supersede(contact);
        } else if (contact.is_reachable() || self.listed_address(contact).is_some())
            && self
                .others
                .get(&contact.node)
                .is_none_or(|known| known.edition < contact.edition)
        {
            self.others.insert(contact.node, contact.clone());
        }
    }

    fn forget_cluster(&mut self) {
        self.others.clear();
        self.heard.clear();
        self.card.view = View::default();
    }

    /// Returns the other members.
    fn members(&self) -> Vec<NodeId> {
        let mut members = Vec::from_iter(self.card.view.members().chain(self.in_log.members()));
        members.retain(|node| *node != self.card.own.node);
        members.sort_unstable();
        members.dedup();
        members
    }

    fn contact(&self, node: NodeId) -> Option<Contact> {
        if node == self.card.own.node {
            return Some(self.card.own.clone());
        }
        // A node of an earlier release has no card.
        self.others.get(&node).cloned().or_else(|| {
            let address = self.given.get(&node)?.clone();
            Some(Contact {
                node,
                address,
                ..Contact::default()
            })
        })
    }

    fn listed_address(&self, contact: &Contact) -> Option<&String> {
        self.listed.get(contact.name.as_ref()?)
    }

    /// Returns the address from the settings, which may lead through a tunnel, unless the node has left it.
    fn address(&self, node: NodeId) -> Option<String> {
        let contact = self.contact(node)?;
        let listed = self.listed_address(&contact);
        let given = self.given.get(&node).or(listed);
        if !contact.is_reachable() {
            // The node lists itself as `0.0.0.0`.
            return given.cloned();
        }
        let given = given.filter(|given| !contact.former.contains(given));
        Some(given.cloned().unwrap_or(contact.address))
    }

    fn is_running(&self, node: NodeId) -> bool {
        node == self.card.own.node || self.linked.contains(&node) || self.heard.contains_key(&node)
    }

    /// Returns whether another node runs under the name and at the address of this one.
    fn is_succeeded(&self, node: NodeId) -> bool {
        let mut all = self.others.values().chain([&self.card.own]);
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
