//! The files of tables: their format, and what damage, a power cut or a lack of descriptors leaves.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use futures::future::join_all;
use synod::bytes::Bytes;
use synod::core::conform::{OnDisk, ReopenStorage as _};
use synod::core::mem::MemStorage;
use synod::durable::Durable as _;
use synod::tables::Tables;
use synod::test::MemoryCluster;
use synod_testkit::wait::eventually;
use synod_testkit::{recorded, recording};

use super::{ALL, Step, Steps, all, exported, insert, open, row, start, submit};
use crate::support::{PATIENCE, all_ready, assert_says, compacting, soon, stop_all, wait_for};

pub(super) fn commit(tables: &mut Tables<Steps>, name: &str) {
    let cx = &mut synod::Context::new(synod::LogIndex(1), std::time::UNIX_EPOCH);
    tables.begin().unwrap();
    tables.apply(vec![insert(name)], cx).unwrap().unwrap();
    tables.commit(&[]).unwrap();
}

/// Returns all files below a directory with their bytes.
pub(super) fn contents(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut all = match fs::read_dir(directory) {
        Ok(entries) => Vec::from_iter(entries.flat_map(|it| contents(&it.unwrap().path()))),
        Err(_) => vec![(directory.into(), fs::read(directory).unwrap())],
    };
    all.sort();
    all
}

fn unpacked(directory: &Path) {
    recording::unpack(&recorded!("tables-2", "files.txt"), "tables", directory);
}

#[test]
fn the_files_of_format_2_open_whole() {
    let directory = tempfile::tempdir().unwrap();
    unpacked(directory.path());
    let mut tables = open(directory.path());
    assert_eq!(tables.records().unwrap(), [("key".into(), vec![])]);
    commit(&mut tables, "d");
    assert_eq!(tables.query(&ALL).unwrap(), ["a", "c", "d"].map(row));
    let kept = tables.quick_digest().unwrap();
    assert_eq!(Some(exported(tables.digest())), kept);
}

/// This test program has the engine's feature `lz4`, with which it compresses by default.
#[test]
fn no_file_is_compressed() {
    let directory = tempfile::tempdir().unwrap();
    commit(&mut open(directory.path()), &"a".repeat(1000));
    let has_value = |bytes: &[u8]| bytes.windows(3000).any(|it| it == [b'a'; 3000]);
    assert!(contents(directory.path()).iter().any(|it| has_value(&it.1)));
}

#[test]
fn tables_with_a_damaged_or_missing_file_give_all_rows_or_an_error() {
    let root = tempfile::tempdir().unwrap();
    let directory = &root.path().join("tables");
    let sorted_files = directory.join("fjall-0/version/tables");
    unpacked(directory);
    for (file, bytes) in contents(&directory.join("fjall-0")) {
        // The list of the files is short, and the engine does not check it.
        let step = if bytes.len() < 1000 { 3 } else { 101 };
        let flipped = (0..bytes.len()).step_by(step).map(|at| {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            Some(flipped)
        });
        let cut = [0, bytes.len() / 2].map(|length| Some(bytes[..length].to_vec()));
        for damaged in flipped.chain(cut).chain([None]) {
            fs::remove_dir_all(directory).unwrap();
            unpacked(directory);
            match &damaged {
                Some(bytes) => fs::write(&file, bytes).unwrap(),
                None => fs::remove_file(&file).unwrap(),
            }
            let before = contents(&sorted_files);
            // The first start must not turn the damage into sound tables without some rows.
            for _ in 0..2 {
                let tables = Tables::<Steps>::open(directory).map_err(|it| it.to_string());
                let read = |it: Tables<Steps>| it.query(&ALL).map_err(|it| it.to_string());
                match tables.and_then(read) {
                    Ok(rows) => assert_eq!(rows, ["a", "c"].map(row), "{file:?}"),
                    Err(why) => assert!(why.contains("may be the last copy"), "{file:?}: {why}"),
                }
            }
            assert!(contents(&sorted_files) == before, "{file:?}");
        }
    }
}

#[test]
#[cfg_attr(windows, ignore = "removes an open file")]
fn a_digest_notices_a_deleted_file_that_is_still_open() {
    let directory = tempfile::tempdir().unwrap();
    unpacked(directory.path());
    let tables = open(directory.path());
    exported(tables.digest());
    fs::remove_file(directory.path().join("fjall-0/version/tables/2")).unwrap();
    assert_says(tables.digest(), "one was deleted");
    // A backup can still save the rows.
    exported(tables.snapshot());
}

/// A shortage of descriptors and then a crash can leave `current` with a list that is overwritten.
#[test]
fn the_list_before_a_failed_change_opens() {
    let directory = tempfile::tempdir().unwrap();
    commit(&mut open(directory.path()), "a");
    let tree = directory.path().join("fjall-0/version");
    // The first start uses up the earlier list, and must keep it again.
    for _ in 0..2 {
        fs::remove_file(tree.join("current")).unwrap();
        let current = [&9_u64.to_le_bytes()[..], &[0; 17]].concat();
        fs::write(tree.join("current"), current).unwrap();
        fs::write(tree.join("v9"), "").unwrap();
        assert_eq!(open(directory.path()).query(&ALL).unwrap(), [row("a")]);
    }
}

