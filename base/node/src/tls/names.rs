//! The names of nodes in certificates.

use synod_core::{ClusterId, NodeId};

use super::TlsError;
use super::certificate::Facts;
use crate::stream::ANY_NODE;

/// The form of the names of nodes in certificates. Use the same on all nodes of a cluster.
///
/// | holder | DNS name | `{node}` of a SPIFFE ID | certifies |
/// |---|---|---|---|
/// | node 3 | `n3.c7.synod` | `3` | node 3 |
/// | all nodes | `nodes.c7.synod` | `nodes` | every node except 0 |
/// | the client `web` | `client-web.c7.synod` | `client-web` | no node |
///
/// A client uses the node id 0 for its own [`Tls`](super::Tls). The name of a client consists of
/// lower-case letters, digits and hyphens.
///
/// ```
/// use synod_core::{ClusterId, NodeId};
/// use synod_node::tls::NodeNames;
///
/// let names = NodeNames::spiffe("spiffe://example.org/kv/{cluster}/{node}")?;
/// assert_eq!(
///     names.of(NodeId(3), ClusterId(7)),
///     "spiffe://example.org/kv/7/3"
/// );
/// assert_eq!(NodeNames::default().of(NodeId(3), ClusterId(7)), "n3.c7.synod");
/// # Ok::<(), synod_node::tls::TlsError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeNames(Scheme);

#[derive(Clone, PartialEq, Eq, Debug, Default)]
enum Scheme {
    /// The DNS name of [`node_name`](super::node_name).
    #[default]
    Dns,
    /// A DNS name with this label for the cluster.
    Named(String),
    /// A SPIFFE ID with placeholders.
    Spiffe(String),
}

/// The meaning of one name in a certificate.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Holder {
    Node(NodeId),
    AllNodes,
    Client(String),
}

const NODE: &str = "{node}";
const CLUSTER: &str = "{cluster}";
const ALL_NODES: &str = "nodes";

/// The node id under which a client uses its certificate.
pub(super) const CLIENT: NodeId = NodeId(0);

impl NodeNames {
    /// DNS names with the name of the cluster instead of its id: `n3.orders.synod`.
    #[must_use]
    pub fn of_cluster(name: &str) -> Self {
        Self(Scheme::Named(name.to_ascii_lowercase()))
    }

    /// SPIFFE IDs, as SPIRE and service meshes issue them: a URI in the subject alternative names.
    /// In `template`, `{node}` stands for the node id, and `{cluster}` for the cluster id. Without
    /// `{cluster}`, the trust domain and path must belong to this cluster alone.
    ///
    /// # Errors
    ///
    /// [`TlsError::Template`] if it does not begin with `spiffe://` and a trust domain, or does not
    /// hold `{node}` exactly once, in its path.
    pub fn spiffe(template: &str) -> Result<Self, TlsError> {
        let refused = |rule| {
            Err(TlsError::Template {
                template: template.to_owned(),
                rule,
            })
        };
        let Some((domain, path)) = template
            .strip_prefix("spiffe://")
            .and_then(|rest| rest.split_once('/'))
        else {
            return refused("must have the form spiffe://TRUST-DOMAIN/PATH");
        };
        if domain.is_empty() || domain.contains(['{', '}']) {
            return refused("must have a trust domain without placeholders");
        }
        if path.matches(NODE).count() != 1 || path.matches(CLUSTER).count() > 1 {
            return refused("must hold {node} once, and {cluster} at most once");
        }
        let rest = path.replacen(NODE, "", 1).replacen(CLUSTER, "", 1);
        if rest.contains(['{', '}']) {
            return refused("may have no placeholders but {node} and {cluster}");
        }
        // Node 1 of cluster 23 must not have the name of node 12 of cluster 3.
        if path.contains("{node}{cluster}") || path.contains("{cluster}{node}") {
            return refused("must have a character between {node} and {cluster}");
        }
        Ok(Self(Scheme::Spiffe(template.to_owned())))
    }

