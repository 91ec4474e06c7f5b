//! Who a node is: its id and its first announcement, from its settings and its directory.

use std::collections::BTreeMap;

use synod_core::NodeId;
use synod_core::machine::labels::FIRST_RANDOM;
use synod_core::replication::StoredNode;

use super::announcement::{FoundingTerms, Past};
use super::lineage::Lineage;
use super::{Announcement, Contact, Contacts, Weights};
use crate::addresses::Names;
use crate::release::Release;

/// The checked settings that concern the members.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) name: String,
    /// The listed nodes, which include this one.
    pub(crate) peers: Names,
    /// Whether the network has no other node, so that no unlisted one can call.
    pub(crate) lists_all_nodes: bool,
    /// The listed names that found a new cluster, in ascending order.
    pub(crate) founders: Vec<String>,
    /// The weights of the first voters, except those of 1.
    pub(crate) weights: BTreeMap<String, u32>,
    /// Whether an empty node only joins a cluster. Otherwise it may found one.
    pub(crate) joins: bool,
    pub(crate) waits_for_init: bool,
    pub(crate) is_on_tcp: bool,
    /// Whether the node is one of the many groups of a host.
    pub(crate) is_group: bool,
    pub(crate) replaces_lost: bool,
    pub(crate) protocol: &'static str,
    pub(crate) release: Release,
}

/// The name of a standalone node, and its address, which leads nowhere.
pub(crate) const STANDALONE: (&str, &str) = ("standalone", "localhost:1");

/// The content of the data directory at a start.
#[derive(Default)]
pub(crate) struct Volume {
    pub(crate) log: Option<StoredNode>,
    pub(crate) announcement: Option<Announcement>,
    /// The addresses from operators.
    pub(crate) addresses: BTreeMap<NodeId, String>,
    /// The names that become voters of the cluster which this node has recovered.
    pub(crate) regrow: Option<Vec<String>>,
    /// Whether that order is from a restore. The settings then have the names.
    pub(crate) is_restoring: bool,
    pub(crate) storage: StorageKind,
}

/// The relation of a directory to the storage with its log.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum StorageKind {
    /// The write-ahead log.
    #[default]
    InDirectory,
    /// A storage of the application with which this directory has run.
    Known,
    /// A storage of the application that this directory has never met.
    Unknown,
}

