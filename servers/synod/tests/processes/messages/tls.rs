//! Scenes with certificates and rights.

use std::fs;

use futures::FutureExt as _;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};
use synod::ClientBuilder;
use synod_testkit::certificates::{Holder, params};
use tokio::net::TcpStream;

use super::start;
use crate::pods::Log;
use crate::support::{Counters, Site, with_tls};

pub(super) async fn wrong_certificates(log: Log) {
    let site = Site::new(2);
    let [ours, theirs] = ["a", "b"].map(Holder::authority);
    let issue = |by: &Holder, label, adjust: fn(&mut CertificateParams)| {
        let mut params = params(label, &[&format!("{label}.orders.synod")]);
        adjust(&mut params);
        by.write(&site.root.path().join(label), params)
    };
    let mistakes: [fn(&mut CertificateParams); 2] = [
        |it| it.not_after = rcgen::date_time_ymd(2001, 1, 1),
        |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
    ];
    for mistake in mistakes {
        let builder = with_tls(site.node(1).found(true), &issue(&ours, "n1", mistake));
        super::refused(&log, builder).await;
    }

    let first = with_tls(site.node(1).found(true), &issue(&ours, "n1", |_| {}));
    let _first = start(&log, first).await;
    let files = issue(&theirs, "n2", |_| {});
    let both = ours.certificate.pem() + &theirs.certificate.pem();
    fs::write(&files[2], both).unwrap();
    let second = start(&log, with_tls(site.node(2).join(true), &files)).await;
    log.says(&["rejected the peer's certificate"]).await;
    log.says(&["the peer rejected our certificate"]).await;
    second.shutdown().await.unwrap();

    let (first, own) = (site.address(1), site.address(2));
    let misled = site.node(2).peers(format!("2={own}, 3={first}")).join(true);
    let misled = with_tls(misled.data(site.data(3)), &issue(&ours, "n2", |_| {}));
    let misled = start(&log, misled).await;
    log.says(&["not valid for name"]).await;
    misled.shutdown().await.unwrap();

    let _plain = start(&log, site.node(2).join(true)).await;
    log.says(&["does not use TLS"]).await;
    log.says(&["the other end uses TLS"]).await;
}

pub(super) async fn clients(log: Log) {
    let site = Site::new(1);
    let [node, [certificate, key, authority]] = &site.certificates(["n1", "client-web"]);
    let builder = with_tls(site.node(1).found(true), node);
    let _server = start(&log, builder.rights("web=read")).await;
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
        silent.push(TcpStream::connect(site.address(1)).await.unwrap());
    }
    log.says(&["handshakes were under way"]).await;
}
