//! The tables of release 0.1.5, with the rows of their journals.

use std::fs;
use std::path::Path;

use synod::durable::Durable as _;
use synod::tables::Tables;
use synod_testkit::{recorded, recording};
use tempfile::TempDir;

use super::files::{commit, contents};
use super::{ALL, Rows, Steps, exported, open, row};
use crate::support::assert_says;

const JOURNAL: &str = "fjall-1/0.jnl";

fn unpacked(file: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    recording::unpack(&recorded!("tables-1", file), "tables", directory.path());
    directory
}

/// Returns the rows of `lz4.txt` after so many of the three commits that only its journal has.
fn rows_after(commits: usize) -> Rows {
    let later = ["c".repeat(2000), "d".into(), "e".into()];
    let mut rows = vec![row(&"a".repeat(2000))];
    rows.extend((commits == 0).then(|| row("b")));
    rows.extend(later[..commits].iter().map(|it| row(it)));
    rows
}

/// Returns the batches of the journal of `lz4.txt`. The tree has all but the last three.
fn batches(directory: &Path) -> Vec<Vec<u8>> {
    let bytes = fs::read(directory.join(JOURNAL)).unwrap();
    let (mut batches, mut rest) = (Vec::new(), &bytes[..]);
    while let Some(at) = rest.windows(4).position(|it| it == b"FJL\x03") {
        batches.push(rest.split_off(..at + 4).unwrap().to_vec());
    }
    batches
}

/// Replaces the journal of `lz4.txt` by these, each of which gets some zeros at its end.
fn write_journals(directory: &Path, journals: &[(u64, Vec<u8>)]) {
    fs::remove_file(directory.join(JOURNAL)).unwrap();
    for (number, bytes) in journals {
        let path = directory.join(format!("fjall-1/{number}.jnl"));
        fs::write(path, [&bytes[..], &[0; 100]].concat()).unwrap();
    }
}

#[test]
fn the_files_of_format_1_open_whole() {
    let plain = Vec::from(["a", "c"].map(row));
    for (file, mut rows) in [("files.txt", plain), ("lz4.txt", rows_after(3))] {
        let directory = unpacked(file);
        commit(&mut open(directory.path()), "z");
        rows.push(row("z"));

        let tables = open(directory.path());
        assert_eq!(tables.records().unwrap(), [("key".into(), "value".into())]);
        assert_eq!(tables.query(&ALL).unwrap(), rows);
        let kept = tables.quick_digest().unwrap();
        assert_eq!(Some(exported(tables.digest())), kept);
        assert!(!directory.path().join("fjall-1").exists());
        // Release 0.1.5 fails to read this as a file, before it changes anything.
        assert!(directory.path().join("fjall-2/version").is_dir());
    }
}

#[test]
fn several_journals_and_a_torn_last_batch_are_no_damage() {
    let all = batches(unpacked("lz4.txt").path());
    let (last, torn) = (all.len() - 1, all[all.len() - 1][..40].to_vec());
    let (earlier, later) = all.split_at(last - 1);
    for (journals, commits) in [
        (vec![(9, earlier.concat()), (10, later.concat())], 3),
        (vec![(0, all.concat()), (1, vec![])], 3),
        (vec![(3, all[last - 2..].concat())], 3),
        (vec![(0, [all[..last].concat(), torn].concat())], 2),
        (vec![(4, vec![])], 0),
        // The journal ends before the sorted file does.
        (vec![(0, all[0].clone())], 0),
    ] {
        let directory = unpacked("lz4.txt");
        write_journals(directory.path(), &journals);
        assert!(open(directory.path()).query(&ALL).unwrap() == rows_after(commits));
    }
}

#[test]
fn damage_stops_the_migration_and_changes_no_file() {
    let all = batches(unpacked("lz4.txt").path());
    let last = all.len() - 1;
    let changed = |batch: usize, at: usize| {
        let mut all = all.clone();
        all[batch][at] ^= 0x10;
        all
    };
    let without_end = all[..last - 1].concat();
    for (journals, text) in [
        (vec![], "a journal is missing"),
        (vec![(0, vec![]), (2, all.concat())], "a journal is missing"),
        (vec![(0, changed(last, 40).concat())], "`0.jnl`"),
        (vec![(0, changed(last - 1, 40).concat())], "`0.jnl`"),
        // The number of a batch.
        (vec![(0, changed(last - 1, 6).concat())], "`0.jnl`"),
        (
            vec![(0, changed(last, 40).concat()), (1, vec![])],
            "`0.jnl`",
        ),
        // The last batch of the older journal has become zeros.
        (vec![(0, without_end), (1, all[last].clone())], "digest"),
        (vec![(1, all[last].clone())], "digest"),
    ] {
        let directory = unpacked("lz4.txt");
        write_journals(directory.path(), &journals);
        let before = contents(&directory.path().join("fjall-1"));
        assert_says(Tables::<Steps>::open(&directory), text);
        assert!(contents(&directory.path().join("fjall-1")) == before);
    }

    // The header of the first block, its entries, and the whole file.
    for at in [Some(4), Some(22), Some(60), None] {
        let directory = unpacked("lz4.txt");
        let file = directory.path().join("fjall-1/keyspaces/1/tables/2");
        let mut bytes = fs::read(&file).unwrap();
        fs::remove_file(&file).unwrap();
        if let Some(at) = at {
            bytes[at] ^= 1;
            fs::write(file, bytes).unwrap();
        }
        assert_says(Tables::<Steps>::open(&directory), "tables/2");
    }

    let directory = unpacked("lz4.txt");
    fs::remove_file(directory.path().join("fjall-1/keyspaces/1/current")).unwrap();
    for _ in 0..2 {
        assert_says(Tables::<Steps>::open(&directory), "`current` is missing");
    }
}

#[test]
fn a_crash_during_the_migration_loses_nothing() {
    let migrated = unpacked("lz4.txt");
    drop(open(migrated.path()));
    let new = contents(&migrated.path().join("fjall-2"));
    // The crash leaves some of the new files, or all of them and no marker.
    for (files, is_finished) in (0..=new.len())
        .map(|it| (it, false))
        .chain([(new.len(), true)])
    {
        let directory = unpacked("lz4.txt");
        for (path, bytes) in &new[..files] {
            let path = (directory.path()).join(path.strip_prefix(&migrated).unwrap());
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        if is_finished {
            fs::remove_file(directory.path().join(JOURNAL)).unwrap();
        } else {
            fs::write(directory.path().join("fjall-2.unfinished"), "").unwrap();
        }
        assert!(open(directory.path()).query(&ALL).unwrap() == rows_after(3));
        assert!(!directory.path().join("fjall-1").exists());
    }
}
