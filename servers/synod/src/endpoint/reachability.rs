//! The last failure of the connection to each node, for the text of errors.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Mutex;

use synod_core::NodeId;

use crate::runtime::lock;

/// The end of the text for a request without an answer.
pub(crate) const ADVICE: &str = "check the addresses, and that a majority of the voters runs";

/// The address of each known node, and the reason if it cannot be reached.
pub(crate) struct Reachability(Mutex<BTreeMap<NodeId, (String, Option<String>)>>);

impl Reachability {
    pub(crate) fn new(addresses: &BTreeMap<NodeId, String>) -> Self {
        let nodes = addresses
            .iter()
            .map(|(node, address)| (*node, (address.clone(), None)));
        Self(Mutex::new(nodes.collect()))
    }

    pub(crate) fn set_address(&self, node: NodeId, address: String) {
        lock(&self.0).entry(node).or_default().0 = address;
    }

    pub(crate) fn forget(&self, node: NodeId) {
        lock(&self.0).remove(&node);
    }

    /// Records a failure. Unknown nodes are ignored, because any connection may claim any id.
    pub(crate) fn failed(&self, node: NodeId, why: impl Display) {
        lock(&self.0)
            .entry(node)
            .and_modify(|(_, failure)| *failure = Some(why.to_string()));
    }

    pub(crate) fn reached(&self, node: NodeId) {
        lock(&self.0)
            .entry(node)
            .and_modify(|(_, failure)| *failure = None);
    }

    /// Returns advice for a request without an answer.
    pub(crate) fn hint(&self) -> String {
        let nodes = lock(&self.0);
        let failures = nodes.iter().filter_map(|(node, (address, why))| {
            Some(format!("node {} at {address}: {}", node.0, why.as_ref()?))
        });
        Vec::from_iter(failures.chain([ADVICE.into()])).join("; ")
    }
}
