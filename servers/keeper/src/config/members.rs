//! The lines `server.N=host:port:port[:role][;[host:]port]`.

use std::fmt;
use std::net::IpAddr;

use synod::Addresses;

use super::entry::{ConfigError, Entry};

const FORM: &str = "must be HOST:PORT:PORT[:participant|:observer][;[HOST:]PORT], with ports from \
    1 to 65535 and an IPv6 address in brackets";

/// A server of an ensemble.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Member {
    /// The address for the other servers. A server may give its own as `0.0.0.0`.
    pub(crate) peer: Address,
    /// The second port, which is only reported.
    pub(crate) election_port: u16,
    pub(crate) is_observer: bool,
    pub(crate) client: Option<Address>,
}

/// A host that is not yet resolved, and a port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Address {
    /// A name, or an IP address without brackets. `None` stands for all interfaces.
    pub(crate) host: Option<String>,
    pub(crate) port: u16,
}

impl Member {
    /// Parses the value of a line. Of several addresses between `|` it takes the first.
    pub(super) fn parse(entry: &Entry) -> Result<Self, ConfigError> {
        let mut parts = entry.value.split(';').map(str::trim);
        let peers = parts.next().unwrap_or_default();
        let client = parts.next().filter(|part| !part.is_empty());
        if parts.any(|part| !part.is_empty()) {
            return Err(entry.error("has a port for TLS; give that as secureClientPort"));
        }
        let peer = peers.split('|').next().unwrap_or_default();
        Self::from_parts(peer, client).ok_or_else(|| entry.error(FORM))
    }

    /// Parses the value of a line that is not in a file.
    pub(crate) fn parse_value(value: &str) -> Option<Self> {
        let entry = Entry {
            origin: String::new(),
            key: String::new(),
            value: value.into(),
        };
        Self::parse(&entry).ok()
    }

    fn from_parts(peer: &str, client: Option<&str>) -> Option<Self> {
        let (host, rest) = split_host(peer)?;
        let rest = rest.to_ascii_lowercase();
        let fields = Vec::from_iter(rest.split(':').map(str::trim));
        let (peer_port, election_port, is_observer) = match fields[..] {
            [peer, election] | [peer, election, "participant"] => (peer, election, false),
            [peer, election, "observer"] => (peer, election, true),
            _ => return None,
        };
        let client = match client {
            Some(text) => Some(Address::parse(text)?),
            None => None,
        };
        Some(Self {
            peer: Address::new(host, port(peer_port)?)?,
            election_port: port(election_port)?,
            is_observer,
            client,
        })
    }
}

impl Address {
    /// Returns `None` if `host` is neither a name nor an IP address.
    pub(super) fn new(host: &str, port: u16) -> Option<Self> {
        let host = host.trim();
        let inner = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        let host = Some(inner.unwrap_or(host).into());
        // The transport decides what a host is. It has no port 0.
        let checked = Self { host, port: 1 };
        let list = format!("0={checked}").parse::<Addresses>();
        list.is_ok().then_some(Self { port, ..checked })
    }

    /// Parses `[HOST:]PORT`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match split_host(text) {
            Some((host, rest)) => Self::new(host, port(rest)?),
            None => port(text).map(|port| Self { host: None, port }),
        }
    }

    /// Returns whether one machine cannot listen at both addresses.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let is_same_host = self.host == other.host || self.is_wildcard() || other.is_wildcard();
        is_same_host && self.port == other.port
    }

    /// Returns whether the address stands for all interfaces.
    pub(crate) fn is_wildcard(&self) -> bool {
        let is_unspecified = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
        self.host.as_deref().is_none_or(is_unspecified)
    }
}

/// Splits at the colon after the host, which may be an IPv6 address in brackets.
fn split_host(text: &str) -> Option<(&str, &str)> {
    match text.strip_prefix('[') {
        Some(rest) => rest.split_once("]:"),
        None => text.split_once(':'),
    }
}

fn port(text: &str) -> Option<u16> {
    text.trim().parse().ok().filter(|port| *port > 0)
}

/// Shows the member as ZooKeeper does.
impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.is_observer {
            "observer"
        } else {
            "participant"
        };
        write!(f, "{}:{}:{role}", self.peer, self.election_port)?;
        self.client
            .iter()
            .try_for_each(|client| write!(f, ";{client}"))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.as_deref().unwrap_or("0.0.0.0") {
            host if host.contains(':') => write!(f, "[{host}]:{}", self.port),
            host => write!(f, "{host}:{}", self.port),
        }
    }
}