    /// Returns the name of a node in the subject alternative names of a certificate. For
    /// [`ANY_NODE`], returns the name that all nodes may share.
    #[must_use]
    pub fn of(&self, node: NodeId, cluster: ClusterId) -> String {
        match node {
            ANY_NODE => self.with_label(ALL_NODES, cluster),
            NodeId(id) => self.with_label(&format!("{}{id}", self.id_prefix()), cluster),
        }
    }

    /// Returns the names of all nodes of the cluster, for messages.
    pub(super) fn of_any(&self, cluster: ClusterId) -> String {
        self.with_label(&format!("{}{NODE}", self.id_prefix()), cluster)
    }

    /// Returns whether a certificate belongs to `node`.
    pub(super) fn names(&self, facts: &Facts, node: NodeId, cluster: ClusterId) -> bool {
        let holders = self.holders(facts, cluster);
        holders.iter().any(|holder| match holder {
            Holder::Node(id) => *id == node || node == ANY_NODE && *id != CLIENT,
            Holder::AllNodes => node != CLIENT,
            Holder::Client(_) => false,
        })
    }

    /// Returns whether a certificate belongs to any node or client of the cluster.
    pub(super) fn names_any(&self, facts: &Facts, cluster: ClusterId) -> bool {
        !self.holders(facts, cluster).is_empty()
    }

    /// Returns whether a certificate belongs to a named client, and to no node.
    pub(super) fn names_only_clients(&self, facts: &Facts, cluster: ClusterId) -> bool {
        let holders = self.holders(facts, cluster);
        !holders.is_empty() && holders.iter().all(|it| matches!(it, Holder::Client(_)))
    }

    /// Returns the nodes and clients of the cluster that a certificate names.
    pub(super) fn holders(&self, facts: &Facts, cluster: ClusterId) -> Vec<Holder> {
        let wildcard = self.with_label("*", cluster);
        let names = match &self.0 {
            Scheme::Dns | Scheme::Named(_) if facts.dns_names.contains(&wildcard) => &[][..],
            Scheme::Dns | Scheme::Named(_) => &facts.dns_names,
            // An SVID has exactly one URI (X509-SVID §2).
            Scheme::Spiffe(_) if facts.uris.len() != 1 => &[],
            Scheme::Spiffe(_) => &facts.uris,
        };
        let template = self.with_label(NODE, cluster);
        let holder = |name: &String| {
            let (before, after) = template.split_once(NODE)?;
            self.holder(name.strip_prefix(before)?.strip_suffix(after)?)
        };
        names.iter().filter_map(holder).collect()
    }

    fn holder(&self, label: &str) -> Option<Holder> {
        if label == ALL_NODES {
            return Some(Holder::AllNodes);
        }
        if let Some(name) = label.strip_prefix("client-") {
            let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
            // A client with the name of a node would get the rights of that node.
            let is_reserved = name == ALL_NODES || name.strip_prefix('n').and_then(id).is_some();
            let is_valid = !name.is_empty() && name.chars().all(is_allowed) && !is_reserved;
            return is_valid.then(|| Holder::Client(name.to_owned()));
        }
        id(label.strip_prefix(self.id_prefix())?).map(Holder::Node)
    }

    fn with_label(&self, label: &str, ClusterId(cluster): ClusterId) -> String {
        match &self.0 {
            Scheme::Dns => format!("{label}.c{cluster}.synod"),
            Scheme::Named(name) => format!("{label}.{name}.synod"),
            Scheme::Spiffe(template) => template
                .replacen(CLUSTER, &cluster.to_string(), 1)
                .replacen(NODE, label, 1),
        }
    }

    const fn id_prefix(&self) -> &'static str {
        match &self.0 {
            Scheme::Dns | Scheme::Named(_) => "n",
            Scheme::Spiffe(_) => "",
        }
    }
}

impl Holder {
    /// Returns the name for [`Identity::names`](crate::stream::Identity::names).
    pub(super) fn into_name(self) -> String {
        match self {
            Self::Node(NodeId(id)) => format!("n{id}"),
            Self::AllNodes => ALL_NODES.to_owned(),
            Self::Client(name) => name,
        }
    }
}

