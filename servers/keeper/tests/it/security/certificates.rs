//! A key store, and a client of TLS.

use std::net::SocketAddr;
use std::sync::Arc;

use p12_keystore::{KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use rustls::crypto::ring;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use synod_testkit::certificates::Holder;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio_rustls::TlsConnector;

pub(super) fn pkcs12(holder: &Holder, password: &str) -> Vec<u8> {
    let key = PrivateKey::from_der(&holder.issuer.key().serialize_der()).unwrap();
    let certificate = p12_keystore::Certificate::from_der(holder.certificate.der()).unwrap();
    let chain = PrivateKeyChain::new("own", key, [certificate]);
    let mut store = KeyStore::new();
    store.add_entry("own", KeyStoreEntry::PrivateKeyChain(chain));
    let writer = store.writer(password).encryption_iterations(1);
    writer.mac_iterations(1).write().unwrap()
}

/// Returns a port without TLS whose connections lead to `server` with TLS.
pub(super) fn tunnel(
    runtime: &Runtime,
    server: SocketAddr,
    authority: &Holder,
    own: Option<&Holder>,
    version: &'static SupportedProtocolVersion,
) -> SocketAddr {
    let mut roots = RootCertStore::empty();
    roots.add(authority.certificate.der().clone()).unwrap();
    #[allow(deprecated, reason = "ring is the provider of synod-node, too")]
    let builder = ClientConfig::builder_with_provider(ring::default_provider().into());
    let builder = builder.with_protocol_versions(&[version]).unwrap();
    let builder = builder.with_root_certificates(roots);
    let config = match own {
        Some(own) => {
            let key = PrivateKeyDer::Pkcs8(own.issuer.key().serialize_der().into());
            let chain = vec![own.certificate.der().clone()];
            builder.with_client_auth_cert(chain, key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    let connector = TlsConnector::from(Arc::new(config));
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap();
    runtime.spawn(async move {
        while let Ok((mut plain, _)) = listener.accept().await {
            let connector = connector.clone();
            tokio::spawn(async move {
                let stream = TcpStream::connect(server).await?;
                let name = "localhost".try_into().unwrap();
                let mut secure = connector.connect(name, stream).await?;
                tokio::io::copy_bidirectional(&mut plain, &mut secure).await
            });
        }
    });
    address
}
