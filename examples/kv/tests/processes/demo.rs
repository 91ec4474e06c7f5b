//! The demonstration and its report, on each protocol.

use std::path::Path;
use std::process::Command;

use libtest_mimic::Trial;
use synod_testkit::process::{Outcome, processes_about};

use crate::cluster::PROGRAM;

pub(crate) fn trials() -> [Trial; 4] {
    crate::PROTOCOLS.map(|protocol| {
        let name = format!("a_short_run_on_{protocol}_loses_nothing").replace('-', "_");
        Trial::test(name, || {
            a_short_run_loses_nothing(protocol);
            Ok(())
        })
    })
}

fn a_short_run_loses_nothing(protocol: &str) {
    let dir = tempfile::tempdir().unwrap();
    let report = dir.path().join("report.json");
    let mut demo = Command::new(PROGRAM);
    demo.args("demo --seconds 4 --clients 8 --wipe-follower --protocol".split(' '));
    let outcome = Outcome::of(demo.args([protocol, "--report"]).arg(&report));
    assert!(outcome.is_ok(), "{outcome:#?}");
    let said = outcome.out;
    assert!(
        !said.contains('\x1b'),
        "no terminal, no escape sequences: {said}"
    );
    assert!(said.contains("under a new id, and votes again"), "{said}");
    let json: serde_json::Value = serde_json::from_slice(&std::fs::read(&report).unwrap()).unwrap();
    let number = |name: &str| json[name].as_f64().unwrap();
    assert_eq!(json["lost"], 0);
    assert_eq!(json["duplicated"], 0);
    assert_eq!(json["linearizable"], "yes");
    assert!(number("acknowledged") > 100.0, "{json}");
    assert!(number("failover_ms") > 0.0, "{json}");
    assert!(number("operations_per_second") > 10.0, "{json}");
    let latency = |name: &str| json["latency_ms"][name].as_f64().unwrap();
    let order = ["p50", "p90", "p99", "max"].map(latency);
    assert!(order.is_sorted() && order[0] > 0.0, "{json}");
    let last = format!(
        "acknowledged={} lost=0 duplicated=0 linearizable=yes failover_ms={}",
        json["acknowledged"], json["failover_ms"]
    );
    assert_eq!(said.lines().last(), Some(last.as_str()));

    let (_, place) = said.lines().next().unwrap().rsplit_once(' ').unwrap();
    let place = Path::new(place);
    assert!(!place.exists(), "{} is left behind", place.display());
    assert!(processes_about(place).is_empty());
}
