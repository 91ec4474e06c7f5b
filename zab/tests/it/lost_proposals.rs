//! Every ticket resolves once.

use synod_zab::Body;

use crate::cluster::{Actions, Cluster, ms};

/// An isolated leader accepts a proposal, and another node leads without it. No client sends
/// further proposals, so no entry ever replaces it in the log. A node that follows an epoch which
/// began before that index must conclude that the proposal will not be committed.
#[test]
fn a_proposal_that_a_new_epoch_lacks_is_settled_in_an_idle_cluster() {
    let mut cluster = Cluster::new(3);
    cluster.run(ms(1_000));
    let old = cluster.leader().unwrap();
    let others: Vec<u64> = (1..=3).filter(|id| *id != old.0).collect();
    cluster.propose(old, "a").unwrap();
    cluster.run(ms(100));
    for other in &others {
        cluster.disconnect(old, *other);
    }
    let lost = cluster.propose(old, "b").unwrap();
    cluster.run(ms(500));
    for other in &others {
        cluster.connect(old, *other);
    }
    cluster.run(ms(30_000));
    assert_ne!(cluster.leader(), Some(old));
    assert_eq!(cluster.outcome(old, lost), "displaced");
}

/// As above, for a proposal that a follower had forwarded. The follower now leads itself, or
/// follows another node.
#[test]
fn a_proposal_that_was_passed_on_and_lost_is_settled_in_an_idle_cluster() {
    let mut cluster = Cluster::new(3);
    cluster.run(ms(1_000));
    let old = cluster.leader().unwrap();
    let follower = (1..=3).find(|id| *id != old.0).unwrap();
    let lost = cluster.propose(follower, "a").unwrap();
    // The leader reports the position of the proposal, and the entry itself never arrives.
    cluster.act_until(|cluster| cluster.status(old).last.0 > 0);
    cluster.pump(old);
    cluster.deliver_all(|it| matches!(it.message.body, Body::Requested { .. }));
    cluster.crash(old);
    cluster.run(ms(30_000));
    assert!(cluster.leader().is_some());
    assert_eq!(cluster.outcome(follower, lost), "displaced");
}
