//! Databases that have rows and no records.

use futures::future::join_all;
use synod::FailureKind::{self, ExistingData, LostData};
use synod::test::MemoryCluster;
use synod::{Divergence, RestoreOptions, Server, ServerBuilder};
use synod_testkit::wait::eventually;

use super::{add, rows, single, start, submit};
use crate::fake::{Disk, Fake};
use crate::support::{PROTOCOLS, assert_says, soon};

fn filled(rows: &str) -> Disk {
    let disk = Disk::default();
    disk.lock().committed.rows = Vec::from_iter(rows.split_whitespace().map(String::from));
    disk
}

fn declared(rows: &str, has_data: bool) -> Disk {
    let disk = filled(rows);
    disk.lock().has_data = Some(has_data);
    disk
}

/// Returns the reason why a node stops, which must leave its database unchanged.
async fn refusal(node: ServerBuilder, disk: Disk) -> FailureKind {
    let before = disk.lock().committed.clone();
    let server = start(node.on_divergence(Divergence::Repair), &disk).await;
    let error = soon(server.stopped()).await.unwrap_err();
    assert_eq!(disk.lock().committed, before);
    FailureKind::from(&error)
}

async fn learner(cluster: &MemoryCluster, id: u64) -> ServerBuilder {
    let admin = cluster.client().build_admin().unwrap();
    admin.add_learner(id, &cluster.address(id)).await.unwrap();
    cluster.node(id)
}

async fn compacted(server: &Server<Fake>) {
    eventually(async || server.node().status().await.unwrap().compacted.0 > 0).await;
}

#[tokio::test]
async fn a_founder_with_other_data_stops_and_keeps_it() {
    for (others, own, kind) in [
        ("", "x", ExistingData),
        ("schema", "schema x", ExistingData),
        ("x", "y", ExistingData),
        ("x y", "z", LostData),
        ("x", "", LostData),
    ] {
        let cluster = MemoryCluster::new(3);
        let disks = [filled(others), filled(others)];
        // Without a snapshot, the last founder gets the log.
        disks.iter().for_each(|it| it.lock().failing = "export");
        let first = start(cluster.node(1), &disks[0]).await;
        let _second = start(cluster.node(2), &disks[1]).await;
        submit(&first, add("a")).await;
        for _ in 0..2 {
            assert_eq!(refusal(cluster.node(3), filled(own)).await, kind, "{own}");
        }

        let cured = start(cluster.node(3), &filled(others)).await;
        assert_eq!(rows(&cured).await, rows(&first).await);
    }
}

#[tokio::test]
async fn copies_on_all_founders_are_imported_and_reach_empty_databases() {
    let import = async |protocol| {
        let cluster = MemoryCluster::new(3);
        let node = |id| cluster.node(id).protocol(protocol);
        let disks = [(); 3].map(|()| filled("x y"));
        let servers = join_all((1..).zip(&disks).map(|(id, it)| start(node(id), it))).await;
        submit(&servers[0], add("a")).await;
        join_all(servers.iter().map(compacted)).await;

        let later = learner(&cluster, 4).await.protocol(protocol);
        servers[0].shutdown().await.unwrap();
        for node in [later, node(1)] {
            let empty = start(node, &Disk::default()).await;
            assert_eq!(rows(&empty).await, "x y v1 a", "{protocol}");
        }
    };
    join_all(PROTOCOLS.map(import)).await;
}

#[tokio::test]
async fn an_interrupted_import_continues_and_its_snapshot_replaces_only_schemas() {
    let cluster = MemoryCluster::new(1);
    let disk = filled("x y");
    disk.lock().failing = "export";
    let server = start(cluster.node(1), &disk).await;
    submit(&server, add("a")).await;
    server.shutdown().await.unwrap();

    // The origin ends with the version of the founder, which becomes an earlier one.
    disk.lock().committed.records.get_mut(&b"o"[..]).unwrap()[17] = 0;
    disk.lock().failing = "";
    let server = start(cluster.node(1), &disk).await;
    compacted(&server).await;

    let large = "z".repeat(2 << 20);
    for (id, data) in (2..).zip([declared("z", true), filled(&large)]) {
        assert_eq!(
            refusal(learner(&cluster, id).await, data).await,
            ExistingData
        );
    }
    for (id, schema) in (4..).zip([declared(&large, false), filled("later schema")]) {
        let later = start(learner(&cluster, id).await, &schema).await;
        assert_eq!(rows(&later).await, "x y v1 a");
    }
}

#[tokio::test]
async fn data_that_no_snapshot_can_hold_is_not_imported() {
    let disk = declared("x", true);
    disk.lock().failing = "export";
    let started = MemoryCluster::new(1).node(1).start_durable(disk.open());
    assert_says(started.await, "cannot be imported: export fails");
}

#[tokio::test]
async fn a_backup_replaces_no_existing_data() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("backup");
    let (cluster, _server, _) = single().await;
    let admin = cluster.client().build_admin().unwrap();
    admin.backup(&file).await.unwrap();

    let node = || MemoryCluster::new(1).node(1).data(root.path().join("new"));
    node().restore(file, RestoreOptions::new("")).await.unwrap();
    assert_eq!(refusal(node(), filled("x")).await, ExistingData);
}
