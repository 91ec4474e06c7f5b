//! Tests of TLS and rights on the port for clients.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::support::{Cluster, text};

#[test]
fn a_client_has_only_the_rights_of_its_certificate() {
    let cluster = Cluster::new(1);
    let mut authority = CertificateParams::default();
    authority
        .distinguished_name
        .push(DnType::CommonName, "authority");
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let options_of = |name: &str| {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new([format!("{name}.c1.synod")]).unwrap();
        let certificate = params.signed_by(&key, &authority).unwrap().pem();
        [
            ("cert", certificate),
            ("key", key.serialize_pem()),
            ("authorities", authority.pem()),
        ]
        .map(|(option, pem)| {
            let path = cluster.dir.path().join(format!("{name}-{option}.pem"));
            std::fs::write(&path, pem).unwrap();
            format!("--tls-{option}={}", path.display())
        })
    };
    let [certificate, key, authorities] = &options_of("n1");
    let rights = "--rights=web=read+write,ops=read+admin";
    let _node = cluster.serve(
        1,
        &[
            "--id=1",
            "--peers",
            &cluster.peers,
            rights,
            certificate,
            key,
            authorities,
        ],
    );
    cluster.logged(1, "leader");

    let backup = cluster.data(1) + ".backup";
    for (client, command, says) in [
        ("client-web", &["put", "k", "v"][..], "ok"),
        ("client-ops", &["put", "k", "w"], "lacks the right"),
        ("client-ops", &["get", "k"], "v\n"),
        ("client-web", &["status", "--check"], "1     leader"),
        (
            "client-web",
            &["backup", "save", &backup],
            "lacks the right",
        ),
        ("client-ops", &["backup", "save", &backup], "saved"),
    ] {
        let [certificate, key, authorities] = &options_of(client);
        let output =
            cluster.ask(&[command, &["--cluster-id=1", certificate, key, authorities]].concat());
        assert_eq!(
            output.status.success(),
            says != "lacks the right",
            "{output:?}"
        );
        let said = text(&[output.stdout, output.stderr].concat());
        assert!(said.contains(says), "{client} {command:?}: {said}");
    }
    assert_eq!(cluster.ask(&["status"]).status.code(), Some(1));
}
