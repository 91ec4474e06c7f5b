//! The stores of this crate, on a real disk.

use std::fs;

use synod_id::{FileStore, MemoryStore, Worker};
use tempfile::tempdir;

use crate::support::{Wall, check_store, real_time, small};

crate::tests! { real_time:
    the_stores_write_conditionally,
    a_restart_with_a_slow_clock_repeats_nothing,
}

async fn the_stores_write_conditionally() {
    let (memory, directory) = (MemoryStore::default(), tempdir().unwrap());
    check_store([&memory, &memory.clone()]).await;
    let open = || FileStore::open(&directory).unwrap();
    check_store([&open(), &open()]).await;
}

async fn a_restart_with_a_slow_clock_repeats_nothing() {
    let (directory, wall, mut last) = (tempdir().unwrap(), Wall::new(), None);
    for stops_cleanly in [false, true, false, true] {
        let seats = wall
            .seats(&FileStore::open(&directory).unwrap())
            .worker(Worker(1));
        let (ids, refills) = seats.take("orders", small(1)).await.unwrap();
        assert!(ids.next().ok() > last);
        last = (0..100).map(|_| ids.next().unwrap()).max();
        drop(ids);
        if stops_cleanly {
            refills.run().await;
        }
        // A crash in the middle of a write leaves this file.
        fs::write(directory.path().join("synod-ids.new"), "torn").unwrap();
        wall.step(-60_000);
    }
}
