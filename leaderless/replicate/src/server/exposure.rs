//! The rules beyond loopback: a port needs TLS unless the network is trusted, and empty nodes wait
//! for an operator.

use alloc::string::String;

use synod_node::stream::is_loopback;

use super::{error::ServerError, members::Members};

/// The protection of the port of a node.
#[derive(Clone, Debug)]
pub(super) struct Exposure {
    /// The address on which the node listens.
    pub(super) port: String,
    /// Whether the links have TLS, or the network is trusted.
    pub(super) is_protected: bool,
    /// The setting that overrides the default.
    pub(super) waits_for_init: Option<bool>,
}

impl Exposure {
    /// Refuses a listening or listed address beyond loopback, unless the port is protected.
    pub(super) fn check<'a>(
        &'a self,
        listed: impl IntoIterator<Item = &'a String>,
    ) -> Result<(), ServerError> {
        match self.remote(listed) {
            Some(remote) if !self.is_protected => Err(ServerError::OpenPort {
                address: self.port.clone(),
                remote: remote.clone(),
            }),
            _ => Ok(()),
        }
    }

    /// Returns whether an empty node with these members waits for an operator.
    pub(super) fn waits_for_init(&self, members: &Members) -> bool {
        let is_remote = self.remote(members.addresses.values()).is_some();
        self.waits_for_init.unwrap_or(is_remote)
    }

    fn remote<'a>(&'a self, listed: impl IntoIterator<Item = &'a String>) -> Option<&'a String> {
        let mut all = [&self.port].into_iter().chain(listed);
        all.find(|address| !is_loopback(address))
    }
}
