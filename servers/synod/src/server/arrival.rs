//! The first start of a directory: the node asks its peers, and then founds a cluster or joins one.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{Clock as _, NodeId};
use synod_time::Backoff;

use super::builder::Settings;
use super::event::Event;
use super::gossip::{Gossip, Reply};
use crate::addresses::Addresses;
use crate::membership::{Arrival, Card, Founding, is_left_out};
use crate::runtime::lock;

/// The pauses between surveys.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// The time between two looks of a numbered node at the replies.
const POLL: Duration = Duration::from_millis(10);

/// How long a numbered node waits for the replies of all peers.
const SURVEY: Duration = Duration::from_secs(1);

/// Waits until a named node is a founder or a member. Returns the first voters, or none if it joins.
pub(super) async fn of_named(gossip: &mut Gossip, settings: &Settings) -> Vec<NodeId> {
    let (mut founding, mut reported, mut waits) = (Founding::default(), String::new(), 0_u32);
    loop {
        if !gossip.is_young(gossip.runtime.now()) {
            lock(&gossip.contacts).end_listening();
        }
        let replies = gossip.survey().await;
        let answers = cards(&replies);
        let (own, listed) = {
            let mut contacts = lock(&gossip.contacts);
            contacts.expire(gossip.runtime.now());
            (contacts.own().clone(), contacts.listed.clone())
        };
        let enter = |founders: &[NodeId]| {
            let is_founder =
                |card: &&Card| founders.contains(&card.own.node) || card.view.has(settings.id);
            let cards = answers.values().filter(is_founder);
            lock(&gossip.contacts).enter(founders.to_vec(), cards, gossip.runtime.now());
        };
        match founding.decide(&own, &listed, &answers) {
            Arrival::Found(founders) => {
                enter(&founders);
                return founders;
            }
            Arrival::Join(founders) => {
                enter(&founders);
                return Vec::new();
            }
            Arrival::Listen => gossip.runtime.sleep(Duration::from_millis(100)).await,
            Arrival::Confirm => {}
            Arrival::Wait(why) => {
                let why = format!("{why}{}", failures(&replies));
                if why != reported {
                    settings.report(&Event::Notice(why.clone()));
                    reported = why;
                }
                gossip.runtime.sleep(PAUSES.ceiling(waits)).await;
                waits = waits.saturating_add(1);
            }
        }
    }
}

/// The result of the first start of a numbered node with `found(true)`.
pub(super) enum Numbered {
    /// It starts with its list as the voters.
    Founder,
    /// Its peers have a cluster in which it does not vote.
    Joiner,
    /// This node with the lowest id has not answered.
    Without(NodeId),
}

/// Waits until a peer has data, or the node with the lowest id has answered. Otherwise two new nodes could found a second
/// cluster while the third node, which has the data of the first one, is still starting.
pub(super) async fn of_numbered(
    gossip: &mut Gossip,
    settings: &Settings,
    peers: &Addresses,
) -> Numbered {
    let first = peers
        .first_key_value()
        .filter(|(first, _)| **first != settings.id);
    if let Some((first, address)) = first {
        settings.report(&Event::WaitsForFounder(*first, address.clone()));
    }
    let began = gossip.runtime.now();
    loop {
        gossip.exchange(POLL).await;
        let (replies, waited) = (gossip.replies(), gossip.runtime.now().since(began));
        let answers = cards(&replies);
        let role = if is_left_out(settings.id, answers.values()) {
            Numbered::Joiner
        } else {
            Numbered::Founder
        };
        if answers.values().any(|card| card.has_data) {
            return role;
        }
        let is_late = waited >= settings.founder_timeout;
        let has_first = first.is_none_or(|(first, address)| match replies.get(address) {
            Some(Reply::Card(_)) => true,
            // A node of an earlier release shows itself by a link, and so does one that this node cannot dial.
            // An inquiry from before the link proves neither: the node may have started since.
            Some(Reply::Closed | Reply::Failed(_)) | None => {
                let link = gossip.links.linked().remove(first);
                link.is_some_and(|link| is_late || gossip.has_asked_during(address, link))
            }
        });
        if let Some((first, address)) = first
            && (waited >= SURVEY || matches!(replies.get(address), Some(Reply::Closed)))
        {
            gossip.admit(*first, address);
        }
        if has_first && (replies.len() + 1 >= peers.len() || waited >= SURVEY || is_late) {
            return role;
        }
        if let Some((first, _)) = first.filter(|_| is_late) {
            return match role {
                Numbered::Joiner => role,
                Numbered::Founder | Numbered::Without(_) => Numbered::Without(*first),
            };
        }
    }
}

fn cards(replies: &BTreeMap<String, Reply>) -> BTreeMap<String, Card> {
    let cards = replies.iter().filter_map(|(address, reply)| match reply {
        Reply::Card(card) => Some((address.clone(), Card::clone(card))),
        Reply::Closed | Reply::Failed(_) => None,
    });
    cards.collect()
}

fn failures(replies: &BTreeMap<String, Reply>) -> String {
    let failures = replies.iter().map(|(address, reply)| match reply {
        Reply::Card(_) => String::new(),
        Reply::Closed => {
            format!("; {address} closes the connection: is it a port for peers, of this version?")
        }
        Reply::Failed(why) => format!("; {address}: {why}"),
    });
    failures.collect()
}
