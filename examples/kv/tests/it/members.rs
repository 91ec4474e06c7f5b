//! Tests of the errors of `members` and `transfer`, and of the stop of a leader.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::support::{Cluster, refusal, text};

#[test]
fn a_mistaken_change_is_explained_and_keeps_the_voters() {
    let cluster = Cluster::new(3);
    let _nodes: Vec<_> = (1..=3).map(|id| cluster.start(id)).collect();
    // The new node never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = silent.local_addr().unwrap();
    for (command, says) in [
        (
            format!("members replace 9 4={at}"),
            "the voters are 1, 2, 3",
        ),
        (format!("members replace 1 2={at}"), "n2 votes already"),
        ("members promote 9".into(), "n9 is not a learner"),
        ("members demote 9".into(), "node 9 is not a member"),
        ("transfer 9".into(), "node 9 is not a voter"),
        (
            format!("members replace 1 4={at} --timeout 3"),
            "n4 has not caught up",
        ),
    ] {
        let output = cluster.ask(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(output.status.code(), Some(1), "{command}: {output:?}");
        assert!(text(&output.stderr).contains(says), "{command}: {output:?}");
    }
    assert_eq!(cluster.told(&["members"]).matches("votes").count(), 3);
    let voter = cluster.peers.split(',').next().unwrap();
    let repeated = cluster.told(&["members", "replace", "9", voter]);
    assert!(repeated.starts_with("nothing to do"), "{repeated}");
    let same = format!("1={at}");
    let said = refusal(&[
        "members",
        "replace",
        "1",
        &same,
        "--cluster",
        &cluster.clients,
    ]);
    assert!(said.contains("needs another id"), "{said}");
}

#[test]
fn a_leader_hands_over_on_sigterm() {
    // The remaining one of two voters could not win an election, so a later term proves the
    // hand-over.
    let cluster = Cluster::new(2);
    let mut nodes = [1, 2].map(|id| cluster.start(id));
    let term_of_second = || -> u64 {
        let status = cluster.told(&["status"]);
        let mut row = status.lines().last().unwrap().split_whitespace();
        row.nth(2).unwrap().parse().unwrap()
    };
    assert_eq!(
        cluster.told(&["transfer", "1", "--timeout", "20"]),
        "node 1 leads now\n"
    );
    cluster.told(&["put", "k", "v"]);
    let term = term_of_second();
    kill_process(Pid::from_child(&nodes[0].0), Signal::TERM).unwrap();
    assert!(nodes[0].end(Duration::from_secs(20)).success());
    assert!(term_of_second() > term);
}
