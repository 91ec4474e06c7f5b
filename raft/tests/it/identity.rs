//! The identity of nodes. `base/sim/tests/it/identity.rs` tests lost disks and mixed-up clusters for all
//! logs.

use synod_core::replicated_log::MemoryLog;
use synod_core::replication::IdentitySource;
use synod_core::{Change, Instant, NodeId, ReplicatedLog};
use synod_raft::{Config, Raft};

use crate::cluster::{Cluster, add, ms, n};

fn cluster(size: u64) -> Cluster {
    Cluster::with(size, |builder| builder.identities(IdentitySource::Seed))
}

fn stopped(cluster: &Cluster, id: NodeId) -> Option<String> {
    cluster.node(id).stop().map(ToString::to_string)
}

/// A learner has promised nothing, so it may return with another disk.
#[test]
fn a_learner_may_lose_its_disk() {
    let mut cluster = cluster(3);
    let leader = cluster.elect();
    cluster.join(4);
    add(&mut cluster, leader, Change::AddLearner(n(4)));
    cluster.run(ms(500));
    cluster.crash(4);
    cluster.start(n(4), MemoryLog::new());
    cluster.run(ms(3_000));
    assert_eq!(stopped(&cluster, n(4)), None);
    let committed = cluster.status(leader).committed;
    assert_eq!(cluster.status(4).committed, committed);
}

/// The settings in the documentation are safe: without a seed, or with the same seed on all nodes.
#[test]
fn identities_do_not_come_from_settings() {
    let fresh = |seed: Option<u64>| {
        let builder = Config::builder(n(1)).voters([1, 2, 3].map(n));
        let builder = match seed {
            Some(seed) => builder.seed(seed),
            None => builder,
        };
        let empty = MemoryLog::new().restored(0);
        let raft = Raft::new(builder.build().unwrap(), empty, Instant::START).unwrap();
        raft.status().generation
    };
    assert_ne!(fresh(None), fresh(None));
    assert_ne!(fresh(Some(42)), fresh(Some(42)));
}

/// A voter was down while a learner got a new disk, and knows only the old one.
#[test]
fn a_voter_that_missed_a_learner_s_new_disk_does_not_stop_it() {
    let mut cluster = cluster(2);
    let leader = cluster.elect();
    cluster.join(4);
    add(&mut cluster, leader, Change::AddLearner(n(4)));
    cluster.run(ms(500));
    let other = n(3 - leader.0);
    cluster.crash(other);
    cluster.crash(4);
    cluster.start(n(4), MemoryLog::new());
    cluster.run(ms(100));
    cluster.restart(other);
    cluster.run(ms(1_000));
    assert_eq!(stopped(&cluster, n(4)), None);
}
