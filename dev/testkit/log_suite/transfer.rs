//! Transfers of the leadership (dissertation §3.10).

use synod_core::Role;
use synod_testkit::cluster::{ms, n};

use super::rig::{all_have, led, with_learners};

#[test]
fn a_transfer_needs_no_time_out_and_loses_no_proposal() {
    let mut cluster = led(3);
    for (from, to) in [(1, 2), (2, 3), (3, 1)] {
        cluster.propose(from, &from.to_string()).unwrap();
        cluster.transfer(from, to).unwrap();
        cluster.settle();
        assert_eq!(cluster.leader(), Some(n(to)));
        assert_eq!(cluster.status(from).role, Role::Follower);
        cluster.run(ms(300));
    }
    all_have(&cluster, "1 2 3");
}

#[test]
fn leadership_goes_to_voters_and_from_the_leader() {
    let mut cluster = with_learners(3, 1);
    for (from, to, why) in [
        (1, 4, "n4 is not a voter"),
        (1, 9, "n9 is not a voter"),
        (2, 3, "this node is not the leader"),
        (4, 1, "this node is not the leader"),
    ] {
        let rejected = cluster.transfer(from, to).unwrap_err();
        assert_eq!(rejected.to_string(), format!("{why} (the leader is n1)"));
    }

    assert_eq!(cluster.transfer(1, 1), Ok(()), "it leads already");
    cluster.write(1, "a");
}
