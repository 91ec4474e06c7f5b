//! What the nodes of a tree need from the settings of a server.

use super::Tree;
use super::record::Kind;

/// The features that the nodes of a tree use, and that a server has only with a setting.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct Needs {
    /// The length of the longest data.
    pub data_bytes: usize,
    /// Whether a node has a TTL.
    pub has_ttl_nodes: bool,
    /// Whether an ACL names a user of the scheme `sasl`.
    pub has_sasl_acls: bool,
}

impl Tree {
    /// Returns the features that the nodes use. This reads all nodes.
    #[must_use]
    pub fn needs(&self) -> Needs {
        let mut needs = Needs::default();
        for (_, node) in self.walk() {
            needs.data_bytes = needs.data_bytes.max(node.data().len());
            needs.has_ttl_nodes |= matches!(node.record.fields().kind, Kind::Ttl { .. });
            needs.has_sasl_acls |= node.acl().iter().any(|it| it.id.scheme == "sasl");
        }
        needs
    }
}
