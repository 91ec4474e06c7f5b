//! Trials with disks that are lost or restored from a copy, with changed lists of nodes, and with
//! addresses of another cluster. No acknowledged write is lost, and a node that cannot take part
//! reports the reason.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use libtest_mimic::{Failed, Trial};
use synod_core::NodeId;

use crate::cluster::{Cluster, Layout};
use crate::trial::{PEACE, Settings};
use crate::writer::Writer;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A trial.
type Story = fn(Settings) -> Result<(), Failed>;

pub(crate) fn trials(settings: Settings) -> impl Iterator<Item = Trial> {
    let stories: [(&str, Story); 4] = [
        (
            "a_node_that_lost_its_disk_stops_and_nothing_is_lost",
            lost_disk,
        ),
        ("a_node_with_an_older_copy_of_its_disk_stops", older_copy),
        (
            "a_longer_list_of_nodes_founds_no_second_cluster",
            longer_list,
        ),
        ("an_address_of_another_cluster_stops_no_node", other_cluster),
    ];
    let trial = move |(name, story): (&str, Story)| Trial::test(name, move || story(settings));
    stories.into_iter().map(trial)
}

fn layout(dir: &Path, settings: Settings) -> Result<Layout, String> {
    let mut layout = Layout::loopback(dir, 3)?;
    layout.protocol = settings.protocol;
    Ok(layout)
}

fn three(dir: &Path, settings: Settings) -> Result<Cluster, String> {
    Ok(Cluster::new(layout(dir, settings)?, None))
}

/// Waits until a node has ended by itself, and returns its last log line.
fn last_words(cluster: &mut Cluster, node: NodeId) -> Result<String, Failed> {
    let since = Instant::now();
    loop {
        let ended = cluster.ended();
        if let Some((other, status)) = ended.iter().find(|(ended, _)| *ended != node) {
            let said = cluster.layout.said(*other);
            return Err(format!("node {} has ended: {status}\n{said}", other.0).into());
        }
        let said = cluster.layout.said(node);
        if !ended.is_empty() {
            return Ok(said.lines().last().unwrap_or_default().into());
        }
        if since.elapsed() > PEACE {
            return Err(format!("node {} goes on:\n{said}", node.0).into());
        }
        std::thread::yield_now();
    }
}

fn expect(words: &str, wanted: &str) -> Result<(), Failed> {
    if words.contains(wanted) {
        return Ok(());
    }
    Err(format!("`{wanted}` is missing in: {words}").into())
}

fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &to)?;
        } else {
            fs::copy(entry.path(), to)?;
        }
    }
    Ok(())
}

/// A follower is down while a write is acknowledged. Then the other follower loses its disk and the
/// leader is stopped, so neither of the remaining nodes has the write.
fn lost_disk(settings: Settings) -> Result<(), Failed> {
    let dir = tempfile::tempdir()?;
    let mut cluster = three(dir.path(), settings)?;
    for node in NODES {
        cluster.start(node, &[])?;
    }
    let mut writer = Writer::new(&cluster.layout)?;
    writer.put("first", "1".into())?;
    let [sleeper, witness, wiped] = NODES;
    // All nodes have exchanged their identities when each has applied a write of every leader.
    cluster.kill(sleeper)?;
    writer.put("acknowledged", "yes".into())?;
    cluster.kill(wiped)?;
    cluster.kill(witness)?;
    fs::remove_dir_all(cluster.layout.data(wiped))?;
    for node in NODES {
        cluster.start(node, &[])?;
    }
    expect(&last_words(&mut cluster, wiped)?, "under a new id")?;
    let found = writer.get("acknowledged")?;
    expect(&format!("{found:?}"), "yes")?;
    Ok(cluster.stop()?)
}

