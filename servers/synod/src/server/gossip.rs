//! The exchange of cards with other nodes, and the links that follow from them.
//!
//! A node asks a peer when their link is new, when its own card has changed, and every second while they have no link.
//! So a healthy cluster exchanges nothing.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures::StreamExt as _;
use futures::future::{BoxFuture, join_all, pending};
use futures::stream::FuturesUnordered;
use synod_core::machine::LinkId;
use synod_core::{Clock as _, Instant, LogIndex, NodeId};
use synod_node::stream::{ANY_NODE, HandshakeError};
use synod_time::timeout_at;

use super::links::Links;
use crate::api::unix_ms;
use crate::membership::{Card, Contacts, Source};
use crate::runtime::{Runtime, lock};

/// The time between two inquiries to a peer without a link.
const RETRY: Duration = Duration::from_secs(1);

/// The time after its start in which an empty node expects calls of nodes with data.
const LISTEN: Duration = Duration::from_millis(1500);

/// The inquiries of a node.
pub(super) struct Gossip {
    pub(super) contacts: Arc<Mutex<Contacts>>,
    pub(super) links: Arc<dyn Links>,
    pub(super) runtime: Runtime,
    /// Whether this node would vote in a new cluster under an id that an old one may know.
    may_found_again: bool,
    began: Instant,
    /// The addresses that the transport has.
    connected: BTreeMap<NodeId, String>,
    /// The last inquiry to each address.
    asked: BTreeMap<String, Asked>,
    under_way: FuturesUnordered<BoxFuture<'static, (String, Reply)>>,
}

struct Asked {
    at: Instant,
    link: Option<LinkId>,
    news: Card,
    is_under_way: bool,
    /// The latest reply, perhaps to an earlier inquiry.
    reply: Option<Reply>,
}

#[derive(Clone)]
pub(super) enum Reply {
    Card(Box<Card>),
    /// The connection was closed, as by a node of an earlier release.
    Closed,
    Failed(String),
}

impl Gossip {
    pub(super) fn new(
        contacts: Arc<Mutex<Contacts>>,
        links: Arc<dyn Links>,
        runtime: Runtime,
    ) -> Self {
        Self {
            contacts,
            links,
            began: runtime.now(),
            runtime,
            may_found_again: false,
            connected: BTreeMap::new(),
            asked: BTreeMap::new(),
            under_way: FuturesUnordered::new(),
        }
    }

    /// Keeps this numbered voter from other empty nodes while it has no data and a peer has some.
    pub(super) const fn guard_founding(&mut self) {
        self.may_found_again = true;
    }

    /// Asks all peers, and returns their replies by address.
    pub(super) async fn survey(&mut self) -> BTreeMap<String, Reply> {
        let card = lock(&self.contacts).card();
        let inquiries = self
            .targets()
            .into_iter()
            .map(|(address, peer)| self.ask(address, peer, &card, None));
        let replies = join_all(Vec::from_iter(inquiries)).await;
        replies
            .iter()
            .for_each(|(address, reply)| self.record(address, reply));
        replies.into_iter().collect()
    }

    /// Asks the peers that are due, and takes replies for the time `within`.
    pub(super) async fn exchange(&mut self, within: Duration) {
        let (runtime, card) = (self.runtime.clone(), lock(&self.contacts).card());
        let (now, linked, targets) = (runtime.now(), self.links.linked(), self.targets());
        self.asked
            .retain(|address, asked| asked.is_under_way || targets.contains_key(address));
        for (address, peer) in targets {
            let link = linked.get(&peer).copied();
            if self.is_due(&address, link, &card, now) {
                let inquiry = self.ask(address, peer, &card, link);
                self.under_way.push(inquiry);
            }
        }
        let replies = async {
            while let Some((address, reply)) = self.under_way.next().await {
                self.record(&address, &reply);
            }
            pending::<()>().await;
        };
        _ = timeout_at(&runtime, now + within, replies).await;
    }

    /// Gives the present addresses to the transport.
    pub(super) fn connect(&mut self) {
        let (peers, has_data) = {
            let contacts = lock(&self.contacts);
            // A removed node keeps its links: on Multi-Paxos, the new voters may still need it to learn that they vote.
            (contacts.peers(), contacts.own().has_data)
        };
        for (peer, _) in self
            .connected
            .extract_if(.., |peer, _| !peers.contains_key(peer))
        {
            self.links.remove(peer);
        }
        for (peer, address) in peers {
            if has_data || !self.may_found_again || self.is_safe_to_link(peer, &address) {
                self.admit(peer, &address);
            }
        }
    }

    /// Lets the transport link to a peer.
    pub(super) fn admit(&mut self, peer: NodeId, address: &String) {
        if self.connected.get(&peer) != Some(address)
            && self.links.set(peer, address.clone()).is_ok()
        {
            self.connected.insert(peer, address.clone());
        }
    }

