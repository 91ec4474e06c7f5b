//! The stores of this crate, on a real disk.

use std::fs;

use synod_id::{FileStore, Layout, MemoryStore, Segments, TokioClock, Worker};
use synod_testkit::recording::unpack;
use tempfile::tempdir;

use crate::support::{Wall, assert_fails, check_store, real_time, small};

crate::tests! { real_time:
    the_stores_write_conditionally,
    a_restart_with_a_slow_clock_repeats_nothing,
    a_released_file_repeats_nothing,
    the_loss_of_a_released_file_is_noticed,
    the_processes_of_a_machine_take_only_its_numbers,
    a_range_must_fit_into_the_layout,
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

async fn the_processes_of_a_machine_take_only_its_numbers() {
    for range in [0..1, 1..4, 4..9] {
        let directory = tempdir().unwrap();
        let store = FileStore::open(&directory).unwrap();
        let seats = Wall::new().seats(&store).workers(range.clone());
        let mut taken = Vec::new();
        for _ in range.clone() {
            let (ids, _refills) = seats.take("orders", Layout::BIGINT).await.unwrap();
            taken.push(ids.reservation().worker.0);
        }
        taken.sort_unstable();
        assert_eq!(taken, Vec::from_iter(range.clone()));
        let error = seats.take("orders", Layout::BIGINT).await.unwrap_err();
        let all_tried = format!("{0} of {0} worker numbers", range.len());
        assert!(error.to_string().starts_with(&all_tried), "{error}");
    }
}

async fn a_range_must_fit_into_the_layout() {
    let seats = || Wall::new().seats(&MemoryStore::default());
    for (seats, rule) in [
        (seats().workers(0..0), "must contain one below 4"),
        (seats().workers(4..), "must contain one below 4"),
        (seats().workers(2..5), "worker number (4) must be less"),
        (seats().workers(2..=4), "worker number (4) must be less"),
    ] {
        let error = seats.take("orders", small(2)).await.unwrap_err();
        assert!(error.to_string().contains(rule), "{error}");
    }
    assert!(seats().workers(3..4).take("orders", small(2)).await.is_ok());
}

async fn a_released_file_repeats_nothing() {
    continue_file(include_str!("../released/4cfb0ae/file.txt")).await;
    continue_file(include_str!("../released/bb99846e/file.txt")).await;
    continue_file(include_str!("../released/845aac3e/file.txt")).await;
    continue_file(include_str!("../released/33df8490/file.txt")).await;
    continue_file(include_str!("../released/9d79b000/file.txt")).await;
    continue_file(include_str!("../released/92fbec9e/file.txt")).await;
    continue_file(include_str!("../released/0d6dc23b/file.txt")).await;
}

async fn the_loss_of_a_released_file_is_noticed() {
    let directory = tempdir().unwrap();
    let recording = include_str!("../released/0d6dc23b/file.txt");
    unpack(recording, "ids", directory.path());
    fs::remove_file(directory.path().join("synod-ids")).unwrap();
    let segments = Segments::new(FileStore::open(&directory).unwrap(), TokioClock::new());
    let started = segments.start_at("tickets", 1).await;
    assert_fails(started, "had records and is gone");
}

async fn continue_file(recording: &str) {
    let directory = tempdir().unwrap();
    unpack(recording, "ids", directory.path());
    let store = FileStore::open(&directory).unwrap();
    // Ten seconds before the recorded reservation, so the clock alone would lead into it.
    let seats = Wall::new().ahead(590_000).seats(&store).worker(Worker(1));
    let (ids, _refills) = seats.take("orders", Layout::BIGINT).await.unwrap();
    assert!(ids.reservation().from.as_millis() >= 1_800_000_630_000);
    let segments = Segments::new(store, TokioClock::new());
    let (tickets, _refills) = segments.take("tickets").await.unwrap();
    assert_eq!(tickets.next().map(u64::from), Ok(1001));
}
