//! Compares synod-keeper with a real ZooKeeper. Both servers get the same requests, and their
//! transcripts of replies and events must be equal.
//!
//! ```sh
//! cargo test -p synod-keeper --test reference -- --include-ignored
//! ```
//!
//! The tests need `java`, and either Debian's package `zookeeper` or a class path in `ZK_CP`.
//! `SYNOD_SEEDS` sets the number of fresh random runs beside the fixed ones. The reference is
//! ZooKeeper 3.9. With 3.8, the runs avoid the requests whose answers changed in 3.9.
//!
//! A transcript has all that a client sees, with these exceptions:
//!
//! - Wall times, session ids and passwords, which differ between any two servers.
//! - The order of lists that ZooKeeper keeps in hash tables.
//! - Two faults of ZooKeeper. It may check a write against the ACL that a pipelined setACL has
//!   replaced, and it echoes characters beyond U+FFFF as invalid UTF-8.
//! - The number `-0` in an ACL of the scheme `ip`, which only ZooKeeper accepts.
//! - Malformed requests. ZooKeeper answers with an error, and synod-keeper closes the connection.
//!   For ZooKeeper these include a create in a multi with unknown flags, or with the flags of a TTL
//!   node and no TTL. synod-keeper fails only that part.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like tests")]

#[path = "../../../zookeeper/tests/shared/client.rs"]
mod client;
mod draw;
mod random;
mod recorder;
mod scripts;
mod servers;

use std::process::ExitCode;
use std::thread;

use synod_testkit::{seeds, trials};

use crate::recorder::{Recorder, Transcript};
use crate::servers::{Installation, Ours, Real, Version};

/// Settings with which no node and no session ends by itself during a test.
const TIMELESS: &str = "tickTime=10000\nznode.container.checkIntervalMs=3600000";

/// Settings with which containers, TTL nodes and sessions with a short time-out end quickly.
const QUICK: &str = "tickTime=100\nminSessionTimeout=1000\nmaxSessionTimeout=60000\n\
    znode.container.checkIntervalMs=50";

/// The checksum of ZooKeeper 3.9.5's transcript of [`recorded_run`]. After a change of that run,
/// `zookeeper_gives_the_same_transcripts` prints the new one if `ZK_CP` names 3.9.
const CHECKSUM_OF_3_9: u64 = 15_980_546_628_049_194_998;

fn main() -> ExitCode {
    let mut tests = synod_testkit::trials![trials::plain;
        the_transcript_has_the_checksum_of_zookeeper_3_9,
        a_planted_difference_is_found,
    ];
    tests.extend(synod_testkit::trials![with_zookeeper;
        zookeeper_gives_the_same_transcripts,
        nodes_and_sessions_end_as_in_zookeeper,
    ]);
    trials::run(tests)
}

fn with_zookeeper(name: &str, test: fn(Installation)) -> trials::Trial {
    trials::on_server("ZooKeeper", name, Installation::find, test)
}

/// The scripts, and random runs whose seeds never change.
fn recorded_run(recorder: &mut Recorder) {
    scripts::sessions(recorder);
    scripts::special_nodes(recorder);
    scripts::boundaries(recorder);
    (0..6).for_each(|seed| random::run(recorder, seed));
}

/// Returns the transcripts of `run` on ZooKeeper and on synod-keeper.
fn record(real: &Real, ours: &Ours, run: impl Fn(&mut Recorder) + Sync) -> [Transcript; 2] {
    let version = real.version;
    let record = |server| Recorder::record(server, version, &run);
    let address = real.address;
    thread::scope(|scope| {
        let expected = scope.spawn(move || record(address));
        let found = record(ours.address());
        [expected.join().unwrap(), found]
    })
}

fn zookeeper_gives_the_same_transcripts(installation: Installation) {
    let real = installation.start(TIMELESS);
    let ours = Ours::start(TIMELESS);
    let [expected, found] = record(&real, &ours, recorded_run);
    let mut differences = Vec::from_iter(expected.difference(&found));
    for seed in seeds::fresh(2) {
        let [expected, found] = record(&real, &ours, |recorder| random::run(recorder, seed));
        let difference = expected.difference(&found);
        differences.extend(difference.map(|text| format!("SYNOD_SEED={seed}: {text}")));
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
    if real.version == Version::V3_9 {
        assert_eq!(expected.checksum(), CHECKSUM_OF_3_9);
    }
}

fn nodes_and_sessions_end_as_in_zookeeper(installation: Installation) {
    let real = installation.start(QUICK);
    let transcripts = record(&real, &Ours::start(QUICK), scripts::expiry);
    // A busy ZooKeeper may try twice to delete a container, and each attempt uses a zxid.
    let [expected, found] = transcripts.map(Transcript::without_zxids);
    if let Some(difference) = expected.difference(&found) {
        panic!("{difference}");
    }
}

/// Holds synod-keeper to 3.9 on machines that have only 3.8, or no Java.
fn the_transcript_has_the_checksum_of_zookeeper_3_9() {
    let ours = Ours::start(TIMELESS);
    let transcript = Recorder::record(ours.address(), Version::V3_9, recorded_run);
    assert_eq!(
        transcript.checksum(),
        CHECKSUM_OF_3_9,
        "run with the class path of ZooKeeper 3.9 in ZK_CP to see the difference"
    );
    random::assert_covers_the_protocol(&transcript);
}

fn a_planted_difference_is_found() {
    let record = |settings: &str| {
        let ours = Ours::start(&format!("{TIMELESS}\n{settings}"));
        let run = |recorder: &mut Recorder| random::run(recorder, 0);
        Recorder::record(ours.address(), Version::V3_9, run)
    };
    let expected = record("");
    let planted = [
        ("skipACL=yes", ""),
        ("extendedTypesEnabled=false", "Unimplemented"),
    ];
    for (setting, symptom) in planted {
        let difference = expected.difference(&record(setting));
        assert!(difference.expect(setting).contains(symptom), "{setting}");
    }
}
