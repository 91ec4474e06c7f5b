//! The verification of certificates: path validation, pinned certificates and revocation lists.

use core::fmt;
use core::time::Duration;
use std::time::SystemTime;

use futures_rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, SignatureVerificationAlgorithm, TrustAnchor,
    UnixTime,
};
use synod_core::{ClusterId, NodeId};
use webpki::{
    CertRevocationList, EndEntityCert, KeyUsage, OwnedCertRevocationList, RevocationOptionsBuilder,
    UnknownStatusPolicy, anchor_from_trusted_cert,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;

use super::certificate::{Facts, time};
use super::fault::CertificateFault;
use super::names::Holder;
use super::{NodeNames, TlsError};

pub(super) type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

/// The purpose for which a peer is authenticated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Usage {
    Server,
    Client,
}

/// The checked contents of an authorities file.
pub(super) struct Trust {
    algorithms: Algorithms,
    cluster: ClusterId,
    names: NodeNames,
    /// Certificates that may sign others.
    anchors: Vec<TrustAnchor<'static>>,
    /// Certificates of nodes. Each matches itself only: as a trust anchor it would accept every
    /// identity that its holder signs.
    pinned: Vec<CertificateDer<'static>>,
    lists: Vec<CertRevocationList<'static>>,
    /// The earliest time at which a revocation list should have been replaced.
    pub(super) next_update: Option<SystemTime>,
}

