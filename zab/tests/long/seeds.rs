//! Runs fresh seeds, and seeds that have found a bug earlier.

use synod_testkit::seeds;

use crate::cluster::Cluster;

/// The rare events that the seeds must reach, per thousand seeds. The test checks them from
/// `SYNOD_SEEDS=500` on, since a hundred seeds prove nothing about rare events.
const MARKS: &[(&str, u64)] = &[
    ("amnesiacs refused", 15),
    ("answers too late", 2_000),
    ("bursts", 2_000),
    ("clock jumps", 2_000),
    ("compactions", 5_000),
    ("crashes", 5_000),
    ("crashes in recovery", 1_000),
    ("disk stalls", 500),
    ("disks damaged", 10),
    ("disks lost", 20),
    ("elections won", 2_000),
    ("full disks", 2_000),
    ("learners changed", 50),
    ("links broken", 1_000),
    ("links closed for damage", 300),
    ("loads", 20_000),
    ("loads of what is gone", 100),
    ("messages damaged", 300),
    ("operations given up", 1_000),
    ("partitions", 5_000),
    ("pauses", 1_000),
    ("proposals displaced", 200),
    ("zab: logs truncated", 200),
    ("zab: snapshots installed", 200),
    ("zab: transfers aborted", 10),
    ("zab: transfers completed", 50),
    ("requests refused later", 5_000),
    ("requests rejected as too many", 5_000),
    ("restarts with a snapshot", 1_000),
    ("retries committed late", 2),
    ("retries committed twice", 5_000),
    ("slow disks", 1_000),
    ("slow links", 1_000),
    ("snapshots restored", 1_000),
    ("starts refused", 10),
    ("tickets unknown", 2_000),
    ("torn writes", 50),
    ("writes failed", 50),
    ("writes kept without word", 30),
    ("writes without room", 200),
];

#[test]
fn no_seed_breaks_zab() {
    let summary = seeds::campaign(100, include_str!("seeds.txt"))
        .replay_with("SYNOD_SEED={seed} cargo long-tests -p synod-zab no_seed -- --nocapture")
        .run(&Cluster::default().simulation());
    seeds::assert_passed(&summary, MARKS);
}

#[test]
fn no_transfer_breaks_zab() {
    seeds::campaign(30, "")
        .replay_with("SYNOD_SEED={seed} cargo long-tests -p synod-zab no_transfer")
        .run(&Cluster::transferring().simulation())
        .assert_reached(&["zab: transfers completed", "zab: transfers aborted"]);
}

#[test]
fn lost_disks_are_replaced_while_the_voters_change() {
    // A later voter accepted an empty disk while configurations named no storages.
    seeds::campaign(60, "16666704233723767720")
        .replay_with("SYNOD_SEED={seed} cargo long-tests -p synod-zab lost_disks")
        .run(&Cluster::losing_disks().simulation())
        .assert_reached(&[
            "disks lost during a change of the voters",
            "lost voters replaced",
        ]);
}
