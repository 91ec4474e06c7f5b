//! The names and addresses of the members.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::str::FromStr;

use synod_core::NodeId;
use synod_hashring::KeyHash;

use super::error::ServerError;
use crate::error::Names;
use crate::layout::Layout;
use crate::machine::Status;

/// The members of a cluster, with their addresses and their [`Layout`].
///
/// Commas, semicolons or line ends separate the items of the list. The name of a member decides
/// which keys it stores, so it must stay when its address changes. Host names are resolved for each
/// connection.
///
/// ```
/// use synod_replicate::Members;
///
/// let members: Members = "api-1=10.0.0.1:7100, api-2=[fd00::2]:7100, 3=db:7100".parse()?;
/// assert!(members.layout().members().contains(&Members::id("api-1")));
/// # Ok::<(), synod_replicate::ServerError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Members {
    pub(super) addresses: BTreeMap<NodeId, String>,
    pub(super) names: Names,
    pub(super) layout: Layout,
}

impl Members {
    /// Returns the id for a name: a number is its own id, and any other name is hashed in lower
    /// case. The name of a cluster becomes the number of its `ClusterId` in the same way.
    #[must_use]
    pub fn id(name: &str) -> NodeId {
        let name = name.trim().to_lowercase();
        let hash = KeyHash::of(name.as_bytes());
        NodeId(name.parse().unwrap_or(hash.0))
    }

    /// Replaces the even layout, for example by that of a hash ring with zones. A member that the
    /// layout lacks stores no keys, and still coordinates requests.
    ///
    /// # Errors
    ///
    /// The layout has a member that is not in the list.
    pub fn with_layout(self, layout: Layout) -> Result<Self, ServerError> {
        let mut ids = layout.members().iter();
        match ids.find(|id| !self.addresses.contains_key(id)) {
            Some(id) => Err(ServerError::Unlisted(id.to_string())),
            None => Ok(Self::new(self.addresses, self.names, layout)),
        }
    }

    /// Returns which members store which keys.
    #[must_use]
    pub const fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Returns the name of a member, as in a [`Status`](crate::Status) or a [`Layout`].
    #[must_use]
    pub fn name(&self, id: NodeId) -> Option<&str> {
        self.names.0.get(&id).map(String::as_str)
    }

    /// Returns the name and the address of each member.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.addresses.iter();
        all.filter_map(|(id, address)| Some((self.name(*id)?, address.as_str())))
    }

    pub(super) fn new(addresses: BTreeMap<NodeId, String>, names: Names, layout: Layout) -> Self {
        let layout = layout.with_coordinators(addresses.keys().copied());
        let mut members = Self {
            addresses,
            names,
            layout,
        };
        let items = members.iter().map(|(name, at)| format!("{name}={at},"));
        members.layout.addresses = String::from_iter(items).into();
        members
    }

    /// Returns what keeps a node from being healthy, or `None`.
    pub(super) fn complaint(&self, status: &Status, copies: usize) -> Option<String> {
        let (count, lost) = (self.layout.members().len(), status.lost);
        let few = (status.list == 0 && count < copies)
            .then(|| format!("N is {copies}, and the members are only {count}"));
        let other_copies = (status.copies != copies).then(|| {
            format!(
                "this node is set to N = {copies}, and the cluster keeps N = {} until it has at \
                 least {copies} members that are all set to {copies}",
                status.copies
            )
        });
        let unlisted = (!status.is_listed && status.strangers.is_empty()).then(|| match status {
            Status { list: 0, .. } => {
                "the cluster does not list this node; `change_members` on a member adds it".into()
            }
            Status { may_stop: true, .. } => "this node is removed, and may be switched off".into(),
            _ => format!(
                "this node is removed, and hands over {} partitions",
                status.handing_over
            ),
        });
        let lost = (lost > 0).then(|| {
            format!(
                "all replicas of {lost} partitions have lost their disks; start one on its old \
                 disk or a backup, or give up their data with `accept_loss`"
            )
        });
        let init = (status.waits_for_init && status.is_listed).then(|| {
            let command = "`touch init` in its directory, or `Server::init`";
            format!("this node {}", synod_node::init::awaits(command))
        });
        // Before the founding, all partitions wait for all members.
        let awaited = match status.waits_for_init {
            true => &Vec::new(),
            false => &status.awaited,
        };
        let lists = [
            ("two processes run as", &status.duplicates),
            (
                "a cluster that has the same name but was founded apart answers at the address of",
                &status.strangers,
            ),
            ("no link to", &status.unreachable),
            ("another list or N on", &status.disagreeing),
            ("partitions or a change wait for", awaited),
        ];
        let lists = lists.into_iter().filter(|(_, nodes)| !nodes.is_empty());
        let lists = lists.map(|(what, nodes)| format!("{what} {}", self.names.list(nodes)));
        [init, few, other_copies, unlisted, lost]
            .into_iter()
            .flatten()
            .chain(lists)
            .reduce(|all, next| all + "; " + &next)
    }
}

impl FromStr for Members {
    type Err = ServerError;

    fn from_str(list: &str) -> Result<Self, ServerError> {
        let mut addresses = BTreeMap::new();
        let mut names = Names::default();
        let items = list.split([',', ';', '\n', '\r', '\u{feff}']);
        for item in items.map(str::trim).filter(|item| !item.is_empty()) {
            let (name, address) = parse(item).ok_or_else(|| ServerError::Member(item.into()))?;
            let id = Self::id(name);
            names.0.insert(id, name.to_lowercase());
            let is_taken = addresses.values().any(|other| *other == address);
            if is_taken || addresses.insert(id, address).is_some() {
                return Err(ServerError::Twice(item.into()));
            }
        }
        if addresses.is_empty() {
            return Err(ServerError::Member(list.into()));
        }
        let layout = Layout::new(addresses.keys().copied())?;
        Ok(Self::new(addresses, names, layout))
    }
}

/// Returns the names and addresses that a layout carries.
pub(super) fn stored_addresses(layout: &Layout) -> impl Iterator<Item = (&str, String)> {
    layout.addresses.split(',').filter_map(parse)
}

fn parse(item: &str) -> Option<(&str, String)> {
    let (name, address) = item.split_once('=')?;
    let address = address.trim().to_lowercase();
    let (host, port) = address.rsplit_once(':')?;
    let has_host = match address.parse::<SocketAddr>() {
        Ok(socket) => !socket.ip().is_unspecified(),
        // A mistyped IP address is not a host name.
        Err(_) => is_name(host) && host.contains(char::is_alphabetic),
    };
    let is_valid = is_name(name.trim()) && has_host && port.parse::<u16>().ok()? > 0;
    is_valid.then(|| (name.trim(), address))
}

fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    !name.is_empty() && name.chars().all(is_allowed)
}
