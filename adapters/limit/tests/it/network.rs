//! The forms in which translators and proxies present a client.

use std::net::IpAddr;

use synod_limit::{Network, Proxies};
use synod_testkit::texts::assert_fails;

fn of(address: &str) -> Network {
    Network::of(address.parse::<IpAddr>().unwrap())
}

#[test]
fn ipv6_counts_by_its_64_and_mapped_ipv4_by_its_address() {
    assert_eq!(of("2001:db8:1:2:aaaa::1").to_string(), "2001:db8:1:2::/64");
    assert_ne!(of("2001:db8:1:3::1"), of("2001:db8:1:2::1"));
    assert_eq!(of("::ffff:192.0.2.1").to_string(), "192.0.2.1/32");
}

#[test]
fn only_believed_proxies_name_the_client() {
    let listed: Proxies = "\u{feff}\"10.0.0.0/8\";\r\n fd00::1".parse().unwrap();
    let (v4, v6) = ("192.0.2.1", "2001:db8::");
    let (proxy, mapped, unlisted) = ("10.0.0.1", "::ffff:10.0.0.1", "198.51.100.1");
    let two_hops = b"192.0.2.8, [2001:db8::7], 192.0.2.1";
    let cases: [(&Proxies, &str, &[&[u8]], &str); 11] = [
        (&Proxies::NONE, proxy, &[b"192.0.2.1"], proxy),
        (&listed, unlisted, &[b"192.0.2.1"], unlisted),
        (&listed, proxy, &[], proxy),
        (&listed, proxy, &[b"10.9.9.9, 192.0.2.1, 10.0.0.2"], v4),
        (&listed, mapped, &[b"192.0.2.9", b"192.0.2.1:4711,"], v4),
        (&listed, "fd00::1", &[b"\xff\xfe, [2001:db8::7]:443"], v6),
        (&listed, "fd00::2", &[b"192.0.2.1"], "fd00::"),
        (&listed, proxy, &[b"192.0.2.1, unknown"], proxy),
        (&Proxies::hops(1), unlisted, &[b"192.0.2.9, 192.0.2.1"], v4),
        (&Proxies::hops(2), unlisted, &[two_hops], v6),
        (&"None".parse().unwrap(), proxy, &[b"192.0.2.1"], proxy),
    ];
    for (proxies, peer, fields, client) in cases {
        let found = proxies.client(peer.parse::<IpAddr>().unwrap(), fields.iter().copied());
        assert_eq!(found, of(client), "{peer} {fields:?}");
    }

    for (list, cause) in [
        (" ", "or \"none\""),
        ("10.0.0.0/33", "between 0 and 32"),
        ("proxy.local", "\"proxy.local\""),
        ("::/0", "choose its key"),
    ] {
        assert_fails(list.parse::<Proxies>(), cause);
    }
}

#[test]
fn a_translated_client_counts_by_its_ipv4_address() {
    assert_eq!(of("64:ff9b::192.0.2.1"), of("192.0.2.1"));
    assert_eq!(of("64:ff9b::1:c000:201").to_string(), "64:ff9b::/64");
}

#[test]
fn a_network_widens_and_never_narrows() {
    assert_eq!(of("192.0.2.1").widen(24, 48).to_string(), "192.0.2.0/24");
    assert_eq!(of("2001:db8::1").widen(0, 255), of("2001:db8::1"));
}

#[test]
fn each_form_of_an_entry_names_the_client_and_quoted_text_does_not() {
    let proxies: Proxies = "10.0.0.0/8, fe80::/10".parse().unwrap();
    let (v4, v6, proxy) = ("192.0.2.1", "2001:db8:1:2::", "10.0.0.1");
    for (field, client) in [
        ("2001:db8:1:2:0:0:0:9:443", v6),
        ("2001:db8:1:2::9:51234", v6),
        ("192.0.2.1, fe80::1%eth0, [fe80::2%3]:80", v4),
        ("for=192.0.2.7, by=10.0.0.3; For=192.0.2.1;proto=https", v4),
        (r#"for="[2001:db8:1:2::9]:4711", for=10.0.0.2"#, v6),
        (r#"for="192.0.2.7, for=192.0.2.1"#, v4),
        (r#"for=192.0.2.1;host="a,for=192.0.2.7;b""#, v4),
        (r#"for=192.0.2.1;host="a;for=192.0.2.7;b""#, v4),
        (r#"for=192.0.2.1;host="a,for=192.0.2.7;b=\"""#, proxy),
        ("for=192.0.2.7, for=_hidden", proxy),
        ("for=192.0.2.7, by=192.0.2.1", proxy),
        (r#"for="192.0.2.1:_p""#, v4),
        (r#"for="[2001:db8:1:2::9]:_p""#, v6),
        ("192.0.2.1:port", proxy),
    ] {
        let found = proxies.client([10, 0, 0, 1], [field]);
        assert_eq!(found, of(client), "{field}");
    }
}
