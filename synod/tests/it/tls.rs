//! Mutual TLS from three files.

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use synod::{ClientBuilder, NodeId};

use crate::support::{Counters, Site, assert_says};

/// Writes a new authority, and returns the files of a client and of nodes 1 and 2.
fn issue(directory: &Path) -> [[PathBuf; 3]; 3] {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
        .distinguished_name
        .push(DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    [0, 1, 2].map(|id| {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new([format!("n{id}.orders.synod")]).unwrap();
        let certificate = params.signed_by(&key, &authority).unwrap();
        [
            ("crt", certificate.pem()),
            ("key", key.serialize_pem()),
            ("ca", authority.pem()),
        ]
        .map(|(kind, pem)| {
            let path = directory.join(format!("{id}.{kind}"));
            fs::write(&path, pem).unwrap();
            path
        })
    })
}

#[tokio::test]
async fn only_holders_of_current_certificates_connect() {
    let site = Site::new(2);
    let files = issue(site.root.path());
    let start = |id, [certificate, key, authority]: &[PathBuf; 3]| {
        site.node(id)
            .found(true)
            .tls(certificate, key, authority)
            .start(Counters::default())
    };
    let plain = || ClientBuilder::new("orders", &site.servers);
    let connect = || {
        plain()
            .tls(&files[0][0], &files[0][1], &files[0][2])
            .connect::<Counters>()
    };
    assert_says(start(1, &files[0]).await, "n1.orders.synod");
    let servers = [
        start(1, &files[1]).await.unwrap(),
        start(2, &files[2]).await.unwrap(),
    ];
    assert_eq!(connect().await.unwrap().submit("a".into()).await, Ok(1));
    assert_says(plain().connect::<Counters>().await, "TLS");

    issue(site.root.path());
    assert_says(connect().await, "certificate");
    servers
        .iter()
        .for_each(|server| server.reload_tls().unwrap());
    fs::remove_file(&files[1][1]).unwrap();
    assert_says(servers[0].reload_tls(), "1.key");
    assert_eq!(connect().await.unwrap().submit("a".into()).await, Ok(2));
}

#[tokio::test]
async fn an_admin_needs_a_certificate() {
    administer().await;
}

#[test]
fn an_admin_runs_without_tokio() {
    smol::block_on(administer());
}

/// Replaces node 1 by node 2, and saves a backup.
async fn administer() {
    let site = Site::new(2);
    let files = issue(site.root.path());
    let node = |id: u8| {
        let [certificate, key, authority] = &files[usize::from(id)];
        site.node(id.into()).tls(certificate, key, authority)
    };
    let address = |id| &site.peers[&NodeId(id)];
    let first = node(1).peers(format!("1={}", address(1))).found(true);
    let first = first.start(Counters::default()).await.unwrap();
    let second = node(2).join(true).start(Counters::default()).await.unwrap();
    first.client().submit("a".into()).await.unwrap();

    let plain = || ClientBuilder::new("orders", &site.servers);
    assert_says(plain().build_admin().unwrap().status(1).await, "TLS");
    let [certificate, key, authority] = &files[0];
    let admin = plain()
        .tls(certificate, key, authority)
        .build_admin()
        .unwrap();
    admin.replace(1, 2, address(2)).await.unwrap();
    first.shutdown().await.unwrap();
    assert_eq!(admin.leader().await.unwrap().voters, [NodeId(2)]);
    admin.backup(site.root.path().join("backup")).await.unwrap();
    assert_eq!(second.client().query("a").await, Ok(1));
    second.shutdown().await.unwrap();
}
