//! The last failure of the connection to each node, for the text of errors.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Mutex;

use synod_core::NodeId;

use crate::runtime::lock;

/// The nodes that cannot be reached, with their addresses and the reasons.
#[derive(Default)]
pub(crate) struct Reachability(Mutex<BTreeMap<NodeId, String>>);

impl Reachability {
    pub(crate) fn failed(&self, node: NodeId, address: &str, why: impl Display) {
        lock(&self.0).insert(node, format!("node {} at {address}: {why}", node.0));
    }

    pub(crate) fn reached(&self, node: NodeId) {
        lock(&self.0).remove(&node);
    }

    /// Returns advice for a request without an answer.
    pub(crate) fn hint(&self) -> String {
        let advice = "check the addresses, and that a majority of the voters runs".to_owned();
        Vec::from_iter(lock(&self.0).values().cloned().chain([advice])).join("; ")
    }
}
