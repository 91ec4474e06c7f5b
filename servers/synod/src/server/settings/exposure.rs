//! The rule that only a cluster on loopback is for development, and the check of its ports.
//!
//! The rule reads the settings and resolves no name. A name may lead to another address at the next
//! connection, and the same settings must mean the same on all nodes and at all starts.
//!
//! A network of the application counts as a port at the address in the settings. Only that network
//! knows where a path leads, which may be a topic of a broker. So no path is on loopback.

use synod_node::stream::is_loopback;

use super::Settings;
use crate::addresses::{parse_name, parse_names};
use crate::cause::Cause;
use crate::error::StartError;
use crate::membership::STANDALONE;

/// The addresses of a node, as far as its settings tell.
pub(crate) struct Exposure {
    /// The addresses of the ports for peers and for clients.
    ports: [Option<String>; 2],
    /// A listening or listed address that is not on loopback.
    remote: Option<String>,
    /// Whether the node uses a network of the application, which may lead anywhere.
    has_own_network: bool,
    /// Whether the node accepts clients from such a network, and the settings have no address for it.
    has_unknown_port: bool,
}

impl Exposure {
    /// Reads the settings. The validation reports a malformed name or list.
    pub(crate) fn of(settings: &Settings) -> Self {
        let listed = parse_names(&settings.peers).unwrap_or_default();
        let name = parse_name(&settings.name).unwrap_or_default();
        let ports = match &settings.shared {
            Some(host) => [&host.peers, &host.clients].map(|it| Some(it.address.to_string())),
            None => {
                // No peer reaches a standalone node, and its address is a placeholder.
                let own = listed.get(&name);
                let real = own.filter(|address| (name.as_str(), address.as_str()) != STANDALONE);
                let peers = match settings.peer_network {
                    Some(_) => real,
                    None => settings.listen.as_ref().or(own),
                };
                let default = settings.client_network.as_ref().and(real);
                [peers, settings.clients.as_ref().or(default)].map(Option::<&String>::cloned)
            }
        };
        // A socket on `0.0.0.0` is open to all, also if the list has only loopback addresses.
        let networks = [&settings.peer_network, &settings.client_network];
        let open = networks
            .into_iter()
            .flatten()
            .filter_map(|it| it.open_address());
        let all = ports.iter().flatten().chain(listed.values());
        let remote = all
            .map(String::as_str)
            .chain(open)
            .find(|it| !is_loopback(it));
        let remote = remote.map(str::to_owned);
        Self {
            has_unknown_port: settings.client_network.is_some() && ports[1].is_none(),
            ports,
            remote,
            has_own_network: settings.peer_network.is_some() || settings.client_network.is_some(),
        }
    }

    /// Returns whether the node gets the defaults for development.
    pub(crate) const fn is_for_development(&self) -> bool {
        self.remote.is_none() && !self.has_own_network
    }
}

/// Refuses a port without TLS, unless all addresses are on loopback or the network is trusted.
pub(crate) fn check_ports(settings: &Settings) -> Result<(), StartError> {
    #[cfg(feature = "tls")]
    if settings.tls.is_some() {
        return Ok(());
    }
    if settings.trusts_network {
        return Ok(());
    }
    let exposure = Exposure::of(settings);
    let layers = settings.security.as_ref();
    let is_open = |position: usize| layers.is_none_or(|it| it[position].is_insecure());
    if exposure.has_unknown_port && is_open(1) {
        let why = "is not set, so `client_network` may lead beyond loopback without TLS; set the \
                   address at which clients reach this node, tls() or trusted_network(true)";
        return Err(StartError::setting("clients", why));
    }
    let Some(remote) = exposure.remote else {
        return Ok(());
    };
    for (position, port) in exposure.ports.into_iter().enumerate() {
        if let Some(address) = port
            && is_open(position)
        {
            let cause = Cause::OpenPort {
                is_for_peers: position == 0,
                address,
                remote,
            };
            return Err(StartError::setting("tls", settings.wording.text(&cause)));
        }
    }
    Ok(())
}
