//! The IP addresses of the members, for the time in which a resolver has outdated ones.
//!
//! A pod keeps its host name at a restart, and gets another IP address. Two restarted pods would
//! each dial the old address of the other until the resolver's cache expires. A third node has links
//! to both, and passes their addresses on.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use synod_core::NodeId;
use synod_core::machine::LinkId;

use super::{Announcement, Contacts};

type Links = BTreeMap<NodeId, LinkId>;

/// The IP addresses of this process and of its peers. They are never stored.
#[derive(Default)]
pub(super) struct Locations {
    /// Whether the node uses TCP. On another network, addresses may have another meaning.
    pub(super) is_on_tcp: bool,
    pub(super) own: Option<IpAddr>,
    pub(super) peers: BTreeMap<NodeId, IpAddr>,
}

impl Locations {
    /// Adds the addresses of this node and of its linked peers to an announcement that is sent.
    pub(super) fn added_to(&self, mut announcement: Announcement, links: &Links) -> Announcement {
        if self.is_on_tcp {
            let all = self.current(announcement.own.node, links);
            announcement.ips = Some(all.map(|(node, ip)| (node, ip.to_string())).collect());
            // The earlier optional fields must be present.
            announcement.past.get_or_insert_default();
        }
        announcement
    }

    /// Returns the same for a client, with the ports for clients. A node that announces another host
    /// for clients than for peers is left out.
    pub(super) fn for_clients(&self, contacts: &Contacts, links: &Links) -> Vec<(NodeId, String)> {
        let detour = |(node, ip)| {
            let contact = contacts.contact(node)?;
            let address = contact.client_address.as_ref()?;
            let is_same = address.rsplit_once(':')?.0 == contact.address.rsplit_once(':')?.0;
            Some((node, with_ip(address, ip).filter(|_| is_same)?))
        };
        self.current(contacts.own().own.node, links)
            .filter_map(detour)
            .collect()
    }

    /// Learns from the announcement of a peer. A linked peer knows its own address best.
    pub(super) fn learn(&mut self, announcement: &Announcement, links: &Links) {
        for (node, ip) in announcement.ips.iter().flatten() {
            if let Ok(ip) = ip.parse()
                && (*node == announcement.own.node || !links.contains_key(node))
            {
                self.peers.insert(*node, ip);
            }
        }
    }

    /// Forgets the IP address of a peer that has not answered at this `detour`.
    pub(super) fn forget(&mut self, peer: NodeId, detour: &str) {
        let tried = detour.parse::<SocketAddr>().map(|it| it.ip());
        self.peers
            .retain(|node, ip| *node != peer || tried != Ok(*ip));
    }

    /// Returns the `address` of a peer, with its IP address in place of the host name.
    pub(super) fn detour(
        &self,
        contacts: &Contacts,
        peer: NodeId,
        address: &str,
    ) -> Option<String> {
        let contact = contacts.contact(peer)?;
        // Another address than the announced one may be a tunnel, which must not be bypassed.
        let is_tunnel = contact.is_reachable() && contact.address != address;
        if is_tunnel || !self.is_on_tcp || contacts.own().key.is_none() {
            return None;
        }
        with_ip(address, *self.peers.get(&peer)?)
    }

    /// Returns the addresses of this `node` and of its linked peers. Other peers may have moved.
    fn current(&self, node: NodeId, links: &Links) -> impl Iterator<Item = (NodeId, IpAddr)> {
        let linked = links
            .keys()
            .filter_map(|it| Some((*it, *self.peers.get(it)?)));
        linked.chain(self.own.map(|ip| (node, ip)))
    }
}

/// Replaces the host name in an address. Returns `None` if it has none.
fn with_ip(address: &str, ip: IpAddr) -> Option<String> {
    let port = address.rsplit_once(':')?.1.parse().ok()?;
    let has_name = address.parse::<SocketAddr>().is_err();
    has_name.then(|| SocketAddr::new(ip, port).to_string())
}
