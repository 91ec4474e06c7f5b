//! The checks of the settings of this crate, for a start and for a restore.

use std::collections::{BTreeMap, BTreeSet};

use super::Settings;
use super::exposure::Exposure;
use crate::addresses::{Names, check_tcp, items, parse_name, parse_names};
use crate::error::StartError;
use crate::membership::Setup;
use crate::release::Release;
use crate::server::protocol::Protocol;

/// Checks the settings of this crate, and returns those that concern the members.
pub(crate) fn check(settings: &Settings, release: Release) -> Result<Setup, StartError> {
    settings.cluster.check()?;
    settings.protocol.check_built()?;
    let name = parse_name(&settings.name).map_err(|error| StartError::setting("name", error))?;
    let peers =
        parse_names(&settings.peers).map_err(|error| StartError::setting("peers", error))?;
    if !peers.contains_key(&name) {
        let why = format!("{:?} lacks this node; add {name}=HOST:PORT", settings.peers);
        return Err(StartError::setting("peers", why));
    }
    if settings.peer_network.is_none() {
        check_tcp(&settings.peers).map_err(|error| StartError::setting("peers", error))?;
    }
    if settings.data.as_os_str().is_empty() {
        return Err(StartError::setting(
            "data",
            "is not set; give each node a directory of its own",
        ));
    }
    if settings.is_witness && settings.protocol != Protocol::Raft {
        let why = format!("needs Raft, and the protocol is {}", settings.protocol);
        return Err(StartError::setting("witness", why));
    }
    // The longest request and the longest response must fit.
    if settings.client_memory < 16 << 20 {
        let why = format!("{} bytes must be at least 16 MiB", settings.client_memory);
        return Err(StartError::setting("client_memory", why));
    }
    #[cfg(feature = "tls")]
    if settings.tls.is_some() && settings.security.is_some() {
        return Err(StartError::setting(
            "tls",
            "excludes security(); set one of them",
        ));
    }

    let founders = BTreeSet::from_iter(founders(settings, &peers).into_iter().flatten());
    let is_for_development = Exposure::of(settings).is_for_development();
    Ok(Setup {
        name,
        peers,
        lists_all_nodes: settings.lists_all_nodes,
        founders: Vec::from_iter(founders),
        weights: settings
            .weights
            .as_deref()
            .map(weights)
            .transpose()?
            .unwrap_or_default(),
        joins: settings.join,
        is_group: settings.shared.is_some(),
        is_on_tcp: settings.peer_network.is_none(),
        waits_for_init: settings.waits_for_init.unwrap_or(!is_for_development),
        replaces_lost: settings.replaces_lost.unwrap_or(is_for_development),
        protocol: match settings.protocol {
            // These two have the same log and messages.
            Protocol::MultiPaxos | Protocol::FastPaxos => "paxos",
            Protocol::Raft | Protocol::Zab => settings.protocol.as_str(),
        },
        release,
    })
}

/// Parses a list of `NAME=WEIGHT`, and leaves out the weights of 1.
fn weights(list: &str) -> Result<BTreeMap<String, u32>, StartError> {
    let mut all = BTreeMap::new();
    for item in items(list).unwrap_or_else(|_| vec![list]) {
        let refused = |rule| StartError::setting("weights", format!("{item:?} {rule}"));
        let parsed = item.split_once('=').and_then(|(name, weight)| {
            let weight = weight.trim().parse().ok();
            Some((
                parse_name(name).ok()?,
                weight.filter(|it| (1..=1000).contains(it))?,
            ))
        });
        let rule = "must be NAME=WEIGHT, with a weight from 1 to 1000";
        let (name, weight) = parsed.ok_or_else(|| refused(rule))?;
        if all.insert(name, weight).is_some() {
            return Err(refused("names its node for the second time"));
        }
    }
    all.retain(|_, weight| *weight != 1);
    Ok(all)
}

/// Returns an error if a weight is for another node than one of these first voters.
pub(crate) fn check_weights(setup: &Setup, voters: &[String]) -> Result<(), StartError> {
    match setup.weights.keys().find(|name| !voters.contains(name)) {
        Some(name) => {
            let why = format!(
                "{name:?} must be one of the first voters, {}",
                voters.join(", ")
            );
            Err(StartError::setting("weights", why))
        }
        None => Ok(()),
    }
}

/// Returns the listed names that found a new cluster, and an error for each other name.
pub(crate) fn founders(settings: &Settings, listed: &Names) -> Vec<Result<String, StartError>> {
    let Some(list) = &settings.founders else {
        return listed.keys().cloned().map(Ok).collect();
    };
    let checked = list.split(',').map(|name| {
        let known = parse_name(name).ok().filter(|it| listed.contains_key(it));
        let why = || format!("{:?} must be a name among the peers", name.trim());
        known.ok_or_else(|| StartError::setting("founders", why()))
    });
    checked.collect()
}
