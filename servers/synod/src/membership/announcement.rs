//! What a node tells other nodes about itself and its cluster.

pub(super) mod codec;

use std::collections::BTreeMap;

use synod_core::{LogIndex, NodeId, Status};
use synod_node::backup::GAP_MIN;
pub(super) use synod_node::relocation::is_unspecified;

use super::lineage::Lineage;
use crate::addresses::{parse_address, parse_name};
use crate::release::Release;
use crate::tagged_fields::UnknownField;

/// The most earlier addresses in a contact.
const FORMER: usize = 4;

/// The question and the answer of every inquiry, and the content of the file `members`.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Announcement {
    pub(crate) own: Contact,
    /// The terms of this node, while it has not started its log.
    pub(crate) waits_with: FoundingTerms,
    /// Whether this waiting node has heard from a started one during the last seconds.
    pub(crate) sees_cluster: bool,
    /// Whether this waiting node has run for long enough to be called by every node that knows it,
    /// and has stored its id if it is a founder.
    pub(crate) may_found: bool,
    /// The first voters, in ascending order. A cluster that began with numbers has none.
    pub(crate) founders: Vec<NodeId>,
    /// The key of the cluster, if the log of this node has it.
    pub(crate) key: Option<u64>,
    /// Whether the node has a key or an entry.
    pub(crate) has_data: bool,
    pub(crate) view: View,
    /// The other members.
    pub(crate) others: Vec<Contact>,
    /// The sender's clock, in ms since the Unix epoch; 0 in the file.
    pub(crate) unix_ms: u64,
    /// The protocol of its log. A file of release 0.1.1 ends before it.
    pub(crate) protocol: Option<String>,
    /// The files of releases up to 0.1.3 end before it.
    pub(crate) past: Option<Past>,
    /// The IP addresses of the sender and of its linked peers. The file has none.
    pub(crate) ips: Option<Vec<(NodeId, String)>>,
    /// The emptied nodes that the sender, the survivor of a recovery, is about to make voters. A
    /// file with this field has an empty list of `ips`.
    pub(crate) nominees: Option<Vec<NodeId>>,
    /// Absent if no recovery concerns the cluster.
    pub(crate) lineage: Option<Lineage>,
    /// The addresses in the settings with which the file was written. Only the file has them, and
    /// those of releases up to 0.1.6 do not.
    pub(crate) listed: Option<Vec<String>>,
    /// A required field that the sender has set, and this node could not read. An empty node then
    /// waits, and any other node learns no contact, member or release from the announcement.
    pub(crate) unknown_field: Option<UnknownField>,
}

/// The terms on which an empty node founds a cluster. The founders must all have the same, or the
/// quorums of two of them might not intersect. The default is that of a node that does not wait.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct FoundingTerms {
    /// The names of the founders, in ascending order.
    pub(crate) founders: Vec<String>,
    /// The weights of their votes, except those of 1.
    pub(crate) weights: BTreeMap<String, u32>,
    /// Whether the node founds only at the command of an operator.
    pub(crate) needs_init: bool,
    /// Whether the node founds no cluster, and waits to be added. It then has no other terms.
    pub(crate) only_joins: bool,
}

/// The history of a node's directory, which a compacted log no longer shows.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Past {
    /// Whether the node has been a voter under this id.
    pub(crate) has_voted: bool,
    /// Whether the directory was made from a backup.
    pub(crate) is_restored: bool,
}

/// The name and the addresses of a node.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Contact {
    pub(crate) node: NodeId,
    pub(crate) name: Option<String>,
    pub(crate) address: String,
    pub(crate) client_address: Option<String>,
    /// Grows with each change by the node itself. It is 0 if only another node's settings name the address.
    pub(crate) edition: u64,
    /// Earlier addresses for peers. An entry of a list that has one of them is outdated.
    pub(crate) former: Vec<String>,
    pub(crate) release: Release,
}

/// A committed membership. With the index 0, it may be an uncommitted one of a restarted node.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct View {
    /// An index at which it was in force.
    pub(crate) index: LogIndex,
    pub(crate) voters: Vec<NodeId>,
    pub(crate) learners: Vec<NodeId>,
}

