//! Tests of the verification of certificates, their validity and their replacement.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SanType, SerialNumber, date_time_ymd,
};
use synod_core::{ClusterId, NodeId};
use synod_node::stream::{
    ANY_NODE, LinkEnd, Network as _, Refusal, Security as _, TokioTcp, TransportEvent,
};
use synod_node::tls::{CertificateFault, NodeNames, Tls, TlsError, TlsMaterial, node_name};

use crate::stream_support::{CLUSTER, LONG};
use crate::stream_tls::{Authority, NONE, Node, authority, material, tls};

fn name(node: u64) -> String {
    node_name(NodeId(node), CLUSTER)
}

/// Returns the parameters of a certificate for a node, which a test can change before it is signed.
fn params(node: u64, common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(vec![name(node)]).unwrap();
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    params.serial_number = Some(SerialNumber::from(node));
    params
}

fn signed(params: &CertificateParams, signer: &Issuer<'_, KeyPair>, trusted: &str) -> TlsMaterial {
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, signer).unwrap().pem();
    let key = key.serialize_pem();
    TlsMaterial::from_pem(certificate.as_bytes(), key.as_bytes(), trusted.as_bytes()).unwrap()
}

/// Makes a revocation list of `signer`.
fn revoked(signer: &Authority, serials: &[u64]) -> String {
    let revoked_certs = serials.iter().map(|serial| RevokedCertParams {
        serial_number: SerialNumber::from(*serial),
        revocation_time: date_time_ymd(2025, 1, 1),
        reason_code: None,
        invalidity_date: None,
    });
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2025, 1, 1),
        next_update: date_time_ymd(2025, 2, 1),
        crl_number: SerialNumber::from(1),
        issuing_distribution_point: None,
        revoked_certs: revoked_certs.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    list.signed_by(signer).unwrap().pem().unwrap()
}

/// Starts nodes 1 and 2 with self-signed certificates that are known to the other node.
fn pinned() -> (Tls, Tls, Issuer<'static, KeyPair>, String) {
    let (one, two) = (params(1, "one"), params(2, "two"));
    let keys = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let at_one = one.self_signed(&keys.0).unwrap().pem();
    let at_two = two.self_signed(&keys.1).unwrap().pem();
    let open = |node, own: &str, key: &KeyPair, other: &str| {
        let key = key.serialize_pem();
        let material = TlsMaterial::from_pem(own.as_bytes(), key.as_bytes(), other.as_bytes());
        let tls = Tls::new(NodeId(node), CLUSTER, material.unwrap()).unwrap();
        tls.check().unwrap();
        tls
    };
    let tls_one = open(1, &at_one, &keys.0, &at_two);
    let tls_two = open(2, &at_two, &keys.1, &at_one);
    (tls_one, tls_two, Issuer::new(two, keys.1), at_one)
}

#[tokio::test]
async fn a_pinned_certificate_accepts_its_holder_and_nothing_that_it_has_signed() {
    let (tls_one, tls_two, two, at_one) = pinned();
    let one = Node::start(1, tls_one).await;
    let friend = Node::start(2, tls_two).await;
    one.dials(&friend);
    one.up(2, NONE).await;

    // Node 2 signs a certificate for node 3 and one for itself.
    for node in [3, 2] {
        let forged = signed(&params(node, "forged"), &two, &at_one);
        let forged = Tls::new(NodeId(node), CLUSTER, forged).unwrap();
        assert!(forged.check().is_err(), "it is rejected everywhere");
        let forger = Node::start(node, forged).await;
        forger.dials(&one);
        let why = forger.insecure().await;
        assert!(why.contains("no authority"), "{why}");
        assert_eq!(forger.transport.links(), []);
    }
    let why = one.insecure().await;
    assert!(
        why.contains("CN=forged") && why.contains("UnknownIssuer"),
        "{why}"
    );
}

#[test]
fn a_certificate_that_can_neither_sign_nor_match_is_no_authority() {
    let mut params = CertificateParams::new(vec!["ca.example".into()]).unwrap();
    params
        .distinguished_name
        .push(DnType::CommonName, "not a CA");
    let useless = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let ours = authority("ours");
    let trusted = ours.pem() + &useless.pem();
    let material = signed(&self::params(1, "one"), &ours, &trusted);
    let error = Tls::new(NodeId(1), CLUSTER, material).unwrap_err();
    assert!(matches!(error, TlsError::Authority { .. }), "{error}");
    assert!(error.to_string().contains("CN=not a CA"), "{error}");
}

#[tokio::test]
async fn a_revoked_peer_loses_its_link_and_does_not_return() {
    let ours = authority("ours");
    let tls_one = tls(1, &ours, &[&ours]);
    let three = signed(&params(3, "three"), &ours, &ours.pem());
    let one = Node::start(1, tls_one.clone()).await;
    let three = Node::start(3, Tls::new(NodeId(3), CLUSTER, three).unwrap()).await;
    three.dials(&one);
    let link = three.up(1, NONE).await;
    one.up(3, NONE).await;

    let own = signed(
        &params(1, "one"),
        &ours,
        &(ours.pem() + &revoked(&ours, &[3, 4])),
    );
    tls_one.reload(own).unwrap();
    three.says(1, link, "anything").await;
    let end = one.events.find(|event| match event {
        TransportEvent::Down { why, .. } => Some(why.clone()),
        _ => None,
    });
    let end = end.await;
    assert!(matches!(end, LinkEnd::Broken(_)), "{end}");
    assert!(end.to_string().contains("revoked"), "{end}");
    let why = three.insecure().await;
    assert!(why.contains("CN=three") && why.contains("revoked"), "{why}");
}

