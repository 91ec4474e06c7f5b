//! The ring of libketama, compared with published and recorded results of other programs.

use synod_hashring::{
    Ketama, KetamaFlavor, KeyHash, Node, NodeId, Placement, PlacementError, Plan, tag,
};

/// The servers of `ketama.servers` in libketama, which the tests of libmemcached also use.
const WEIGHTS: [u32; 8] = [600, 300, 200, 350, 1000, 800, 950, 100];

pub(crate) fn ring(flavor: KetamaFlavor, name: impl Fn(usize) -> String) -> Ketama {
    let node = |(id, weight)| Node::new(NodeId(id)).with_weight(weight);
    let nodes = (1..).zip(WEIGHTS).map(node);
    Ketama::new(flavor, (1..).map(name).zip(nodes)).unwrap()
}

/// The first entries of `ketama_test_cases` and `ketama_test_cases_spy` in
/// `test/fixtures/ketama.hpp` of github.com/awesomized/libmemcached: a key, and the last digit of
/// the server's address in each. The second list is for
/// `MEMCACHED_DISTRIBUTION_CONSISTENT_KETAMA_SPY`, which uses other names for servers.
const LIBMEMCACHED: [(&str, usize, usize); 24] = [
    ("SVa_]_V41)", 7, 2),
    ("*/Z;?V(.\\8", 1, 4),
    ("30C1*Z*S/_", 2, 2),
    ("ERR:EC58G>", 7, 7),
    ("1I=cTMNTKF", 5, 4),
    ("]VG<`I*Z8)", 5, 5),
    ("UUTC`-V159", 5, 7),
    ("@7RU6C6T+Z", 5, 6),
    ("/XLN0@+36;", 1, 7),
    ("4(`X;\\V.^c", 1, 6),
    ("726bW=9*a4", 7, 3),
    ("\\`)<B)UE,c", 1, 8),
    ("P1[Ma3=K1/", 8, 1),
    ("C89I.-V?cT", 8, 5),
    ("D[HE+cFXDK", 3, 5),
    ("P1L?NAB[)K", 1, 7),
    ("cDT0)Z5P6,", 5, 1),
    ("@JW`+[WAO8", 5, 2),
    ("\\39DKW^)N_", 3, 6),
    ("EM75N0+[X1", 4, 5),
    ("`,SS]NBP,b", 1, 1),
    ("XX1a9LT+F?", 5, 6),
    ("Zc\\-,F-c6V", 5, 6),
    ("1*RTMC7,03", 8, 5),
];

#[test]
fn keys_match_libmemcached() {
    let flavor = KetamaFlavor::Libmemcached;
    let own = ring(flavor, |i| format!("10.0.1.{i}"));
    let spy = ring(flavor, |i| format!("/10.0.1.{i}:11211"));
    for (key, server, spy_server) in LIBMEMCACHED {
        assert_eq!(
            own.server(key.as_bytes()),
            format!("10.0.1.{server}"),
            "{key}"
        );
        let expected = format!("/10.0.1.{spy_server}:11211");
        assert_eq!(spy.server(key.as_bytes()), expected, "{key}");
    }
    // The key after the last point.
    let last = Ketama::key(b"VDEAAAAA");
    assert_eq!(last.0 >> 32, 0xfffc_d1b5);
    assert_eq!(own.locate(last), own.locate(KeyHash(0)));
}

#[test]
fn keys_are_where_the_real_programs_have_put_them() {
    let forms = ["user:N", "größe:N", "用户N", "{cart:N}:items"];
    let keys = (0..50).flat_map(|n| forms.map(|form| form.replace('N', &n.to_string())));
    let lines = Vec::from_iter(include_str!("../ketama.txt").lines());
    let paragraphs = Vec::from_iter(lines.split(|line| line.is_empty()).skip(1));
    assert_eq!(paragraphs.len(), 16);
    for paragraph in paragraphs {
        let [program, kind, servers, recorded] = paragraph.try_into().unwrap();
        let ring = recorded_ring(kind, servers);
        let digit = |key: String| {
            let key = match kind {
                "twemproxy with tags" => tag(key.as_bytes()),
                _ => key.as_bytes(),
            };
            let id = ring.locate(ring.hash_key(key));
            assert_eq!(ring.name(id), Some(ring.server(key)));
            char::from_digit(id.0 as u32, 36).unwrap()
        };
        let found = String::from_iter(keys.clone().map(digit));
        assert_eq!(found, recorded, "{program}");
    }
}