/// The test runs itself again in a process of its own, with few descriptors.
#[test]
#[cfg_attr(windows, ignore = "needs a limit of open files")]
fn flushes_and_reads_wait_for_a_file_descriptor() {
    if std::env::var_os("SYNOD_FEW_FILES").is_none() {
        let name = "tables::files::flushes_and_reads_wait_for_a_file_descriptor";
        let output = std::process::Command::new("sh")
            .args(["-c", "ulimit -n 64; exec \"$0\" --exact \"$1\""])
            .arg(std::env::current_exe().unwrap())
            .arg(name)
            .env("SYNOD_FEW_FILES", "1")
            .output();
        let output = String::from_utf8(output.unwrap().stdout).unwrap();
        return assert!(output.contains("ok. 1 passed"), "{output}");
    }

    let directory = tempfile::tempdir().unwrap();
    let take_all = || Vec::from_iter(std::iter::from_fn(|| File::open("/dev/null").ok()));
    let mut tables = open(directory.path());
    let mut names = Vec::new();
    // To take all descriptors would not do: the compactor may hold one, and close it later.
    #[cfg(unix)]
    {
        names.push("!".to_owned());
        commit(&mut tables, &names[0]);
        let mut sync = tables.syncer().unwrap().unwrap();
        std::thread::scope(|scope| {
            synod_testkit::open_files::with_none(|| {
                let synced = scope.spawn(move || sync().unwrap());
                std::thread::sleep(Duration::from_millis(100));
                assert!(!synced.is_finished());
            });
        });
    }
    // With each further descriptor, the shortage hits a later step of the flush.
    for left in 0..4 {
        names.push(left.to_string());
        commit(&mut tables, &left.to_string());
        let mut sync = tables.syncer().unwrap().unwrap();
        let mut query = tables.views().unwrap().remove(0);
        let mut taken = take_all();
        taken.truncate(taken.len() - left);
        std::thread::scope(|scope| {
            scope.spawn(move || sync().unwrap());
            let rows = scope.spawn(move || query(&ALL).unwrap());
            // This is the length of the shortage. No result depends on it.
            std::thread::sleep(Duration::from_millis(100));
            drop(taken);
            assert!(
                rows.join()
                    .unwrap()
                    .into_iter()
                    .eq(names.iter().map(|it| row(it)))
            );
        });
    }
    drop(tables);

    let taken = take_all();
    assert_says(
        Tables::<Steps>::open(directory.path()),
        "their files are sound",
    );
    drop(taken);
    assert_eq!(
        open(directory.path()).query(&ALL).unwrap().len(),
        names.len()
    );
}

#[tokio::test]
#[ignore = "needs Linux with ext4, XFS or btrfs, which show unsynced pages"]
async fn a_power_loss_of_all_nodes_loses_no_acknowledged_row() {
    // The second node, if there is one, may return empty, so that the first is recovered.
    for (nodes, is_recovered) in [(2, false), (1, false), (2, true)] {
        // The factory of the suite for storages undoes all unsynced pages below its directory.
        let root = OnceLock::new();
        let mut disk = OnDisk::new(|directory| {
            root.get_or_init(|| directory.to_owned());
            std::io::Result::Ok(MemStorage::new())
        });
        disk.fresh().await.unwrap();
        let cluster = MemoryCluster::new(nodes);
        let directory = |name, id| root.get().unwrap().join(format!("{name}-{id}"));
        let start = async |id| {
            let node = compacting(cluster.node(id).data(directory("log", id)));
            let node = node.node(|it| it.snapshot_every_entries(20));
            start(node, &directory("tables", id)).await
        };

        let servers = join_all((1..=nodes).map(start)).await;
        let mut rows = Vec::new();
        let mut write = async || {
            // A row fills several pages.
            let (key, value) = row(&format!("{:03}", rows.len()));
            let value = Bytes::from(value.repeat(1400));
            let step = Step::Insert(key.clone(), value.clone());
            submit(&servers[0], vec![step]).await.unwrap();
            rows.push((key, value));
        };
        // A page that is synced and then changed counts as synced only if it was seen in between.
        while servers[0].node().status().await.unwrap().last.0 < 20 {
            write().await;
        }
        for server in &servers {
            // A snapshot in the first entries, as after the rise of the version, delays the regular one.
            server.node().snapshot().await.unwrap();
            wait_for(server.node(), |it| it.compacted.0 > 10).await;
        }
        disk.note_durable_data().unwrap();
        for _ in 0..5 {
            write().await;
        }
        all_ready(&servers).await;
        disk.note_durable_data().unwrap();
        stop_all(&servers).await;
        let reopened = disk.reopen_after_power_loss().await.unwrap();
        reopened.expect("a file system that shows syncs");

        for id in 1..=nodes {
            let left = open(&directory("tables", id)).query(&ALL).unwrap().len();
            // A lone node has a snapshot of its own, and its flush may come later.
            let least = usize::from(nodes > 1);
            assert!((least..rows.len()).contains(&left), "{left} rows are left");
        }
        if is_recovered {
            for name in ["log", "tables"] {
                fs::remove_dir_all(directory(name, 2)).unwrap();
            }
        }
        let first = async {
            let server = start(1).await;
            if !is_recovered {
                return server;
            }
            eventually(async || server.recover().await.is_ok()).await;
            soon(server.stopped()).await.unwrap();
            start(1).await
        };
        let (first, mut servers) = tokio::join!(first, join_all((2..=nodes).map(start)));
        servers.push(first);
        for server in &servers {
            server.ready(PATIENCE).await.unwrap();
            assert!(all(server).await == rows);
        }
        stop_all(&servers).await;
    }
}