impl Trust {
    /// # Errors
    ///
    /// [`TlsError`] if a certificate can neither sign others nor belong to a node, or if a
    /// revocation list could never apply.
    pub(super) fn new(
        algorithms: Algorithms,
        (cluster, names): (ClusterId, &NodeNames),
        certificates: &[CertificateDer<'static>],
        lists: &[CertificateRevocationListDer<'static>],
    ) -> Result<Self, TlsError> {
        let mut trust = Self {
            algorithms,
            cluster,
            names: names.clone(),
            anchors: Vec::new(),
            pinned: Vec::new(),
            lists: Vec::new(),
            next_update: None,
        };
        for certificate in certificates {
            trust.add_certificate(certificate)?;
        }
        for list in lists {
            trust.add_list(list, certificates)?;
        }
        Ok(trust)
    }

    fn add_certificate(&mut self, certificate: &CertificateDer<'static>) -> Result<(), TlsError> {
        let rejected = |error: &dyn fmt::Display| TlsError::Rejected(error.to_string());
        let facts = Facts::of(certificate).map_err(|error| rejected(&error))?;
        if facts.signs {
            let anchor = anchor_from_trusted_cert(certificate).map_err(|error| rejected(&error))?;
            self.anchors.push(anchor.to_owned());
        } else if self.names.names_any(&facts, self.cluster) {
            self.pinned.push(certificate.clone());
        } else {
            return Err(TlsError::Authority {
                certificate: Box::new(facts.info),
                expected: self.names.of_any(self.cluster),
            });
        }
        Ok(())
    }

    fn add_list(
        &mut self,
        der: &CertificateRevocationListDer<'static>,
        certificates: &[CertificateDer<'static>],
    ) -> Result<(), TlsError> {
        let (_, parsed) = CertificateRevocationList::from_der(der).map_err(|error| {
            let error = error.to_string();
            TlsError::Pem {
                what: "revocation list",
                error,
            }
        })?;
        let refused = |rule: &dyn fmt::Display| TlsError::RevocationList {
            issuer: parsed.issuer().to_string(),
            rule: rule.to_string(),
        };
        let list = OwnedCertRevocationList::from_der(der).map_err(|error| match error {
            webpki::Error::UnsupportedCrlVersion => refused(
                &"it has version 1, which says too little; with `crlnumber` in its configuration, \
                  openssl makes version 2",
            ),
            other => refused(&other),
        })?;
        // A list of an intermediate authority is checked when that is shown.
        let mut signers = certificates
            .iter()
            .filter_map(|der| X509Certificate::from_der(der).ok())
            .map(|(_, certificate)| certificate)
            .filter(|signer| signer.subject().as_raw() == parsed.issuer().as_raw())
            .peekable();
        if signers.peek().is_some() {
            let Some(signer) = signers.find(|s| parsed.verify_signature(s.public_key()).is_ok())
            else {
                return Err(refused(&"its signature is not that of the authority"));
            };
            let usage = signer.key_usage().ok().flatten();
            if usage.is_some_and(|found| !found.value.crl_sign()) {
                return Err(refused(
                    &"the key usage of the authority does not allow it to sign revocation lists",
                ));
            }
        }
        if let Some(next) = parsed.next_update().map(time) {
            self.next_update = Some(self.next_update.map_or(next, |known| known.min(next)));
        }
        self.lists.push(list.into());
        Ok(())
    }

    /// Checks that the holder of `leaf` is a node or a client of the cluster.
    ///
    /// # Errors
    ///
    /// The first rule that it breaks.
    pub(super) fn verify(
        &self,
        (leaf, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), CertificateFault> {
        let facts = Facts::of(leaf).map_err(CertificateFault::Malformed)?;
        if self.pinned.iter().any(|pinned| pinned == leaf) {
            self.verify_alone(leaf, &facts, usage, now)?;
        } else {
            self.verify_path((leaf, intermediates), &facts, usage, now)?;
        }
        if !self.names.names_any(&facts, self.cluster) {
            return Err(CertificateFault::Name {
                expected: self.names.of_any(self.cluster),
                names: facts.names(),
            });
        }
        Ok(())
    }

    /// Checks that other nodes with the same authorities accept this node's certificate.
    ///
    /// # Errors
    ///
    /// As for [`verify`](Self::verify).
    pub(super) fn verify_own(
        &self,
        (leaf, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        now: UnixTime,
    ) -> Result<(), CertificateFault> {
        let facts = Facts::of(leaf).map_err(CertificateFault::Malformed)?;
        let usages: &[Usage] = if self.names.names_only_clients(&facts, self.cluster) {
            &[Usage::Client]
        } else {
            &[Usage::Server, Usage::Client]
        };
        for &usage in usages {
            // Peers pin a certificate that no authority has signed. The node's own file need not
            // have it.
            if facts.is_self_issued && !facts.signs {
                self.verify_alone(leaf, &facts, usage, now)?;
            } else {
                self.verify((leaf, intermediates), usage, now)?;
            }
        }
        Ok(())
    }

    /// Checks the certificate of `peer`.
    pub(super) fn is_for(
        &self,
        leaf: &CertificateDer<'_>,
        peer: NodeId,
    ) -> Result<(), CertificateFault> {
        let facts = Facts::of(leaf).map_err(CertificateFault::Malformed)?;
        if self.names.names(&facts, peer, self.cluster) {
            return Ok(());
        }
        Err(CertificateFault::Name {
            expected: self.names.of(peer, self.cluster),
            names: facts.names(),
        })
    }

    /// Returns the nodes and clients that a verified certificate names.
    pub(super) fn holders(&self, leaf: &CertificateDer<'_>) -> Vec<Holder> {
        let holders = Facts::of(leaf).map(|facts| self.names.holders(&facts, self.cluster));
        holders.unwrap_or_default()
    }

    /// Verifies a pinned certificate, which has no path to an authority.
    fn verify_alone(
        &self,
        leaf: &CertificateDer<'_>,
        facts: &Facts,
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), CertificateFault> {
        let (not_before, not_after) = (facts.info.not_before, facts.info.not_after);
        let now = moment(now);
        if now < not_before {
            return Err(CertificateFault::NotYetValid { now, not_before });
        }
        if now > not_after {
            return Err(CertificateFault::Expired { now, not_after });
        }
        let allowed = match usage {
            Usage::Server => facts.server,
            Usage::Client => facts.client,
        };
        if !allowed {
            return Err(usage.missing());
        }
        let certificate = EndEntityCert::try_from(leaf).map_err(malformed)?;
        let is_revoked = self.lists.iter().any(|list| {
            list.issuer() == certificate.issuer()
                && !matches!(list.find_serial(certificate.serial()), Ok(None))
        });
        if is_revoked {
            return Err(CertificateFault::Revoked);
        }
        Ok(())
    }

    fn verify_path(
        &self,
        (leaf, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        facts: &Facts,
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), CertificateFault> {
        let certificate = EndEntityCert::try_from(leaf).map_err(malformed)?;
        let verify = |anchors, intermediates, revocation| {
            let usage = usage.key_usage();
            let algorithms = self.algorithms;
            certificate.verify_for_usage(
                algorithms,
                anchors,
                intermediates,
                now,
                usage,
                revocation,
                None,
            )
        };
        let path = verify(&self.anchors, intermediates, None);
        let path = path.map_err(|error| usage.fault(error, facts))?;
        // An authority that was renewed under its old name has another key, and lists for both. So
        // only the path that was found is looked at, with one list at a time
        // (`a_list_of_the_previous_authority_does_not_keep_nodes_out`).
        let anchor = [path.anchor().clone()];
        let intermediates: Vec<_> = path
            .intermediate_certificates()
            .map(|it| it.der())
            .collect();
        let lists: Vec<_> = self.lists.iter().map(|list| [list]).collect();
        for list in &lists {
            let Ok(options) = RevocationOptionsBuilder::new(list) else {
                continue;
            };
            let options = options.with_status_policy(UnknownStatusPolicy::Allow);
            match verify(&anchor, &intermediates, Some(options.build())) {
                Ok(_) | Err(webpki::Error::InvalidCrlSignatureForPublicKey) => {}
                Err(error) => return Err(usage.fault(error, facts)),
            }
        }
        Ok(())
    }
}

impl Usage {
    const fn key_usage(self) -> KeyUsage {
        match self {
            Self::Server => KeyUsage::server_auth(),
            Self::Client => KeyUsage::client_auth(),
        }
    }

    const fn missing(self) -> CertificateFault {
        CertificateFault::Usage(match self {
            Self::Server => "server authentication",
            Self::Client => "client authentication",
        })
    }

    fn fault(self, error: webpki::Error, facts: &Facts) -> CertificateFault {
        use webpki::Error;
        match error {
            Error::CertExpired { time, not_after } => CertificateFault::Expired {
                now: moment(time),
                not_after: moment(not_after),
            },
            Error::CertNotValidYet { time, not_before } => CertificateFault::NotYetValid {
                now: moment(time),
                not_before: moment(not_before),
            },
            Error::CertRevoked => CertificateFault::Revoked,
            Error::UnknownIssuer => CertificateFault::UnknownIssuer(facts.info.issuer.clone()),
            Error::RequiredEkuNotFoundContext(_) => self.missing(),
            Error::CaUsedAsEndEntity => CertificateFault::Authority,
            other => malformed(other),
        }
    }
}

fn malformed(error: webpki::Error) -> CertificateFault {
    CertificateFault::Malformed(error.to_string())
}

fn moment(time: UnixTime) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(time.as_secs())
}