/// Builds a ring as `hashring/docs/memcached.md` says.
fn recorded_ring(kind: &str, servers: &str) -> Ketama {
    let servers = (0..).zip(servers.split(", ")).map(|(id, server)| {
        let (name, weight) = server.split_once('=').unwrap_or((server, "1"));
        (
            name,
            Node::new(NodeId(id)).with_weight(weight.parse().unwrap()),
        )
    });
    let ring = match kind {
        "libmemcached_plain" => Ketama::libmemcached_plain(servers),
        "twemproxy" | "twemproxy with tags" => Ketama::twemproxy(servers),
        "unweighted" => Ketama::unweighted(servers.map(|(name, node)| (name, node.id))),
        "Libketama" => Ketama::new(KetamaFlavor::Libketama, servers),
        "Libmemcached" => Ketama::new(
            KetamaFlavor::Libmemcached,
            servers.map(|(name, node)| (name.trim_end_matches(":11211"), node)),
        ),
        _ => panic!("the ring {kind} is unknown"),
    };
    ring.unwrap()
}

/// spymemcached hashes the text of a Java socket address, without the slash before an address that
/// has no host name.
#[test]
fn keys_match_spymemcached() {
    // In libmemcached, each of 25 equal servers has 156 points.
    for count in [8, 25] {
        let names = || (1..=count).map(|i| format!("10.0.1.{i}:11211"));
        let ring = Ketama::unweighted(names().zip((1..).map(NodeId))).unwrap();
        let points: Vec<(u32, String)> = names().flat_map(points_of).collect();
        for key in (0..1000).map(|key| format!("user:{key}")) {
            let [hash, ..] = parts(&key);
            let next = points.iter().min_by_key(|(at, _)| at.wrapping_sub(hash));
            assert_eq!(ring.server(key.as_bytes()), next.unwrap().1, "{key}");
        }
    }
}

/// Returns the 160 points of a server by the published algorithm.
fn points_of(name: String) -> impl Iterator<Item = (u32, String)> {
    let digests = (0..40).map(move |number| (parts(&format!("{name}-{number}")), name.clone()));
    digests.flat_map(|(parts, name)| parts.map(|point| (point, name.clone())))
}

fn parts(text: &str) -> [u32; 4] {
    let digest = md5::compute(text);
    [0, 4, 8, 12].map(|at| u32::from_le_bytes(digest[at..at + 4].try_into().unwrap()))
}

#[test]
fn up_to_24_equal_servers_have_the_unweighted_ring() {
    let servers = |count| (1..=count).map(|i| (format!("cache-{i}"), NodeId(i)));
    for flavor in [KetamaFlavor::Libketama, KetamaFlavor::Libmemcached] {
        for count in 1..=24 {
            let weighted = Ketama::new(flavor, servers(count)).unwrap();
            assert_eq!(weighted, Ketama::unweighted(servers(count)).unwrap());
        }
    }
    let rounded = Ketama::new(KetamaFlavor::Libmemcached, servers(25)).unwrap();
    assert_ne!(rounded, Ketama::unweighted(servers(25)).unwrap());
}

#[test]
fn a_server_without_a_point_is_not_a_node() {
    let servers = [("a", 1000), ("b", 1000), ("tiny", 1)];
    let node = |(id, (name, weight))| (name, Node::new(NodeId(id)).with_weight(weight));
    let ring = Ketama::new(KetamaFlavor::Libketama, (1..).zip(servers).map(node)).unwrap();
    assert_eq!(ring.nodes().len(), 2);
    assert_eq!(ring.name(NodeId(2)), Some("b"));
    assert_eq!(ring.name(NodeId(3)), None);
    assert_eq!(ring.replicas(Ketama::key(b"key"), 3).len(), 2);
}

#[test]
fn the_ring_is_a_placement() {
    let names = ["a", "b", "c", "d"];
    let ring = |count| {
        let servers = names.into_iter().zip((1..).map(NodeId)).take(count);
        Ketama::new(KetamaFlavor::Libmemcached, servers).unwrap()
    };
    let plan = Plan::between((&ring(3), 1), (&ring(4), 1));
    assert!(!plan.is_empty());
    assert!(plan.moves().iter().all(|step| step.gains().eq([NodeId(4)])));

    let many = (0..500_000).map(|id| ("same", NodeId(id)));
    let refused = Ketama::new(KetamaFlavor::Libketama, many);
    assert!(matches!(
        refused,
        Err(PlacementError::Size {
            count: 80_000_000,
            ..
        })
    ));
}

#[test]
fn a_line_of_twemproxy_is_refused_with_its_weight() {
    for (name, is_refused) in [
        ("cache1:11211:1", true),
        ("cache1:11211:1 a", true),
        ("cache1:11211 a:b", false),
        ("::1:11211", false),
    ] {
        let error = Ketama::twemproxy([(name, NodeId(1))]).err();
        let expected = PlacementError::WeightInName(NodeId(1));
        assert_eq!(error, is_refused.then_some(expected), "{name}");
    }
}
