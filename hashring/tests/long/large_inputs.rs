//! Single cases that take seconds without optimisation.

use core::fmt::Write as _;

use synod_hashring::{
    Ketama, KetamaFlavor, KeyHash, Layout, MAX_NODES, MAX_WEIGHT, Node, NodeId, PlacementError,
};

use crate::bad_inputs::RULES;
use crate::ketama::ring;

/// The output of `libketama/ketama_test.c` in github.com/RJ/ketama has the checksum in `test.sh`.
/// The output is an empty line, then the hash, the point and the server of a million keys.
#[test]
fn a_million_keys_match_libketama() {
    let ring = ring(KetamaFlavor::Libketama, |i| format!("10.0.1.{i}:11211"));
    let upper = |hash: KeyHash| hash.0 >> 32;
    let range = |key| (&ring, 1).around(&key).0;
    let mut printed = md5::Context::new();
    printed.consume("\n");
    let mut line = String::new();
    for key in 0..1_000_000 {
        line.clear();
        write!(line, "{key}").unwrap();
        let hash = Ketama::key(line.as_bytes());
        let server = ring.server(line.as_bytes()).to_owned();
        // The point of a key is the end of its range. After the last point, it is the first one.
        let mut point = range(hash).last();
        if point == KeyHash(u64::MAX) {
            point = range(KeyHash(0)).last();
        }
        line.clear();
        writeln!(line, "{} {} {server}", upper(hash), upper(point)).unwrap();
        printed.consume(&line);
    }
    let sum = format!("{:x}", printed.finalize());
    assert_eq!(sum, "5672b131391f5aa2b280936aec1eea74");
}

/// The maximum number of nodes with the maximum weight would need a table of at least 10 billion
/// entries.
#[test]
fn weights_that_need_a_huge_table_are_refused() {
    for (name, new) in RULES {
        let heaviest = |id| Node::new(NodeId(id)).with_weight(MAX_WEIGHT);
        let result = new(&mut (0..MAX_NODES as u64).map(heaviest));
        // This rule has no table.
        let fits = name == "rendezvous";
        match result {
            Ok(_) => assert!(fits, "{name}"),
            Err(error) => assert!(matches!(error, PlacementError::Size { .. }), "{name}"),
        }
    }
}
