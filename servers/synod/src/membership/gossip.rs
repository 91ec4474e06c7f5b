//! The exchange of announcements: which addresses a node asks, when, and what they have replied.
//!
//! A node asks a peer when their link is new, when its own announcement has changed, and every
//! second while the peer has an outdated contact or any link is missing. So a healthy cluster
//! exchanges nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_core::machine::LinkId;
use synod_core::{Instant, NodeId};

use super::contacts::Source;
use super::interface::planted;
use super::locations::Locations;
use super::{Announcement, Contact, Contacts, Output, Reply};
use crate::cause::Cause;

/// The time between two inquiries to a peer without a link.
const RETRY: Duration = Duration::from_secs(1);

/// The time without a reply after which a host name may lead to a former IP address.
const OVERDUE: Duration = Duration::from_millis(500);

/// The inquiries of a node.
#[derive(Default)]
pub(super) struct Gossip {
    /// The links that are up.
    pub(super) links: BTreeMap<NodeId, LinkId>,
    pub(super) locations: Locations,
    /// Whether an empty node asks no more often than one with data. Each inquiry is a handshake,
    /// and those of many empty groups would overload their hosts.
    pub(super) is_frugal: bool,
    asked: BTreeMap<String, Asked>,
    under_way: BTreeSet<String>,
}

/// The last inquiry to an address.
#[derive(Default)]
struct Asked {
    /// The age of this process at that time.
    at: Duration,
    /// Whether it has been under way for [`OVERDUE`].
    is_overdue: bool,
    /// The peer whose host name this address stands in for.
    detour_to: Option<NodeId>,
    link: Option<LinkId>,
    news: Announcement,
    /// The latest reply, perhaps to an earlier inquiry.
    reply: Option<Reply>,
    /// The link during which the inquiry of that reply began.
    replied_during: Option<LinkId>,
}

impl Gossip {
    /// Returns the inquiries that are due at this age of the process.
    pub(super) fn ask(&mut self, contacts: &Contacts, age: Duration) -> Vec<Output> {
        let announcement = contacts.announcement();
        let news = announcement.news();
        let peers = contacts.peers();
        self.locations.peers.retain(|it, _| peers.contains_key(it));
        for (address, asked) in &mut self.asked {
            asked.is_overdue = self.under_way.contains(address) && age >= asked.at + OVERDUE;
        }
        let detour =
            |(peer, at): (&NodeId, &String)| Some((self.detour(contacts, *peer, at)?, *peer));
        let mut detours = BTreeMap::from_iter(peers.iter().filter_map(detour));
        let mut targets = self.targets(contacts);
        detours.retain(|it, _| !targets.contains_key(it));
        targets.extend(detours.keys().map(|it| (it.clone(), None)));
        self.asked.retain(|it, _| targets.contains_key(it));

        // The missing peer may get a wrong address of this node from the others, as after a clone.
        let lacks_link = peers.keys().any(|it| !self.links.contains_key(it));

        let pause = if news.has_data || self.is_frugal {
            RETRY
        } else if age < 2 * RETRY {
            // The nodes of a new cluster start at about the same time.
            RETRY / 20
        } else {
            RETRY / 3
        };

        let mut inquiries = Vec::new();
        for (address, peer) in targets {
            let is_in_use = |peer: &NodeId| contacts.address(*peer).as_ref() == Some(&address);
            let linked = peer.filter(is_in_use);
            let link = linked.and_then(|peer| self.links.get(&peer).copied());
            let is_due = self.asked.get(&address).is_none_or(|last| {
                last.is_due(link, &news, age, pause) || lacks_link && age >= last.at + RETRY
            });
            if !is_due || !self.under_way.insert(address.clone()) {
                continue;
            }

            let asked = self.asked.entry(address.clone()).or_default();
            asked.at = age;
            asked.link = link;
            asked.news = news.clone();
            asked.detour_to = detours.get(&address).copied();
            // The address of a name may have a new node by now.
            let expected = peer.filter(|_| link.is_some());
            inquiries.push(Output::Ask {
                address,
                expected: expected.or(asked.detour_to),
                announcement: Box::new(self.locations.added_to(announcement.clone(), &self.links)),
            });
        }
        inquiries
    }