impl Setup {
    /// Returns the stored announcement, unless the log has been lost or exchanged since it was
    /// written.
    pub(super) fn valid_announcement<'a>(&self, volume: &'a Volume) -> Option<&'a Announcement> {
        let announcement = volume.announcement.as_ref()?;
        let is_valid = match &volume.log {
            Some(log) => {
                let key = log.cluster.map(|key| key.0);
                announcement.own.node == log.node
                    && (announcement.key.is_none() || announcement.key == key)
            }
            // The node has offered its id, so its peers may have made it a founder, with the
            // weights of that offer.
            None => {
                announcement.is_waiting()
                    && announcement.may_found
                    && announcement.own.name.as_ref() == Some(&self.name)
                    && announcement.waits_with.weights == self.weights
            }
        };
        is_valid.then_some(announcement)
    }

    /// Returns the knowledge with which a node starts, or the other owner of the volume.
    pub(super) fn first_contacts(&self, volume: &Volume, seed: u64) -> Result<Contacts, String> {
        let log = volume.log.as_ref();
        let stored = self.valid_announcement(volume);
        let mut announcement = stored.cloned().unwrap_or_default();
        // A node without peers may become standalone, and take any name when that ends.
        let has_peers =
            !announcement.others.is_empty() || log.is_some_and(|it| it.voters.len() > 1);
        let was_standalone = |owner| (owner, &*announcement.own.address) == STANDALONE;
        match announcement.own.name.as_deref() {
            Some(owner) if owner == self.name => {}
            Some(owner) if has_peers || !(was_standalone(owner) || self.is_standalone()) => {
                return Err(format!("the node {owner}, not {}", self.name));
            }
            None if has_peers && self.is_standalone() => return Err("a node with peers".into()),
            Some(_) | None => {}
        }
        // After a recovery, the file still describes the old cluster.
        if stored.is_none() && volume.regrow.is_some() {
            let old = volume.announcement.as_ref();
            let at = &self.peers[&self.name];
            announcement.lineage =
                old.map(|it| Lineage::after(it.own.node, at, it.key, it.lineage.as_ref()));
        }
        if announcement.key.is_none() && announcement.founders.is_empty() {
            // A wrong list may have led to another cluster, whose members would displace those of
            // the right one.
            (announcement.view, announcement.others) = Default::default();
        }

        let id = log.map(|log| log.node);
        let id = id.or_else(|| stored.map(|announcement| announcement.own.node));
        announcement.own = Contact {
            client_address: announcement.own.client_address,
            edition: announcement.own.edition.max(1),
            former: announcement.own.former,
            ..self.contact(id.unwrap_or_else(|| nine_digits(seed)))
        };
        // Peers keep the contact with the highest edition, so a changed one needs a higher edition.
        if let Some(stored) = stored {
            announcement.own.supersede(&stored.own);
        }

        announcement.waits_with = match log {
            Some(_) => FoundingTerms::default(),
            None => self.waits_with(),
        };
        announcement.may_found = false;
        announcement.key = log.and_then(|log| log.cluster).map(|key| key.0);
        announcement.has_data =
            announcement.key.is_some() || log.is_some_and(|log| log.rank.1.0 > 0);
        announcement.protocol = Some(self.protocol.into());
        announcement.note_vote();

        let given = volume.addresses.clone();
        Ok(Contacts::new(announcement, given, self.peers.clone()))
    }

    /// Returns the announcement of the node that a backup is restored on.
    pub(crate) fn restored_announcement(&self, seed: u64) -> Announcement {
        let mut announcement = Announcement {
            own: self.contact(nine_digits(seed)),
            has_data: true,
            protocol: Some(self.protocol.into()),
            past: Some(Past {
                has_voted: true,
                is_restored: true,
            }),
            ..Announcement::default()
        };
        announcement.view.voters.push(announcement.own.node);
        announcement
    }

    /// Returns the weights of these voters, or `None` if that needs a name which `name` lacks.
    pub(crate) fn weigh<'a>(
        &self,
        voters: &[NodeId],
        name: impl Fn(NodeId) -> Option<&'a str>,
    ) -> Option<Weights> {
        let weight = |voter| match self.weights.is_empty() {
            true => Some(1),
            false => Some(*self.weights.get(name(voter)?).unwrap_or(&1)),
        };
        voters.iter().map(|it| Some((*it, weight(*it)?))).collect()
    }

    /// Returns whether no peer can ever reach this node.
    pub(crate) fn is_standalone(&self) -> bool {
        (&*self.name, &*self.peers[&self.name]) == STANDALONE
    }

    /// Returns the terms on which this node founds a cluster if it is empty.
    fn waits_with(&self) -> FoundingTerms {
        if self.joins {
            return FoundingTerms {
                only_joins: true,
                ..FoundingTerms::default()
            };
        }
        FoundingTerms {
            founders: self.founders.clone(),
            weights: self.weights.clone(),
            needs_init: self.waits_for_init,
            only_joins: false,
        }
    }

    /// Returns the contact of this node as the settings have it.
    fn contact(&self, node: NodeId) -> Contact {
        Contact {
            node,
            name: Some(self.name.clone()),
            address: self.peers[&self.name].clone(),
            edition: 1,
            release: self.release.clone(),
            ..Contact::default()
        }
    }
}

/// Returns an id that people can read out. Two nodes share it with a chance of one in 900 million.
const fn nine_digits(random: u64) -> NodeId {
    NodeId(FIRST_RANDOM + random % 900_000_000)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::membership) fn setup(weight: u32, joins: bool) -> Setup {
        Setup {
            name: "c".into(),
            peers: [("c".into(), "c:1".into())].into(),
            lists_all_nodes: false,
            founders: vec!["c".into()],
            weights: BTreeMap::from_iter((weight > 1).then(|| ("c".into(), weight))),
            joins,
            waits_for_init: false,
            is_on_tcp: false,
            is_group: false,
            replaces_lost: false,
            protocol: "raft",
            release: Release::default(),
        }
    }

    #[test]
    fn an_offered_id_is_kept_only_with_the_weights_of_the_offer() {
        for (offered, weight, joins) in [(1, 1, true), (3, 3, true), (1, 3, false), (1, 3, true)] {
            let contacts = setup(offered, false).first_contacts(&Volume::default(), 0);
            let volume = Volume {
                announcement: Some(Announcement {
                    may_found: true,
                    ..contacts.unwrap().announcement()
                }),
                ..Volume::default()
            };
            let is_kept = setup(weight, joins).valid_announcement(&volume).is_some();
            assert_eq!(is_kept, offered == weight, "{offered}, {weight}, {joins}");
        }
    }
}
