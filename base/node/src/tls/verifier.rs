//! The verifier of a connection.

use alloc::sync::Arc;
use std::sync::OnceLock;

use futures_rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use futures_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use futures_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use futures_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use futures_rustls::rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use synod_core::NodeId;

use super::certificate::Facts;
use super::fault::CertificateFault;
use super::trust::{Trust, Usage};

/// A verifier of the peer's certificate on one connection. It keeps the reason of a rejection,
/// because errors of TLS do not name the certificate.
pub(super) struct Verifier {
    trust: Arc<Trust>,
    schemes: WebPkiSupportedAlgorithms,
    /// The node that was dialled.
    peer: Option<NodeId>,
    rejected: OnceLock<String>,
}

impl Verifier {
    pub(super) fn new(
        trust: &Arc<Trust>,
        schemes: WebPkiSupportedAlgorithms,
        peer: Option<NodeId>,
    ) -> Arc<Self> {
        Arc::new(Self {
            trust: Arc::clone(trust),
            schemes,
            peer,
            rejected: OnceLock::new(),
        })
    }

    /// The rejected certificate with the reason.
    pub(super) fn rejected(&self) -> Option<&String> {
        self.rejected.get()
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let verified = self.trust.verify((leaf, intermediates), usage, now);
        let verified = verified.and_then(|()| match self.peer {
            Some(peer) => self.trust.is_for(leaf, peer),
            None => Ok(()),
        });
        verified.map_err(|fault| {
            self.rejected.get_or_init(|| rejection(leaf, &fault));
            Error::InvalidCertificate(fault.for_tls())
        })
    }
}

/// A message that names the certificate of a peer and the rule that it breaks.
pub(super) fn rejection(leaf: &CertificateDer<'_>, fault: &CertificateFault) -> String {
    let certificate = match Facts::of(leaf) {
        Ok(facts) => facts.info.to_string(),
        Err(_) => "certificate, which is malformed,".into(),
    };
    format!("rejected the peer's {certificate}: {fault}")
}

/// The methods that both traits of rustls have.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, certificate, signature, &self.schemes)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &self.schemes)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.schemes.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(end_entity, intermediates, Usage::Server, now)?;
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // A node has only one certificate.
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(end_entity, intermediates, Usage::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}

crate::debug::opaque!(Verifier, peer);
