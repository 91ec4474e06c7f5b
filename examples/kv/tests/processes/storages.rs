//! Trials with disks that are lost or restored from a copy, with changed lists of nodes, and with
//! addresses of another cluster. No acknowledged write is lost, and a node that cannot take part
//! reports the reason.

use std::fs;
use std::path::Path;
use std::process::Command;

use libtest_mimic::Trial;
use synod_core::NodeId;
use synod_testkit::process::Outcome;
use synod_testkit::wait::retry;

use crate::cluster::Cluster;
use crate::operator::{Operator, list, named};
use crate::trial::Settings;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

pub(crate) fn trials(settings: Settings) -> [Trial; 4] {
    [
        named(
            "a_node_that_lost_its_disk_stops_and_nothing_is_lost",
            settings,
            lost_disk,
        ),
        named(
            "a_node_with_an_older_copy_of_its_disk_stops",
            settings,
            older_copy,
        ),
        named(
            "a_longer_list_of_nodes_founds_no_second_cluster",
            settings,
            longer_list,
        ),
        named(
            "an_address_of_another_cluster_stops_no_node",
            settings,
            other_cluster,
        ),
    ]
}

/// Waits until only `node` has ended by itself, and checks its last log line.
fn ends_with(cluster: &mut Cluster, node: NodeId, reason: &str) -> Result<(), String> {
    let ended = retry(|| cluster.ended(), |ended| !ended.is_empty());
    let said = cluster.layout.said(node);
    match (&ended[..], said.lines().last()) {
        ([(one, _)], Some(last)) if *one == node && last.contains(reason) => Ok(()),
        _ => Err(format!("{ended:?} instead of {node} with `{reason}`")),
    }
}

/// A follower is down while a write is acknowledged. Then the other follower loses its disk and the
/// leader is stopped, so neither of the remaining nodes has the write.
async fn lost_disk(settings: Settings, dir: &Path) -> Result<(), String> {
    let mut operator = Operator::new(settings, dir, 3);
    operator.start_all().await?;
    operator.put("first", "1").await?;
    let [sleeper, witness, wiped] = NODES;
    // All nodes have exchanged their identities when each has applied a write of every leader.
    operator.cluster.kill(sleeper);
    operator.put("acknowledged", "yes").await?;
    operator.cluster.kill(wiped);
    operator.cluster.kill(witness);
    fs::remove_dir_all(operator.cluster.layout.data(wiped)).unwrap();
    for node in NODES {
        operator.cluster.start(node);
    }
    ends_with(&mut operator.cluster, wiped, "under a new id")?;
    operator.reads("acknowledged", "yes").await;
    operator.cluster.stop()
}

async fn older_copy(settings: Settings, dir: &Path) -> Result<(), String> {
    let mut operator = Operator::new(settings, dir, 3);
    operator.start_all().await?;
    operator.put("first", "1").await?;
    let back = NODES[2];
    operator.cluster.kill(back);
    let (disk, backup) = (operator.cluster.layout.data(back), dir.join("backup"));
    Outcome::of(Command::new("cp").arg("-a").args([&disk, &backup])).says(0, "");
    operator.cluster.start(back);
    // Without the first node, a write needs this one.
    operator.cluster.kill(NODES[0]);
    operator.put("acknowledged", "yes").await?;
    operator.cluster.kill(back);
    fs::remove_dir_all(&disk).unwrap();
    fs::rename(backup, disk).unwrap();
    operator.cluster.start(back);
    operator.cluster.start(NODES[0]);
    ends_with(&mut operator.cluster, back, "an older copy")?;
    operator.reads("acknowledged", "yes").await;
    operator.cluster.stop()
}

/// A node that was a cluster of its own is started again with a list of three nodes, together with
/// two new ones. These must wait to be added, and then have its data.
async fn longer_list(settings: Settings, dir: &Path) -> Result<(), String> {
    let mut operator = Operator::new(settings, dir, 3);
    let first = NODES[0];
    let further = operator.layout().peers.split_off(&NODES[1]);
    operator.cluster.start(first);
    operator.put("old", "1").await?;
    operator.cluster.kill(first);

    operator.layout().peers.extend(further.clone());
    operator.cluster.start(first);
    operator.put("new", "2").await?;
    for node in further.keys() {
        operator.cluster.start(*node);
    }
    let add = format!("members add {}", list(&further).replace(',', " "));
    operator.says(&add, "node 3 votes now").await?;

    operator.cluster.kill(first);
    operator.reads("old", "1").await;
    operator.cluster.stop()
}

/// The list of one cluster has an address of another cluster. Both clusters work.
async fn other_cluster(settings: Settings, dir: &Path) -> Result<(), String> {
    let [mut ours, mut theirs] = ["ours", "theirs"].map(|name| {
        fs::create_dir(dir.join(name)).unwrap();
        Operator::new(settings, &dir.join(name), 3)
    });
    let stray = theirs.layout().peers[&NODES[2]].clone();
    ours.layout().peers.insert(NODES[2], stray);
    for node in &NODES[..2] {
        ours.cluster.start(*node);
    }
    ours.put("whose", "ours").await?;

    theirs.start_all().await?;
    theirs.put("whose", "theirs").await?;
    ours.put("later", "1").await?;
    ours.reads("whose", "ours").await;
    theirs.reads("whose", "theirs").await;
    ours.cluster.stop()?;
    theirs.cluster.stop()
}
