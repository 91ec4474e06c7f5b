//! Tests of the messages for operators about wrong certificates and files.

use rcgen::{CertificateParams, KeyPair, SerialNumber};
use synod_core::NodeId;
use synod_node::stream::InsecurePlaintext;
use synod_node::tls::{Tls, TlsMaterial, node_name};

use crate::stream_support::{CLUSTER, Node};
use crate::stream_tls::{assert_says, authority, params, signed, tls};

#[tokio::test]
async fn both_ends_name_the_certificate_that_one_rejects() {
    let (ours, theirs) = (authority("ours"), authority("theirs"));
    let mut params = params(2, "two");
    params.serial_number = Some(SerialNumber::from(0xab_cdef));
    let material = signed(&params, &theirs, &(ours.pem() + &theirs.pem()));
    let two = Tls::new(NodeId(2), CLUSTER, material).unwrap();
    for two_dials in [true, false] {
        let one = Node::tcp(1, tls(1, &ours, &[&ours])).await;
        let two = Node::tcp(2, two.clone()).await;
        if two_dials {
            two.dials(&one);
        } else {
            one.dials(&two);
        }
        for (node, says) in [
            (&one, "rejected the peer's certificate"),
            (&two, "the peer rejected our certificate"),
        ] {
            let parts = [says, "CN=two", "ab:cd:ef", "signed it"];
            node.fails_with(&parts).await;
        }
    }
}

#[tokio::test]
async fn both_ends_say_that_only_one_uses_tls() {
    let ours = authority("ours");
    for plain_dials in [true, false] {
        let one = Node::tcp(1, tls(1, &ours, &[&ours])).await;
        let plain = Node::tcp(2, InsecurePlaintext).await;
        if plain_dials {
            plain.dials(&one);
        } else {
            one.dials(&plain);
        }
        one.fails_with(&["does not use TLS"]).await;
        plain.fails_with(&["the other end uses TLS"]).await;
        assert_eq!(one.transport.links(), []);
        assert_eq!(plain.transport.links(), []);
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
    let saved = [&chain, &plain, &trusted].map(|text| marked(&text.replace('\n', "\r\n")));
    TlsMaterial::from_pem(&saved[0], &saved[1], &saved[2]).unwrap();
    let refuses = |chain: &[u8], key: &[u8], trusted: &[u8], says| {
        let error = TlsMaterial::from_pem(chain, key, trusted).unwrap_err();
        assert_says(error, &[says]);
    };

    let as_chain = |bytes: &[u8], says| refuses(bytes, k, t, says);
    as_chain(&wide, "UTF-16");
    as_chain(signed.der(), "certificate chain: it is DER");
    as_chain(&[0x30, 0x82, 9, 9, 2, 1, 3, 0], "PKCS#12");
    as_chain(request.as_bytes(), "CERTIFICATE REQUEST");

    let as_key = |bytes: &[u8], says| refuses(c, bytes, t, says);
    as_key(&key.serialize_der(), "private key: it is DER");
    as_key(encrypted.as_bytes(), "encrypted");
    as_key(legacy.as_bytes(), "encrypted");
    as_key(c, "private key: it holds a section CERTIFICATE");

    refuses(c, k, ours.der(), "authorities: it is DER");
    let among_authorities = |bytes, says| refuses(c, k, &[t, bytes].concat(), says);
    among_authorities(k, "authorities: it holds a section PRIVATE KEY");
    among_authorities(&saved[1], "authorities: it holds a section PRIVATE KEY");
    among_authorities(request.as_bytes(), "CERTIFICATE REQUEST");
    let material = TlsMaterial::from_pem(c, k, t).unwrap();
    let error = material.with_revocation_lists(t).unwrap_err().to_string();
    assert_says(error, &["revocation lists: it holds a section CERTIFICATE"]);
}