    /// Learns from the reply of an address.
    pub(super) fn record(&mut self, contacts: &mut Contacts, at: &str, reply: Reply, now: Instant) {
        if let Reply::Announcement(announcement) = &reply {
            let node = announcement.own.node;
            let is_in_use = contacts.address(node).as_deref() == Some(at);
            if is_in_use {
                contacts.pinned.remove(&node);
            }
            // Another address must answer twice while the one in use fails. After one answer, the
            // node may just have started between the two inquiries.
            let is_better = self.is_at(node, at)
                && contacts.addresses(node).iter().any(|it| it == at)
                && !contacts
                    .address(node)
                    .is_some_and(|it| self.is_at(node, &it));
            if contacts.meet(announcement, Source::Answer, now) {
                self.locations.learn(announcement, &self.links);
                if is_in_use || is_better {
                    contacts.reached.insert(node, at.into());
                }
            }
        } else if let Some(peer) = self.asked.get(at).and_then(|it| it.detour_to) {
            self.locations.forget(peer, at);
        }

        self.under_way.remove(at);
        if let Some(asked) = self.asked.get_mut(at) {
            asked.reply = Some(reply);
            asked.replied_during = asked.link;
        }
        self.pin(contacts);
    }

    /// Returns the address to dial for a peer: `address`, unless only its detour answers.
    pub(super) fn route(&self, contacts: &Contacts, peer: NodeId, address: String) -> String {
        let detour = self.detour(contacts, peer, &address);
        detour.filter(|it| self.is_at(peer, it)).unwrap_or(address)
    }

    /// Returns the IP address and port of a peer that does not answer at its `address`.
    fn detour(&self, contacts: &Contacts, peer: NodeId, address: &str) -> Option<String> {
        let asked = self.asked.get(address)?;
        let has_failed = asked.is_overdue || asked.reply.is_some() && !self.is_at(peer, address);
        has_failed.then(|| self.locations.detour(contacts, peer, address))?
    }

    /// Pins each peer to the address at which it has answered during its present link.
    pub(super) fn pin(&self, contacts: &mut Contacts) {
        let reached = contacts.reached.iter();
        let pinned =
            reached.filter(|(peer, at)| self.is_at(**peer, at) && self.is_fresh(**peer, at));
        contacts.pinned = pinned.map(|(peer, _)| *peer).collect();
    }

    /// Makes up for the long pauses of a frugal, empty node: it asks a caller at once if the call
    /// shows a step of the founding that the caller's last reply lacks.
    pub(super) fn hear(&mut self, contacts: &Contacts, call: &Announcement) {
        let own = contacts.own();
        // The reply of another protocol counts as a failure, so both nodes would call without end.
        if !self.is_frugal || own.has_data || own.other_protocol(call).is_some() {
            return;
        }
        let step = |it: &Announcement| (it.own.node, it.may_found, it.is_waiting(), it.has_data);
        let reply = self.reply(&call.own.address);
        if !matches!(reply, Some(Reply::Announcement(it)) if step(it) == step(call)) {
            self.repeat(&call.own.address);
        }
    }

    /// Makes an inquiry to this address due.
    pub(super) fn repeat(&mut self, address: &str) {
        if let Some(asked) = self.asked.get_mut(address) {
            asked.news = Announcement::default();
        }
    }

