//! The verification of a certificate against a trust store.
//!
//! ZooKeeper's manual makes self-signed certificates and puts each into the trust store. So a
//! certificate in the store is accepted as it is. It may sign others only if it is an authority.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Version;

use super::ClientAuth;

/// The methods that both traits of verifiers have: the proof that the peer has the private key.
macro_rules! signatures {
    () => {
        signatures!(verify_tls12_signature);
        signatures!(verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
    ($verify:ident) => {
        fn $verify(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            $verify(message, certificate, signature, &self.algorithms)
        }
    };
}

/// The content of a trust store.
#[derive(Debug)]
pub(super) struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    /// The subjects of `certificates`, by which a Java client selects its own certificate.
    subjects: Vec<DistinguishedName>,
    /// `None` if the store has no authority.
    authorities: Option<Arc<dyn ClientCertVerifier>>,
    client_auth: ClientAuth,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        client_auth: ClientAuth,
        provider: &Arc<CryptoProvider>,
    ) -> Self {
        let mut roots = RootCertStore::empty();
        let mut subjects = Vec::new();
        for der in &certificates {
            let Ok((_, parsed)) = parse_x509_certificate(der) else {
                continue;
            };
            subjects.push(parsed.subject().as_raw().to_vec().into());
            // Version 1 has no way to mark an authority.
            let is_old_root =
                parsed.version() == X509Version::V1 && parsed.subject() == parsed.issuer();
            if parsed.is_ca() || is_old_root {
                roots.add_parsable_certificates([der.clone()]);
            }
        }
        let builder =
            WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(provider));
        Self {
            certificates,
            subjects,
            authorities: builder.build().ok(),
            client_auth,
            algorithms: provider.signature_verification_algorithms,
        }
    }
}

impl ClientCertVerifier for Trust {
    fn offer_client_auth(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    fn client_auth_mandatory(&self) -> bool {
        self.client_auth == ClientAuth::Need
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if parse_x509_certificate(leaf).is_ok_and(|(_, it)| it.version() != X509Version::V3) {
            let why =
                "the peer's certificate must have X.509 version 3; issue it with an extension";
            return Err(Error::General(why.into()));
        }
        // Java does not check the dates of a certificate that is in the store, either.
        if self.certificates.iter().any(|trusted| trusted == leaf) {
            return Ok(ClientCertVerified::assertion());
        }
        let authorities = self
            .authorities
            .as_ref()
            .ok_or(CertificateError::UnknownIssuer)?;
        authorities.verify_client_cert(leaf, intermediates, now)
    }

    signatures!();
}

/// Each server connects to the others, so one rule holds for both ends. `Peers` checks the name.
impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_client_cert(leaf, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}