/// Parses a node id without a sign or leading zeros.
fn id(digits: &str) -> Option<NodeId> {
    let id: u64 = digits.parse().ok()?;
    (id.to_string() == digits).then_some(NodeId(id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair, SanType};

    const SEVEN: ClusterId = ClusterId(7);

    fn with(dns: &[&str], uris: &[&str]) -> Facts {
        let dns: Vec<String> = dns.iter().map(|name| (*name).into()).collect();
        let mut params = CertificateParams::new(dns).unwrap();
        for uri in uris {
            let uri = SanType::URI((*uri).try_into().unwrap());
            params.subject_alt_names.push(uri);
        }
        let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        Facts::of(signed.der()).unwrap()
    }

    #[test]
    fn a_certificate_is_for_the_nodes_that_it_names() {
        let names = NodeNames::default();
        let two = with(&["n2.c7.synod", "two.example"], &[]);
        assert!(names.names(&two, NodeId(2), SEVEN) && names.names_any(&two, SEVEN));
        for other in [1, 3, 22] {
            assert!(!names.names(&two, NodeId(other), SEVEN), "{other}");
        }
        let elsewhere = with(&["n2.c8.synod"], &[]);
        assert!(!names.names_any(&elsewhere, SEVEN));
    }

    #[test]
    fn a_wildcard_is_for_no_node() {
        for dns in [&["*.c7.synod"][..], &["n2.c7.synod", "*.c7.synod"]] {
            let names = NodeNames::default();
            assert!(!names.names_any(&with(dns, &[]), SEVEN), "{dns:?}");
        }
    }

    #[test]
    fn a_spiffe_id_is_for_its_node_if_it_is_the_only_one() {
        let names = NodeNames::spiffe("spiffe://example.org/kv/{cluster}/{node}").unwrap();
        let two = with(&["n3.c7.synod"], &["spiffe://example.org/kv/7/2"]);
        assert!(names.names(&two, NodeId(2), SEVEN) && names.names_any(&two, SEVEN));
        assert!(!names.names(&two, NodeId(3), SEVEN));
        assert!(!names.names_any(&two, ClusterId(8)));
        let both = ["spiffe://example.org/kv/7/2", "spiffe://example.org/kv/7/3"];
        assert!(!names.names_any(&with(&[], &both), SEVEN));
    }

    #[test]
    fn shared_and_client_names_mean_the_same_in_every_scheme() {
        let spiffe = NodeNames::spiffe("spiffe://example.org/{node}/{cluster}").unwrap();
        for names in [NodeNames::default(), NodeNames::of_cluster("kv"), spiffe] {
            let certificate = |name: &str| match name.starts_with("spiffe") {
                true => with(&[], &[name]),
                false => with(&[name], &[]),
            };
            let nodes = [CLIENT, NodeId(2), NodeId(123_456_789), ANY_NODE];
            let certified = |name: String| {
                let facts = certificate(&name);
                assert!(names.names_any(&facts, SEVEN), "{name}");
                nodes.map(|node| u8::from(names.names(&facts, node, SEVEN)))
            };
            assert_eq!(certified(names.of(CLIENT, SEVEN)), [1, 0, 0, 0]);
            assert_eq!(certified(names.of(NodeId(2), SEVEN)), [0, 1, 0, 1]);
            assert_eq!(certified(names.with_label("nodes", SEVEN)), [0, 1, 1, 1]);
            assert_eq!(certified(names.with_label("client-web", SEVEN)), [0; 4]);
            let unknown = "web n02 02 client- client-a.b client-* client-n2 client-nodes";
            for label in unknown.split(' ') {
                let facts = certificate(&names.with_label(label, SEVEN));
                assert_eq!(names.holders(&facts, SEVEN), [], "{label}");
            }
        }
    }

    #[test]
    fn a_template_that_could_confuse_nodes_is_refused() {
        for template in [
            "n{node}.example.org",
            "spiffe://example.org",
            "spiffe:///{node}",
            "spiffe://{cluster}/{node}",
            "spiffe://example.org/kv",
            "spiffe://example.org/{node}/{node}",
            "spiffe://example.org/{cluster}{node}",
            "spiffe://example.org/{node}/{name}",
        ] {
            let error = NodeNames::spiffe(template).unwrap_err().to_string();
            assert!(error.contains(template), "{error}");
        }
    }
}
