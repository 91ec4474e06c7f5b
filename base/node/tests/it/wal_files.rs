//! Tests of the resources of a log: few open files for any number of segments, and a start on a
//! full disk that can free space.

use std::fmt;
use std::sync::{Arc, Mutex};

use synod_core::LogIndex;
use synod_core::replicated_log::SnapshotSource::Taken;
use synod_node::wal::sim_files::SimFiles;
use synod_node::wal::{Engine, WalConfig};
use synod_testkit::records::{snapshot_id, stage};
use synod_testkit::storage::{load_entries, put};

use crate::wal_hooks::{Hooked, Hooks};
use crate::wal_support::{
    Dump, SEGMENT, append, close, config, fresh, last_index, open, snapshot, write,
};

type Act = Box<dyn FnOnce() + Send>;

/// Hooks that count open files and can act before a read.
#[derive(Clone, Default)]
struct Watch {
    /// Each open file has a clone.
    open: Arc<()>,
    most: Arc<Mutex<usize>>,
    /// An action that runs once, before the next read.
    before_read: Arc<Mutex<Option<Act>>>,
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watch")
    }
}

impl Hooks for Watch {
    fn after_open(&self) {
        let mut most = self.most.lock().unwrap();
        *most = (*most).max(Arc::strong_count(&self.open) - 1);
    }

    fn before_read(&self) {
        let act = self.before_read.lock().unwrap().take();
        if let Some(act) = act {
            act();
        }
    }
}

/// Fills the disk completely.
fn fill(files: &SimFiles) {
    files.set_capacity(files.files().iter().map(|(_, size)| size).sum());
}

#[test]
fn a_log_of_many_short_lives_has_few_files_open() {
    const LIVES: u64 = 50;
    let mut files = SimFiles::new(1);
    for life in 1..=LIVES {
        let (mut engine, _) = open(&files, None).unwrap();
        write(&mut engine, [put(life, SEGMENT as usize / 2)]);
        drop(engine);
        files = files.kill();
    }
    let watched = Watch::default();
    let files = Hooked(files, watched.clone());
    let (mut engine, report) = Engine::open(Arc::new(files), config(None)).unwrap();
    assert_eq!(report.segments, LIVES);
    write(&mut engine, [put(LIVES + 1, 10)]);
    // Reads all entries one by one.
    Dump::of_log(&engine.reader()).unwrap();
    let most = *watched.most.lock().unwrap();
    assert!(most <= 12, "{most} files were open");
    // An open segment would keep its space after it is deleted.
    write(&mut engine, snapshot(Taken, LIVES, 10));
    let left = Arc::strong_count(&watched.open) - 2;
    assert!(left <= 4, "{left} files are open");
}

#[test]
fn an_answer_is_looked_up_again_if_its_segments_are_deleted_meanwhile() {
    let watched = Watch::default();
    let files = Hooked(SimFiles::new(1), watched.clone());
    // A start reads the whole log.
    let config = WalConfig::builder().segment_bytes(SEGMENT).build().unwrap();
    let (mut engine, _) = Engine::open(Arc::new(files), config).unwrap();
    append(&mut engine, 20, 1000);
    let reader = engine.reader();
    let engine = Arc::new(Mutex::new(engine));
    let before_next_read = |through: u64| {
        let engine = Arc::clone(&engine);
        let compact = move || write(&mut engine.lock().unwrap(), snapshot(Taken, through, 10));
        *watched.before_read.lock().unwrap() = Some(Box::new(compact));
    };
    let load = |after| {
        let load = load_entries(after, 20, usize::MAX);
        reader.load(&load).unwrap()
    };
    before_next_read(10);
    assert_eq!(load(0), None);
    before_next_read(18);
    let restored = reader.restored().unwrap();
    assert_eq!(restored.compacted.0, LogIndex(18));
    assert_eq!(restored.tail[0].first(), LogIndex(19));
}

#[test]
fn a_start_on_a_full_disk_first_deletes_a_snapshot_that_was_not_finished() {
    let (files, mut engine) = fresh();
    write(&mut engine, [put(1, 10)]);
    let chunk = stage(Taken, snapshot_id(1, 1), 0, vec![8; 9000]);
    write(&mut engine, [chunk]);
    let files = close(engine, &files);
    fill(&files);
    assert_eq!(last_index(&files), LogIndex(1));
}

#[test]
fn a_start_on_a_full_disk_first_deletes_what_the_last_snapshot_replaces() {
    let (files, mut engine) = fresh();
    append(&mut engine, 20, 1000);
    write(&mut engine, snapshot(Taken, 9, 3000));
    // The process ends before it deletes anything.
    engine.write(snapshot(Taken, 20, 10)).unwrap();
    let expected = Dump::of_log(&engine.reader()).unwrap();
    let files = close(engine, &files);
    fill(&files);
    let (engine, _) = open(&files, None).unwrap();
    assert_eq!(Dump::of_log(&engine.reader()).unwrap(), expected);
}
