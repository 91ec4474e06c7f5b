//! Who a node is: its id and its first card, from its settings and its directory.

use std::collections::BTreeSet;

use synod_core::NodeId;
use synod_core::replication::StoredNode;
use xxhash_rust::xxh3::xxh3_64;

use super::builder::Settings;
use crate::address_book::Entries;
use crate::addresses::{Addresses, Names, parse_name, parse_names};
use crate::error::StartError;
use crate::membership::{Card, Contact, Contacts, View};
use crate::runtime::fresh_seed;

/// The checked list of peers.
pub(super) enum Peers {
    Numbered(Addresses),
    /// The name of this node, and the list.
    Named(String, Names),
}

impl Peers {
    /// Checks the settings of this crate, and returns the peers.
    pub(super) fn check(settings: &Settings) -> Result<Self, StartError> {
        settings.cluster.check()?;
        let peers = match &settings.name {
            Some(name) => Self::named(name, settings)?,
            None => Self::numbered(settings)?,
        };
        if settings.data.as_os_str().is_empty() {
            return Err(StartError::setting(
                "data",
                "is not set; give each node a directory of its own",
            ));
        }
        #[cfg(feature = "tls")]
        if settings.tls.is_some() && settings.security.is_some() {
            return Err(StartError::setting(
                "tls",
                "excludes security(); set one of them",
            ));
        }
        Ok(peers)
    }

    fn named(name: &str, settings: &Settings) -> Result<Self, StartError> {
        let name = parse_name(name).map_err(|error| StartError::setting("name", error))?;
        let names =
            parse_names(&settings.peers).map_err(|error| StartError::setting("peers", error))?;
        if !names.contains_key(&name) {
            let why = format!("{:?} lacks this node; add {name}=HOST:PORT", settings.peers);
            return Err(StartError::setting("peers", why));
        }
        if settings.found || settings.join {
            let why = "excludes found(true) and join(true): a named node decides by itself";
            return Err(StartError::setting("name", why));
        }
        founders(settings, &names)?;
        Ok(Self::Named(name, names))
    }

    fn numbered(settings: &Settings) -> Result<Self, StartError> {
        let peers: Addresses = settings
            .peers
            .parse()
            .map_err(|error| StartError::setting("peers", error))?;
        if !peers.contains_key(&settings.id) {
            let why = format!(
                "\"{peers}\" lacks this node; add {}=HOST:PORT",
                settings.id.0
            );
            return Err(StartError::setting("peers", why));
        }
        if settings.found && settings.join {
            return Err(StartError::setting(
                "join",
                "excludes found(true), which is for a new cluster",
            ));
        }
        let needs_names = "needs nodes with names; see Server::named";
        if settings.replaces_lost {
            return Err(StartError::setting("replace_lost", needs_names));
        }
        if settings.founders.is_some() {
            return Err(StartError::setting("founders", needs_names));
        }
        #[cfg(feature = "tls")]
        if settings.tls.is_some() && peers.contains_key(&crate::tls::CLIENT) {
            let why = "with TLS, node 0 is the name of clients; number the nodes from 1";
            return Err(StartError::setting("peers", why));
        }
        Ok(Self::Numbered(peers))
    }

    /// Returns the contact of the node `id` as the list has it.
    fn own(&self, id: NodeId) -> Contact {
        let (name, address) = match self {
            Self::Numbered(peers) => (None, peers[&id].clone()),
            Self::Named(name, names) => (Some(name.clone()), names[name].clone()),
        };
        Contact {
            node: id,
            name,
            address,
            edition: 1,
            ..Contact::default()
        }
    }
}

/// Returns the listed names that found a new cluster, in ascending order.
fn founders(settings: &Settings, listed: &Names) -> Result<Vec<String>, StartError> {
    let Some(list) = &settings.founders else {
        return Ok(listed.keys().cloned().collect());
    };
    let checked = list.split(',').map(|name| {
        let known = parse_name(name).ok().filter(|it| listed.contains_key(it));
        let why = || format!("{:?} must be a name among the peers", name.trim());
        known.ok_or_else(|| StartError::setting("founders", why()))
    });
    Ok(Vec::from_iter(checked.collect::<Result<BTreeSet<_>, _>>()?))
}