/// Authorities are often renewed with a new key and the same name.
#[test]
fn a_list_of_the_previous_authority_does_not_keep_nodes_out() {
    let (old, new) = (authority("ours"), authority("ours"));
    let trusted = old.pem() + &new.pem() + &revoked(&old, &[2]) + &revoked(&new, &[3]);
    for (node, signer, accepted) in [
        (1, &new, true),
        (2, &new, true),
        (2, &old, false),
        (3, &new, false),
    ] {
        let material = signed(&params(node, "node"), signer, &trusted);
        let tls = Tls::new(NodeId(node), CLUSTER, material).unwrap();
        let checked = tls.check();
        assert_eq!(checked.is_ok(), accepted, "{node}: {checked:?}");
    }
}

#[test]
fn a_revocation_list_that_could_not_be_enforced_is_refused() {
    let (ours, same_name) = (authority("ours"), authority("ours"));
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params
        .distinguished_name
        .push(DnType::CommonName, "signs no lists");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let all = params.clone();
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let key = KeyPair::generate().unwrap();
    let restricted = params.self_signed(&key).unwrap().pem();
    let unrestricted = CertifiedIssuer::self_signed(all, key).unwrap();
    for (list, says) in [
        (revoked(&same_name, &[1]), "signature"),
        (revoked(&unrestricted, &[1]), "key usage"),
    ] {
        let trusted = ours.pem() + &restricted + &list;
        let material = signed(&self::params(1, "one"), &ours, &trusted);
        let error = Tls::new(NodeId(1), CLUSTER, material).unwrap_err();
        assert!(matches!(error, TlsError::RevocationList { .. }), "{error}");
        assert!(error.to_string().contains(says), "{error}");
    }
}

#[test]
fn only_a_certificate_that_peers_accept_replaces_the_old_one() {
    let (ours, theirs) = (authority("ours"), authority("theirs"));
    let tls = tls(1, &ours, &[&ours]);
    let before = tls.certificate();
    let with = |change: &dyn Fn(&mut CertificateParams)| {
        let mut params = params(1, "one");
        change(&mut params);
        signed(&params, &ours, &ours.pem())
    };
    let only = |usage: &ExtendedKeyUsagePurpose| {
        with(&|params| params.extended_key_usages = vec![usage.clone()])
    };
    let expired = with(&|params| params.not_after = date_time_ymd(2002, 3, 4));
    let early = with(&|params| params.not_before = date_time_ymd(3002, 3, 4));
    let foreign = signed(&params(1, "one"), &theirs, &ours.pem());
    let revoked = signed(
        &params(1, "one"),
        &ours,
        &(ours.pem() + &revoked(&ours, &[1])),
    );
    for (material, says) in [
        (expired, "expired at 2002-03-04 00:00:00 UTC"),
        (early, "not valid before 3002-03-04 00:00:00 UTC"),
        (
            foreign,
            "no CA certificate among the authorities has signed it",
        ),
        (
            only(&ExtendedKeyUsagePurpose::ServerAuth),
            "client authentication",
        ),
        (
            only(&ExtendedKeyUsagePurpose::ClientAuth),
            "server authentication",
        ),
        (revoked, "revoked"),
    ] {
        let error = tls.reload(material).unwrap_err();
        assert!(matches!(error, TlsError::Unfit { .. }), "{error}");
        let error = error.to_string();
        assert!(error.contains(says) && error.contains("CN=one"), "{error}");
        assert_eq!(tls.certificate(), before);
    }
    let both = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    tls.reload(with(&|params| params.extended_key_usages = both.clone()))
        .unwrap();
    assert_ne!(tls.certificate(), before);
}

#[test]
fn the_time_that_is_left_can_be_read() {
    let ours = authority("ours");
    let mut intermediate = CertificateParams::new(Vec::new()).unwrap();
    intermediate
        .distinguished_name
        .push(DnType::CommonName, "middle");
    intermediate.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    intermediate.not_after = date_time_ymd(2100, 1, 1);
    let key = KeyPair::generate().unwrap();
    let intermediate = CertifiedIssuer::signed_by(intermediate, key, &ours).unwrap();
    let mut params = params(1, "one");
    params.not_after = date_time_ymd(2200, 1, 1);
    let key = KeyPair::generate().unwrap();
    let chain = params.signed_by(&key, &intermediate).unwrap().pem() + &intermediate.pem();
    let (key, trusted) = (key.serialize_pem(), ours.pem() + &revoked(&ours, &[9]));
    let material = TlsMaterial::from_pem(chain.as_bytes(), key.as_bytes(), trusted.as_bytes());
    let tls = Tls::new(NodeId(1), CLUSTER, material.unwrap()).unwrap();
    tls.check().unwrap();
    let seconds = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).unwrap();
    // `date --date 2100-01-01 +%s`, and so on.
    assert_eq!(seconds(tls.expires()), Duration::from_secs(4_102_444_800));
    let not_after = tls.certificate().not_after;
    assert_eq!(seconds(not_after), Duration::from_secs(7_258_118_400));
    let next_update = tls.next_revocation_update().map(seconds);
    assert_eq!(next_update, Some(Duration::from_secs(1_738_368_000)));
}

