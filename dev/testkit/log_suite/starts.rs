//! Settings and disks with which a node must not start.

use synod_core::replicated_log::LogConfig;
use synod_core::{Instant, ReplicatedLog};
use synod_testkit::cluster::{i, n};
use synod_testkit::with_limits;

use super::rig::led;
use super::subject::{Cluster, Config, ConfigBuilder};

fn founder(id: u64) -> ConfigBuilder {
    Config::builder(n(id)).voters([1, 2, 3].map(n))
}

#[test]
fn voters_and_learners_are_distinct_members() {
    let error = |builder: ConfigBuilder| builder.build().unwrap_err().to_string();
    let twice = error(founder(1).voters([1, 2, 2].map(n)));
    assert_eq!(twice, "the voters are not usable: n2 is listed twice");
    let none = error(founder(1).voters([]).learners([n(1)]));
    assert!(none.starts_with("the voters are not usable: "), "{none}");
    let text = "n9 is neither a voter nor a learner of the cluster that it is to found";
    assert_eq!(error(founder(9)), text);
    for id in [2, 4] {
        let text = format!("n{id} is named twice among voters and learners");
        assert_eq!(error(founder(1).learners([n(id), n(4)])), text);
    }

    assert!(founder(4).learners([n(4)]).build().is_ok());
    // A node without founding voters waits until it is added to a cluster.
    assert!(Config::builder(n(1)).build().is_ok());
}

#[test]
fn an_invalid_limit_is_named_with_both_values() {
    let error =
        |set: fn(ConfigBuilder) -> ConfigBuilder| set(founder(1)).build().unwrap_err().to_string();
    let reads = error(with_limits!(pending_reads: 0));
    assert_eq!(reads, "pending_reads (0) must be at least 1");
    let writes = error(with_limits!(writes_in_flight: 0));
    assert_eq!(writes, "writes_in_flight (0) must be at least 1");

    let text = "message_bytes (9437184) must not be greater than in_flight_bytes (8388608)";
    assert_eq!(error(with_limits!(message_bytes: 9 << 20)), text);
    let text = "command_bytes (68157440) must not be greater than uncommitted_bytes (67108864)";
    assert_eq!(error(with_limits!(command_bytes: 65 << 20)), text);
}

#[test]
fn the_disk_of_another_node_is_refused() {
    let restored = led(3).node(1).disk.restored(usize::MAX);
    let started = founder(2).build().unwrap().start(restored, Instant::START);
    let text = "the storage belongs to n1, this node is n2";
    assert_eq!(started.unwrap_err().to_string(), text);
}

/// A durable state machine whose log was lost.
#[test]
fn a_state_machine_ahead_of_its_log_stops_the_node() {
    let mut cluster = Cluster::new(3);
    let node = cluster.node_mut(1);
    node.machine.applied(node.now, i(9));
    node.pump();
    assert_eq!(node.stopped(), Some("a state machine belongs to its log"));
}
