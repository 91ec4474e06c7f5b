//! The error of certificates, keys or settings that cannot be used.

use std::io;

use super::{CertificateFault, CertificateInfo};

/// The error of certificates, keys or settings that cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {path}: {error}")]
    Read {
        /// The file.
        path: String,
        /// The error of the operating system.
        #[source]
        error: io::Error,
    },
    /// A text is not PEM, lacks the expected sections, or has unexpected ones.
    #[error("cannot read the {what}: {error}")]
    Pem {
        /// The kind of the text.
        what: &'static str,
        /// The reason.
        error: String,
    },
    /// A text has no certificate.
    #[error("there is no certificate in the {what}")]
    Missing {
        /// The kind of the text.
        what: &'static str,
    },
    /// The certificate is not for this node: it does not name it, or names any node by a wildcard.
    #[error(
        "the certificate does not name {expected} among its subject alternative names, or not it alone"
    )]
    Name {
        /// The name that it should have.
        expected: String,
    },
    /// A certificate or key is malformed, not supported, or does not fit the other.
    #[error("the certificates cannot be used: {0}")]
    Rejected(String),
    /// The certificate would be rejected by other nodes.
    #[error("other nodes would reject this {certificate}: {fault}")]
    Unfit {
        /// The certificate.
        certificate: Box<CertificateInfo>,
        /// The rule that it breaks.
        fault: CertificateFault,
    },
    /// A certificate among the authorities is neither that of an authority nor that of a node.
    #[error(
        "the authorities hold a {certificate} that cannot sign others, since it is not a CA \
         certificate (basic constraints CA:TRUE, key usage keyCertSign), and does not belong to a \
         node, since it does not name {expected}"
    )]
    Authority {
        /// The certificate.
        certificate: Box<CertificateInfo>,
        /// The form of a node's name.
        expected: String,
    },
    /// A revocation list cannot be enforced.
    #[error("the revocation list of \"{issuer}\" cannot be used: {rule}")]
    RevocationList {
        /// The distinguished name of the authority that issued it.
        issuer: String,
        /// The reason.
        rule: String,
    },
    /// The template for the names of nodes is not valid.
    #[error("the names of nodes ({template}) {rule}")]
    Template {
        /// The template.
        template: String,
        /// The rule that it breaks.
        rule: &'static str,
    },
}
