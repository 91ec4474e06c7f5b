//! The memory that open tables keep for the keys in their files.

use std::path::Path;

use bytes::Bytes;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region};
use synod::Context;
use synod::durable::Durable as _;
use synod::tables::{Error, OnTables, Schema, Table, Tables, Transaction, View};
use synod::test::MemoryCluster;
use synod_testkit::wait::retry;

use crate::support::patient;

/// Such a row fills a block, so the index has each key. No other size takes more memory.
const ROW_BYTES: usize = 4100;

/// The bytes of a stored key beside its text.
const KEY_OVERHEAD: usize = 8;

const FILES: Table<String, Bytes> = Table::new("files");

/// Tables whose command adds so many rows, with keys of so many bytes.
struct Files;

impl OnTables for Files {
    type Command = (usize, usize);
    type Response = ();
    type Error = String;
    type Query = ();
    type Answer = bool;

    const TABLES: Schema = &[&FILES];

    fn apply(
        tx: &mut Transaction,
        (rows, key_bytes): (usize, usize),
        _: &mut Context<Tables<Self>>,
    ) -> Result<(), String> {
        let value = Bytes::from(vec![7; ROW_BYTES - key_bytes]);
        let key = |row| format!("{row:0$}", key_bytes - KEY_OVERHEAD);
        Ok((0..rows).try_for_each(|row| FILES.insert(tx, &key(row), &value))?)
    }

    fn query(view: &View, (): &()) -> Result<bool, Error> {
        Ok(FILES.range(view, ..).next().transpose()?.is_some())
    }
}

/// Stores rows whose keys have so many bytes.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn fill(directory: &Path, rows: usize, key_bytes: usize) {
    let node = MemoryCluster::new(1).node(1).verify_every(None);
    let server = node.start_durable(Tables::<Files>::open(directory).unwrap());
    let server = server.await.unwrap();
    let filled = patient(&server).submit((rows, key_bytes)).await;
    filled.unwrap().unwrap();
    server.shutdown().await.unwrap();
}

/// Opens tables, and returns them with a function for the heap that they have added.
fn open(directory: &Path) -> (Tables<Files>, impl Fn() -> usize) {
    let region = Region::new(&INSTRUMENTED_SYSTEM);
    let tables = Tables::<Files>::open(directory).unwrap();
    assert!(tables.query(&()).unwrap());
    let heap = move || {
        let change = region.change();
        change.bytes_allocated - change.bytes_deallocated
    };
    (tables, heap)
}

/// The page on tables has these figures.
pub(crate) fn keys_take_a_bounded_share_of_their_rows_in_memory() {
    let (few, more) = (500, 3000);
    for (key_bytes, megabytes_per_gigabyte) in [(256, 5), (1024 + KEY_OVERHEAD, 70), (1280, 100)] {
        let [small, large] = [few, more].map(|rows| {
            let directory = tempfile::tempdir().unwrap();
            fill(directory.path(), rows, key_bytes);
            directory
        });
        let (_small, heap) = open(small.path());
        let most = heap() + (more - few) * ROW_BYTES * megabytes_per_gigabyte / 1000;
        let (_large, heap) = open(large.path());
        // A compaction may follow the opening, and has buffers until it ends.
        retry(heap, |bytes| *bytes <= most);
    }
}
