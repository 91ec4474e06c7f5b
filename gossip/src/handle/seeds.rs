//! Seeds as people type them.

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use super::error::StartError;
use crate::codec::is_destination;

/// The seeds of a node.
#[derive(Default, Debug)]
pub(super) struct Seeds {
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) hosts: Vec<(String, u16)>,
}

impl Seeds {
    /// Parses lists of seeds. A seed without a port gets `default_port`.
    pub(super) fn parse(lists: &[String], default_port: u16) -> Result<Self, StartError> {
        let is_separator = |c: char| c.is_whitespace() || ",;\"'\u{feff}".contains(c);
        let words = lists.iter().flat_map(|list| list.split(is_separator));
        let mut seeds = Self::default();
        for word in words.filter(|word| !word.is_empty()) {
            let added = seeds.add(word, default_port);
            added.ok_or_else(|| StartError::Seed(word.to_owned()))?;
        }
        if seeds.addresses.is_empty() && seeds.hosts.is_empty() {
            return Err(StartError::NoSeeds);
        }
        Ok(seeds)
    }

    fn add(&mut self, word: &str, default_port: u16) -> Option<()> {
        let unbracketed = word.strip_prefix('[').and_then(|ip| ip.strip_suffix(']'));
        let ip = unbracketed.unwrap_or(word).parse::<IpAddr>();
        let without_port = ip.map(|ip| SocketAddr::new(ip, default_port));
        if let Ok(address) = word.parse().or(without_port) {
            let address = canonical(address);
            return is_destination(address).then(|| self.addresses.push(address));
        }
        let (host, port) = match word.split_once(':') {
            Some((host, port)) => (host, port.parse().ok()?),
            None => (word, default_port),
        };
        (is_host_name(host) && port != 0).then(|| self.hosts.push((host.to_owned(), port)))
    }
}

/// A last label of digits is a mistyped address, which a resolver would read in a surprising way:
/// `10.0.1` as `10.0.0.1`.
fn is_host_name(host: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    let mut labels = host.strip_suffix('.').unwrap_or(host).rsplit('.');
    let is_label = |label: &str| !label.is_empty() && label.chars().all(is_allowed);
    labels.clone().all(is_label)
        && labels
            .next()
            .is_some_and(|last| last.parse::<u64>().is_err())
}

/// Returns an IPv4 address in its own form, also if a socket for both families has reported it.
pub(super) const fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
