//! Tests of the resources of a log: few open files for any number of segments, and a start on a
//! full disk that can free space.

use std::fmt;
use std::io;
use std::sync::{Arc, Mutex};

use synod_core::LogIndex;
use synod_core::machine::{Batch, StorageId};
use synod_core::replicated_log::{
    Entries, Entry, LogDisposition, LogLoad, LogRecord, SnapshotId, SnapshotMeta, SnapshotSource,
    Stamp,
};
use synod_node::wal::sim_files::SimFiles;
use synod_node::wal::{Directory, DirectoryLock, Engine, File, WalConfig};

use crate::wal_support::{Dump, SEGMENT, config, open};

type Act = Box<dyn FnOnce() + Send>;

/// A simulated directory that counts open files and can act before a read.
#[derive(Clone)]
struct Watched {
    files: SimFiles,
    /// Each open file has a clone.
    open: Arc<()>,
    most: Arc<Mutex<usize>>,
    /// An action that runs once, before the next read.
    before_read: Arc<Mutex<Option<Act>>>,
}

impl Watched {
    fn new(files: SimFiles) -> Self {
        Self {
            files,
            open: Arc::default(),
            most: Arc::default(),
            before_read: Arc::default(),
        }
    }

    fn file(&self, file: Arc<dyn File>) -> Arc<dyn File> {
        let open = Arc::clone(&self.open);
        let mut most = self.most.lock().unwrap();
        *most = (*most).max(Arc::strong_count(&open) - 1);
        let before_read = Arc::clone(&self.before_read);
        Arc::new(WatchedFile {
            file,
            before_read,
            _open: open,
        })
    }
}

impl fmt::Debug for Watched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.fmt(f)
    }
}

impl Directory for Watched {
    fn place(&self, name: &str) -> String {
        self.files.place(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.files.list()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        self.files.create(name).map(|file| self.file(file))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        self.files.open(name).map(|file| self.file(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.files.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.files.sync_dir()
    }

    fn lock(&self, name: &str) -> io::Result<Option<DirectoryLock>> {
        Directory::lock(&self.files, name)
    }

    fn random(&self) -> u64 {
        self.files.random()
    }
}

struct WatchedFile {
    file: Arc<dyn File>,
    before_read: Arc<Mutex<Option<Act>>>,
    _open: Arc<()>,
}

impl fmt::Debug for WatchedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.fmt(f)
    }
}

impl File for WatchedFile {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let act = self.before_read.lock().unwrap().take();
        if let Some(act) = act {
            act();
        }
        self.file.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

fn put(index: u64, len: usize) -> LogRecord {
    let entry = Entry::command(vec![7; len].into());
    LogRecord::Put(Entries::new(LogIndex(index), Stamp::of(1), [entry]))
}

fn stage(lane: SnapshotSource, index: u64, chunk: Vec<u8>) -> LogRecord {
    LogRecord::Stage {
        lane,
        id: id(index),
        offset: 0,
        chunk: chunk.into(),
    }
}

const fn id(index: u64) -> SnapshotId {
    SnapshotId {
        origin: StorageId(1),
        index: LogIndex(index),
    }
}

/// Takes a snapshot of `size` bytes and compacts the log through `index`.
fn snapshot(index: u64, size: usize) -> Batch<LogRecord> {
    let meta = SnapshotMeta {
        id: id(index),
        stamp: Stamp::of(1),
        config: "members".into(),
        size: size as u64,
    };
    let records = [
        stage(SnapshotSource::Taken, index, vec![8; size]),
        LogRecord::Activate {
            meta,
            log: LogDisposition::Keep,
        },
        LogRecord::Compact {
            through: LogIndex(index),
            stamp: Stamp::of(1),
        },
    ];
    records.into_iter().collect()
}

fn write(engine: &mut Engine, batch: impl Into<Batch<LogRecord>>) {
    engine.write(batch.into()).unwrap();
    engine.collect().unwrap();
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
        write(&mut engine, put(life, SEGMENT as usize / 2));
        drop(engine);
        files = files.kill();
    }
    let watched = Watched::new(files);
    let (mut engine, report) = Engine::open(Arc::new(watched.clone()), config(None)).unwrap();
    assert_eq!(report.segments, LIVES);
    write(&mut engine, put(LIVES + 1, 10));
    // Reads all entries one by one.
    Dump::of_log(&engine.reader()).unwrap();
    let most = *watched.most.lock().unwrap();
    assert!(most <= 12, "{most} files were open");
    // An open segment would keep its space after it is deleted.
    write(&mut engine, snapshot(LIVES, 10));
    let left = Arc::strong_count(&watched.open) - 2;
    assert!(left <= 4, "{left} files are open");
}

#[test]
fn an_answer_is_looked_up_again_if_its_segments_are_deleted_meanwhile() {
    let files = Watched::new(SimFiles::new(1));
    // A start reads the whole log.
    let config = WalConfig::builder().segment_bytes(SEGMENT).build().unwrap();
    let (mut engine, _) = Engine::open(Arc::new(files.clone()), config).unwrap();
    for index in 1..=20 {
        write(&mut engine, put(index, 1000));
    }
    let reader = engine.reader();
    let engine = Arc::new(Mutex::new(engine));
    let before_next_read = |through: u64| {
        let engine = Arc::clone(&engine);
        let compact = move || write(&mut engine.lock().unwrap(), snapshot(through, 10));
        *files.before_read.lock().unwrap() = Some(Box::new(compact));
    };
    let load = |after| {
        let load = LogLoad::Entries {
            after: LogIndex(after),
            through: LogIndex(20),
            max_bytes: usize::MAX,
        };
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
    let files = SimFiles::new(1);
    let (mut engine, _) = open(&files, None).unwrap();
    write(&mut engine, put(1, 10));
    write(&mut engine, stage(SnapshotSource::Taken, 1, vec![8; 9000]));
    drop(engine);
    let files = files.kill();
    fill(&files);
    let (engine, _) = open(&files, None).unwrap();
    assert_eq!(engine.restored().unwrap().last(), LogIndex(1));
}

#[test]
fn a_start_on_a_full_disk_first_deletes_what_the_last_snapshot_replaces() {
    let files = SimFiles::new(1);
    let (mut engine, _) = open(&files, None).unwrap();
    for index in 1..=20 {
        write(&mut engine, put(index, 1000));
    }
    write(&mut engine, snapshot(9, 3000));
    // The process ends before it deletes anything.
    engine.write(snapshot(20, 10)).unwrap();
    let expected = Dump::of_log(&engine.reader()).unwrap();
    drop(engine);
    let files = files.kill();
    fill(&files);
    let (engine, _) = open(&files, None).unwrap();
    assert_eq!(Dump::of_log(&engine.reader()).unwrap(), expected);
}
