//! The files of tables: their format, and what a power cut leaves of them.

use std::io::{Seek as _, SeekFrom, Write as _};
use std::sync::OnceLock;

use futures::future::join_all;
use synod::core::conform::{OnDisk, ReopenStorage as _};
use synod::core::mem::MemStorage;
use synod::durable::Durable as _;
use synod::tables::Tables;
use synod::test::MemoryCluster;
use synod_testkit::{recorded, recording};

use super::{ALL, Steps, all, exported, insert, open, row, start, submit};
use crate::support::{all_ready, compacting, stop_all, wait_for};

fn commit(tables: &mut Tables<Steps>, name: &str) {
    let cx = &mut synod::Context::new(synod::LogIndex(1), std::time::UNIX_EPOCH);
    tables.begin().unwrap();
    tables.apply(vec![insert(name)], cx).unwrap().unwrap();
    tables.commit(&[]).unwrap();
}

#[test]
fn a_page_that_a_power_loss_takes_from_a_commit_costs_no_earlier_commit() {
    let directory = tempfile::tempdir().unwrap();
    let mut tables = open(directory.path());
    for name in ["a", &"b".repeat(9000), "c"] {
        commit(&mut tables, name);
    }
    drop(tables);
    let journal = directory.path().join("fjall-0/0.jnl");
    let mut journal = std::fs::File::options().write(true).open(journal).unwrap();
    journal.seek(SeekFrom::Start(4096)).unwrap();
    journal.write_all(&[0; 4096]).unwrap();

    commit(&mut open(directory.path()), "d");
    assert_eq!(
        open(directory.path()).query(&ALL).unwrap(),
        ["a", "d"].map(row)
    );
}

#[test]
fn the_files_of_format_1_open_whole() {
    let directory = tempfile::tempdir().unwrap();
    recording::unpack(
        &recorded!("tables-1", "files.txt"),
        "tables",
        directory.path(),
    );
    let mut tables = open(directory.path());
    assert_eq!(tables.records().unwrap(), [("key".into(), "value".into())]);
    commit(&mut tables, "d");
    assert_eq!(tables.query(&ALL).unwrap(), ["a", "c", "d"].map(row));
    let kept = tables.quick_digest().unwrap();
    assert_eq!(Some(exported(tables.digest())), kept);
}

#[tokio::test]
#[ignore = "needs Linux with ext4, XFS or btrfs, which show unsynced pages"]
async fn a_power_loss_of_all_nodes_loses_no_acknowledged_row() {
    // The factory of the suite for storages undoes all unsynced pages below its directory.
    let root = OnceLock::new();
    let mut disk = OnDisk::new(|directory| {
        root.get_or_init(|| directory.to_owned());
        std::io::Result::Ok(MemStorage::new())
    });
    disk.fresh().await.unwrap();
    let cluster = MemoryCluster::new(2);
    let directory = |name, id| root.get().unwrap().join(format!("{name}-{id}"));
    let start = async |id| {
        let node = compacting(cluster.node(id).data(directory("log", id)));
        start(
            node.node(|it| it.snapshot_every_entries(20)),
            &directory("tables", id),
        )
        .await
    };

    let servers = join_all([1, 2].map(start)).await;
    let mut rows = Vec::new();
    let mut write = async || {
        // A row fills several pages.
        let name = format!("{:03}", rows.len()).repeat(1000);
        submit(&servers[0], vec![insert(&name)]).await.unwrap();
        rows.push(row(&name));
    };
    // A page that is synced and then changed counts as synced only if it was seen in between.
    while servers[0].node().status().await.unwrap().last.0 < 20 {
        write().await;
    }
    for server in &servers {
        wait_for(server.node(), |it| it.compacted.0 > 10).await;
    }
    disk.note_durable_data().unwrap();
    for _ in 0..5 {
        write().await;
    }
    all_ready(&servers).await;
    disk.note_durable_data().unwrap();
    stop_all(&servers).await;
    disk.reopen_after_power_loss()
        .await
        .unwrap()
        .expect("a file system that shows syncs");

    for id in [1, 2] {
        let left = open(&directory("tables", id)).query(&ALL).unwrap();
        assert!(
            (1..rows.len()).contains(&left.len()),
            "{} rows are left",
            left.len()
        );
    }
    let servers = join_all([1, 2].map(start)).await;
    for server in &servers {
        assert!(all(server).await == rows);
    }
    stop_all(&servers).await;
}