    /// Asks again where the reply has another address of this node. Returns whether all addresses
    /// have replied with the present one, or failed.
    pub(super) fn announce(&mut self, contacts: &Contacts, age: Duration) -> bool {
        let own = &contacts.own().own;
        let is_former = |it: &Contact| it.node == own.node && it.address != own.address;
        let mut is_known = self.is_complete(contacts);
        for asked in self.asked.values_mut() {
            if matches!(&asked.reply, Some(Reply::Announcement(it)) if it.others.iter().any(is_former))
            {
                is_known = false;
                if age >= asked.at + RETRY / 20 {
                    asked.news = Announcement::default();
                }
            }
        }
        is_known
    }

    /// Discards all replies, also those to the inquiries under way.
    pub(super) fn begin_survey(&mut self) {
        self.asked.clear();
    }

    /// Returns whether all addresses have replied, or failed.
    pub(super) fn is_complete(&self, contacts: &Contacts) -> bool {
        let targets = self.targets(contacts);
        targets.keys().all(|it| self.reply(it).is_some())
    }

    pub(super) fn reply(&self, address: &str) -> Option<&Reply> {
        self.asked.get(address)?.reply.as_ref()
    }

    /// Returns whether the reply of an address dates from the present link to a peer.
    fn is_fresh(&self, peer: NodeId, address: &str) -> bool {
        let during = self.asked.get(address).and_then(|it| it.replied_during);
        during.is_some() && during.as_ref() == self.links.get(&peer)
    }

    /// Returns the latest announcements by address, and a text with the failures of the other
    /// addresses.
    pub(super) fn survey(&self) -> (BTreeMap<String, Announcement>, Vec<(String, Cause)>) {
        let mut announcements = BTreeMap::new();
        let mut failures = Vec::new();
        for (address, asked) in &self.asked {
            match &asked.reply {
                Some(Reply::Announcement(announcement)) => {
                    _ = announcements.insert(address.clone(), Announcement::clone(announcement))
                }
                Some(Reply::Closed) => failures.push((address.clone(), Cause::Closed)),
                Some(Reply::Failed(why)) => failures.push((address.clone(), why.clone())),
                None => {}
            }
        }
        (announcements, failures)
    }

    /// Returns the latest answer from each address.
    pub(super) fn answers(&self) -> impl Iterator<Item = (&String, &Announcement)> {
        self.asked
            .iter()
            .filter_map(|(at, asked)| match &asked.reply {
                Some(Reply::Announcement(it)) => Some((at, &**it)),
                Some(_) | None => None,
            })
    }

    fn is_at(&self, node: NodeId, address: &str) -> bool {
        matches!(self.reply(address), Some(Reply::Announcement(announcement)) if announcement.own.node == node)
    }

    /// Returns the addresses to ask, with the node that is expected there.
    fn targets(&self, contacts: &Contacts) -> BTreeMap<String, Option<NodeId>> {
        let mut targets =
            BTreeMap::from_iter(contacts.listed.values().map(|it| (it.clone(), None)));
        if planted!(contacts, ShunsFormerAddress) {
            let others = contacts.announcement().others;
            targets.retain(|at, _| !others.iter().any(|it| it.former.contains(at)));
        }
        for (peer, address) in contacts.peers() {
            if self.reply(&address).is_some() && !self.is_at(peer, &address) {
                for other in contacts.addresses(peer) {
                    targets.entry(other).or_insert(Some(peer));
                }
            }
            targets.insert(address, Some(peer));
        }
        targets.remove(&contacts.own().own.address);
        targets
    }
}

impl Asked {
    fn is_due(
        &self,
        link: Option<LinkId>,
        news: &Announcement,
        age: Duration,
        pause: Duration,
    ) -> bool {
        let own = &news.own;
        let is_outdated =
            |it: &Contact| it.node == own.node && (1..own.edition).contains(&it.edition);
        let is_settled = link.is_some()
            && matches!(&self.reply, Some(Reply::Announcement(announcement)) if !announcement.others.iter().any(is_outdated));
        self.link != link || self.news != *news || !is_settled && age >= self.at + pause
    }
}