    /// Returns whether an empty voter may link to a peer. Two emptied nodes of three would otherwise elect each other
    /// beside the third one. A node of an earlier release cannot say whether it has data.
    fn is_safe_to_link(&self, peer: NodeId, address: &str) -> bool {
        let (with_data, replies) = (lock(&self.contacts).with_data().clone(), self.replies());
        let has_listened = !self.is_young(self.runtime.now());
        let is_heard = |address: &String| match replies.get(address) {
            Some(Reply::Card(_) | Reply::Closed) => true,
            // The peer may be able to call, although it cannot be called.
            Some(Reply::Failed(_)) => has_listened,
            None => false,
        };
        with_data.contains(&peer)
            || matches!(replies.get(address), Some(Reply::Closed))
            || with_data.is_empty() && self.targets().keys().all(is_heard)
    }

    /// Returns the latest reply of each address.
    pub(super) fn replies(&self) -> BTreeMap<String, Reply> {
        let replies = self.asked.iter();
        replies
            .filter_map(|(address, asked)| Some((address.clone(), asked.reply.clone()?)))
            .collect()
    }

    /// Returns whether the latest inquiry to an address began during this link, and has ended.
    pub(super) fn has_asked_during(&self, address: &str, link: LinkId) -> bool {
        let last = self.asked.get(address);
        last.is_some_and(|last| last.link == Some(link) && !last.is_under_way)
    }

    /// Returns whether a node that knows the address of this one may not have called yet.
    pub(super) fn is_young(&self, now: Instant) -> bool {
        now < self.began + LISTEN
    }

    /// Returns the addresses to ask, with the node that is expected there.
    fn targets(&self) -> BTreeMap<String, NodeId> {
        let contacts = lock(&self.contacts);
        let own = &contacts.own().own;
        let listed = contacts
            .listed
            .iter()
            .filter(|(name, _)| own.name.as_ref() != Some(name));
        let listed = listed.map(|(_, address)| (address.clone(), ANY_NODE));
        let peers = contacts
            .peers()
            .into_iter()
            .map(|(peer, address)| (address, peer));
        let others = listed.chain(peers);
        others
            .filter(|(address, _)| *address != own.address)
            .collect()
    }

    fn is_due(&self, address: &str, link: Option<LinkId>, card: &Card, now: Instant) -> bool {
        let Some(last) = self.asked.get(address) else {
            // A link shows whether the peer has a version with inquiries.
            return link.is_some() || !card.has_data || now.since(self.began) >= RETRY;
        };
        let has_failed = link.is_none() || !matches!(last.reply, Some(Reply::Card(_)));
        let has_news = last.link != link || last.news != news(card);
        // The nodes of a new cluster start at about the same time.
        let pause = if !card.has_data && self.is_young(now) {
            RETRY / 20
        } else {
            RETRY
        };
        !last.is_under_way && (has_news || has_failed && now.since(last.at) >= pause)
    }

    fn ask(
        &mut self,
        address: String,
        peer: NodeId,
        card: &Card,
        link: Option<LinkId>,
    ) -> BoxFuture<'static, (String, Reply)> {
        let asked = Asked {
            at: self.runtime.now(),
            link,
            news: news(card),
            is_under_way: true,
            reply: self.asked.remove(&address).and_then(|last| last.reply),
        };
        self.asked.insert(address.clone(), asked);
        let (links, question, is_named) = (
            Arc::clone(&self.links),
            stamped(card.clone()),
            card.own.name.is_some(),
        );
        Box::pin(async move {
            // The address of a name may have a new node by now.
            let expected = if is_named && link.is_none() {
                ANY_NODE
            } else {
                peer
            };
            let reply = match links.inquire(expected, &address, question).await {
                Ok((from, _)) if ![from, ANY_NODE].contains(&expected) => {
                    Reply::Failed(format!("it is node {}", from.0))
                }
                Ok((from, answer)) => match open(from, answer) {
                    Some(card) => Reply::Card(Box::new(card)),
                    None => Reply::Failed("its answer is unreadable".into()),
                },
                Err(HandshakeError::Broken(_)) => Reply::Closed,
                Err(why) => Reply::Failed(why.to_string()),
            };
            (address, reply)
        })
    }

    fn record(&mut self, address: &str, reply: &Reply) {
        if let Reply::Card(card) = reply {
            lock(&self.contacts).meet(card, Source::Answer, self.runtime.now());
        }
        if let Some(asked) = self.asked.get_mut(address) {
            asked.is_under_way = false;
            asked.reply = Some(reply.clone());
        }
    }
}

/// Returns the function that answers the inquiries of other nodes.
pub(super) fn respond(
    contacts: Arc<Mutex<Contacts>>,
    runtime: Runtime,
) -> impl Fn(NodeId, bytes::Bytes) -> Option<bytes::Bytes> {
    move |from, question| {
        let card = open(from, question)?;
        let mut contacts = lock(&contacts);
        contacts.meet(&card, Source::Call, runtime.now());
        Some(stamped(contacts.card()))
    }
}

/// Seals a card with the present time.
fn stamped(mut card: Card) -> bytes::Bytes {
    card.unix_ms = unix_ms(SystemTime::now());
    card.seal()
}

/// Returns the part of a card whose change peers must learn.
pub(super) fn news(card: &Card) -> Card {
    let mut news = card.clone();
    news.view.index = LogIndex::START;
    news
}

/// Reads a card, which must be that of the node that the transport has checked.
fn open(from: NodeId, sealed: bytes::Bytes) -> Option<Card> {
    Card::open(sealed).filter(|card| card.own.node == from)
}
