//! TLS from ZooKeeper's key stores and trust stores, for clients and between servers.

mod elliptic;
mod peers;
mod store;
mod subject;
mod trust;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::crypto::{CryptoProvider, ring};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite};
use tokio::sync::watch;
use x509_parser::parse_x509_certificate;

pub(crate) use self::peers::Peers;
pub(crate) use self::store::Store;
pub(crate) use self::subject::subject;
use self::trust::Trust;

/// The TLS of one port. Its certificates can be replaced while it is in use.
pub(crate) struct Tls {
    settings: TlsSettings,
    current: watch::Sender<Loaded>,
}

/// The keys that begin with `ssl.`, or those that begin with `ssl.quorum.`.
pub(crate) struct TlsSettings {
    pub(crate) key_store: Store,
    /// `None` if clients are not asked for certificates.
    pub(crate) trust_store: Option<Store>,
    pub(crate) client_auth: ClientAuth,
    /// The allowed suites, which also select the versions.
    pub(crate) suites: Vec<SupportedCipherSuite>,
}

/// The demand for the certificate of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientAuth {
    Need,
    Want,
    None,
}

struct Loaded {
    accepting: Arc<ServerConfig>,
    connecting: Arc<ClientConfig>,
    /// The end of the validity of this server's certificate.
    expires: Option<SystemTime>,
}

impl Tls {
    /// Reads the stores. This blocks.
    pub(crate) fn new(settings: TlsSettings) -> Result<Self, String> {
        let current = watch::Sender::new(settings.load()?);
        Ok(Self { settings, current })
    }

    /// Returns the settings for the handshake of an incoming connection.
    pub(crate) fn accepting(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.borrow().accepting)
    }

    /// Returns the file of the certificate in use, and the end of its validity.
    pub(crate) fn expiry(&self) -> Option<(&PathBuf, SystemTime)> {
        Some((
            &self.settings.key_store.path,
            self.current.borrow().expires?,
        ))
    }

    /// Returns the files that [`reload`](Self::reload) reads.
    pub(crate) fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let stores = self
            .settings
            .trust_store
            .iter()
            .chain([&self.settings.key_store]);
        stores.flat_map(|store| store.password_path.iter().chain([&store.path]))
    }

    /// Reads the stores for later handshakes. After an error the old ones stay. This blocks.
    pub(crate) fn reload(&self) -> Result<(), String> {
        self.current.send_replace(self.settings.load()?);
        Ok(())
    }
}

impl TlsSettings {
    fn load(&self) -> Result<Loaded, String> {
        #[allow(deprecated, reason = "ring is the provider of synod-node, too")]
        let provider = Arc::new(CryptoProvider {
            cipher_suites: self.suites.clone(),
            ..ring::default_provider()
        });
        let versions = Vec::from_iter(self.suites.iter().map(SupportedCipherSuite::version));
        let (chain, key) = self.key_store.identity()?;
        let expires = chain.iter().filter_map(|it| end_of_validity(it)).min();
        let completed = chain
            .first()
            .and_then(|leaf| elliptic::with_point(key.secret_der(), leaf));
        let own = CertifiedKey::from_der(chain, completed.unwrap_or(key), &provider);
        let own = own.map_err(|why| self.key_store.error(format!("{why}; {KEY_RULE}")))?;
        let own = Arc::new(SingleCertAndKey::from(own));
        let trusted = self.trust_store.as_ref().map(Store::certificates);
        let trusted = trusted.transpose()?.unwrap_or_default();
        let trust = Arc::new(Trust::new(trusted, self.client_auth, &provider));

        let mut accepting = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)
            .expect("each version has a suite")
            .with_client_cert_verifier(Arc::clone(&trust) as _)
            .with_cert_resolver(Arc::clone(&own) as _);
        // A resumed session would skip the check of the certificate, which may have expired.
        accepting.session_storage = Arc::new(NoServerSessionStorage {});
        let connecting = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .expect("each version has a suite")
            .dangerous()
            .with_custom_certificate_verifier(trust)
            .with_client_cert_resolver(own);
        Ok(Loaded {
            accepting: Arc::new(accepting),
            connecting: Arc::new(connecting),
            expires,
        })
    }
}

fn end_of_validity(certificate: &[u8]) -> Option<SystemTime> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let seconds = certificate.validity().not_after.timestamp();
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds.try_into().unwrap_or(0)))
}

const KEY_RULE: &str = "it needs a key of RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519, and \
                        first in its chain the certificate of that key, in X.509 version 3";

/// Returns the names that Java has for the version of a suite, and for the suite.
pub(crate) fn java_names(suite: &SupportedCipherSuite) -> [String; 2] {
    let version = format!("{:?}", suite.version().version).replace('_', ".");
    [
        version,
        format!("{:?}", suite.suite()).replace("TLS13", "TLS"),
    ]
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.files()).finish()
    }
}
