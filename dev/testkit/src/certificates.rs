//! Authorities and their certificates.

use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, Certificate, CertificateParams, DnType, IsCa, Issuer, KeyPair};

/// A certificate with its key.
#[derive(Debug)]
pub struct Holder {
    /// The certificate.
    pub certificate: Certificate,
    /// The key, with the name under which it signs.
    pub issuer: Issuer<'static, KeyPair>,
}

impl Holder {
    /// Returns a new authority.
    pub fn authority(name: &str) -> Self {
        let mut params = params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        Self {
            certificate: params.self_signed(&key).unwrap(),
            issuer: Issuer::new(params, key),
        }
    }

    /// Signs a certificate for a new key.
    pub fn sign(&self, params: CertificateParams) -> Self {
        let key = KeyPair::generate().unwrap();
        Self {
            certificate: params.signed_by(&key, &self.issuer).unwrap(),
            issuer: Issuer::new(params, key),
        }
    }

    /// Signs a certificate with these [`params`].
    pub fn issue(&self, name: &str, hosts: &[&str]) -> Self {
        self.sign(params(name, hosts))
    }

    /// Signs a certificate. Returns the files of the certificate, its key and this authority, whose
    /// paths are `stem` with an extension.
    pub fn write(&self, stem: &Path, params: CertificateParams) -> [PathBuf; 3] {
        let holder = self.sign(params);
        let files = [
            ("crt", holder.certificate.pem()),
            ("key", holder.issuer.key().serialize_pem()),
            ("ca", self.certificate.pem()),
        ];
        files.map(|(extension, pem)| {
            let path = stem.with_extension(extension);
            std::fs::write(&path, pem).unwrap();
            path
        })
    }

    /// Returns the key, followed by the certificate.
    pub fn pem(&self) -> String {
        self.issuer.key().serialize_pem() + &self.certificate.pem()
    }
}

/// Returns the settings of a certificate with a common name and alternative names. Its organisation
/// has a comma, which the text of a subject must escape.
pub fn params(name: &str, hosts: &[&str]) -> CertificateParams {
    let hosts = Vec::from_iter(hosts.iter().copied().map(String::from));
    let mut params = CertificateParams::new(hosts).unwrap();
    let subject = &mut params.distinguished_name;
    subject.remove(DnType::CommonName);
    subject.push(DnType::OrganizationName, "Acme, Inc.");
    subject.push(DnType::CommonName, name);
    params
}
