//! The error messages of refused configurations and restarts.

use synod_core::Instant;
use synod_core::replicated_log::{Entries, LogRecord, MemoryLog, Restored, Stamp};
use synod_paxos::log::{Config, ConfigBuilder, MultiPaxos, RestoreError};
use synod_quorum::{PaxosQuorums, Quorum};
use synod_testkit::records::config_entry;

use super::cluster::{i, ms, n};
use super::solo::{Peers, Solo, accept, b, votes};

fn refused(configure: impl Fn(ConfigBuilder) -> ConfigBuilder) -> String {
    let builder = Config::builder(n(1)).voters([n(1), n(2), n(3)]);
    configure(builder).build().unwrap_err().to_string()
}

#[test]
fn each_rule_of_the_settings_has_its_words() {
    assert_eq!(
        refused(|b| b.election_round(ms(20))),
        "election_round (20ms) must be at least the heartbeat_interval (50ms), which must not be 0"
    );
    assert_eq!(
        refused(|b| b.heartbeat_interval(ms(0))),
        "election_round (100ms) must be at least the heartbeat_interval (0ns), which must not be 0"
    );
}

/// Quorums that do not intersect are refused when they are built.
#[test]
fn quorums_that_miss_each_other_are_refused() {
    let count = |need| Quorum::count(need, (1..=4).map(n)).unwrap();
    let refused = PaxosQuorums::new(&count(2), &count(2)).unwrap_err();
    let text = "phase-1 quorum {n1, n2} and phase-2 quorum {n3, n4} have no node in common";
    assert_eq!(refused.to_string(), text);
}

// The content of the disk.

fn config() -> Config {
    Config::builder(n(1))
        .voters([n(1), n(2), n(3)])
        .build()
        .unwrap()
}

/// Returns a disk with votes for "a" in slot 1 and "c" in slot 3, of which the first is known to be
/// chosen, and with a later promise.
fn image() -> MemoryLog {
    let mut solo = Solo::new(1, 3);
    solo.say(2, b(2, 2), accept(votes(1, b(2, 2), &["a"]), 1, 1));
    solo.say(2, b(2, 2), accept(votes(3, b(2, 2), &["c"]), 1, 1));
    solo.tell(3, b(4, 3), synod_paxos::log::Body::Prepare { after: i(1) });
    solo.disk
}

fn error(restored: Restored) -> String {
    MultiPaxos::new(config(), restored, Instant::START)
        .unwrap_err()
        .to_string()
}

#[test]
fn a_disk_that_is_whole_is_a_start() {
    let log = MultiPaxos::new(config(), image().restored(usize::MAX), Instant::START).unwrap();
    let status = synod_core::ReplicatedLog::status(&log);
    assert_eq!((status.era, status.committed, status.last), (4, i(1), i(3)));
}

#[test]
fn each_damage_has_its_words() {
    let restored = || image().restored(usize::MAX);
    let mut damaged = restored();
    damaged.state = Some("x".into());
    assert!(
        error(damaged).starts_with("the stored state of the multi-paxos node cannot be read: ")
    );
    let mut damaged = restored();
    damaged.state = None;
    assert_eq!(
        error(damaged),
        "there are votes up to i3 but no state: the promise is lost, this disk must not vote again"
    );
    let mut damaged = restored();
    damaged.runs.remove(0);
    assert_eq!(
        error(damaged),
        "everything up to i1 is chosen, but slot i1 is empty"
    );
    let mut damaged = restored();
    damaged.compacted = (i(1), Stamp { number: 2, node: 2 });
    damaged.runs.remove(0);
    assert_eq!(
        error(damaged),
        "the stored log begins behind i1 and there is no snapshot of what came before"
    );
    let mut damaged = restored();
    damaged.runs[1].stamp = Stamp { number: 6, node: 2 };
    assert_eq!(
        error(damaged),
        "slot i3 holds a vote of B6.2, but only B4.3 is promised"
    );
}

/// The error for a chosen configuration that cannot be read.
#[test]
fn a_damaged_configuration_has_its_words() {
    let mut image = image();
    let entry = config_entry("x".into());
    let put = Entries::new(i(1), Stamp { number: 2, node: 2 }, [entry]);
    image.apply(LogRecord::Put(put)).unwrap();
    let text = error(image.restored(usize::MAX));
    assert!(
        text.starts_with("the configuration stored at i1 cannot be read: "),
        "{text}"
    );
}

/// Later settings do not found the cluster again. The stored configuration is used.
#[test]
fn the_stored_configuration_counts() {
    let other = Config::builder(n(1)).voters([n(1), n(7)]).build().unwrap();
    let error = MultiPaxos::new(other, image().restored(usize::MAX), Instant::START).unwrap_err();
    let (stored, given) = ([1, 2, 3].map(n).to_vec(), vec![n(1), n(7)]);
    let wrong = synod_core::replication::RestoreError::OtherVoters { stored, given };
    assert_eq!(error, RestoreError::OtherVoters(wrong));
    let none = Config::builder(n(1)).build().unwrap();
    let log = MultiPaxos::new(none, image().restored(usize::MAX), Instant::START).unwrap();
    assert_eq!(
        synod_core::ReplicatedLog::status(&log).voters,
        [n(1), n(2), n(3)]
    );
}
