//! The names of nodes in certificates.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};

use synod_core::{ClusterId, NodeId};

use super::certificate::Facts;
use super::{TlsError, node_name};

/// The form of the names of nodes in certificates. Use the same on all nodes of a cluster.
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
    /// The DNS name of [`node_name`].
    #[default]
    Dns,
    /// A DNS name with this label for the cluster.
    Named(String),
    /// A SPIFFE ID with placeholders.
    Spiffe(String),
}

const NODE: &str = "{node}";
const CLUSTER: &str = "{cluster}";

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

    /// Returns the name that the certificate of a node must have among its subject alternative
    /// names.
    #[must_use]
    pub fn of(&self, node: NodeId, cluster: ClusterId) -> String {
        match &self.0 {
            Scheme::Dns => node_name(node, cluster),
            Scheme::Named(name) => format!("n{}.{name}.synod", node.0),
            Scheme::Spiffe(template) => template.replacen(NODE, &node.0.to_string(), 1).replacen(
                CLUSTER,
                &cluster.0.to_string(),
                1,
            ),
        }
    }

    /// Returns the names of all nodes of the cluster, for messages.
    pub(super) fn of_any(&self, cluster: ClusterId) -> String {
        match &self.0 {
            Scheme::Dns => format!("n{NODE}.c{}.synod", cluster.0),
            Scheme::Named(name) => format!("n{NODE}.{name}.synod"),
            Scheme::Spiffe(template) => template.replacen(CLUSTER, &cluster.0.to_string(), 1),
        }
    }

    /// Returns whether a certificate belongs to `node`, and could not belong to any other by a
    /// wildcard.
    pub(super) fn names(&self, facts: &Facts, node: NodeId, cluster: ClusterId) -> bool {
        let name = self.of(node, cluster);
        match &self.0 {
            Scheme::Dns | Scheme::Named(_) => {
                let suffix = name.split_once('.').map_or("", |(_, rest)| rest);
                let wildcard = format!("*.{suffix}");
                facts.dns_names.contains(&name) && !facts.dns_names.contains(&wildcard)
            }
            // An SVID has exactly one URI (X509-SVID §2).
            Scheme::Spiffe(_) => facts.uris == [name],
        }
    }

    /// Returns whether a certificate belongs to any node of the cluster.
    pub(super) fn names_any(&self, facts: &Facts, cluster: ClusterId) -> bool {
        let names = match &self.0 {
            Scheme::Dns | Scheme::Named(_) => &facts.dns_names,
            Scheme::Spiffe(_) => &facts.uris,
        };
        let template = self.of_any(cluster);
        let Some((before, after)) = template.split_once(NODE) else {
            return false;
        };
        names.iter().any(|name| {
            let id = name
                .strip_prefix(before)
                .and_then(|rest| rest.strip_suffix(after));
            id.and_then(|id| id.parse().ok())
                .is_some_and(|id| self.names(facts, NodeId(id), cluster))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;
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
