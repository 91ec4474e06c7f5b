//! The choices of the configuration master that no promise of a mode fixes.

use std::time::Duration;

use synod_cap::primary_backup::{Body, Configuration, Epoch, Mode, Node, Record, Settings};
use synod_core::machine::{Envelope, LinkId, Output};
use synod_core::{Instant, Machine, NodeId};

const MASTER: NodeId = NodeId(100);

/// Returns the members that a master of the replicas 1 to 4 chooses, if it hears only these
/// replicas with these lengths of their logs.
fn members_after(heartbeats: &[(u64, usize)]) -> Vec<u64> {
    let settings = Settings {
        mode: Mode::SemiSynchronous,
        master: MASTER,
        replicas: (1..=4).map(NodeId).collect(),
        bug: None,
    };
    let start = Instant::from_nanos(0);
    let mut master = Node::new(MASTER, settings, Vec::new(), start);
    let now = start + Duration::from_secs(1);
    for &(from, log_len) in heartbeats {
        let heartbeat = Body::Heartbeat(now, (Epoch(0), log_len));
        let envelope = Envelope {
            from: NodeId(from),
            to: MASTER,
            link: LinkId(1),
            message: (Configuration::default(), heartbeat),
        };
        master.step(now, envelope);
    }
    master.tick(now);
    let Some(Output::Persist(_, records)) = master.poll() else {
        panic!("the master writes nothing");
    };
    let Some(Record::Configuration(configuration)) = records.into_iter().next() else {
        panic!("the master writes no configuration");
    };
    configuration.members.iter().map(|id| id.0).collect()
}

#[test]
fn the_backup_with_the_longest_log_replaces_a_silent_primary() {
    assert_eq!(members_after(&[(2, 5), (3, 7), (4, 6)]), [3, 2, 4]);
}

#[test]
fn a_live_primary_stays_although_a_backup_has_reported_a_longer_log() {
    assert_eq!(members_after(&[(1, 5), (3, 7)]), [1, 3]);
}
