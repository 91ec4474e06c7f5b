//! Tests of the messages for operators about wrong certificates and files.

use rcgen::{CertificateParams, DnType, KeyPair, SerialNumber};
use synod_core::NodeId;
use synod_node::stream::InsecurePlaintext;
use synod_node::tls::{Tls, TlsMaterial, node_name};

use crate::stream_support::CLUSTER;
use crate::stream_tls::{Node, authority, tls};

#[tokio::test]
async fn both_ends_name_the_certificate_that_one_rejects() {
    let (ours, theirs) = (authority("ours"), authority("theirs"));
    let mut params = CertificateParams::new(vec![node_name(NodeId(2), CLUSTER)]).unwrap();
    params.distinguished_name.push(DnType::CommonName, "two");
    params.serial_number = Some(SerialNumber::from(0xab_cdef));
    let key = KeyPair::generate().unwrap();
    let chain = params.signed_by(&key, &theirs).unwrap().pem();
    let (key, trusted) = (key.serialize_pem(), ours.pem() + &theirs.pem());
    let material = TlsMaterial::from_pem(chain.as_bytes(), key.as_bytes(), trusted.as_bytes());
    let two = Tls::new(NodeId(2), CLUSTER, material.unwrap()).unwrap();
    for two_dials in [true, false] {
        let one = Node::start(1, tls(1, &ours, &[&ours])).await;
        let two = Node::start(2, two.clone()).await;
        if two_dials {
            two.dials(&one);
        } else {
            one.dials(&two);
        }
        for (node, says) in [
            (&one, "rejected the peer's certificate"),
            (&two, "the peer rejected our certificate"),
        ] {
            let why = node.insecure().await;
            for part in [says, "CN=two", "ab:cd:ef", "signed it"] {
                assert!(why.contains(part), "{part}: {why}");
            }
        }
    }
}

#[tokio::test]
async fn both_ends_say_that_only_one_uses_tls() {
    let ours = authority("ours");
    for plain_dials in [true, false] {
        let one = Node::start(1, tls(1, &ours, &[&ours])).await;
        let plain = Node::start(2, InsecurePlaintext).await;
        if plain_dials {
            plain.dials(&one);
        } else {
            one.dials(&plain);
        }
        let why = one.insecure().await;
        assert!(why.contains("does not use TLS"), "{plain_dials}: {why}");
        let why = plain.insecure().await;
        assert!(
            why.contains("the other end uses TLS"),
            "{plain_dials}: {why}"
        );
    }
}

#[test]
fn a_file_of_the_wrong_kind_is_called_what_it_is() {
    let ours = authority("ours");
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec![node_name(NodeId(1), CLUSTER)]).unwrap();
    let signed = params.signed_by(&key, &ours).unwrap();
    let request = params.serialize_request(&key).unwrap().pem().unwrap();
    let (chain, plain, trusted) = (signed.pem(), key.serialize_pem(), ours.pem());
    let marked = |text: &str| [b"\xef\xbb\xbf", text.as_bytes()].concat();
    let wide: Vec<u8> = chain.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let wide = [&b"\xff\xfe"[..], &wide].concat();
    let encrypted = plain.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    let legacy = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\
                  DEK-Info: AES-128-CBC,00\n\nAAAA\n-----END RSA PRIVATE KEY-----\n";

    let (c, k, t) = (chain.as_bytes(), plain.as_bytes(), trusted.as_bytes());
    TlsMaterial::from_pem(&[c, k].concat(), &[c, k].concat(), t).unwrap();
    for (chain, key, trusted, says) in [
        (
            &marked(&chain)[..],
            k,
            t,
            "certificate chain: there is a byte-order mark",
        ),
        (&[c, &marked(&chain)].concat(), k, t, "byte-order mark"),
        (
            c,
            &marked(&plain),
            t,
            "private key: there is a byte-order mark",
        ),
        (&wide, k, t, "UTF-16"),
        (signed.der(), k, t, "certificate chain: it is DER"),
        (c, &key.serialize_der(), t, "private key: it is DER"),
        (c, k, ours.der(), "authorities: it is DER"),
        (&[0x30, 0x82, 9, 9, 2, 1, 3, 0], k, t, "PKCS#12"),
        (c, encrypted.as_bytes(), t, "encrypted"),
        (c, legacy.as_bytes(), t, "encrypted"),
        (request.as_bytes(), k, t, "CERTIFICATE REQUEST"),
        (c, c, t, "private key: it holds a section CERTIFICATE"),
        (
            c,
            k,
            &[t, k].concat(),
            "authorities: it holds a section PRIVATE KEY",
        ),
        (
            c,
            k,
            &[t, request.as_bytes()].concat(),
            "CERTIFICATE REQUEST",
        ),
    ] {
        let error = TlsMaterial::from_pem(chain, key, trusted).unwrap_err();
        assert!(error.to_string().contains(says), "{says}: {error}");
    }
    let material = TlsMaterial::from_pem(c, k, t).unwrap();
    let error = material.with_revocation_lists(t).unwrap_err().to_string();
    assert!(
        error.contains("revocation lists: it holds a section CERTIFICATE"),
        "{error}"
    );
}
