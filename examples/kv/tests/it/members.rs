//! Tests of the errors of `members` and `transfer`, and of the stop of a leader.

use synod_testkit::process::Signal;

use crate::support::{Cluster, list, refuses};

#[test]
fn a_mistaken_change_is_explained_and_keeps_the_voters() {
    let cluster = Cluster::new(3);
    let _nodes: Vec<_> = (1..=3).map(|id| cluster.start(id)).collect();
    // The new node never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = silent.local_addr().unwrap();
    let replace = |old, new| format!("members replace {old} {new}={at}");
    cluster.fails(&replace(9, 4), "the voters are 1, 2, 3");
    cluster.fails(&replace(1, 2), "n2 votes already");
    cluster.fails("members promote 9", "n9 is not a learner");
    cluster.fails("members demote 9", "node 9 is not a member");
    cluster.fails("transfer 9", "node 9 is not a voter");
    cluster.fails(&(replace(1, 4) + " --timeout 3"), "n4 has not caught up");
    assert_eq!(cluster.told("members").matches("votes").count(), 3);

    let repeated = cluster.told(&format!("members replace 9 1={}", cluster.peers[0]));
    assert!(repeated.starts_with("nothing to do"), "{repeated}");
    let same = format!("{} --cluster {}", replace(1, 1), list(&cluster.clients));
    refuses(&same, "needs another id");
}

#[test]
#[cfg_attr(windows, ignore = "needs the signals of Unix")]
fn a_leader_hands_over_on_sigterm() {
    // The remaining one of two voters could not win an election, so a later term proves the
    // hand-over.
    let cluster = Cluster::new(2);
    let mut nodes = [1, 2].map(|id| cluster.start(id));
    let term_of_second = || -> u64 {
        let status = cluster.told("status");
        let mut row = status.lines().last().unwrap().split_whitespace();
        row.nth(2).unwrap().parse().unwrap()
    };
    assert_eq!(
        cluster.told("transfer 1 --timeout 20"),
        "node 1 leads now\n"
    );
    cluster.told("put k v");
    let term = term_of_second();
    nodes[0].signal(Signal::TERM);
    assert!(nodes[0].wait().success());
    assert!(term_of_second() > term);
}
