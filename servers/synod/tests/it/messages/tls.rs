//! Scenes with certificates and rights.

use std::fs;
use std::path::PathBuf;

use futures::FutureExt as _;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};
use synod::{ClientBuilder, NodeId, ServerBuilder};
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::start;
use crate::named::Log;
use crate::support::{Counters, Site};

struct Authority(CertifiedIssuer<'static, KeyPair>, TempDir);

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap());
        Self(issuer.unwrap(), TempDir::new().unwrap())
    }

    /// Returns the certificate, the key and the authority for a name that begins with `label`.
    fn issue(&self, label: &str, adjust: fn(&mut CertificateParams)) -> [PathBuf; 3] {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([format!("{label}.orders.synod")]).unwrap();
        adjust(&mut params);
        let certificate = params.signed_by(&key, &self.0).unwrap().pem();
        let files = ["crt", "key", "ca"].map(|kind| self.1.path().join(format!("{label}.{kind}")));
        let contents = [certificate, key.serialize_pem(), self.0.pem()];
        for (file, content) in files.iter().zip(contents) {
            fs::write(file, content).unwrap();
        }
        files
    }
}

fn secure(builder: ServerBuilder, [certificate, key, authority]: &[PathBuf; 3]) -> ServerBuilder {
    builder.tls(certificate, key, authority)
}

pub(super) async fn wrong_certificates(log: Log) {
    let (site, ours, theirs) = (Site::new(2), Authority::new("a"), Authority::new("b"));
    let mistakes: [fn(&mut CertificateParams); 2] = [
        |it| it.not_after = rcgen::date_time_ymd(2001, 1, 1),
        |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
    ];
    for mistake in mistakes {
        let builder = secure(site.node(1).found(true), &ours.issue("n1", mistake));
        super::refused(&log, builder).await;
    }

    let _first = start(
        &log,
        secure(site.node(1).found(true), &ours.issue("n1", |_| {})),
    )
    .await;
    let files = theirs.issue("n2", |_| {});
    fs::write(&files[2], ours.0.pem() + &theirs.0.pem()).unwrap();
    let second = start(&log, secure(site.node(2).join(true), &files)).await;
    log.says(&["rejected the peer's certificate"]).await;
    log.says(&["the peer rejected our certificate"]).await;
    second.shutdown().await.unwrap();

    let (first, own) = (&site.peers[&NodeId(1)], &site.peers[&NodeId(2)]);
    let misled = site.node(2).peers(format!("2={own}, 3={first}")).join(true);
    let misled = secure(misled.data(site.data(3)), &ours.issue("n2", |_| {}));
    let misled = start(&log, misled).await;
    log.says(&["not valid for name"]).await;
    misled.shutdown().await.unwrap();

    let _plain = start(&log, site.node(2).join(true)).await;
    log.says(&["does not use TLS"]).await;
    log.says(&["the other end uses TLS"]).await;
}

pub(super) async fn clients(log: Log) {
    let (site, ours) = (Site::new(1), Authority::new("a"));
    let builder = secure(site.node(1).found(true), &ours.issue("n1", |_| {}));
    let _server = start(&log, builder.rights("web=read")).await;
    let [certificate, key, authority] = &ours.issue("client-web", |_| {});
    let connect = |list| {
        let builder = ClientBuilder::new("orders", list).tls(certificate, key, authority);
        builder.connect::<Counters>()
    };
    let client = connect(&site.servers).await.unwrap();
    log.push(client.submit("a".into()).await.unwrap_err().to_string());
    let reported = log.says(&["not that of a node"]);
    futures::join!(connect(&site.peers).map(drop), reported);
}

pub(super) async fn crowded(log: Log) {
    let site = Site::new(1);
    let builder = site.node(1).found(true);
    let _server = start(&log, builder.transport(|it| it.max_pending_handshakes(2))).await;
    let mut silent = Vec::new();
    for _ in 0..8 {
        silent.push(TcpStream::connect(&site.peers[&NodeId(1)]).await.unwrap());
    }
    log.says(&["handshakes were under way"]).await;
}