impl Announcement {
    /// Returns whether the sender has a contact that another member has announced, directly or
    /// through a third one.
    pub(super) fn has_met_member(&self) -> bool {
        self.others.iter().any(|other| other.edition > 0)
    }

    pub(crate) const fn is_waiting(&self) -> bool {
        self.waits_with.only_joins || !self.waits_with.founders.is_empty()
    }

    /// Returns whether this node waits, and founds a cluster only at the command of an operator.
    pub(crate) const fn waits_for_init(&self) -> bool {
        self.waits_with.needs_init
    }

    /// Returns whether this node waits, and is among the founders in its settings.
    pub(crate) fn is_listed_founder(&self) -> bool {
        self.own
            .name
            .iter()
            .any(|it| self.waits_with.founders.contains(it))
    }

    /// Returns whether the cluster of this node has begun with a restore or a recovery. The gap in
    /// the indexes shows that on every node that has received the log. A directory has to remember it
    /// only because earlier releases could choose a smaller gap.
    pub(crate) fn is_restored(&self, status: &Status) -> Option<bool> {
        let has_log = status.last > LogIndex::START || status.voters.contains(&status.node);
        has_log.then(|| status.last.0 >= GAP_MIN || self.past.is_some_and(|it| it.is_restored))
    }

    /// Remembers that the sender votes, if its members say so.
    pub(super) fn note_vote(&mut self) {
        if self.view.voters.contains(&self.own.node) {
            self.past.get_or_insert_default().has_voted = true;
        }
    }

    /// Returns the part of this announcement whose change peers and the file must learn.
    pub(super) fn news(&self) -> Self {
        let mut news = self.clone();
        news.view.index = LogIndex::START;
        news.listed = None;
        news
    }

    /// Describes the difference, if a peer is known to run another protocol.
    pub(super) fn other_protocol(&self, peer: &Self) -> Option<String> {
        let (ours, theirs) = self.protocol.as_ref().zip(peer.protocol.as_ref())?;
        (ours != theirs).then(|| format!("a peer runs {theirs:?}, and this node {ours:?}"))
    }
}

impl Contact {
    /// Makes this contact newer than `other`, which describes the same node, unless it is newer or equal already.
    pub(crate) fn supersede(&mut self, other: &Self) {
        if other.edition < self.edition || other == self {
            return;
        }
        self.former = [&other.former[..], std::slice::from_ref(&other.address)].concat();
        self.former.retain(|former| *former != self.address);
        self.former
            .drain(..self.former.len().saturating_sub(FORMER));
        self.edition = other.edition.saturating_add(1);
    }

    /// Returns whether other nodes can dial the address. A node may list itself as `0.0.0.0:7000`.
    pub(crate) fn is_reachable(&self) -> bool {
        !is_unspecified(&self.address)
    }

    /// Returns the address for clients from the setting and the bound port. An unspecified host becomes the host for peers.
    pub(crate) fn address_for_clients(&self, setting: &str, port: u16) -> Option<String> {
        let setting = setting.trim();
        let source = if is_unspecified(setting) {
            &self.address
        } else {
            setting
        };
        parse_address(&format!("{}:{port}", source.rsplit_once(':')?.0)).ok()
    }

    fn is_valid(&self) -> bool {
        let mut addresses = self.client_address.iter().chain([&self.address]);
        addresses.all(|address| parse_address(address).as_ref() == Ok(address))
            && self
                .name
                .iter()
                .all(|name| parse_name(name).as_ref() == Ok(name))
    }
}

impl View {
    /// Returns the members in the log of a node, which may be uncommitted, with its last entry.
    pub(crate) fn of(status: &Status) -> Self {
        Self {
            index: status.last,
            voters: status.voters.clone(),
            learners: status.learners.clone(),
        }
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().chain(&self.learners).copied()
    }

    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.members().any(|member| member == node)
    }

    pub(crate) fn has_members_of(&self, other: &Self) -> bool {
        (&self.voters, &self.learners) == (&other.voters, &other.learners)
    }
}