/// Returns the contacts with which a node starts. `log` describes its log, and `file` is its stored card.
pub(super) fn first_contacts(
    peers: &Peers,
    settings: &Settings,
    log: Option<&StoredNode>,
    file: Option<Card>,
    mut given: Entries,
) -> Result<Contacts, StartError> {
    let key = log.and_then(|log| log.cluster).map(|key| key.0);
    let name = match peers {
        Peers::Named(name, _) => Some(name),
        Peers::Numbered(_) => None,
    };
    let mut card = match (log, file) {
        (Some(log), Some(file))
            if file.own.node == log.node && file.key.is_none_or(|stored| Some(stored) == key) =>
        {
            file
        }
        // The peers of a waiting node may have made it a founder.
        (None, Some(file))
            if name.is_some() && file.own.name.as_ref() == name && file.is_waiting() =>
        {
            Card {
                own: file.own,
                ..Card::default()
            }
        }
        // The log is lost or belongs to another cluster, so a named node must not keep the id in the file.
        _ => Card::default(),
    };
    if card.key.is_none() && card.founders.is_empty() {
        // A wrong list may have led to another cluster, whose members would displace those of the right one.
        (card.view, card.others) = Default::default();
    }
    let stored = (card.own.edition > 0).then(|| card.own.clone());
    let (id, listed) = match peers {
        Peers::Numbered(peers) => {
            given.extend(Entries::clone(peers));
            (settings.id, Names::new())
        }
        Peers::Named(name, names) => {
            if let Some(other) = card.own.name.as_ref().filter(|other| *other != name) {
                let why = format!(
                    "it belongs to the node {other}, not {name}; correct the path or the name"
                );
                return Err(StartError::directory(&settings.data, why));
            }
            let id = log
                .map(|log| log.node)
                .or_else(|| stored.as_ref().map(|own| own.node));
            (
                id.unwrap_or_else(|| nine_digits(fresh_seed())),
                names.clone(),
            )
        }
    };
    card.own = peers.own(id);
    if let Some(stored) = stored {
        let Contact { name, address, .. } = card.own;
        card.own = Contact {
            node: id,
            name,
            address,
            ..stored.clone()
        };
        card.own.supersede(&stored);
    }
    card.waits_with = match log {
        None => founders(settings, &listed)?,
        Some(_) => Vec::new(),
    };
    card.key = key;
    card.has_data = key.is_some() || log.is_some_and(|log| log.rank.1.0 > 0);
    Ok(Contacts::new(card, given, listed))
}

/// Returns the card of a voter in a cluster that starts from a backup. All voters derive the same ids from their names.
pub(super) fn restored_card(peers: &Peers, settings: &Settings) -> Card {
    let id_of = |name: &str| nine_digits(xxh3_64(name.as_bytes()));
    let (id, mut voters, others) = match peers {
        Peers::Numbered(peers) => (
            settings.id,
            Vec::from_iter(peers.keys().copied()),
            Vec::new(),
        ),
        Peers::Named(own, names) => {
            let others = names
                .iter()
                .filter(|(name, _)| *name != own)
                .map(|(name, address)| Contact {
                    node: id_of(name),
                    name: Some(name.clone()),
                    address: address.clone(),
                    ..Contact::default()
                });
            (
                id_of(own),
                names.keys().map(|name| id_of(name)).collect(),
                others.collect(),
            )
        }
    };
    voters.sort_unstable();
    let view = View {
        voters,
        ..View::default()
    };
    Card {
        own: peers.own(id),
        has_data: true,
        view,
        others,
        ..Card::default()
    }
}

/// Returns an id that people can read out, and that two nodes share with a chance of one in 900 million.
const fn nine_digits(random: u64) -> NodeId {
    NodeId(100_000_000 + random % 900_000_000)
}