fn older_copy(settings: Settings) -> Result<(), Failed> {
    let dir = tempfile::tempdir()?;
    let mut cluster = three(dir.path(), settings)?;
    for node in NODES {
        cluster.start(node, &[])?;
    }
    let mut writer = Writer::new(&cluster.layout)?;
    writer.put("first", "1".into())?;
    let back = NODES[2];
    cluster.kill(back)?;
    let (disk, backup) = (cluster.layout.data(back), dir.path().join("backup"));
    copy(&disk, &backup)?;
    cluster.start(back, &[])?;
    // Without the first node, a write needs this one.
    cluster.kill(NODES[0])?;
    writer.put("acknowledged", "yes".into())?;
    cluster.kill(back)?;
    fs::remove_dir_all(&disk)?;
    copy(&backup, &disk)?;
    cluster.start(back, &[])?;
    cluster.start(NODES[0], &[])?;
    expect(&last_words(&mut cluster, back)?, "an older copy")?;
    let found = writer.get("acknowledged")?;
    expect(&format!("{found:?}"), "yes")?;
    Ok(cluster.stop()?)
}

/// A node that was a cluster of its own is started again with a list of three nodes, together with
/// two new ones. These must wait to be added, and then have its data.
fn longer_list(settings: Settings) -> Result<(), Failed> {
    let dir = tempfile::tempdir()?;
    let three = layout(dir.path(), settings)?;
    let first = NODES[0];
    let mut alone = three.clone();
    alone.peers.retain(|node, _| *node == first);
    let mut cluster = Cluster::new(alone.clone(), None);
    cluster.start(first, &[])?;
    let mut clients = alone.clone();
    clients.clients = [(first, alone.clients[&first].clone())]
        .into_iter()
        .collect::<synod_kv::Addresses>()
        .into();
    Writer::new(&clients)?.put("old", "1".into())?;
    cluster.stop()?;
    let mut cluster = Cluster::new(three, None);
    cluster.start(first, &[])?;
    Writer::new(&clients)?.put("new", "2".into())?;
    for node in &NODES[1..] {
        cluster.start(*node, &[])?;
    }
    let nodes = cluster
        .layout
        .clients
        .iter()
        .map(|(node, address)| format!("{}={address}", node.0));
    let added = Command::new(env!("CARGO_BIN_EXE_synod-kv"))
        .args([
            "members",
            "add",
            "--cluster",
            &Vec::from_iter(nodes).join(","),
        ])
        .args(
            NODES[1..]
                .iter()
                .map(|node| format!("{}={}", node.0, cluster.layout.peers[node])),
        )
        .output()?;
    expect(&format!("{added:?}"), "node 3 votes now")?;
    cluster.kill(first)?;
    let found = Writer::new(&cluster.layout)?.get("old")?;
    expect(&format!("{found:?}"), "1")?;
    Ok(cluster.stop()?)
}

/// The list of one cluster has an address of another cluster. Both clusters work.
fn other_cluster(settings: Settings) -> Result<(), Failed> {
    let (one, two) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let mut other = three(two.path(), settings)?;
    let mut mistaken = layout(one.path(), settings)?;
    let stray = other.layout.peers[&NODES[2]].clone();
    mistaken.peers.insert(NODES[2], stray);
    let mut mistaken = Cluster::new(mistaken, None);
    for node in &NODES[..2] {
        mistaken.start(*node, &[])?;
    }
    let mut ours = Writer::new(&mistaken.layout)?;
    ours.put("whose", "ours".into())?;
    for node in NODES {
        other.start(node, &[])?;
    }
    let mut theirs = Writer::new(&other.layout)?;
    theirs.put("whose", "theirs".into())?;
    ours.put("later", "1".into())?;
    expect(&format!("{:?}", ours.get("whose")?), "ours")?;
    expect(&format!("{:?}", theirs.get("whose")?), "theirs")?;
    for cluster in [&mut mistaken, &mut other] {
        if let Some((node, status)) = cluster.ended().first() {
            let said = cluster.layout.said(*node);
            return Err(format!("node {} has ended: {status}\n{said}", node.0).into());
        }
    }
    mistaken.stop()?;
    Ok(other.stop()?)
}