#[tokio::test]
async fn nodes_with_spiffe_ids_talk() {
    let ours = authority("ours");
    let names = NodeNames::spiffe("spiffe://example.org/kv/{cluster}/{node}").unwrap();
    let tls = |node: u64| {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        let uri = names.of(NodeId(node), CLUSTER).try_into().unwrap();
        params.subject_alt_names.push(SanType::URI(uri));
        let material = signed(&params, &ours, &ours.pem());
        Tls::with_names(NodeId(node), CLUSTER, names.clone(), material).unwrap()
    };
    let one = Node::start(1, tls(1)).await;
    let two = Node::start(2, tls(2)).await;
    one.dials(&two);
    let link = one.up(2, NONE).await;
    one.says(2, link, "hello").await;
    two.hears("hello").await;

    // The message for a certificate with the other kind of names lists the names that it has.
    let four = Node::start(4, self::tls(4, &ours, &[&ours])).await;
    four.dials(&one);
    let why = four.insecure().await;
    assert!(why.contains("it has spiffe://example.org/kv/7/1"), "{why}");
    let elsewhere = signed(&params(1, "one"), &ours, &ours.pem());
    let error = Tls::with_names(NodeId(1), ClusterId(7), names, elsewhere).unwrap_err();
    assert!(matches!(error, TlsError::Name { .. }), "{error}");
}

#[test]
fn a_fault_is_data() {
    let ours = authority("ours");
    let tls = Tls::new(
        NodeId(1),
        CLUSTER,
        material(name(1), &authority("other"), &[&ours]),
    );
    match tls.unwrap().check() {
        Err(TlsError::Unfit { fault, .. }) => {
            assert_eq!(fault, CertificateFault::UnknownIssuer("CN=other".into()));
        }
        other => panic!("{other:?}"),
    }
}

/// Returns the TLS of `node` with a certificate whose name begins with `label`.
fn labelled(label: &str, node: NodeId, ours: &Authority) -> Result<Tls, TlsError> {
    let name = format!("{label}.c{}.synod", CLUSTER.0);
    let tls = Tls::new(node, CLUSTER, material(name, ours, &[ours]))?;
    tls.check().map(|()| tls)
}

#[tokio::test]
async fn nodes_may_share_a_certificate_and_a_client_is_not_a_peer() {
    let ours = authority("ours");
    let shared = |node| labelled("nodes", NodeId(node), &ours);
    assert!(matches!(shared(0), Err(TlsError::Name { .. })));
    let one = Node::start(1, shared(1).unwrap()).await;
    let other = Node::start(123_456_789, shared(123_456_789).unwrap()).await;
    one.dials(&other);
    one.up(123_456_789, NONE).await;

    assert!(labelled("client-web", NodeId(2), &ours).is_err());
    let client = Node::start(0, labelled("client-web", NodeId(0), &ours).unwrap()).await;
    client.dials(&one);
    let refusal = one.events.find(|event| match event {
        TransportEvent::Refused { why, .. } => Some(why.clone()),
        _ => None,
    });
    assert_eq!(refusal.await, Refusal::Certificate(NodeId(0)));
}

#[tokio::test]
async fn any_node_may_answer_but_no_client() {
    let ours = authority("ours");
    let client = labelled("client-web", NodeId(0), &ours).unwrap();
    for (label, node) in [("n2", 2), ("nodes", 2), ("n0", 0), ("client-ops", 0)] {
        let server = labelled(label, NodeId(node), &ours).unwrap();
        let network = TokioTcp::bind("127.0.0.1:0").await.unwrap();
        let address = network.local_addr().unwrap().to_string();
        let dialled = network.connect(ANY_NODE, &address).await.unwrap();
        let accepted = network.accept().await.unwrap().stream;
        let both =
            async { tokio::join!(client.connect(ANY_NODE, dialled), server.accept(accepted)) };
        let (at_client, at_server) = tokio::time::timeout(LONG, both).await.unwrap();
        if node == 0 {
            let why = at_client.unwrap_err().to_string();
            assert!(why.contains("not valid for name"), "{why}");
            continue;
        }
        let identity = at_client.unwrap().identity;
        assert!(identity.certifies(NodeId(2)));
        assert_eq!(identity.certifies(NodeId(3)), label == "nodes");
        assert_eq!(identity.names(), [label]);
        assert_eq!(at_server.unwrap().identity.names(), ["web"]);
    }
}
