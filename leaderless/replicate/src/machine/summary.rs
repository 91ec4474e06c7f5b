//! The side of a comparison that has the data: it offers partitions, serves their pages, and drops
//! those of other replicas once they have taken them.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::NodeId;

use super::message::{Body, Offer, Page, Pull, Summary};
use super::node::Node;
use super::planted::planted;
use super::record::Change;
use crate::partition::{bucket, weight};
use crate::vector::Vector;

/// The size at which a page ends.
const PAGE_BYTES: usize = 256 << 10;

/// Offers a peer each of its partitions. An empty offer tells a new replica that it need not wait
/// for this node.
pub(super) fn send_summary(node: &mut Node, peer: NodeId, wants_summary: bool) {
    if node.check_backlog().is_err() {
        return;
    }
    // A node that knows fewer than N members would ask for the data of the whole cluster.
    let is_wanted = |partition: &u8| node.has_all_copies() && node.is_replica(*partition);
    let mut summary = Summary {
        start: node.config.random,
        layout: node.layout,
        wanted: (0..=u8::MAX).filter(is_wanted).collect(),
        offers: Vec::new(),
        stable: node
            .stable
            .filter(|dot| node.is_replica(dot.actor.partition())),
        wants_summary,
    };
    let mut bytes = 0;
    for partition in 0..=u8::MAX {
        let wanted = node.wanted.get(&peer);
        if !node.replicas(partition).contains(&peer)
            && wanted.is_none_or(|wanted| wanted.binary_search(&partition).is_err())
        {
            continue;
        }
        let mut offer = offer(node, partition);
        if node.state(partition).taken_by.contains(&peer) {
            offer.floor = Vector::default();
            offer.ceiling = Vector::default();
            offer.edition = None;
        }
        bytes += offer.bytes();
        summary.offers.push(offer);
        if bytes > PAGE_BYTES.min(node.max_entry_bytes) {
            let part = Summary {
                start: node.config.random,
                layout: node.layout,
                wanted: summary.wanted.clone(),
                offers: core::mem::take(&mut summary.offers),
                stable: Vector::default(),
                wants_summary: false,
            };
            node.send_after(peer, Body::Summary { summary: part });
            bytes = 0;
        }
    }
    node.send_after(peer, Body::Summary { summary });
}

/// Learns from a summary which writes all replicas have.
pub(super) fn learn_stable(node: &mut Node, peer: NodeId, summary: &Summary) {
    if summary.layout != node.layout || !node.has_all_copies() {
        return;
    }
    let mut stable = summary.stable.dots().to_vec();
    for offer in &summary.offers {
        if !node.replicas(offer.partition).contains(&peer) {
            continue;
        }
        let copies = node.config.copies.count();
        let floors = &mut node.state_mut(offer.partition).floors;
        floors.insert(peer, offer.floor.clone());
        if floors.len() == copies {
            let common = floors
                .values()
                .fold(offer.floor.clone(), |all, one| all.meet(one));
            stable.extend(common.dots());
        }
    }
    node.stable.join(&stable.into_iter().collect());
}

pub(super) fn send_page(node: &mut Node, peer: NodeId, pull: &Pull) {
    let data = node.partition(pull.partition);
    let differs = |bucket: &usize| pull.digests.get(*bucket) != data.digests().get(*bucket);
    let buckets = (0..data.digests().len()).filter(differs);
    let buckets = buckets.fold(0, |set, bucket| set | 1 << bucket);
    let mut page = Page {
        number: pull.number,
        offer: offer(node, pull.partition),
        dependencies: data.dependencies().clone(),
        buckets,
        entries: Vec::new(),
        is_last: true,
    };
    let mut bytes = 0;
    let entries = data.entries_after(pull.after.as_ref());
    for (key, entry) in entries.filter(|(key, _)| buckets & 1 << bucket(key) != 0) {
        let mut entry = entry.clone();
        for sibling in &mut entry.siblings {
            if pull.floor.contains(sibling.dot) {
                sibling.value = Bytes::new();
            }
        }
        bytes += weight(key, &entry);
        if bytes > PAGE_BYTES.min(node.max_entry_bytes) && !page.entries.is_empty() {
            page.is_last = false;
            break;
        }
        page.entries.push((key.clone(), entry));
    }
    node.send_when_durable(pull.partition, peer, Body::Page { page });
}

/// Drops a partition once all of its replicas have taken its present edition.
///
/// A new layout begins a new edition. Without that, two nodes could each drop a partition on the
/// word that the other gave while it was a replica.
pub(super) fn on_taken(node: &mut Node, peer: NodeId, partition: u8, edition: u64) {
    if edition != node.state(partition).edition || !node.hands_over(partition) {
        return;
    }
    node.state_mut(partition).taken_by.insert(peer);
    let taken_by = &node.state(partition).taken_by;
    let mut replicas = node.replicas(partition).iter();
    if replicas.all(|replica| taken_by.contains(replica)) || planted!(node.config, DropEarly) {
        node.change(partition, Change::Drop { partition });
    }
}

fn offer(node: &Node, partition: u8) -> Offer {
    let data = node.partition(partition);
    let edition = node.state(partition).edition;
    Offer {
        partition,
        floor: data.floor().clone(),
        ceiling: data.ceiling().clone(),
        edition: node.hands_over(partition).then_some(edition),
    }
}
